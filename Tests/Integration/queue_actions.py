#!/usr/bin/env python3
"""Queue actions apply to exactly the matching recipients, also beside released nodes."""

import json

from releases import released_program
from support import BATON, Stage, Upstream, check, command, equal, main, submit, until
from tiers import declare

MESSAGE = b"Subject: x\r\n\r\nx\r\n"
OTHERS = ["a@bounce.example.org", "joann@cancel.example"]


class Scene:
    """Three nodes, and two upstreams that are disabled until `deliver`. Only redirected mail uses the second."""

    def __init__(self, stage, programs):
        self.upstreams = [Upstream(stage), Upstream(stage)]
        self.nodes = stage.cluster([up.port for up in self.upstreams], routes=[{"upstreams": ["up1"]}]).nodes
        for node, program in zip(self.nodes, programs, strict=True):
            node.process = stage.spawn([program, "serve", "--config", node.path], node.log_path)
        for node in self.nodes:
            node.await_ready()
        self.switch("disable")
        for node in self.nodes:
            until(lambda node=node: len(self.local_status(node)["disabledUpstreams"]) == 2, "upstreams are disabled")

    def local_status(self, node):
        return json.loads(node.get("/api/v1/status?scope=local")[1])

    def switch(self, verb):
        for name in ("up1", "up2"):
            equal(command(self.nodes[1], "upstreams", verb, name).returncode, 0, verb)

    def queue(self, words, node=0):
        done = command(self.nodes[node], "queue", *words.split(), "--json")
        check(done.stdout, f"queue {words}: {done.stderr}")
        return json.loads(done.stdout)

    def act(self, words, node=0, **outcomes):
        equal(self.queue(f"{words} --yes", node)["outcomes"], outcomes, words)

    def act_on_each(self, node):
        """Node a accepts a message, and `node` gets a different command for each of four recipients."""
        submit(self.nodes[0], MESSAGE,
               to=[*OTHERS, "a@bounce.example", "ann@cancel.example", "a@hold.example", "a@redirect.example"])
        sample = self.queue("bounce --to @bounce.example --dry-run", node)["samples"][0]
        equal(sample["matchedRecipients"], ["a@bounce.example"], "the preview")
        self.act("bounce --to @bounce.example", node, done=1)
        self.act("bounce --to @bounce.example", node)
        self.act("hold --at hold.example", node, done=1)
        self.act("redirect --to @redirect.example --upstream up2", node, done=1)
        self.act(f"cancel {sample['id']} --to ann@cancel.example", node, done=1)

    def delivered(self, upstream=0):
        return sorted(to for mail in self.upstreams[upstream].mail if mail.sender for to in mail.recipients)

    def deliver(self, expected):
        """Kills node a, whose messages the others take over."""
        self.nodes[0].kill()
        self.switch("enable")
        until(lambda: len(self.delivered()) >= len(expected) and self.delivered(1), "the others are delivered")
        equal((self.delivered(), self.delivered(1)), (sorted(expected), ["a@redirect.example"]), "deliveries")
        report = self.upstreams[0].find(b"a@bounce.example", bounce=True)
        equal(report.content.count(b"Final-Recipient"), 1, "recipients in the bounce")


@declare("basic")
def takeover():
    """actions on single recipients survive a takeover"""
    with Stage() as stage:
        scene = Scene(stage, [BATON] * 3)
        scene.act_on_each(1)
        for sender in ("pp@example.com", "@example.co"):
            scene.act(f"bounce --from {sender}")
        check(command(scene.nodes[0], "queue", "bounce", "--to", "", "--yes").returncode, "an empty --to is accepted")
        scene.deliver(OTHERS)
        scene.act("release --state held", 1, done=1)
        until(lambda: scene.delivered() == sorted([*OTHERS, "a@hold.example"]), "the held recipient is delivered")
        scene.act("restore --to ann@cancel.example", 1, done=1)
        until(lambda: "ann@cancel.example" in scene.delivered(), "the restored recipient is delivered")


@declare("all", needs="released")
def latest_release():
    """the latest release orders, carries out and takes over actions on single recipients"""
    with Stage() as programs:
        released = released_program(programs)
        for owner, others in (BATON, released), (released, BATON):
            with Stage() as stage:
                scene = Scene(stage, [owner, others, others])
                scene.act_on_each(1)
                scene.deliver(OTHERS)


def suppressions():
    """suppressions remove --match takes a domain exactly"""
    with Stage() as stage:
        node = stage.node([Upstream(stage).port]).start()
        command(node, "suppressions", "add", "a@dead.example", "a@dead.example.org")
        command(node, "suppressions", "remove", "--match", "@dead.example", "--yes")
        left = json.loads(command(node, "suppressions", "list", "--json").stdout)["suppressions"]
        equal([entry["address"] for entry in left], ["a@dead.example.org"], "the list")


def summary():
    """A summary by domain omits the delivered recipients of a message that still waits"""
    with Stage() as stage:
        upstream = Upstream(stage, lambda _, step, to: "451 4.3.0 later" if to == "b@slow.example" else None)
        node = stage.node([upstream.port]).start()
        submit(node, MESSAGE, to=["a@quick.example", "b@slow.example"])

        def groups(by):
            answer = json.loads(command(node, "queue", "summary", "--by", by, "--json").stdout)
            return [row["key"] for row in answer["rows"]]

        until(lambda: "delivered" in groups("state"), "one recipient is delivered")
        equal(groups("to"), ["slow.example"], "domains")


main(takeover, latest_release, suppressions, summary)
