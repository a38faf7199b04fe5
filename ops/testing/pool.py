"""Runs test jobs side by side."""

import enum
import os
import signal
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path


class Kind(enum.Enum):
    # Mostly waits for servers, and takes its ports from Tests/Integration/stage.py.
    SOCKETS = enum.auto()
    # The same with ports of its own choice, which may be another job's unless each has a network namespace.
    FIXED_PORTS = enum.auto()
    # Uses no sockets, and runs at the lowest priority in the processor time that the others leave.
    COMPUTE = enum.auto()
    # Needs the machine's own network, so it runs after the other jobs with sockets, beside those that only compute.
    HOST_NETWORK = enum.auto()
    # Runs after all others, in the machine's own network.
    ALONE = enum.auto()


@dataclass(frozen=True)
class Job:
    name: str
    command: list[str]
    kind: Kind = Kind.SOCKETS
    environment: dict[str, str] = field(default_factory=dict)
    # A rough duration. The longest jobs start first, so that the pool stays full to the end.
    seconds: int = 0


@dataclass(frozen=True)
class Result:
    name: str
    status: int
    output: str
    seconds: float
    cpu_seconds: float


@dataclass(frozen=True)
class Running:
    job: Job
    process: subprocess.Popen[bytes]
    slot: int
    began: float


class Pool:
    # Below the kernel's ephemeral ports, and below those that the released data uses.
    PORTS = range(10_000, 27_000)

    def __init__(self, size: int, logs: Path) -> None:
        self.size, self.logs = size, logs
        self.running: dict[int, Running] = {}
        probe = subprocess.run(["sh", "-c", "unshare -n ip link set lo up"], capture_output=True, check=False)
        self.has_namespaces = probe.returncode == 0

    def run(self, jobs: list[Job], finished: Callable[[Result], None]) -> None:
        waiting = sorted(jobs, key=lambda job: (job.kind is Kind.ALONE, job.kind is Kind.HOST_NETWORK, -job.seconds))
        try:
            while waiting or self.running:
                while job := next((job for job in waiting if self.has_room(job)), None):
                    waiting.remove(job)
                    self.start(job)
                finished(self.wait())
        finally:
            for pid in self.running:
                os.killpg(pid, signal.SIGTERM)
            for running in self.running.values():
                running.process.wait()

    def has_room(self, job: Job) -> bool:
        kinds = [running.job.kind for running in self.running.values()]
        if job.kind is Kind.ALONE or Kind.ALONE in kinds:
            return not kinds
        computing = kinds.count(Kind.COMPUTE)
        if job.kind is Kind.COMPUTE:
            return computing < len(os.sched_getaffinity(0))
        if job.kind is Kind.HOST_NETWORK or Kind.HOST_NETWORK in kinds:
            return len(kinds) == computing
        if job.kind is Kind.FIXED_PORTS and Kind.FIXED_PORTS in kinds and not self.has_namespaces:
            return False
        return len(kinds) - computing < self.size

    def start(self, job: Job) -> None:
        command, environment, slot = job.command, os.environ | job.environment, -1
        if job.kind is Kind.COMPUTE:
            command = ["nice", "-n", "19", *command]
        elif job.kind in (Kind.SOCKETS, Kind.FIXED_PORTS) and self.has_namespaces:
            command = ["unshare", "-n", "sh", "-c", 'ip link set lo up && exec "$@"', "sh", *command]
        elif job.kind in (Kind.SOCKETS, Kind.FIXED_PORTS):
            slot = min(set(range(self.size)) - {running.slot for running in self.running.values()})
            share = len(self.PORTS) // self.size
            first = self.PORTS[slot * share]
            environment["BATON_TEST_PORTS"] = f"{first}-{first + share}"
        with open(self.logs / job.name, "wb") as log:
            # Its own process group, so that an interruption can end its children too.
            process = subprocess.Popen(
                command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, preexec_fn=os.setpgrp)
        self.running[process.pid] = Running(job, process, slot, time.monotonic())

    def wait(self) -> Result:
        pid, status, usage = os.wait4(-1, 0)
        # As the first process of a container, this one also inherits orphans.
        while pid not in self.running:
            pid, status, usage = os.wait4(-1, 0)
        ended = self.running.pop(pid)
        ended.process.returncode = os.waitstatus_to_exitcode(status)
        output = (self.logs / ended.job.name).read_text(errors="replace")
        return Result(
            ended.job.name, ended.process.returncode, output, time.monotonic() - ended.began,
            usage.ru_utime + usage.ru_stime)
