#!/usr/bin/env python3
"""Journal compaction: waiting mail does not keep finished mail on the disk.

One message in 500 is deferred, the others have 50 KB and are delivered. ops/test --all sends 20,000 instead of
1,500, which is the least that fills a journal.
"""

import glob
import json
import os
import subprocess
import sys

sys.dont_write_bytecode = True
from helpers.small_disks import SmallDisk, isolate  # noqa: E402
from stage import send  # noqa: E402
from support import BATON, Stage, Upstream, check, command, connect, equal, main, until  # noqa: E402
from tiers import IS_THOROUGH, declare  # noqa: E402

BATCHES = 40 if IS_THOROUGH else 3
PATIENCE = 180
MIB = 1 << 20


class Traffic:
    """A sink for most mail, and an upstream that defers the rest until `is_open` is set."""

    def __init__(self, stage):
        self.is_open = False
        self.slow = Upstream(
            stage, lambda _, step, __: "450 4.2.1 later" if step == "RCPT" and not self.is_open else None)
        self.ports = [stage.sink().port, self.slow.port]
        self.settings = {
            "routes": [{"recipientDomain": "slow.example", "upstreams": ["up2"]}, {"upstreams": ["up1"]}],
            "delivery": {"retry": ["1h"]}, "node": {"minimumFree": "64MiB"}}
        self.waiting = {}
        self.first_delivered = None

    def submit(self, node, to, size):
        content = f"Subject: for {to}\r\n\r\n".encode() + b"".join(
            os.urandom(36).hex().encode() + b"\r\n" for _ in range(size // 74))
        with connect(node) as client:
            client.ehlo()
            client.mail("app@example.com")
            client.rcpt(to)
            code, reply = client.data(content)
        equal(code, 250, "the reply to a message")
        return reply.split()[-1].decode(), content

    def send(self, node):
        self.first_delivered = self.submit(node, "first@example.net", 1000)
        for batch in range(BATCHES):
            # The second is stored in several frames.
            queue_id, content = self.submit(node, f"r{batch}@slow.example", 600_000 if batch == 1 else 50_000)
            self.waiting[queue_id] = content
            figures = send(node.port, "--count", 499, "--size", "50000B", "--sessions", 8, "--retry")
            equal(figures["accepted"], 499, "accepted messages")
        until(lambda: node.queued() == BATCHES, "only the deferred messages are left", PATIENCE)

    def await_compacted(self, node, origin):
        """Waits until the journals other than the current one are small. Returns the size of all."""
        current = [line for line in origin.log().splitlines() if "journal-opened" in line]
        check(len(current) > 1, "the first journal is not full")
        limit = 2 * sum(map(len, self.waiting.values())) + 4 * MIB

        def is_small():
            # At most one journal takes new mail.
            sizes = sorted(journal_sizes(node))
            return len(sizes) > 1 and sum(sizes[:-1]) < limit and sizes[-1] < (66 if IS_THOROUGH else 16) * MIB

        until(is_small, f"the journals of {node.name} are compacted", PATIENCE)
        return sum(journal_sizes(node))

    def check_history(self, node):
        total = BATCHES * 500 + 1

        def sums():
            report = json.loads(command(node, "report", "--json").stdout)["total"]
            return report["accepted"], report["delivered"], report["waiting"]

        until(lambda: sums() == (total, total - BATCHES, BATCHES), "the report counts every message once", PATIENCE)
        delivered = trace(node, self.first_delivered[0])
        equal((delivered["finished"], delivered["delivered"]), (True, 1), "the trace of a delivered message")
        texts = [event["text"] for event in trace(node, next(iter(self.waiting)))["events"]]
        counts = [sum(word in text for text in texts) for word in ("accepted from", "450 4.2.1")]
        equal(counts, [1, 1], f"events in {texts}")

    def deliver_waiting(self, node):
        self.is_open = True

        def retry():
            command(node, "queue", "retry", "--all", "--yes")
            return len(self.slow.mail) >= BATCHES

        until(retry, "the deferred messages arrive", PATIENCE)
        arrived = sorted(mail.content[mail.content.index(b"\r\n\r\n"):] for mail in self.slow.mail)
        sent = sorted(text[text.index(b"\r\n\r\n"):] for text in self.waiting.values())
        check(arrived == sent, "the content differs")


def journal_sizes(node):
    sizes = []
    for path in glob.glob(f"{node.data}/journals/*.journal"):
        try:
            sizes.append(os.stat(path).st_size)
        except FileNotFoundError:
            continue  # It was retired meanwhile.
    return sizes


def trace(node, queue_id):
    done = command(node, "trace", queue_id, "--json")
    equal(done.returncode, 0, f"baton trace ({done.stderr})")
    return json.loads(done.stdout)


def cluster():
    """three nodes free the space of delivered mail; the rest survives a replacement and a takeover"""
    with Stage() as stage:
        traffic = Traffic(stage)
        a, b, c = stage.cluster(traffic.ports, **traffic.settings).start().nodes
        if IS_THOROUGH:
            c.kill()  # The others wait 30 s for it before they compact.
        traffic.send(a)
        used = max(traffic.await_compacted(node, a) for node in (a, b))
        traffic.check_history(a)
        if IS_THOROUGH:
            c.start()
        traffic.await_compacted(c, a)
        b.kill()
        os.rename(b.data, f"{b.data}.lost")
        b.start()
        until(lambda: command(a, "wait", "--for", "can-lose-one", "--timeout", "20s").returncode == 0,
              "the new node has its copies", PATIENCE)
        a.kill()
        traffic.deliver_waiting(b)
        for node in (b, c):
            node.await_empty(PATIENCE)
            check("compaction-failed" not in node.log(), f"{node.name} failed to compact a journal")
        return f"{used / MIB:.1f} MiB of journals on a node after {BATCHES * 500:,} messages"


@declare("all")
def single_node():
    """a compacted journal is exported, survives kill -9 and a damaged table, and the history is rebuilt without it"""
    with Stage() as stage:
        traffic = Traffic(stage)
        node = stage.node(traffic.ports, **traffic.settings).start()
        traffic.send(node)
        traffic.await_compacted(node, node)
        node.kill()
        for path in glob.glob(f"{node.data}/**/*.journal", recursive=True):
            with open(path, "rb") as file:
                check(traffic.first_delivered[1][-60:] not in file.read(), f"{path} holds delivered content")
        oldest = min(glob.glob(f"{node.data}/journals/*.journal"))
        with open(oldest, "r+b") as file:
            check(b"first@example.net" not in file.read(), "the journal holds the address of delivered mail")
            file.seek(20)
            file.write(b"\xff" * 4)
        exported = f"{stage.directory}/exported"
        done = subprocess.run(
            [BATON, "journal", "export", exported, "--data", node.data], capture_output=True, text=True)
        equal(done.returncode, 0, f"baton journal export ({done.stderr})")
        equal(sorted(os.path.basename(path)[:-4] for path in glob.glob(f"{exported}/*.eml")), sorted(traffic.waiting),
              "exported messages")
        for path in glob.glob(f"{node.data}/history/*.db*"):
            os.unlink(path)
        node.start()
        traffic.check_history(node)
        traffic.deliver_waiting(node)
        until(lambda: not os.path.exists(oldest), "the journal is retired", PATIENCE)
        equal(trace(node, next(iter(traffic.waiting)))["delivered"], 1, "the trace of a message that waited")


def short_of_space(names, leaving):
    """Mail is delivered while another program has left this much free. Compaction must then make room for new mail."""
    with Stage() as stage:
        traffic = Traffic(stage)
        traffic.settings["node"] = {"minimumFree": "32MiB"}
        if len(names) == 1:
            nodes = [stage.node(traffic.ports, **traffic.settings)]
        else:
            nodes = stage.cluster(traffic.ports, **traffic.settings).nodes
        # The reserve is 13 MiB. The last checkpoint may retain up to twice the waiting mail.
        disks = [SmallDisk(stage, node.data, 256 * MIB) for node in nodes]
        first = nodes[0]
        for node in nodes:
            node.launch()
        first.await_ready()
        hold = command(first, "queue", "suspend", "--to-domain", "example.net", "--hold", "--reason", "test", "--yes")
        equal(hold.returncode, 0, f"baton queue suspend ({hold.stderr})")
        for number in range(BATCHES):
            queue_id, content = traffic.submit(first, f"r{number}@slow.example", 5_000_000 // BATCHES)
            traffic.waiting[queue_id] = content
        equal(send(first.port, "--count", 305, "--size", "200KiB", "--retry")["accepted"], 305, "accepted messages")
        for node, disk in zip(nodes, disks, strict=True):
            until(lambda node=node: sum(journal_sizes(node)) > 62 * MIB, f"{node.name} has its copy", PATIENCE)
            disk.fill(leaving)
        until(lambda: first.get("/readyz")[0] == 503, "new mail is rejected", PATIENCE)

        def deliver_held():
            command(first, "queue", "release", "--all", "--yes")
            return first.queued() == BATCHES

        until(deliver_held, "the held mail is delivered", PATIENCE)
        for node in nodes:
            until(lambda node=node: node.get("/readyz")[0] == 200, f"{node.name} has room for mail again", PATIENCE)
            check(sum(journal_sizes(node)) < 24 * MIB, f"{node.name} has journals of {journal_sizes(node)} bytes")
        first.kill()
        first.start()
        traffic.deliver_waiting(first)


@declare("all", needs="root e2fsprogs")
def nearly_full_disk():
    """with less free space than the waiting mail needs, a node compacts its journal and accepts mail again"""
    short_of_space("a", leaving=2 * MIB)


@declare("all", needs="root e2fsprogs")
def full_disks():
    """the same on three nodes without a free block"""
    short_of_space("abc", leaving=0)


isolate()
main(cluster, single_node, nearly_full_disk, full_disks)
