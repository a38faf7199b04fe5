#!/usr/bin/env python3
"""Mail waits while a node has lost its opt-outs or rules, or cannot read them, and leaves once they are back."""

import errno
import json
import runpy
import shutil
import time
from pathlib import Path

from helpers import broadcasting
from helpers.service import Service
from support import ROOT, Stage, Upstream, check, command, equal, main, settle, submit, succeed, until
from tiers import declare

OPTED_OUT, HELD, OTHER = "no@example.net", "ann@held.example", "yes@example.net"
STORE, RECORDS = "store/store.db", "records"
PROBLEM = "stops-unreadable"


def add_stops(node):
    succeed(node, "suppressions", "add", OPTED_OUT)
    succeed(node, "queue", "hold", "--to-domain", "held.example", "--yes")


def damage(node, *names):
    for name in names:
        with Path(node.data, name).open("r+b") as file:
            file.write(b"x" * 100)


def send(node, *recipients):
    for address in recipients:
        submit(node, b"Subject: news\r\n\r\nHello\r\n", to=[address])


def mailed(upstream):
    return sorted(address for mail in upstream.mail if mail.sender for address in mail.recipients)


def check_waiting(upstream, *nodes, sent=()):
    for node in nodes:
        until(lambda node=node: PROBLEM in node.problems(), f"{node.name} reports the loss")
    time.sleep(2)
    equal(mailed(upstream), list(sent), "mail that has left")


def check_stops_apply(upstream, *nodes):
    """Of the waiting mail, only that to OTHER leaves."""
    until(lambda: OTHER in mailed(upstream), "the mail without a stop leaves")
    for node in nodes:
        until(lambda node=node: PROBLEM not in node.problems(), f"the problem ends on {node.name}")
    time.sleep(1)
    equal(set(mailed(upstream)), {OTHER}, "recipients")


@declare("basic")
def accepted_loss():
    """Mail leaves after a restart; after a loss it waits, also across a kill, until the operator accepts that"""
    with Stage() as stage:
        upstream = Upstream(stage)
        node = stage.node([upstream.port]).start()
        add_stops(node)
        node.kill()
        node.start()
        send(node, HELD, OTHER)
        check_stops_apply(upstream, node)
        check("nothing was changed" in succeed(node, "cluster", "accept-loss"), "a node without a loss has changed")

        node.stop()
        damage(node, STORE)
        node.start()
        send(node, OPTED_OUT)
        node.kill()
        node.start()
        check_waiting(upstream, node, sent=[OTHER])
        status = command(node, "status").stdout
        check("degraded" in status.lower() and "baton cluster accept-loss" in status, f"status: {status}")
        succeed(node, "cluster", "accept-loss", "--reason", "no backup")
        until(lambda: mailed(upstream) == [OPTED_OUT, OTHER], "the waiting mail leaves, and the held mail stays")
        check("no backup" in succeed(node, "audit"), "the command is not audited")
        node.kill()
        node.start()
        send(node, OTHER)
        until(lambda: len(mailed(upstream)) == 3, "mail leaves after the next restart")


def restored():
    """Missing files are a loss. A backup from before it ends the wait, but one from after it does not"""
    with Stage() as stage:
        upstream = Upstream(stage)
        node = stage.node([upstream.port]).start()
        add_stops(node)
        before, after = f"{stage.directory}/before", f"{stage.directory}/after"
        succeed(node, "backup", before)
        node.stop()
        shutil.rmtree(Path(node.data, "store"))
        Path(node.data, RECORDS).unlink()
        node.start()
        send(node, OPTED_OUT, HELD, OTHER)
        check("lacks its opt-outs" in command(node, "backup", after).stderr, "a backup without them passes as complete")
        succeed(node, "backup", after, "--allow-incomplete")
        succeed(node, "restore", after, "--merge")
        check_waiting(upstream, node)
        succeed(node, "restore", before, "--merge")
        check_stops_apply(upstream, node)


def latest_rule():
    """Damage at the end of `records` does not pass for a torn write if it hits a rule"""
    with Stage() as stage:
        upstream = Upstream(stage)
        node = stage.node([upstream.port]).start()
        succeed(node, "queue", "hold", "--to-domain", "earlier.example", "--yes")
        add_stops(node)
        node.kill()
        path = Path(node.data, RECORDS)
        path.write_bytes(path.read_bytes().replace(b"held.example", b"xxxx.example"))
        node.start()
        send(node, HELD)
        check_waiting(upstream, node)


def failing_reads():
    """Mail waits while the store cannot be opened, and leaves by itself once it can"""
    with Stage() as stage:
        upstream = Upstream(stage)
        node = stage.node([upstream.port]).start()
        add_stops(node)
        node.stop()
        store = Path(node.data, STORE)
        kept = store.rename(Path(node.data, "kept"))
        store.mkdir()
        node.start()
        send(node, OPTED_OUT, OTHER)
        check_waiting(upstream, node)
        node.pause()
        store.rmdir()
        kept.rename(store)
        node.resume()
        check_stops_apply(upstream, node)


def damage_while_running():
    """A lookup that meets a bad block or another error stops the mail, and the operator's command ends the wait"""
    for error in errno.EIO, errno.EACCES:
        with Stage() as stage:
            faults = runpy.run_path(f"{ROOT}/Tests/Integration/disks")["Faults"](stage)
            upstream = Upstream(stage)
            node = stage.node([upstream.port]).start()
            succeed(node, "suppressions", "add", OPTED_OUT, "--reason", "has objected")
            node.stop()
            page = Path(node.data, STORE).read_bytes().index(b"has objected") // 4096 * 4096
            with faults.under():
                node.start()
            # The start reads only the index, so the page with the entry is not in SQLite's cache.
            check(PROBLEM not in node.problems(), "mail waits before the error")
            faults.set(f"read {node.data}/{STORE} {page} {page + 4096} {error}")
            send(node, OPTED_OUT, OTHER)
            check_waiting(upstream, node)
            # The fault is tied to the path, so the salvage finds the entry in the renamed file.
            succeed(node, "cluster", "accept-loss")
            check_stops_apply(upstream, node)


def from_peers():
    """Nodes wait while the only intact copy is down, and then fetch it, with the rules that they wrote themselves"""
    with Stage() as stage:
        upstream = Upstream(stage)
        a, b, c = nodes = stage.cluster([upstream.port], lease="2s").start().nodes
        add_stops(a)
        settle(*nodes)
        for node in nodes:
            node.stop()
        for node in a, b:
            damage(node, STORE, RECORDS)
            node.launch()
        a.await_ready()
        send(a, OPTED_OUT, HELD, OTHER)
        succeed(a, "queue", "hold", "--to-domain", "later.example", "--yes")
        check_waiting(upstream, a, b)
        c.start()
        check_stops_apply(upstream, *nodes)
        for node in a, b:
            check("held.example" in succeed(node, "queue", "suspend", "--list"), f"{node.name} lacks the rule")


def lost_everywhere():
    """A cluster without any copy waits, a new disk does not end that, and one command does for all nodes"""
    with Stage() as stage:
        upstream = Upstream(stage)
        a, b, c = nodes = stage.cluster([upstream.port], lease="2s").start().nodes
        settle(*nodes)
        for node in nodes:
            node.stop()
        shutil.rmtree(c.data)
        for node in a, b:
            damage(node, STORE)
        for node in nodes:
            node.launch()
        for node in a, b:
            node.await_ready()
            send(node, OTHER)
        check_waiting(upstream, *nodes)
        check(Path(c.data, "store.lost").exists(), "the new disk counts as complete")
        succeed(b, "cluster", "accept-loss")
        until(lambda: len(mailed(upstream)) == 2, "the mail of both nodes leaves")
        check_stops_apply(upstream, *nodes)


def broadcast():
    """A broadcast queues nothing during the wait, and continues afterwards"""
    with Stage() as stage:
        service = Service(stage).start()
        broadcasting.prepare(service, 5)
        node = service.node
        node.stop()
        Path(node.data, "store.complete").rename(Path(node.data, "store.lost"))
        node.start()
        identifier = broadcasting.start(service)
        broadcasting.await_broadcast(service, identifier, lambda found: "opt-outs" in json.dumps(found), "it waits")
        equal(service.json("queue", "list")["messages"], [], "queued mail")
        service.run("cluster", "accept-loss")
        broadcasting.await_sent(service, identifier)
        equal(len(broadcasting.recipients(service)), 5, "recipients")


if __name__ == "__main__":
    main(
        accepted_loss, restored, latest_rule, failing_reads, damage_while_running, from_peers, lost_everywhere,
        broadcast)
