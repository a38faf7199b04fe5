#!/usr/bin/env python3
"""A provider that rejects valid addresses for a while does not fill the suppression list."""

import json

from helpers.failing_provider import Provider, send_to
from support import Stage, command, equal, main, until
from tiers import IS_THOROUGH, declare

COUNT = 500 if IS_THOROUGH else 60


def results(nodes, status):
    return sum(node.log().count(f"status={status}") for node in nodes)


def suppressed(node):
    listed = json.loads(command(node, "suppressions", "list", "--json").stdout)
    return sorted(entry["address"] for entry in listed["suppressions"])


def replay_outage(provider, nodes):
    provider.is_failing = True
    earlier = results(nodes, "bounced")
    send_to(nodes, "user", COUNT)
    until(lambda: results(nodes, "bounced") - earlier + results(nodes, "deferred") == COUNT, "all are rejected")
    until(lambda: "provider-outage" in nodes[0].problems(), "status reports the outage")


def outage():
    """Three nodes defer known addresses and withdraw their suppressions, but suppress those that never worked"""
    with Stage() as stage:
        provider = Provider(stage)
        nodes = stage.cluster([provider.port], delivery={"bounces": {"send": False}}).start().nodes
        send_to(nodes[:1], "user", COUNT)
        send_to(nodes, "gone", 36)
        until(lambda: len(provider.mail) == COUNT and results(nodes, "bounced") == 36, "the first mailing ends")
        equal(nodes[0].problems().get("provider-outage"), None, "problem after bad addresses")

        replay_outage(provider, nodes)
        gone = sorted(f"gone{number}@gmail.com" for number in range(36))
        until(lambda: all(suppressed(node) == gone for node in nodes), "only the bad addresses are suppressed")
        deferred = results(nodes, "deferred")
        provider.is_failing = False
        command(nodes[0], "queue", "retry", "--state", "retrying", "--yes").check_returncode()
        until(lambda: len(provider.mail) == COUNT + deferred, "the deferred mail arrives")
        until(lambda: "provider-outage" not in nodes[0].problems(), "the problem clears")
        return f"{deferred} of {COUNT} deferred"


@declare("all")
def restart():
    """A restarted node recognises an outage from its message history"""
    with Stage() as stage:
        provider = Provider(stage)
        node = stage.node([provider.port], delivery={"bounces": {"send": False}}).start()
        send_to([node], "user", COUNT)
        node.await_empty()
        last = f"user{COUNT - 1}@"
        until(lambda: last in command(node, "find", "--state", "delivered").stdout, "the history is written")
        # The first restart still reads the journal, and then retires it.
        for _ in range(2):
            node.stop()
            node.start()
        replay_outage(provider, [node])
        until(lambda: not suppressed(node), "no address is suppressed")


if __name__ == "__main__":
    main(outage, restart)
