#!/usr/bin/env python3
"""Requests that take effect once, and feeds that miss nothing, whichever nodes they reach."""

import json
import shutil
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise

from helpers.broadcasting import await_sent, prepare, recipients
from helpers.keyed_requests import at_once, await_key, keyed
from helpers.machines import Clock, await_safe, paused
from helpers.service import ANN, Service, links
from stage import can_connect
from support import Stage, check, command, equal, main, preloading, until, write_file
from tiers import declare


def concurrent_keys():
    """One idempotency key on several nodes at once sends one message, also while a node is down"""
    with Stage() as stage:
        service = Service(stage, 3).start()
        nodes = service.nodes
        for number in range(40):
            if number == 20:
                await_safe(service.node)
                nodes.pop().stop()
            same = at_once(nodes, lambda node, key=f"same{number}": keyed(service, node, key))
            equal(same, [(202, same[0][1])] * len(nodes), "responses to equal requests")
            other = at_once(nodes, lambda node, key=f"other{number}": keyed(service, node, key, node.name)[0])
            equal(sorted(other), [202] + [409] * (len(nodes) - 1), "statuses of different requests")
        service.node.await_empty()
        equal(Counter(recipients(service).values()), {1: 80}, "copies per recipient")


@declare("all")
def replaced_hosts():
    """The audit log and the responses to idempotent requests survive the replacement of every host"""
    with Stage() as stage:
        service = Service(stage, 3).start()
        service.run("suppressions", "add", "old@example.net")
        first = keyed(service, service.node, "order")
        for node, other in pairwise([*service.nodes, service.node]):
            node.stop()
            shutil.rmtree(node.data)
            node.start()
            await_safe(other)
        for node in service.nodes:
            await_key(service, node)
            equal((keyed(service, node, "order"), keyed(service, node, "order", "x")[0]), (first, 409), "repeats")
            entries = json.loads(node.get("/api/v1/audit?scope=local&text=old@")[1])["entries"]
            equal([entry["action"] for entry in entries], ["suppressions add"], f"audit entries on {node.name}")
        equal(recipients(service), {"order@example.net": 1}, "deliveries")


@declare("basic")
def concurrent_broadcasts():
    """A broadcast that is posted to all nodes at once goes out once"""
    with Stage() as stage:
        service = Service(stage, 3).start()
        prepare(service, 20)
        body = {"list": "news", "template": "issue", "from": "news@example.com"}
        responses = at_once(service.nodes, lambda node: service.call("POST", "/api/v1/broadcasts", body, node))
        equal(sorted(response.status for response in responses), [200, 409, 409], "statuses")
        started = service.json("broadcast", "list")["broadcasts"]
        equal(len(started), 1, "broadcasts")
        await_sent(service, started[0]["id"])
        equal(Counter(recipients(service).values()), {1: 20}, "copies per contact")


class Reader:
    """Follows the feed in small pages, and asks each node in turn."""

    def __init__(self, service):
        self.service, self.after, self.events = service, "", []

    def read(self, nodes):
        while True:
            for node in nodes:
                response = self.service.call("GET", f"/api/v1/events?limit=3&after={self.after}", node=node)
                equal(response.status, 200, response.body)
                page = json.loads(response.body)
                self.after, self.events = page["next"] or "", self.events + page["events"]
            if not page["events"]:
                return

    def await_count(self, kind, count, nodes):
        def distinct():
            self.read(nodes)
            return {event["data"]["eventId"] for event in self.events if event["type"] == f"email.{kind}"}

        until(lambda: len(distinct()) == count, f"the reader has {count} events of the type {kind}")


@declare("all")
def late_events():
    """A feed has each event once, also those that arrive late or from a slow clock, and outlives its node"""
    with Stage() as stage:
        service = Service(stage, 3).start()
        (a, b, c), reader = service.nodes, Reader(service)
        c.stop()
        clock = Clock(c)
        clock.set(-30)
        clock.launch().await_ready()
        await_key(service, c)
        service.await_links(c)
        for number, node in enumerate(service.nodes * 4, 1):
            service.send(f"news{number}", node=node, trackClicks=True)
            reader.await_count("delivered", number, service.nodes)
        equal(len(reader.events), 24, "events, with any repeats")
        with paused(a, b):
            equal(service.visit(links(service.copies("news1")[ANN])["c"], node=c).status, 302, "status of the click")
        reader.await_count("clicked", 1, service.nodes)

        await_safe(a)
        a.kill()
        shutil.rmtree(a.data)
        await_key(service, a.start())
        service.send("last", node=b)
        reader.await_count("delivered", 13, service.nodes)
        check(len(reader.events) < 35, f"{len(reader.events)} events were read, of 27")


@declare("all")
def abandoned_broadcast():
    """The retry of a broadcast whose node died while starting it sends it once"""
    with Stage() as stage:
        with preloading(stage, "faults"):
            service = Service(stage, 3).start()
        a, b, c = service.nodes
        prepare(service, 5)
        await_safe(a)
        body = {"list": "news", "template": "issue", "from": "news@example.com"}
        # The node opens no journal until a peer has stored the broadcast.
        write_file(stage, "faults", "".join(f"delay {node.data}/store 0 {2**62} 600000\n" for node in (a, b)))
        with ThreadPoolExecutor() as pool:
            pool.submit(service.call, "POST", "/api/v1/broadcasts", body, c)
            (first,) = until(lambda: service.json("broadcast", "list", node=c)["broadcasts"], "it is stored")
            c.kill()
        write_file(stage, "faults", "")
        until(lambda: service.json("broadcast", "list")["broadcasts"], "a peer has the broadcast")
        until(lambda: service.call("POST", "/api/v1/broadcasts", body, b).status == 200, "the retry succeeds")
        (second,) = (one for one in service.json("broadcast", "list")["broadcasts"] if one["id"] != first["id"])
        c.start()
        await_sent(service, second["id"])
        equal(service.json("broadcast", "show", first["id"])["state"], "cancelled", "the first broadcast")
        equal(Counter(recipients(service).values()), {1: 5}, "copies per contact")


def released_cursor():
    """A cursor in the format of 0.2.0 continues after its event"""
    with Stage() as stage:
        service = Service(stage).start()
        reader = Reader(service)
        for number in (1, 2):
            service.send("news")
            reader.await_count("delivered", number, service.nodes)
            reader.after = reader.after.split("_")[0]
        equal(len(reader.events), 4, "events, with any repeats")


@declare("all")
def returning_node():
    """A node that was down neither accepts nor revives a key that was removed meanwhile, and learns of new ones"""
    with Stage() as stage:
        service = Service(stage, 3).start()
        node = service.nodes[2]
        node.stop()
        service.run("key", "add", "new", "--sender", "example.com")
        service.run("key", "remove", "shop")
        with paused(*service.nodes[:2]):
            node.launch()
            until(lambda: can_connect(node.api), "the API listens")
            equal(service.call("GET", "/api/v1/events", node=node).status, 503, "status before it has caught up")
            done = command(node, "key", "add", "shop", "--replace", "--messages-per-hour", "5")
            check("nothing was changed" in done.stderr, f"a stale node rewrites the key: {done.stdout}{done.stderr}")
        node.await_ready()
        for each in service.nodes:
            equal(service.call("GET", "/api/v1/events", node=each).status, 401, "status for the removed key")
        service.run("key", "remove", "new", node=node)


if __name__ == "__main__":
    main(concurrent_keys, replaced_hosts, concurrent_broadcasts, abandoned_broadcast, late_events, released_cursor,
         returning_node)
