#!/usr/bin/env python3
"""Random operations through all nodes under faults, checked against a sequential model. `--from` varies them."""

import json
import random
from collections import Counter

from helpers.broadcasting import await_sent, recipients
from helpers.machines import DAY, Clock, await_safe, revert, take_snapshot
from helpers.service import Service
from helpers.stored_templates import save
from support import Stage, check, command, equal, main, until
from tiers import SEED, declare

CONTACTS = "/api/v1/lists/news/contacts"
ADDRESSES = [f"person{number}@example.net" for number in range(6)]


class Run:
    """The cluster, and what a single node would hold after the same confirmed operations."""

    def __init__(self, stage, seed):
        self.service, self.chance = Service(stage, 3, lease="2s").start(), random.Random(seed)
        self.nodes, self.reachable = self.service.nodes, list(self.service.nodes)
        self.clocks = {node: Clock(node) for node in self.nodes}
        self.keys, self.removed_keys, self.contacts, self.unsubscribed = set(), set(), {}, set()
        self.mailed, self.count = Counter(), 0
        self.post(CONTACTS, {"contacts": [{"email": "owner@example.net"}]})
        self.contacts["owner@example.net"] = {}

    def any_node(self):
        return self.chance.choice(self.reachable)

    def post(self, path, body):
        """Repeats the request after a 503, as the SDKs do."""
        node = self.any_node()

        def confirmed():
            response = self.service.call("POST", path, body, node)
            check(response.status in (200, 503), f"{path} on {node.name}: {response.status} {response.body}")
            return response.status == 200 and json.loads(response.body)

        return until(confirmed, f"{node.name} confirms {path}", 60)

    def run(self, *words, stdin=""):
        self.service.run(*words, stdin=stdin, node=self.any_node())

    # Operations

    def change_contact(self):
        address = self.chance.choice(ADDRESSES)
        if self.chance.random() < 0.3:
            self.post(f"{CONTACTS}/remove", {"emails": [address]})
            self.contacts.pop(address, None)
        else:
            attributes = {f"field{self.count % 3}": str(self.count)}
            self.post(CONTACTS, {"contacts": [{"email": address, "attributes": attributes}]})
            self.contacts.setdefault(address, {}).update(attributes)

    def change_unsubscribe(self):
        address = self.chance.choice(ADDRESSES)
        verb = "remove" if address in self.unsubscribed else "add"
        self.run("unsubscribes", verb, address, "--user", "shop", "--list", "news")
        self.unsubscribed ^= {address}

    def change_key(self):
        if self.keys and self.chance.random() < 0.5:
            name = self.chance.choice(sorted(self.keys))
            self.run("key", "remove", name)
            self.keys.remove(name)
            self.removed_keys.add(name)
        else:
            name = f"key{self.count}"
            self.run("key", "add", name, "--sender", "example.com", "--take-over", stdin=f"the-secret-of-the-{name}")
            self.keys.add(name)

    def broadcast(self):
        template = f"issue{self.count}"
        save(self.any_node(), template, "--subject", "Issue", text="Hello")
        body = {"list": "news", "template": template, "from": "news@example.com"}
        identifier = self.post("/api/v1/broadcasts", body)["id"]
        equal(self.service.call("POST", "/api/v1/broadcasts", body, self.any_node()).status, 409, "status of a repeat")
        self.mailed.update(self.contacts.keys() - self.unsubscribed)
        await_sent(self.service, identifier, node=self.any_node())
        self.reachable[0].await_empty()

    def operate(self, count):
        operations = [self.change_contact] * 4 + [self.change_unsubscribe, self.change_key] * 2
        for operation in [*self.chance.choices(operations, k=count), self.broadcast]:
            self.count += 1
            operation()

    # Faults. Each begins, yields for some operations, and ends.

    def absence(self, node):
        self.reachable.remove(node)
        node.kill()
        yield
        self.restart(node)

    def isolation(self, node):
        self.reachable.remove(node)
        node.pause()
        until(lambda: "node-down" in self.reachable[0].problems(), f"{node.name} is missed")
        yield
        node.resume()
        self.reachable.append(node)

    def wrong_clock(self, node):
        self.reachable.remove(node)
        node.stop()
        self.clocks[node].set(self.chance.choice([-9 * DAY, 9 * DAY, 400 * DAY]))
        self.restart(node)
        await_safe(node)
        yield
        self.clocks[node].set(0)

    def snapshot(self, node):
        take_snapshot(node)
        yield
        await_safe(node)
        self.reachable.remove(node)
        revert(node)
        self.restart(node)

    def restart(self, node):
        self.clocks[node].launch().await_ready()
        self.reachable.append(node)

    def check(self):
        for node in self.nodes:
            page = json.loads(self.service.call("GET", f"{CONTACTS}?limit=1000", node=node).body)
            contacts = {contact["email"]: contact["attributes"] for contact in page["contacts"]}
            equal(contacts, self.contacts, f"contacts on {node.name}")
            listed = command(node, "unsubscribes", "list").stdout
            equal({one for one in ADDRESSES if one in listed}, self.unsubscribed, f"unsubscribes on {node.name}")
            for name in self.keys | self.removed_keys:
                headers = {"Authorization": f"Bearer the-secret-of-the-{name}"}
                status = self.service.call("GET", "/api/v1/events", node=node, headers=headers).status
                equal(status, 200 if name in self.keys else 401, f"status for {name} on {node.name}")
        equal(recipients(self.service), self.mailed, "deliveries")


@declare("all")
def random_operations():
    """Credentials, contacts, unsubscribes and broadcasts behave as on one node, under each kind of fault"""
    with Stage() as stage:
        run = Run(stage, SEED)
        for fault in run.chance.sample([run.absence, run.isolation, run.wrong_clock, run.snapshot], 4):
            for _ in fault(run.chance.choice(run.nodes)):
                run.operate(12)
            # The first of these can reach the node as soon as it is ready.
            run.operate(12)
            await_safe(run.nodes[0])
            run.check()


if __name__ == "__main__":
    main(random_operations)
