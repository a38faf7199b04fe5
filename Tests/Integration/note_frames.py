#!/usr/bin/env python3
"""Reports, clicks and idempotency keys are safe while they are only in a journal, and where no journal takes them."""

import errno
import json
import time
from collections import Counter
from pathlib import Path

from helpers.broadcasting import recipients
from helpers.data_files import occurrences
from helpers.keyed_requests import at_once, await_key, keyed
from helpers.machines import await_safe, paused, restart_all
from helpers.service import ANN, BOB, Service, links, request
from support import Stage, equal, main, preloading, settle, until, write_file
from tiers import declare


def start(stage, count=3):
    with preloading(stage, "faults"):
        service = Service(stage, count, feedback=True).start()
    settle(*service.nodes)
    return service


def hinder_stores(stage, nodes, operation="delay-write", value=600_000):
    """Stalls or fails all writes of events and responses, on these nodes only."""
    paths = [f"{node.data}/{name}/store.db" for node in nodes for name in ("events", "requests")]
    write_file(stage, "faults", "".join(f"{operation} {path} 0 {2**62} {value}\n" for path in paths))


def post_report(service, node, sent, to):
    body = json.dumps({"event": "delivered", "messageId": sent["messageId"], "recipient": to})
    port = service.feedback[service.nodes.index(node)]
    return request(port, "POST", "/feedback/up1", body, {"Authorization": "Bearer a-secret-for-feedback"})


def confirm(service, node, sent, to=ANN):
    """Reports a delivery, again after a 503 as providers do. Returns "new", "known" or "unmatched"."""

    def attempt():
        response = post_report(service, node, sent, to)
        return response.status == 200 and json.loads(response.body)

    counts = until(attempt, "the report is acknowledged")
    return max(counts, key=counts.get)


def send_tracked(service, subject):
    """Returns the response and the message's link."""
    sent = service.send(subject, trackClicks=True)
    link = links(service.copies(subject)[ANN])["c"]
    service.node.await_empty()
    return sent, link


def click(service, node, link, agent="Mozilla/5.0"):
    equal(service.visit(link, node=node, headers={"User-Agent": agent}).status, 302, "status of the click")


def await_in_journals(nodes, text):
    def has_text(node):
        return any(text.encode() in path.read_bytes() for path in Path(node.data, "journals").glob("*.journal"))

    until(lambda: all(map(has_text, nodes)), f"the journals have {text}")


def check_key(service, nodes, key, first):
    for node in nodes:
        await_key(service, node)
        equal(keyed(service, node, key, "other")[0], 409, f"status of other content on {node.name}")
        equal(keyed(service, node, key), first, f"response to the retry on {node.name}")


def check_everywhere(service, nodes, key):
    """Sends one request and then its report to all nodes at once. Returns the response."""
    first, *others = at_once(nodes, lambda node: keyed(service, node, key))
    equal(others, [(202, first[1])] * len(others), "responses to equal requests")
    check_key(service, nodes, key, first)
    service.copies(key)
    results = at_once(nodes, lambda node: confirm(service, node, first[1], f"{key}@example.net"))
    equal(Counter(results), {"new": 1, "known": len(others)}, "responses to equal reports")
    return first


def only_in_journals():
    """A key, a report and a click need no store write, and survive when all nodes crash and theirs never returns"""
    with Stage() as stage:
        service = start(stage)
        a, b, c = service.nodes
        sent, link = send_tracked(service, "news")
        hinder_stores(stage, service.nodes)
        first = keyed(service, a, "order")
        equal(confirm(service, b, sent), "new", "the report")
        click(service, a, link, "Mozilla/5.0 (first)")
        await_in_journals([b, c], "(first)")
        a.kill()
        restart_all([b, c])
        check_key(service, [b, c], "order", first)
        for kind in "delivered", "clicked":
            equal([event["id"] for event in service.await_events(kind, node=c)], [sent["id"]], f"{kind} events")
        equal(confirm(service, c, sent), "known", "the repeated report")


def without_journal():
    """A node that is cut off or drained records clicks and reports in its own event log"""
    with Stage() as stage:
        service = start(stage)
        a, b, c = service.nodes
        sent, link = send_tracked(service, "news")
        with paused(b, c):
            click(service, a, link)
            service.await_events("clicked")
        await_safe(a)
        service.run("drain", "a", "--yes")
        click(service, a, link)
        equal(confirm(service, b, sent), "new", "the report")
        service.await_events("clicked", 2, b)
        service.await_events("delivered", 1, b)


def erased():
    """An erasure clears the notes of all copies, also in a journal without mail, and later notes omit the address"""
    with Stage() as stage:
        service = start(stage)
        sent, link = send_tracked(service, "news")
        confirm(service, service.node, sent)
        click(service, service.nodes[1], link, "Mozilla/5.0 (first)")
        service.await_events("clicked")
        # The error for the second entry quotes its sender.
        batch = {"messages": [{"from": sender, "to": BOB, "text": "Hello"} for sender in ("shop@example.com", ANN)]}

        def post_batch(node):
            return service.call("POST", "/api/v1/messages/batch", batch, node, {"Idempotency-Key": "batch"})

        equal(ANN.encode() in post_batch(service.node).body, True, "whether the response has the address")
        service.run("erase", ANN, "--yes", "--wait")
        click(service, service.nodes[2], link)
        for node in service.nodes:
            equal(occurrences(node, ANN, "(first)"), [], f"remains on {node.name}")
        # Retries come last: each submits the address again, so it is stored as a new refusal.
        for node in service.nodes:
            retry = post_batch(node)
            equal((retry.status, ANN.encode() in retry.body), (207, False), f"the retry on {node.name}")


@declare("all")
def failing_store():
    """An acknowledged report and a key outlast stores that fail for so long that other events are dropped"""
    with Stage() as stage:
        service = start(stage, 1)
        node = service.node
        sent, _ = send_tracked(service, "news")
        service.await_events("accepted")
        hinder_stores(stage, [node], "write", errno.ENOSPC)
        first = keyed(service, node, "order")
        equal(confirm(service, node, sent), "new", "the report")
        later, _ = send_tracked(service, "later")
        until(lambda: "events-lost" in node.problems(), "events are dropped", 90)
        equal(post_report(service, node, later, ANN).status, 503, "status of a report while the log fails")
        # By then more than six batches of responses have failed too.
        time.sleep(10)
        check_key(service, [node], "order", first)
        hinder_stores(stage, [])
        equal([event["id"] for event in service.await_events("delivered")], [sent["id"]], "delivered events")
        until(lambda: "database-failed" not in node.problems(), "the stores work again")
        restart_all([node])
        check_key(service, [node], "order", first)


def late_note():
    """A click whose note commits after its node has given up on it counts once"""
    with Stage() as stage:
        service = start(stage, 1)
        node = service.node
        _, link = send_tracked(service, "news")
        write_file(stage, "faults", f"delay {node.data}/journals 0 {2**62} 600000\n")
        click(service, node, link, "Mozilla/5.0 (late)")
        service.await_events("clicked")
        hinder_stores(stage, [])
        await_in_journals([node], "(late)")
        node.await_ready()
        # Frames are collected in order, so this message's event shows that the note has been read.
        service.send("later")
        service.await_events("accepted", 2)
        events = json.loads(service.call("GET", "/api/v1/events").body)["events"]
        equal(Counter(event["type"] for event in events)["email.clicked"], 1, "clicks in the feed")


def check_cluster_of(count):
    with Stage() as stage:
        service = start(stage, count)
        nodes = service.nodes
        check_everywhere(service, nodes, "early")
        sent, link = send_tracked(service, "news")
        click(service, nodes[-1], link)
        service.await_events("clicked")
        equal(confirm(service, nodes[-1], sent), "new", "the report")
        first = keyed(service, nodes[0], "order")
        nodes[0].kill()
        check_key(service, nodes[1:], "order", first)
        service.await_events("delivered", 2, nodes[1])
        last = keyed(service, nodes[1], "last")
        restart_all(nodes)
        settle(*nodes)
        check_key(service, nodes, "last", last)
        check_everywhere(service, nodes, "late")
        for node in nodes:
            equal(len(service.await_events("delivered", 3, node)), 3, f"delivered events on {node.name}")
        equal([recipients(service)[f"{key}@example.net"] for key in ("early", "late")], [1, 1], "copies")


@declare("all")
def five_nodes():
    """With more nodes than replicas, keys and reports count once on every node, also after crashes"""
    check_cluster_of(5)


@declare("all")
def ten_nodes():
    """The same holds where keys have home nodes"""
    check_cluster_of(10)


if __name__ == "__main__":
    main(only_in_journals, without_journal, erased, failing_store, late_note, five_nodes, ten_nodes)
