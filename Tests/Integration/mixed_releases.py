#!/usr/bin/env python3
"""Nodes of the latest release and of today's build in one cluster: joining, held mail, and retries of clients."""

import re
import shutil
import subprocess
from collections import Counter

from helpers.machines import await_safe
from helpers.sender_holds import HOLD, holds, invoice, send_all
from helpers.service import ANN, BOB
from helpers.suppression_list import exported
from releases import NEWEST, launch_released, released_program, start_released
from stored_nodes import FORMAT, data_format
from support import BATON, Stage, Upstream, check, command, connect, equal, main, submit, succeed, until

NEEDS = "released"


def start(nodes, programs):
    for node, program in zip(nodes, programs, strict=True):
        launch_released(node, program)
    for node in nodes:
        node.await_ready()
    for node in nodes:
        until(lambda node=node: node.status()["version"]["active"] == NEWEST, f"{node.name} has the newest version")
    await_safe(nodes[0])


def copies(upstream):
    return Counter(to for mail in list(upstream.mail) for to in mail.recipients)


def joining():
    """An empty node of either release joins nodes of the other, in a new cluster and in place of a lost host"""
    with Stage() as programs:
        released = released_program(programs)
        for majority, other in (BATON, released), (released, BATON):
            with Stage() as stage:
                join(stage, majority, other)


def join(stage, majority, other):
    upstream = Upstream(stage)
    # The replaced node is admitted once its old disk has been silent for a lease.
    a, b, c = nodes = stage.cluster([upstream.port], lease="2s").nodes
    start(nodes, [majority, majority, other])
    succeed(a, "suppressions", "add", "gone@example.net")
    succeed(a, "upstreams", "disable", "up1")
    submit(a, b"Subject: before\r\n\r\nHello\r\n", to=[ANN])
    for node in nodes:
        refusals = re.findall(r'(?:peer-refused|refused-by-peer) .*?peer="?(\w)', node.log())
        # Two new nodes of 0.5.0 briefly refuse each other, if one has switched to version 4 first.
        between_released = {"a", "b"} if majority != BATON and node is not c else set()
        equal(set(refusals) - between_released, set(), f"refusals on {node.name}")
    c.kill()
    shutil.rmtree(c.data)
    start([c], [other])
    equal((data_format(c.data), exported(c)), (FORMAT, ["gone@example.net"]), "the new node's format and list")
    submit(c, b"Subject: after\r\n\r\nHello\r\n", to=[BOB])
    a.kill()
    succeed(b, "upstreams", "enable", "up1")
    b.await_empty()
    equal(copies(upstream), {ANN: 1, BOB: 1}, "delivered mail")


def queue_held_mail(node, upstream):
    """Has mail held in each way. Returns how many messages each recipient has in all."""
    succeed(node, "queue", "suspend", "--from", "suspect@example.com", "--hold", "--reason", "test", "--yes")
    succeed(node, "queue", "hold", "--to-domain", "held.example", "--yes")
    submit(node, b"Subject: sender\r\n\r\n", "suspect@example.com", ["by-sender@example.net"])
    submit(node, b"Subject: domain\r\n\r\n", to=["by-domain@held.example"])
    submit(node, b"Subject: scheduled\r\n\r\n", to=["scheduled@example.net"], options=["HOLDFOR=3600"])
    looped = 0
    while not holds(node):
        check(looped < 500, "the loop is not held")
        send_all(node, ANN, [invoice() for _ in range(20)])
        looped += 20
    send_all(node, ANN, [invoice()])
    until(lambda: node.queued() == node.status()["queue"]["held"] + 1, "only held and scheduled mail is queued", 60)

    succeed(node, "upstreams", "disable", "up1")
    submit(node, b"Subject: whole\r\n\r\n", to=["by-command@example.net"])
    submit(node, b"Subject: partly\r\n\r\n", to=["by-recipient@example.net", BOB])
    for name in "command", "recipient":
        succeed(node, "queue", "hold", "--to", f"by-{name}@example.net", "--yes")
    check(copies(upstream)[ANN] <= looped, "nothing of the loop is held")
    return {ANN: looped + 1, "by-domain@held.example": 1, BOB: 1} | {
        f"by-{name}@example.net": 1 for name in ("sender", "command", "recipient")}


def held_mail():
    """Mail that today's build has held stays held when the latest release takes it over, and after a downgrade"""
    with Stage() as stage:
        upstream, released = Upstream(stage), released_program(stage)
        a, b, _ = nodes = stage.cluster([upstream.port], **HOLD).nodes
        start(nodes, [BATON, released, released])
        everything = queue_held_mail(a, upstream)
        expected = copies(upstream) + Counter([BOB])
        queued = b.queued()

        def check_held(what):
            until(lambda: all(one.get("owner") for one in b.status()["journals"]), "each journal has an owner")
            command(b, "queue", "retry", "--to", BOB, "--yes")
            submit(b, f"Subject: {what}\r\n\r\n", "other@example.com", [f"{what}@example.org"])
            expected[f"{what}@example.org"] = everything[f"{what}@example.org"] = 1
            until(lambda: copies(upstream) >= expected, "the other mail arrives", 60)
            until(lambda: (b.queued(), b.status()["queue"]["held"]) == (queued, queued - 1), "the rest is held")
            equal(copies(upstream), expected, f"mail after the {what}")

        a.kill()
        until(lambda: command(b, "upstreams", "enable", "up1").returncode == 0, "the upstream is enabled")
        check_held("takeover")

        # Today's build owns all of it again, and is then replaced on every node at once.
        start([a], [BATON])
        for node in nodes[1:]:
            node.stop()
            start([node], [BATON])
        for node in nodes:
            node.kill()
        start_released(nodes, released)
        await_safe(b)
        check_held("downgrade")

        succeed(b, "reputation", "release", "--client", "127.0.0.1", "--yes")
        # Today's command refuses here, because the node would also end other holds.
        words = ["queue", "release", "--to-domain", "held.example", "--yes"]
        equal(command(b, *words).returncode, 1, "exit status of today's command")
        subprocess.run([released, *words, "--config", b.path], capture_output=True, check=True)
        command(b, "queue", "release", "--state", "held", "--yes")
        until(lambda: b.queued() == 1, "only the scheduled message is left", 60)
        equal(copies(upstream), everything, "mail after the release")


def send(node, header):
    """Returns the message's queue id."""
    with connect(node) as client:
        client.ehlo()
        client.mail("app@example.com")
        client.rcpt(ANN)
        code, reply = client.data(f"{header}\r\nSubject: x\r\n\r\nHello\r\n")
    equal(code, 250, f"the reply ({reply})")
    return reply.decode().split()[-1]


def retries():
    """Each release recognises the repeat of SMTP mail that the other accepted, with a key or after a lost node"""
    with Stage() as programs:
        released = released_program(programs)
        for first, others in (BATON, released), (released, BATON):
            with Stage() as stage:
                retry(stage, first, others)


def retry(stage, first, others):
    upstream = Upstream(stage)
    a, b, c = nodes = stage.cluster([upstream.port]).nodes
    start(nodes, [first, others, others])
    keyed = "Idempotency-Key: order-1"
    ids = {keyed: send(a, keyed)}
    a.await_empty()
    equal(send(b, keyed), ids[keyed], "the id of the repeat with a key")
    succeed(a, "upstreams", "disable", "up1")
    plain = "Message-ID: <1@example.com>\r\nDate: Tue, 5 Jan 2027 12:00:00 +0000"
    ids[plain] = send(a, plain)
    a.kill()
    until(lambda: "node-down" in c.problems(), "a is down")
    equal({header: send(c, header) for header in ids}, ids, "the ids of repeats after the loss of a")
    succeed(b, "upstreams", "enable", "up1")
    b.await_empty()
    start([a], [others])
    equal({header: send(a, header) for header in ids}, ids, "the ids of repeats after a changed its release")
    a.await_empty()
    equal(copies(upstream), {ANN: 2}, "delivered messages")


main(joining, held_mail, retries)
