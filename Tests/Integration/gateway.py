#!/usr/bin/env python3
"""Tests/Integration/gateway.py: mail that a filtering Postfix rejects does not leave by the fallback."""

import json

import postfix
from support import Stage, Upstream, check, equal, main, submit, succeed, until

NEEDS = "root postfix"
CHECKS = (
    "body_checks = regexp:{{ {{/^SAMPLE/ REJECT Virus found: Test.Sample}}, {{/^PAYROLL/ REJECT}}, "
    "{{/^OFFER/ REJECT Message rejected as spam}} }}")


def start(stage, authoritative):
    mailboxes, spare = Upstream(stage), Upstream(stage)
    gateway = postfix.Postfix(stage, relay_to=mailboxes.port, settings=CHECKS)
    node = stage.node([], routes=[{"upstreams": ["gateway"], "fallback": ["spare"]}])
    node.configuration["upstreams"] = [
        {"name": "gateway", "address": [f"127.0.0.1:{gateway.port}"], "tls": "off"},
        {"name": "spare", "address": [f"127.0.0.1:{spare.port}"], "tls": "off"}]
    if authoritative is not None:
        node.configuration["upstreams"][0]["authoritative"] = authoritative
    node.write()
    node.start()
    return node, gateway, mailboxes, spare


def send(node, body, number=0, sender="app@example.com"):
    submit(node, f"Subject: {number}\r\n\r\n{body}\r\n", sender, [f"ann@firm{number}.example"], options=["RET=FULL"])


def queued(node, state):
    return json.loads(succeed(node, "queue", "list", "--state", state, "--json"))["matched"]


def check_final(node, mailboxes, spare, body):
    for number in range(8):
        send(node, body, number)
    until(lambda: sum(not mail.sender for mail in mailboxes.mail) == 8, "every bounce passes the gateway")
    send(node, "clean")
    mailboxes.find(b"clean")
    equal(spare.mail, [], "mail of the fallback")
    equal(list(node.problems()), ["sender-rejected"], "problems")
    check("app@example.com" in node.problems()["sender-rejected"]["summary"], "the sender is not named")


def virus():
    """at a host that is declared not authoritative a virus bounces, but a vague rejection fails over"""
    with Stage() as stage:
        node, _, mailboxes, spare = start(stage, authoritative=False)
        check_final(node, mailboxes, spare, "SAMPLE")
        send(node, "PAYROLL")
        spare.find(b"PAYROLL")


def policy():
    """an authoritative gateway's vague rejection is final, and the fallback still covers its outage"""
    with Stage() as stage:
        node, gateway, mailboxes, spare = start(stage, authoritative=True)
        check_final(node, mailboxes, spare, "PAYROLL")
        gateway.postfix("stop")
        send(node, "during the outage")
        spare.find(b"during the outage")


def undeclared():
    """without a declaration, a vague rejection is final while the gateway accepts the sender's other mail"""
    with Stage() as stage:
        node, _, mailboxes, spare = start(stage, authoritative=None)
        send(node, "clean")
        until(lambda: mailboxes.mail and node.queued() == 0, "clean mail passes the gateway")
        send(node, "PAYROLL")
        until(lambda: any(not mail.sender for mail in mailboxes.mail), "the sender gets a bounce")
        equal(spare.mail, [], "mail of the fallback")


def false_positives():
    """the runbook's steps for sender-rejected move good mail to the fallback, and leave the spam in the queue"""
    with Stage() as stage:
        node, _, mailboxes, spare = start(stage, authoritative=False)
        for number in range(10):
            send(node, "clean", number)
        until(lambda: len(mailboxes.mail) == 10, "clean mail passes the gateway")
        for number in range(15):
            send(node, "OFFER of pills", number, "stolen@example.com")
        until(lambda: (len(spare.mail), queued(node, "deferred")) == (10, 5), "the ten second opinions are used up")
        for number in range(3):
            send(node, "OFFER that you requested", number, "sales@example.com")
        until(lambda: queued(node, "deferred") == 8, "the good mail waits too")
        check("sender-rejected" in node.problems(), "status does not lead to the runbook's steps")

        succeed(node, "queue", "hold", "--from", "stolen@example.com", "--yes")
        succeed(node, "upstreams", "disable", "gateway")
        succeed(node, "queue", "retry", "--upstream", "gateway", "--state", "deferred", "--yes")
        # Less than the time until the first automatic retry.
        until(lambda: node.queued() <= 5, "the good mail leaves", 20)
        equal([mail.sender for mail in spare.mail[10:]], ["sales@example.com"] * 3, "further mail of the fallback")
        equal(queued(node, "held"), 5, "held messages")

        send(node, "while it is disabled")
        spare.find(b"while it is disabled")
        succeed(node, "upstreams", "enable", "gateway")
        send(node, "after the repair")
        mailboxes.find(b"after the repair")


if __name__ == "__main__":
    main(virus, policy, undeclared, false_positives)
