#!/usr/bin/env python3
"""Nodes whose wall clocks are wrong."""

import time
from datetime import UTC, datetime

from helpers.broadcasting import SEND, await_sent, prepare, start
from helpers.machines import DAY, Clock, await_safe
from helpers.service import ANN, BUSY, Service
from support import Stage, check, command, equal, main, submit, until
from tiers import declare

CONTENT = b"Subject: hello\r\n\r\nHello\r\n"


def deferrals(node):
    return node.log().count("status=deferred")


def boots_ahead():
    """A node that boots days ahead uses the majority's time, reports that, and expires nothing"""
    with Stage() as stage:
        service = Service(stage, 3, delivery={"retry": ["1s"], "lifetime": "1d"}).start()
        a, b, c = service.nodes
        submit(a, CONTENT, to=[BUSY])
        service.run("queue", "suspend", "--to-domain", "closed.example", "--until", "1d", "--reason", "test", "--yes")
        await_safe(a)
        c.kill()
        clock = Clock(c)
        clock.set(4 * DAY)
        clock.launch().await_ready()
        until(lambda: "clock" in a.problems(), "the wrong clock is reported")
        check("peer-refused" not in a.problems(), "the node with the wrong clock is reported as refused")
        message = {"from": "shop@example.com", "to": "ann@closed.example", "subject": "Hello", "text": "Hello"}
        equal(service.call("POST", "/api/v1/messages", message, c).status, 429, "status for a suspended domain")
        for node in (a, b):
            service.run("drain", node.name, "--yes")
        until(lambda: deferrals(c) >= 2, "the node with the wrong clock retries the message")
        equal((c.queued(), service.upstream.mail), (1, []), "queued messages and bounces")


@declare("all")
def slightly_ahead():
    """A node whose clock is a little ahead gets every peer's share of a report"""
    with Stage() as stage:
        service = Service(stage, 3).start()
        c = service.nodes[2]
        c.stop()
        clock = Clock(c)
        clock.set(1)
        clock.launch().await_ready()
        await_safe(c)
        for node in service.nodes:
            submit(node, CONTENT, to=[ANN])
        until(lambda: service.json("report", node=c)["total"]["delivered"] == 3, "the report has all three messages")
        equal(service.json("report", node=c)["silent"], [], "nodes that did not respond")


@declare("all")
def no_future_ids():
    """Mail that a node accepts while its clock is a year ahead is dated today, as is all later mail"""
    with Stage() as stage:
        service = Service(stage, 3).start()
        a, _, c = service.nodes
        c.stop()
        clock = Clock(c)
        clock.launch().await_ready()
        await_safe(a)
        clock.set(365 * DAY)
        for node in (c, a):
            accepted = service.json("trace", service.send("news", node=node)["id"])["accepted"]
            error = datetime.fromisoformat(accepted).timestamp() - time.time()
            check(abs(error) < 600, f"mail from {node.name} is dated {accepted}")


@declare("all")
def no_agreement():
    """Without an agreed time mail flows, but scheduled mail and broadcasts wait until a majority agrees"""
    with Stage() as stage:
        service = Service(stage, 3, lease="2s").start()
        a, b, c = service.nodes
        prepare(service, 1)
        start(service, "--at", datetime.fromtimestamp(time.time() + 3600, UTC).isoformat(timespec="seconds"))
        submit(a, b"Subject: scheduled\r\n\r\nHello\r\n", options=["HOLDFOR=3600"])
        await_safe(a)
        for node in service.nodes:
            node.kill()
        clocks = [Clock(node) for node in service.nodes]
        for days, clock in enumerate(clocks, 1):
            clock.set(days * DAY)
            clock.launch()
        for node in service.nodes:
            node.await_ready()
        until(lambda: a.problems().get("clock", {}).get("severity") == "degraded", "the disagreement is reported")
        await_safe(a)
        for node in (b, c):
            submit(node, CONTENT)
        until(lambda: len(service.upstream.mail) >= 2, "new mail is delivered")
        equal([mail.parsed()["Subject"] for mail in service.upstream.mail], ["hello"] * 2, "subjects")
        clocks[1].set(DAY)
        equal(list(service.copies("scheduled")), [ANN], "recipients of the scheduled mail")
        until(lambda: len(service.upstream.mail) == 4, "the broadcast arrives", 60)


def repeated_broadcast():
    """A node whose clock is disputed does not take a broadcast that has just been sent for an old one"""
    with Stage() as stage:
        service = Service(stage, 3, lease="2s").start()
        a, b, c = service.nodes
        prepare(service, 1)
        await_sent(service, start(service))
        await_safe(a)
        for node in (b, c):
            node.kill()
        clock = Clock(c)
        clock.set(2 * DAY)
        clock.launch().await_ready()
        done = command(c, *SEND, "--yes")
        check("has the same audience and template" in done.stderr, done.stdout + done.stderr)


@declare("basic")
def brief_step():
    """The history keeps its messages and records their outcomes while the majority's clocks are briefly years ahead"""
    with Stage() as stage:
        service = Service(stage)
        clock = Clock(service.node)
        clock.launch().await_ready()
        submit(service.node, CONTENT, options=["HOLDFOR=3600"])

        def states():
            return [mail["state"] for mail in service.json("find", "--to", ANN)["mail"]]

        until(states, "the history has the message")
        clock.set(730 * DAY)
        service.run("queue", "retry", "--to", ANN, "--state", "scheduled", "--yes")
        service.node.await_empty()
        until(lambda: states() == ["delivered"], "the history has the outcome")


@declare("all")
def scheduled_without_agreement():
    """Nodes whose clocks are years ahead or behind accept scheduled mail, and send it on time once the clocks agree"""
    with Stage() as stage:
        service = Service(stage, 3, lease="2s").start()
        _, b, c = service.nodes
        for node in service.nodes:
            node.kill()
        clocks = [Clock(node) for node in service.nodes]
        for years, clock in zip((0, 2, -2), clocks, strict=True):
            clock.set(years * 365 * DAY)
            clock.launch()
        await_safe(service.node)
        for node in (b, c):
            for subject, delay in (("soon", 5), ("later", 3600)):
                send_at = datetime.fromtimestamp(time.time() + delay, UTC).isoformat(timespec="seconds")
                service.send(subject, f"{node.name}@example.net", node, sendAt=send_at)
        for clock in clocks:
            clock.set(0)
        service.copies("soon", 2)
        until(lambda: b.queued() == 2, "only the later messages remain")
        equal([mail.parsed()["Subject"] for mail in service.upstream.mail], ["soon"] * 2, "subjects")


if __name__ == "__main__":
    main(
        boots_ahead,
        slightly_ahead,
        no_future_ids,
        no_agreement,
        repeated_broadcast,
        brief_step,
        scheduled_without_agreement,
    )
