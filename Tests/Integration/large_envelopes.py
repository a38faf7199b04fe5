#!/usr/bin/env python3
"""Messages whose envelopes, bounces or commands reach the limits of a journal's frames."""

import smtplib
from collections import Counter

from helpers.recorded_inputs import CYRILLIC, FULL, reject_full
from stored_nodes import StoredData
from support import Stage, Upstream, check, equal, main, submit, until
from tiers import declare

NEEDS = "optimised"

HELLO = b"Subject: Hello\r\n\r\nHello\r\n"


def department(name="first.last"):
    """The settings for an alias of 1,000 addresses. Each of its extensions leads to another 1,000."""
    members = [f"{name}{number}@example.com" for number in range(1000)]
    return {"aliases": {"department@example.com": members}, "delimiter": "+"}


def departments(count):
    return [f"department+{number}@example.com" for number in range(count)]


def start_cluster(stage, upstream, **settings):
    """With a long lease, since an unoptimised build on a busy machine needs seconds for one large message."""
    return stage.cluster([upstream.port], lease="20s", **settings).start(90)


def check_bounce(upstream):
    report = upstream.find(b"full0@example.net", bounce=True).parsed()
    named = [fields["Final-Recipient"].split()[1] for fields in report.get_payload(1).get_payload()[1:]]
    equal(named, FULL, "the recipients in the bounce")


@declare("all")
def long_bounce():
    """A bounce that would exceed a frame is shortened, and names every recipient"""
    with Stage() as stage:
        upstream = Upstream(stage, reject_full)
        cluster = start_cluster(stage, upstream)
        submit(cluster.nodes[0], CYRILLIC, to=FULL, options=["RET=FULL", "BODY=8BITMIME"])
        check_bounce(upstream)
        cluster.await_empty()


def crash_loop_of_a_release():
    """A data directory on which release 35bd6ba crashes at every start drains"""
    with Stage() as stage:
        StoredData(stage, "crash-35bd6ba")
        upstream = Upstream(stage, reject_full)
        node = stage.node([upstream.port]).start()
        check_bounce(upstream)
        node.await_empty()


@declare("all")
def through_aliases():
    """20,000 recipients from aliases are all delivered, by another node than the one that accepted them"""
    with Stage() as stage:
        is_open = []
        upstream = Upstream(stage, lambda *_: None if is_open else "421 4.3.2 closed")
        cluster = start_cluster(stage, upstream, recipients=department())
        submit(cluster.nodes[0], HELLO, to=departments(20))
        cluster.nodes[0].kill()
        is_open.append(True)
        expected = {f"first.last{number}+{group}@example.com" for number in range(1000) for group in range(20)}
        until(lambda: {address for mail in upstream.mail for address in mail.recipients} == expected,
              "all are delivered", 120)
        cluster.nodes[1].await_empty()


def start_with_small_transactions(stage):
    upstream = Upstream(stage)
    node = stage.node([upstream.port], recipients=department())
    node.configuration["upstreams"][0]["maximumRecipients"] = 5
    node.write()
    return node.start(), upstream


def check_one_copy_each(node, upstream, thousands):
    upstream.mail.clear()
    submit(node, HELLO, to=departments(thousands))
    until(lambda: len(upstream.mail) >= thousands * 200, "all are delivered", 240)
    node.await_empty()
    copies = Counter(address for mail in upstream.mail for address in mail.recipients)
    equal((len(copies), set(copies.values())), (thousands * 1000, {1}), "recipients, and copies for each")


def many_transactions():
    """10,000 recipients get one copy each from an upstream that takes five at a time"""
    with Stage() as stage:
        check_one_copy_each(*start_with_small_transactions(stage), 10)


@declare("resources")
def linear_cost():
    """50,000 recipients get one copy each, for about five times the CPU time of 10,000"""
    with Stage() as stage:
        node, upstream = start_with_small_transactions(stage)
        costs = []
        for thousands in 10, 50:
            before = node.cpu_seconds()
            check_one_copy_each(node, upstream, thousands)
            costs.append(node.cpu_seconds() - before)
        # Quadratic work would cost 25 times as much.
        check(costs[1] < 12 * costs[0], f"seconds of CPU for 10,000 and 50,000 recipients: {costs}")
        return f"{costs[0]:.1f} s and {costs[1]:.1f} s of CPU, {node.memory('VmHWM') >> 20} MiB"


def too_large():
    """An envelope that no frame can hold is rejected with a remedy, and the node goes on"""
    with Stage() as stage:
        upstream = Upstream(stage)
        node = stage.node([upstream.port], recipients=department(name="n" * 55)).start()
        try:
            submit(node, HELLO, to=departments(45))
            check(False, "the message was accepted")
        except smtplib.SMTPDataError as error:
            check(error.smtp_code == 550 and b"send to fewer recipients" in error.smtp_error, f"rejected with {error}")
        submit(node, HELLO)
        upstream.find(b"Hello")
        equal(len(upstream.mail), 1, "delivered messages")


if __name__ == "__main__":
    main(long_bounce, crash_loop_of_a_release, through_aliases, many_transactions, linear_cost, too_large)
