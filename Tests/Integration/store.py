#!/usr/bin/env python3
"""The suppression list in the replicated store: its migration, its size, and failures of nodes and disks."""

import errno
import glob
import os
import runpy
import shutil

from helpers.suppression_list import addresses, await_list, exported, import_list, rcpt, run, succeed
from support import ROOT, Stage, Upstream, check, connect, equal, main, settle, submit, until
from tiers import declare


@declare("all")
def replacement():
    """The list survives the death and replacement of every machine, and removals reach a node that was away"""
    with Stage() as stage:
        a, b, c = nodes = stage.cluster([Upstream(stage).port]).start().nodes
        settle(*nodes)
        listed = addresses(6000)
        import_list(a, listed)
        a.kill()
        await_list([b, c], listed)
        succeed(b, "suppressions", "remove", "--match", "user1", "--yes")
        listed = [address for address in listed if "user1" not in address]
        a.start()
        for node, other in (b, c), (c, a), (a, b):
            succeed(other, "wait", "--for", "can-lose-one", "--timeout", "3m")
            node.kill()
            shutil.rmtree(node.data)
            until(lambda node=node, other=other: run(other, "node", "forget", node.name, "--yes").returncode == 0,
                  f"the old disk of {node.name} is forgotten", 60)
            node.start()
        succeed(a, "wait", "--for", "can-lose-one", "--timeout", "3m")
        for node in nodes:
            equal(exported(node), sorted(listed), f"the list of {node.name}")
            equal(rcpt(node, "user1@example.net", "user2@example.net"), [250, 550], f"replies of {node.name}")


@declare("all")
def bad_disks():
    """A full disk leaves changes and mail to other nodes; a damaged file is set aside and fetched again"""
    with Stage() as stage:
        faults = runpy.run_path(f"{ROOT}/Tests/Integration/disks")["Faults"](stage)
        upstream = Upstream(stage, lambda _, step, to: "550 5.1.1 unknown" if to == "gone@example.net" else None)
        with faults.under():
            a, b, _ = nodes = stage.cluster([upstream.port]).start().nodes
        settle(*nodes)
        listed = addresses(1000)
        import_list(a, listed)

        faults.set(f"write {a.data}/store/ 0 {1 << 40} {errno.ENOSPC}")
        refused = run(a, "suppressions", "add", "refused@example.net")
        check(refused.returncode != 0 and "disk is full" in refused.stderr, f"on a full disk: {refused.stderr}")
        until(lambda: "database-failed" in a.problems(), "status reports the full disk")
        listed += ["elsewhere@example.net", "gone@example.net"]
        succeed(b, "suppressions", "add", listed[-2])
        with connect(a) as client:
            client.ehlo()
            equal(client.mail("app@example.com")[0], 421, "reply of a node that lacks a confirmed change")
        submit(b, b"Subject: first\r\n\r\nHello\r\n", to=[listed[-1]])
        upstream.find(b"Subject: first", bounce=True)
        faults.set()
        await_list(nodes, listed)
        until(lambda: "database-failed" not in a.problems(), "the problem ends")
        a.await_ready()
        equal(rcpt(a, listed[-2], "ann@example.net"), [550, 250], "replies once there is space")

        a.stop()
        with open(f"{a.data}/store/store.db", "r+b") as file:
            file.write(b"x" * 8192)
        a.start()
        await_list([a], listed)
        equal(rcpt(a, listed[0]), [550], "reply after the repair")
        until(lambda: "store-damaged" in a.problems(), "status reports the damage")
        os.remove(until(lambda: glob.glob(f"{a.data}/store/*.damaged"), "the damaged file is kept")[0])
        until(lambda: "store-damaged" not in a.problems(), "the problem ends with the file")


@declare("all")
def full_disk_alone():
    """A single node with a full disk refuses changes, and keeps checking recipients"""
    with Stage() as stage:
        faults = runpy.run_path(f"{ROOT}/Tests/Integration/disks")["Faults"](stage)
        with faults.under():
            node = stage.node([Upstream(stage).port]).start()
        settle(node)
        succeed(node, "suppressions", "add", "gone@example.net")
        faults.set(f"write {node.data}/store/ 0 {1 << 40} {errno.ENOSPC}")
        refused = run(node, "suppressions", "add", "refused@example.net")
        check(refused.returncode != 0 and "disk is full" in refused.stderr, f"on a full disk: {refused.stderr}")
        equal(rcpt(node, "gone@example.net", "ann@example.net"), [550, 250], "replies on a full disk")


def at_delivery():
    """With `check: routing`, queued mail bounces once its recipient is in the store, also after a restart"""
    with Stage() as stage:
        upstream = Upstream(stage)
        node = stage.node([upstream.port], suppressions={"check": "routing"}).start()
        settle(node)
        succeed(node, "upstreams", "disable", "up1")
        submit(node, b"Subject: queued\r\n\r\nHello\r\n", to=["ann@example.net", "bob@example.net"])
        succeed(node, "suppressions", "add", "Bob@example.net")
        node.kill()
        node.start()
        succeed(node, "upstreams", "enable", "up1")
        equal(upstream.find(b"Subject: queued").recipients, ["ann@example.net"], "recipients")
        bounce = upstream.find(b"Subject: queued", bounce=True)
        check(b"suppression list" in bounce.content, "the bounce gives no reason")


if __name__ == "__main__":
    main(replacement, bad_disks, full_disk_alone, at_delivery)
