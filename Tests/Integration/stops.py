#!/usr/bin/env python3
"""Overlapping stops: a release ends one, says what remains, and mail leaves when none does."""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor

from helpers import broadcasting
from helpers.contact_lists import load
from helpers.service import BUSY, Service
from releases import released_program
from support import Stage, Upstream, check, command, equal, main, submit, succeed, until
from tiers import declare


class Scene:
    def __init__(self, stage, count=1):
        self.upstream = Upstream(stage)
        ports = [self.upstream.port]
        self.nodes = stage.cluster(ports).start().nodes if count > 1 else [stage.node(ports).start()]
        self.node = self.nodes[0]

    def run(self, words):
        return succeed(self.node, *words.split())

    def json(self, words):
        return json.loads(self.run(f"{words} --json"))

    def submit_held(self, address, sender="app@example.com"):
        """Returns the id of a message once it is held."""
        submit(self.node, f"Subject: {address}\r\n\r\nx\r\n".encode(), sender=sender, to=[address])
        found = until(lambda: self.json(f"queue list --state held --to {address}")["messages"], f"{address} is held")
        return found[0]["id"]

    def stops(self, identifier):
        return self.json(f"queue show {identifier}")["recipients"][0].get("stops", [])

    def expect_sent(self, *addresses):
        """Waits until only held mail is left, and compares all deliveries."""
        until(lambda: all(one["state"] == "held" for one in self.json("queue list")["messages"]), "the rest is held")
        equal(sorted(to for mail in self.upstream.mail if mail.sender for to in mail.recipients), sorted(addresses),
              "deliveries")


@declare("basic", guarantees=["Stopped mail stays stopped"])
def overlapping():
    """The end of a pause sends only what nothing else stops, also after a takeover"""
    with Stage() as stage:
        scene = Scene(stage, count=3)
        scene.run("queue hold --to-domain example.net --reason outage --yes")
        scene.submit_held("free@example.net")
        wrong = scene.submit_held("wrong@example.net")
        scene.submit_held("bill@example.net", sender="billing@example.com")
        scene.run(f"queue hold {wrong} --reason price")
        scene.run("queue suspend --from billing@example.com --hold --reason invoices --yes")
        equal([(stop["kind"], stop["reason"]) for stop in scene.stops(wrong)], [("rule", "outage"), ("hold", "price")],
              "the stops")
        check(all(word in scene.run(f"trace {wrong}") for word in ("stopped:", "outage", "price")), "the trace")

        scene.node.kill()
        scene.node = scene.nodes[1]
        until(lambda: {one.get("owner") for one in scene.json("queue list")["messages"]} <= {"b", "c"}, "a takeover")
        text = scene.run("queue release --to-domain example.net --yes")
        for part in ("2 messages stay stopped", ": price", "baton queue release --from billing@example.com"):
            check(part in text, f"no {part!r} in: {text}")
        scene.expect_sent("free@example.net")
        scene.run("queue release --from billing@example.com --yes")
        scene.run(f"queue release {wrong}")
        scene.expect_sent("free@example.net", "wrong@example.net", "bill@example.net")


@declare("basic")
def scopes():
    """A filter overrides only the rules that it names, an id all rules, and nothing an opt-out"""
    with Stage() as stage:
        scene = Scene(stage)
        scene.run("queue hold --to-domain example.net --reason outage --yes")
        first, second = scene.submit_held("ann@example.net"), scene.submit_held("bob@example.net")
        done = command(scene.node, *"queue release --state held --yes".split())
        check(done.returncode == 1 and "baton queue release --to-domain example.net" in done.stdout, done.stdout)
        scene.run("suppressions add bob@example.net --reason objected")
        equal([stop["kind"] for stop in scene.stops(second)], ["rule", "suppression"], "the stops")
        text = scene.run(f"queue release {first} {second}")
        check("2 messages: mail to example.net is held" in text and "outage" in text, text)
        scene.expect_sent("ann@example.net")


@declare("basic")
def resume():
    """resume leaves a hold of its own, which the end of another rule does not release"""
    with Stage() as stage:
        scene = Scene(stage)
        scene.run("reputation hold --client 127.0.0.1 --reason review")
        identifier = scene.submit_held("ann@example.net")
        scene.run("queue hold --to-domain example.net --yes")
        scene.run("queue resume --to-domain example.net")
        check("1 message stays stopped" in scene.run("reputation release --client 127.0.0.1 --yes"), "the remainder")
        equal([stop["kind"] for stop in scene.stops(identifier)], ["hold"], "the stops")
        scene.expect_sent()
        scene.run("queue release --to @example.net --yes")
        scene.expect_sent("ann@example.net")


@declare("basic")
def resume_sender():
    """After resume, a held sender's new mail flows, and even its scheduled mail stays held"""
    with Stage() as stage:
        scene = Scene(stage)
        scene.run("reputation hold --client 127.0.0.1 --reason leak")
        scene.submit_held("ann@example.net")
        submit(scene.node, b"Subject: later\r\n\r\nx\r\n", to=["bob@example.net"], options=["HOLDFOR=3600"])
        check("baton reputation release --client 127.0.0.1" in scene.run("rule list"), "the list")
        check("stays held" in scene.run("queue resume --client 127.0.0.1"), "the output")
        submit(scene.node, b"Subject: new\r\n\r\nx\r\n", to=["new@example.net"])
        scene.expect_sent("new@example.net")
        equal(scene.json("queue list --state held")["matched"], 2, "held messages")


@declare("basic")
def scheduled():
    """A release from a sender's hold covers its scheduled mail, which keeps its time, and skips other scheduled mail"""
    with Stage() as stage:
        scene = Scene(stage)
        for address in ("good@example.net", "bad@example.net"):
            submit(scene.node, f"Subject: {address}\r\n\r\nx\r\n".encode(), to=[address], options=["HOLDFOR=3600"])
        release = "queue release --client 127.0.0.1 --to good@example.net --yes --json".split()
        equal(json.loads(command(scene.node, *release).stdout)["matched"], 0, "matches without a hold")
        scene.run("reputation hold --client ::ffff:127.0.0.1")
        equal(json.loads(succeed(scene.node, *release))["outcomes"], {"done": 1}, "the release")
        scene.run("reputation cancel --client 127.0.0.1 --yes")
        left = [(one["recipients"][0]["address"], one["state"]) for one in scene.json("queue list")["messages"]]
        equal((left, scene.upstream.mail), ([("good@example.net", "scheduled")], []), "the queue and the deliveries")


@declare("basic")
def cancel_beside_pause():
    """Cancelling a sender's hold spares mail that arrives after the hold has ended, even if a pause holds it"""
    with Stage() as stage, ThreadPoolExecutor() as pool:
        scene = Scene(stage)
        scene.run("queue hold --to-domain example.net --yes")
        scene.run("reputation hold --client 127.0.0.1")
        scene.submit_held("wrong@example.net")
        cancellation = pool.submit(scene.run, "reputation cancel --client 127.0.0.1 --yes")
        until(lambda: len(json.loads(scene.node.get("/api/v1/rules")[1])["rules"]) == 1, "the hold has ended")
        scene.submit_held("right@example.net")
        cancellation.result()
        scene.run("queue release --to-domain example.net --yes")
        scene.expect_sent("right@example.net")


@declare("basic")
def authors():
    """A broadcast's pause and an unsubscribe say who set them, and why"""
    with Stage() as stage:
        service = Service(stage).start()
        broadcasting.prepare(service, 1)
        load(service, f"email,number\n{BUSY},1\n")
        broadcast = broadcasting.start(service)
        deferred = until(lambda: service.json("queue", "list", "--state", "deferred")["messages"], "one is deferred")
        identifier = deferred[0]["id"]

        def stops():
            found = service.json("queue", "show", identifier)["recipients"][0].get("stops", [])
            return [(stop["kind"], stop.get("by"), stop.get("reason")) for stop in found]

        for reason in ("wrong price", "second thoughts"):
            service.run("broadcast", "pause", broadcast, "--reason", reason)
        author = next(one["by"] for one in service.json("audit")["entries"] if one["action"] == "broadcast pause")
        equal(until(stops, "the pause stops the message"), [("pausedBroadcast", author, "wrong price")], "the pause")
        check("wrong price" in service.run("trace", identifier), "the trace lacks the reason")
        service.run("broadcast", "resume", broadcast)
        until(lambda: not stops(), "the pause has ended")

        response = service.call("POST", f"/api/v1/broadcasts/{broadcast}/pause", {})
        equal(response.status, 200, response.body)
        until(stops, "the application's pause stops the message")
        service.run("unsubscribes", "add", BUSY, "--user", "shop", "--list", "news")
        equal(stops(), [("pausedBroadcast", "shop", None), ("unsubscribe", "an operator", "added to the unsubscribes")],
              "the stops")


@declare("full", needs="released")
def upgrade():
    """What the latest release has held stays held, and the same commands release it"""
    with Stage() as stage:
        scene = Scene(stage)
        node, program = scene.node, released_program(stage)

        def run_released(words):
            subprocess.run([program, *words.split(), "--config", node.path], capture_output=True, check=True)

        node.stop()
        node.process = stage.spawn([program, "serve", "--config", node.path], node.log_path)
        node.await_ready()
        for domain in ("paused.example", "ended.example"):
            run_released(f"queue hold --to-domain {domain} --yes")
        scene.submit_held("ann@paused.example")
        left = scene.submit_held("bob@ended.example")
        run_released("queue resume --to-domain ended.example")
        node.stop()
        node.start()
        scene.run("queue release --to-domain paused.example --yes")
        scene.expect_sent("ann@paused.example")
        scene.run(f"queue release {left}")
        scene.expect_sent("ann@paused.example", "bob@ended.example")


main(overlapping, scopes, resume, resume_sender, scheduled, cancel_beside_pause, authors, upgrade)
