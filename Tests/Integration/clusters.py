"""Three nodes behind HAProxy as the scripts of cluster/ make them, and mail that is sent to them meanwhile, with its books."""

import csv
import json
import os
import random
import signal
import socket
import subprocess

from stage import BATON, PORT_RANGE, ROOT, Failed, check, until
from tiers import IS_THOROUGH

# What a cluster of three takes: balancer, SMTP, cluster, admin, upstreams, HTTP, health, tracking.
OFFSETS = (0, 1, 2, 3, 10, 11, 12, 20, 21, 22, 30, 31, 40, 41, 42, 43, 50, 51, 52, 60, 61, 62, 63)
# The messages that `Sending` sends in a second.
RATE = 300 if IS_THOROUGH else 100


def is_free(port):
    with socket.socket() as probe:
        # What a connection of before left there is no obstacle.
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
            return True
        except OSError:
            return False


def free_base():
    """A base port below those that the kernel gives to connections, which come and go while the cluster starts."""
    while True:
        base = random.choice(PORT_RANGE[:-OFFSETS[-1]])
        if all(is_free(base + offset) for offset in OFFSETS):
            return base


class Scripts:
    """A cluster that the scripts of cluster/ made, in the stage's folder; `baton`: by this program, not by today's."""

    def __init__(self, stage, *options, baton=None):
        self.directory = f"{stage.directory}/cluster"
        self.port = free_base()
        stage.cleanups.append(lambda: subprocess.run(
            [f"{ROOT}/cluster/down", "--directory", self.directory], capture_output=True, check=False))
        said = self.run("up", "--base-port", str(self.port), *options, baton=baton)
        if "no balancer" in said:
            raise Failed("HAProxy is missing: run ops/install")

    def run(self, command, *words, status=0, baton=None):
        environment = {**os.environ, "BATON_BINARY": baton} if baton else None
        done = subprocess.run(
            [f"{ROOT}/cluster/{command}", *words, "--directory", self.directory], capture_output=True, text=True,
            env=environment, check=False)
        check(status is None or done.returncode == status,
              f"cluster/{command} {' '.join(words)} ended with {done.returncode}, not {status}: "
              f"{(done.stdout + done.stderr).strip()[-400:]}")
        return done.stdout

    def await_whole(self):
        self.run("baton", "wait", "--for", "can-lose-one", "--timeout", "120s")

    def await_empty(self):
        """`baton wait --for empty` wants every node's word; here one may be down."""
        until(lambda: json.loads(self.run("baton", "status", "--json", status=None))["queue"]["messages"] == 0,
              "the queue is empty", 120)

    def problems(self):
        answer = json.loads(self.run("baton", "status", "--json", status=None))
        return {problem["name"]: problem for problem in answer["problems"]}

    def received(self):
        """The rows in the books of both test upstreams."""
        for upstream in ("test1", "test2"):
            with open(f"{self.directory}/{upstream}.csv", newline="") as file:
                yield from csv.DictReader(file.readlines())

    def pid(self, name):
        with open(f"{self.directory}/{name}.pid") as file:
            return int(file.read())


class Sending:
    """`baton send` in the background, through the balancer, as clients do that try again."""

    def __init__(self, cluster, rate=f"{RATE}/s", sessions=20):
        self.cluster, self.path = cluster, f"{cluster.directory}/sent.csv"
        self.process = subprocess.Popen(
            [BATON, "send", "--server", f"127.0.0.1:{cluster.port}", "--count", "10000000", "--rate", rate, "--retry",
             "--sessions", str(sessions), "--messages-per-session", "20", "--run", "failover", "--book", self.path],
            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def rows(self):
        if not os.path.exists(self.path):
            return []
        with open(self.path, newline="") as file:
            return [row for row in csv.DictReader(file.readlines()) if row.get("reply") is not None]

    def accepted(self):
        return [row for row in self.rows() if row["status"] == "accepted"]

    def await_more(self, count):
        wanted = len(self.accepted()) + count
        until(lambda: len(self.accepted()) >= wanted, f"{count} more messages are accepted", 60)

    def end(self):
        self.process.send_signal(signal.SIGTERM)
        self.process.wait(90)

    def kill(self):
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()

    def arrivals(self):
        came = {}
        for row in self.cluster.received():
            if row["number"]:  # Other mail is not from this sender.
                came.setdefault(row["number"], []).append(row)
        return came

    def check_books(self, most_twice=None):
        """Nothing lost, altered or invented; returns how many came twice."""
        came, rows = self.arrivals(), self.rows()
        accepted = [row for row in rows if row["status"] == "accepted"]
        lost = [row["id"] for row in accepted if row["number"] not in came]
        check(not lost, f"{len(lost)} of {len(accepted)} lost: {lost[:3]}")
        digests = {row["number"]: row["digest"] for row in rows if row["status"] in ("accepted", "unanswered")}
        altered = [n for n, all in came.items() if any(one["digest"] != digests.get(n) for one in all)]
        check(not altered, f"{len(altered)} altered, or came without having been accepted: {altered[:3]}")
        twice = self.twice()
        check(most_twice is None or len(twice) <= most_twice, f"{len(twice)} came twice: {twice[:3]}")
        return len(twice)

    def twice(self):
        """The numbers of what came more than once."""
        return [number for number, all in self.arrivals().items() if len(all) > 1]
