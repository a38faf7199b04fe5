#!/usr/bin/env python3
"""Nodes whose disks go back to a snapshot, and clones of running nodes."""

import shutil
from collections import Counter
from pathlib import Path

from helpers.machines import await_safe, revert, take_snapshot
from helpers.service import Service
from support import Stage, Upstream, command, equal, free_port, main, until
from tiers import declare


class Shop(Service):
    """Three nodes whose upstream defers all mail until `deliver`."""

    def __init__(self, stage):
        self.is_deferring = True
        super().__init__(stage, 3, upstream=Upstream(stage, self.reply), delivery={"retry": ["1s"]})
        self.start()

    def reply(self, _, step, __):
        return "450 4.2.1 mailbox busy" if self.is_deferring and step == "RCPT" else None

    def queue(self, prefix, node, count=10):
        """Returns the recipients, once a peer has stored that the node's disk has got further."""
        recipients = [f"{prefix}{number}@example.net" for number in range(count)]
        for recipient in recipients:
            self.send(prefix, recipient, node, tags=[prefix])
        # Each deferral is a write, so both files keep changing.
        for _ in range(2):
            for one in (node, self.node):
                self.await_change(Path(one.data, "progress"))
        return recipients

    def queue_around_snapshot(self):
        """Queues mail on c before its snapshot, and more after it while b is down. Returns both lists of recipients."""
        _, b, c = self.nodes
        early = self.queue("early", c)
        # If b outlived the snapshot, it could witness the revert itself.
        b.kill()
        take_snapshot(c, is_cluster_whole=False)
        return early, self.queue("late", c)

    @staticmethod
    def await_change(path):
        before = path.read_bytes()
        until(lambda: path.read_bytes() != before, f"{path} changes")

    def deliver(self, expected):
        def is_delivered():
            # A snapshot can catch an open attempt, whose outcome a later owner would await for ten minutes.
            command(self.node, "queue", "retry", "--uncertain", "--yes")
            return len(self.upstream.mail) >= len(expected)

        self.is_deferring = False
        until(is_delivered, "all mail is delivered", 60)
        for node in self.nodes:
            node.await_empty()
        equal(Counter(mail.recipients[0] for mail in self.upstream.mail), Counter(expected), "deliveries")


def stale_majority():
    """A reverted node and one that was down do not outvote the intact copy, and repair themselves"""
    with Stage() as stage:
        shop = Shop(stage)
        a, b, c = shop.nodes
        early, late = shop.queue_around_snapshot()
        revert(c)
        for node in (b.launch(), c.launch()):
            node.await_ready()
        await_safe(a)
        equal(("disk-reverted" in a.problems(), a.queued()), (True, 20), "the problem and the queue")
        shop.deliver(early + late)


@declare("all")
def finished_mail():
    """Mail that was delivered after the snapshot is not sent again, although the others have forgotten it"""
    with Stage() as stage:
        shop = Shop(stage)
        a, b, c = shop.nodes
        sent = shop.queue("sent", a)
        take_snapshot(c)
        shop.deliver(sent)
        journals = {path.name for path in Path(f"{c.data}.snapshot/journals").glob("*.journal")}
        for node in (c, a, b, a, b):
            node.stop()
            node.start()
            await_safe(node)
        revert(c)
        c.start()
        until(lambda: not any(Path(c.data, "journals", name).exists() for name in journals), "old journals are deleted")
        shop.deliver(sent)


@declare("all")
def all_reverted():
    """Mail flows after all nodes were reverted to snapshots of different times"""
    with Stage() as stage:
        shop = Shop(stage)
        recipients = []
        for node in shop.nodes:
            recipients += shop.queue(node.name, node, 3)
            take_snapshot(node)
        for node in shop.nodes:
            node.kill()
        for node in shop.nodes:
            revert(node)
            node.launch()
        await_safe(shop.nodes[0])
        shop.deliver(recipients)


@declare("all")
def late_witness():
    """Mail that only an absent node has is recovered and held when that node returns"""
    with Stage() as stage:
        shop = Shop(stage)
        a, b, c = shop.nodes
        early, late = shop.queue_around_snapshot()
        # The lease must outlast the snapshot's pause, because mail in a new journal would need no rescue.
        equal(len({message["journal"] for message in shop.json("queue", "list")["messages"]}), 1, "journals with mail")
        a.kill()
        revert(c)
        for node in (b.launch(), c.launch()):
            node.await_ready()
        shop.is_deferring = False
        shop.copies("early", len(early))
        c.await_empty()
        a.start()
        until(lambda: a.problems().get("mail-rescued", {}).get("severity") == "warning", "the rescue is reported", 60)
        until(lambda: not list(Path(a.data, "journals").glob("*.rescued*")), "the rescued files are deleted")
        held = shop.json("queue", "list", "--state", "held")["messages"]
        equal(sorted(message["recipients"][0]["address"] for message in held), late, "held mail")
        shop.run("queue", "release", "--uncertain", "--yes")
        shop.deliver(early + late)
        await_safe(a)


@declare("all")
def clone():
    """A copy of a running node is refused, and the node keeps working"""
    with Stage() as stage:
        shop = Shop(stage)
        a, _, c = shop.nodes
        before = shop.queue("before", c)
        take_snapshot(c)
        shutil.move(f"{c.data}.snapshot", f"{c.data}.clone")
        cluster = c.configuration["cluster"] | {"listen": f"127.0.0.1:{free_port()}"}
        settings = {"node": {"name": "c", "dataDirectory": f"{c.data}.clone"}, "cluster": cluster}
        copy = stage.node([shop.upstream.port], "clone", **settings).launch()
        until(lambda: "copy of" in str(a.problems().get("peer-refused")), "the clone is reported")
        shop.deliver(before + shop.queue("after", c))
        equal(("peer-connected" in copy.log(), "disk-reverted" in a.problems()), (False, False), "effects of the clone")


if __name__ == "__main__":
    main(stale_majority, finished_mail, all_reverted, late_witness, clone)
