"""A node with a past, and the cost of each request in readings.tsv on it. Shared by age.py and ops/bench/age."""

import hashlib
import json
import os
import re
import socket
import sqlite3
import statistics
import subprocess
import time
import urllib.parse
import uuid
from contextlib import closing
from dataclasses import astuple, dataclass
from http.client import HTTPConnection
from pathlib import Path

from helpers.signed_client import Client
from stage import can_connect, send
from support import BATON, ROOT, check, equal, failing_name_server, free_port, settle, succeed, until, write_file

# The parts in which mail is sent. A message of the key follows each, so lookups hit mail of every age.
PARTS = 5
PATIENCE = 3600


@dataclass
class Size:
    past: int
    queued: int
    # Of each: suppressions that the key's mail caused, unsubscribes and contacts. There are three times as many events.
    entries: int


# A new node has just enough to fill a page, so that both nodes give responses of the same size.
NEW = Size(past=PARTS, queued=100, entries=120)


@dataclass(frozen=True)
class Reading:
    interface: str
    cost: str
    request: str
    statuses: tuple


def readings():
    found = []
    for line in Path(ROOT, "Tests/Integration/readings.tsv").read_text().splitlines():
        if not line.startswith("#"):
            interface, cost, request, *statuses = line.split("\t")
            expected = statuses[0] if statuses else "0" if interface == "command" else "200"
            found.append(Reading(interface, cost, request, tuple(map(int, expected.split()))))
    return found


@dataclass
class Cost:
    """That of the node. For a command, `seconds` and `memory` include the command's own."""

    seconds: float
    bytes_read: int
    # How far the resident memory rose during the request.
    memory: int


def bounced(number):
    return f"gone{number}@example.org"


class AgedNode:
    def __init__(self, stage, size):
        self.stage, self.size, self.outputs = stage, size, 0
        self.past, self.queued = [], []
        self.dns = f"127.0.0.1:{failing_name_server(stage)}"
        self.rejects = Path(stage.directory, "rejects")
        port, upstream, tracking = free_port(), free_port(), f"127.0.0.1:{free_port()}"
        stage.spawn([BATON, "sink", "--listen", f"127.0.0.1:{upstream}", "--reply", "rcpt=550 5.1.1 no such user",
                     "--reply-while", str(self.rejects)], f"{stage.directory}/sink.log")
        until(lambda: can_connect(upstream), "the sink listens")
        self.node = stage.node(
            [upstream], api={"listen": f"127.0.0.1:{port}"}, tracking={"listen": tracking, "url": f"http://{tracking}"},
            dns={"servers": [self.dns]}, log={"level": "error"}, senderReputation={"policy": "off"})
        self.node.configuration["upstreams"][0]["maximumConnections"] = 100
        self.node.write()
        self.node.start()
        self.client = Client(self.node, [port], options=("--sender", "example.com", "--sender", "example.org"))

    # What the node has been through

    def age(self):
        self.erasure = self.admin("POST", "/api/v1/mail/erase", '{"address": "erased@example.net"}')[1]["id"]
        self.add_lists()
        self.add_bounces()
        succeed(self.node, "queue", "hold", "--to-domain", "held.example", "--yes")
        for part in range(PARTS):
            self.send_by_smtp(self.size.past // PARTS, f"user{part}.%n@example.net")
            self.past.append(self.send_by_api(f"probe{part}@example.net"))
        self.await_queue(0)
        # A restart ends the journal, so that even a short past is in a trace file.
        self.restart()
        for part in range(PARTS):
            self.send_by_smtp(self.size.queued // PARTS, f"user{part}.%n@held.example")
            self.queued.append(self.send_by_api(f"probe{part}@held.example"))
        cancellations = sum("{cancellable}" in reading.request for reading in readings())
        self.cancellable = [self.send_by_api(f"{number}@held.example") for number in range(cancellations * PARTS)]
        settle(self.node, patience=PATIENCE)
        until(self.is_idle, "the node is idle", PATIENCE)
        return self

    def add_lists(self):
        node, numbers = self.node, range(self.size.entries)
        for name, words in (("left", ("unsubscribes", "import", "--user", "shop", "--list", "*")),
                            ("contact", ("list", "import", "news", "--all-agreed"))):
            path = write_file(self.stage, f"{name}.csv", "".join(f"{name}{number}@example.net\n" for number in numbers))
            equal(self.run([*words, path, "--yes"])[0], 0, f"the exit status of {words[0]} import")
        text = write_file(self.stage, "news.txt", "Hello")
        succeed(node, "template", "add", "news", "--subject", "News", "--text", text)
        succeed(node, "segment", "add", "news", "all", 'email contains "@"')
        succeed(node, "domain", "add", "example.com")
        succeed(node, "webhook", "add", "idle", "--url", f"http://127.0.0.1:{free_port()}/", "--user", "nobody",
                "--allow-private")
        succeed(node, "broadcast", "send", "--list", "news", "--segment", 'email = "contact1@example.net"',
                "--template", "news", "--from", "shop@example.com", "--yes", "--wait")
        self.broadcast = self.client.call("GET", "/api/v1/broadcasts").json["broadcasts"][0]["id"]

    def add_bounces(self):
        self.await_queue(0)
        self.rejects.touch()
        for start in range(0, self.size.entries, 50):
            self.send_by_api([bounced(number) for number in range(start, min(start + 50, self.size.entries))])
        until(lambda: self.admin("GET", "/api/v1/suppressions?limit=1")[1]["matched"] >= self.size.entries,
              "all addresses are suppressed", 60 + self.size.entries // 50)
        self.await_queue(0)
        self.rejects.unlink()

    def send_by_smtp(self, count, to):
        sent = send(self.node.port, "--count", count, "--size", "2KiB", "--sessions", min(count, 100), "--to", to,
                    "--pipelining", "ahead", "--retry")
        equal(sent["accepted"], count, "accepted messages")

    def send_by_api(self, to):
        body = {"from": "shop@example.com", "to": to, "subject": f"Order {uuid.uuid4()}", "text": "Hello"}
        response = self.client.call("POST", "/api/v1/messages", body)
        equal(response.status, 202, response.text)
        return response.json

    def await_queue(self, count):
        until(lambda: self.node.queued() == count, f"the queue has {count} messages", PATIENCE)

    def restart(self):
        settle(self.node, patience=PATIENCE)
        self.node.stop()
        self.node.start(PATIENCE)

    def is_idle(self):
        """Whether it has read next to nothing for longer than its background work pauses."""
        before = self.bytes_read()
        time.sleep(6)
        return self.bytes_read() - before < 1 << 20

    # Requests

    def samples(self, reading, turn):
        """Each turn asks about other entries, so that no cache can have the response."""
        number = (2 * turn + 1) * self.size.entries // (2 * PARTS)
        self.outputs += 1
        return {
            "past": self.past[turn]["id"], "message_id": urllib.parse.quote(self.past[turn]["messageId"]),
            "recipient": f"probe{turn}@example.net", "unknown": self.past[turn]["id"][:16] + "0" * 10,
            "queued": self.queued[turn]["id"],
            "cancellable": self.cancellable.pop()["id"] if "{cancellable}" in reading.request else "",
            "bounced": bounced(number),
            "bounced_id": uuid.UUID(bytes=hashlib.sha256(bounced(number).encode()).digest()[:16]),
            "unsubscribed": f"left{number}@example.net", "contact": f"contact{number}@example.net",
            "broadcast": self.broadcast, "erasure": self.erasure, "dns": self.dns,
            "output": f"{self.stage.directory}/output{self.outputs}",
        }

    def admin(self, method, target, body=None):
        with closing(HTTPConnection("node")) as connection:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.connect(f"{self.node.data}/admin.sock")
            connection.request(method, target, body, {"Content-Type": "application/json"})
            response = connection.getresponse()
            content = response.read()
            is_json = response.headers.get_content_type() == "application/json"
            return response.status, json.loads(content) if is_json else content

    def run(self, words):
        """Returns a command's exit status, its error output, and its use of resources."""
        with subprocess.Popen([BATON, *words, "--config", self.node.path], stdin=subprocess.DEVNULL,
                              stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as process:
            errors = process.stderr.read()
            _, status, usage = os.wait4(process.pid, 0)
        return os.waitstatus_to_exitcode(status), errors, usage

    def perform(self, interface, request):
        """Returns what `run` does, for any interface."""
        if interface == "command":
            return self.run(request.split())
        method, target, *rest = request.split(" ", 2)
        body = rest[0] if rest else None
        if interface == "admin":
            return *self.admin(method, target, body), None
        if interface == "ses":
            path, _, query = target.partition("?")
            response = self.client.ses(method, urllib.parse.quote(path), query=urllib.parse.parse_qsl(query))
        elif interface in ("mailgun", "postmark"):
            response = getattr(self.client, interface)(method, target)
        else:
            response = self.client.call(method, target, body and json.loads(body))
        return response.status, response.text, None

    # Measuring

    def measure(self, reading, turns=PARTS):
        """The medians of so many requests."""
        costs = [self.measure_once(reading, turn * PARTS // turns) for turn in range(turns)]
        return Cost(*map(statistics.median, zip(*map(astuple, costs), strict=True)))

    def measure_once(self, reading, turn):
        request = reading.request.format(**self.samples(reading, turn))
        self.drop_caches()
        # Periodic work, such as the review of complaints, then spoils at most one turn, which the median ignores.
        until(self.is_asleep, "the node has finished its background work", PATIENCE)
        # Resets the peak of the resident memory (proc(5)).
        Path(f"/proc/{self.node.process.pid}/clear_refs").write_text("5")
        seconds, bytes_read, peak = self.cpu_seconds(), self.bytes_read(), self.peak_memory()
        status, text, usage = self.perform(reading.interface, request)
        cost = Cost(self.cpu_seconds() - seconds, self.bytes_read() - bytes_read, max(0, self.peak_memory() - peak))
        check(status in reading.statuses, f"{reading.interface}: {request}: status {status}: {text!r:.300}")
        if usage:
            cost.seconds += usage.ru_utime + usage.ru_stime
            cost.memory += usage.ru_maxrss << 10
        return cost

    def drop_caches(self):
        """A store's cache would hide a scan of a small list. SQLite drops it after another connection has written."""
        for name in "store", "events":
            with closing(sqlite3.connect(f"{self.node.data}/{name}/store.db", timeout=60)) as file:
                version, = file.execute("PRAGMA user_version").fetchone()
                file.executescript(f"PRAGMA synchronous = OFF; PRAGMA user_version = {version};")

    def is_asleep(self):
        """Whether no thread runs, or waits for a CPU or the disk."""
        try:
            return all("\nState:\tS" in (task / "status").read_text()
                       for task in Path(f"/proc/{self.node.process.pid}/task").iterdir())
        except (FileNotFoundError, ProcessLookupError):
            # A thread has just ended.
            return False

    def cpu_seconds(self):
        # The id of another process's CPU clock, as clock_getcpuclockid(3) computes it.
        return time.clock_gettime(~self.node.process.pid << 3 | 2)

    def bytes_read(self):
        return int(re.search(r"rchar: (\d+)", Path(f"/proc/{self.node.process.pid}/io").read_text())[1])

    def peak_memory(self):
        return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{self.node.process.pid}/status").read_text())[1]) << 10
