"""Nodes that keep delivered mail until its provider confirms it, and a provider that falls silent."""

import os
import time

from helpers.hosted_provider import Provider
from stage import free_port, until
from support import equal, submit, succeed

BLOCK = "550 5.7.1 Messages from [192.0.2.1] weren't sent, since part of their network is on our block list (S3140)"
ROUTES = [{"upstreams": ["first"], "fallback": ["second"]}]


def start(stage, count=1, form="plain", admin=None, **feedback):
    """Nodes that prefer the first of two providers."""
    providers = Provider(stage, "first", form), Provider(stage, "second")
    nodes = stage.cluster([], count).nodes if count > 1 else [stage.node([])]
    for node in nodes:
        node.configuration |= {"upstreams": [provider.settings() for provider in providers], "routes": ROUTES,
                               "admin": admin or {},
                               "feedback": {"listen": f"127.0.0.1:{free_port()}", **feedback}}
        node.write()
        node.launch()
    for node in nodes:
        node.await_ready()
    succeed(nodes[0], "wait", "--for", "can-lose-one" if count > 1 else "ready")
    return nodes, *providers


def send(node, *recipients, body="words"):
    submit(node, f"From: app@example.com\r\nSubject: {os.urandom(8).hex()}\r\n\r\n{body}\r\n", to=recipients)


def await_kept(node, count):
    def is_settled():
        queue = (node.status() or {}).get("queue")
        return queue and (queue["messages"], queue.get("kept", 0)) == (0, count)

    until(is_settled, f"nothing is queued and {count} messages are kept")


def fall_silent(node, first):
    """The provider confirms twelve messages and then none of six, whose recipients are returned."""
    for number in range(12):
        send(node, f"early{number}@example.net")
        first.report(node, f"early{number}@example.net", "delivered")
    until(lambda: node.status()["upstreams"][0].get("confirmationSeconds"), "the usual time is learned")
    # Mail that directly follows a report does not count towards a silence.
    time.sleep(2.1)
    lost = [f"lost{number}@example.net" for number in range(6)]
    for recipient in lost:
        send(node, recipient)
    equal(until(lambda: node.problems().get("upstream-silent"), "silence is noticed", 60)["messages"], 6, "overdue")
    return lost
