"""Runs test jobs side by side."""

import contextlib
import enum
import os
import re
import signal
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

CORES = len(os.sched_getaffinity(0))
OUTPUT = "output.log"


class Kind(enum.Enum):
    # Mostly waits for servers, and takes its ports from Tests/Integration/stage.py.
    SOCKETS = enum.auto()
    # The same with ports of its own choice, which may be another job's unless each has a network namespace.
    FIXED_PORTS = enum.auto()
    # Uses no sockets, and keeps a core busy. It has normal priority, or any other work on the machine would starve it.
    COMPUTE = enum.auto()
    # Needs the machine's own network, so it runs after the other jobs with sockets, beside those that only compute.
    HOST_NETWORK = enum.auto()
    # Runs after all others, and has the machine to itself.
    ALONE = enum.auto()


@dataclass(frozen=True, eq=False)
class Job:
    command: list[str]
    # A directory of its own, which the pool creates.
    logs: Path
    # The time limit.
    minutes: float
    kind: Kind = Kind.SOCKETS
    environment: dict[str, str] = field(default_factory=dict)
    # A rough duration. The longest jobs start first, so that the pool stays full to the end.
    seconds: float = 0


@dataclass(frozen=True)
class Result:
    job: Job
    # Empty if the process exited with 0 within its time limit.
    problem: str
    lines: list[str]
    seconds: float
    cpu_seconds: float


@dataclass
class Running:
    # The seconds that a job has to end its servers after SIGTERM.
    GRACE = 30

    job: Job
    process: subprocess.Popen[bytes]
    slot: int
    began: float
    terminated: float | None = None

    def end(self) -> None:
        """Call it until the process has exited."""
        if self.terminated is None:
            self.terminated = time.monotonic()
            self.signal(signal.SIGTERM)
        elif time.monotonic() > self.terminated + self.GRACE:
            self.signal(signal.SIGKILL)

    def signal(self, number: int) -> None:
        # The job may just have exited.
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, number)


class Pool:
    """As a context, it ends the jobs that are still running."""

    # Below the kernel's ephemeral ports, and below those that the released data uses.
    PORTS = range(10_000, 27_000)
    # A new namespace queues only 10 datagrams for a Unix socket; systemd sets 512. Postfix's postlogd logs to its own
    # socket, and hangs if other processes have filled that.
    IN_NAMESPACE = (
        "limit=/proc/sys/net/unix/max_dgram_qlen; [ ! -w $limit ] || echo 512 >$limit; "
        'ip link set lo up && exec "$@"')

    def __init__(self, size: int) -> None:
        self.size = size
        self.running: dict[int, Running] = {}
        probe = subprocess.run(["sh", "-c", "unshare -n ip link set lo up"], capture_output=True, check=False)
        self.has_namespaces = probe.returncode == 0

    def __enter__(self) -> None:
        pass

    def __exit__(self, *_: object) -> None:
        while alive := [running for running in self.running.values() if running.process.poll() is None]:
            for running in alive:
                running.end()
            time.sleep(0.05)

    def run(self, jobs: list[Job]) -> Iterator[Result | None]:
        """Yields each result, and None after half a minute without one."""
        waiting = sorted(jobs, key=lambda job: (job.kind is Kind.ALONE, job.kind is Kind.HOST_NETWORK, -job.seconds))
        while waiting or self.running:
            while job := next((job for job in waiting if self.has_room(job)), None):
                waiting.remove(job)
                self.start(job)
            yield self.wait(time.monotonic() + 30)

    def starts(self) -> dict[Job, float]:
        return {running.job: running.began for running in self.running.values()}

    def has_room(self, job: Job) -> bool:
        kinds = [running.job.kind for running in self.running.values()]
        if job.kind is Kind.ALONE or Kind.ALONE in kinds:
            return not kinds
        computing = kinds.count(Kind.COMPUTE)
        if job.kind is Kind.COMPUTE:
            return computing < CORES
        if job.kind is Kind.HOST_NETWORK or Kind.HOST_NETWORK in kinds:
            return len(kinds) == computing
        if job.kind is Kind.FIXED_PORTS and Kind.FIXED_PORTS in kinds and not self.has_namespaces:
            return False
        return len(kinds) - computing < self.size

    def start(self, job: Job) -> None:
        command, environment, slot = job.command, os.environ | job.environment, -1
        if job.kind is not Kind.HOST_NETWORK and self.has_namespaces:
            command = ["unshare", "-n", "sh", "-c", self.IN_NAMESPACE, "sh", *command]
        elif job.kind in (Kind.SOCKETS, Kind.FIXED_PORTS):
            slot = min(set(range(self.size)) - {running.slot for running in self.running.values()})
            share = len(self.PORTS) // self.size
            first = self.PORTS[slot * share]
            environment["BATON_TEST_PORTS"] = f"{first}-{first + share}"
        job.logs.mkdir()
        with open(job.logs / OUTPUT, "wb") as log:
            # With a session of its own, an interruption can end its children too. Linux shares the cores among
            # sessions (autogroups in sched(7)), so it also keeps up with the servers that it starts.
            # `env` turns a missing interpreter into a failure of the job.
            process = subprocess.Popen(
                ["env", *command], env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                start_new_session=True)
        self.running[process.pid] = Running(job, process, slot, time.monotonic())

    def wait(self, deadline: float) -> Result | None:
        while time.monotonic() < deadline:
            # As the first process of a container, this one also inherits orphans.
            pid, status, usage = os.wait4(-1, os.WNOHANG)
            if ended := self.running.pop(pid, None):
                ended.process.returncode = os.waitstatus_to_exitcode(status)
                # Children that it left behind.
                ended.signal(signal.SIGKILL)
                return result_of(ended, usage.ru_utime + usage.ru_stime)
            for running in self.running.values():
                if time.monotonic() > running.began + running.job.minutes * 60:
                    running.end()
            time.sleep(0.05)
        return None


def result_of(ended: Running, cpu_seconds: float) -> Result:
    problem = f"exit status {ended.process.returncode}" if ended.process.returncode else ""
    if ended.terminated is not None:
        problem = f"not finished within {ended.job.minutes:g} minutes"
    output = (ended.job.logs / OUTPUT).read_text(encoding="utf-8", errors="replace")
    lines = re.sub(r"\x1b\[[0-9;]*m", "", output).splitlines()
    return Result(ended.job, problem, lines, time.monotonic() - ended.began, cpu_seconds)
