"""The soak benchmark's application: orders over HTTP and broadcasts, through hosted providers with incidents."""

import email
import importlib
import itertools
import json
import os
import queue
import sys
import time
from collections import Counter
from collections.abc import Callable
from http.client import HTTPException
from typing import Any

from service_load import SENDER, TEMPLATE

sys.path.insert(0, os.path.abspath(f"{__file__}/../../../Tests/Integration"))
support, events = map(importlib.import_module, ("support", "helpers.service"))
reporting = importlib.import_module("helpers.reporting_provider")

DOMAIN = "hotmail.com"
ORDER_RATE = 2
CONTACTS = 200
REPORT_SECONDS = 2
BLOCK = "550 5.7.1 Messages from [192.0.2.1] weren't sent, since part of their network is on our block list (S3140)"
# The first provider's faults, from and until a fraction of the run. Each overlaps the death of a node.
INCIDENTS = {"silent": (0.15, 0.22), "errors": (0.38, 0.44), "blocked": (0.65, 0.72)}
BROADCASTS = (0.05, 0.279, 0.499, 0.66, 0.85)


class Application:
    """Configures the nodes. The caller launches them, calls `prepare`, and runs `tasks` while it kills nodes."""

    def __init__(
        self, stage: Any, nodes: list[Any], seconds: float, elapsed: Callable[[], float], has_faults: bool
    ) -> None:
        self.incidents = INCIDENTS if has_faults else {}
        self.stage, self.nodes, self.seconds, self.elapsed = stage, nodes, seconds, elapsed
        self.turns = itertools.cycle(nodes)
        self.reports: queue.Queue[tuple[float, str, dict[str, str]]] = queue.Queue()
        # The messages that are owed and those that reached a mailbox, by recipient and subject.
        self.expected: set[tuple[str, str]] = set()
        self.mailbox: Counter[tuple[str, str]] = Counter()
        self.links: dict[tuple[str, str], dict[str, str]] = {}
        self.affected: Counter[str] = Counter()
        self.clicked: set[str] = set()
        self.webhook, self.alerts = events.Endpoint(stage), events.Endpoint(stage)
        self.providers = [self.provider(name) for name in ("first", "second")]
        secret, key = support.write_file(stage, "feedback.secret", reporting.SECRET), support.certificate(stage)[1]
        for node in nodes:
            node.api, node.tracking, node.feedback = (support.free_port() for _ in range(3))
            node.configuration["upstreams"] += [
                {"name": provider.name, "address": [f"127.0.0.1:{provider.port}"], "tls": "off",
                 "feedback": {"type": "plain", "secretFile": secret}} for provider in self.providers]
            route = {"recipientDomain": DOMAIN, "upstreams": ["first"], "fallback": ["second"]}
            node.configuration |= {
                "routes": [route, *node.configuration["routes"]],
                "api": {"listen": f"127.0.0.1:{node.api}"}, "feedback": {"listen": f"127.0.0.1:{node.feedback}"},
                "tracking": {"listen": f"127.0.0.1:{node.tracking}", "url": f"http://127.0.0.1:{nodes[0].tracking}",
                             "clicks": ["shop"]},
                "dkim": [{"domain": "example.com", "selector": "soak", "keyFile": key}]}
            node.write()

    def prepare(self) -> None:
        self.command("key", "add", "shop", "--sender", "example.com", "--take-over", stdin=events.KEY)
        html = support.write_file(self.stage, "order.html", TEMPLATE)
        self.command("template", "add", "order", "--subject", "{{name}}", "--html", html)
        contacts = "".join(f"reader{number}@{DOMAIN},Reader\n" for number in range(CONTACTS))
        self.command("list", "import", "news", "-", stdin=f"email,name\n{contacts}")
        self.command("webhook", "add", "app", "--url", self.webhook.url, "--allow-private", "--user", "shop")
        self.command("alert", "add", "pager", "--url", self.alerts.url, "--allow-private")

    def tasks(self) -> list[Callable[[], None]]:
        return [self.send_orders, self.send_broadcasts, self.operate]

    # The providers

    def provider(self, name: str) -> Any:
        def respond(session: Any, step: str, _: str) -> str | None:
            if step != ".":
                return None
            progress = self.elapsed() / self.seconds
            incident = next((kind for kind, (begin, end) in self.incidents.items() if begin <= progress < end), "")
            incident = incident if name == "first" else ""
            self.affected[incident] += 1
            if incident == "errors":
                return "451 4.3.0 Temporary service failure"
            remote_id, recipient = os.urandom(11).hex().upper(), session.recipients[0]
            report = {"event": "delivered", "remoteId": remote_id, "recipient": recipient}
            if incident == "blocked":
                report |= {"event": "bounced", "reason": BLOCK}
            elif not incident:
                self.deliver(recipient, session.content)
            if incident != "silent":
                self.reports.put((time.monotonic() + REPORT_SECONDS, name, report))
            # Memory would otherwise grow with the run.
            upstream.mail.clear()
            return f"250 Ok: queued as {remote_id}"

        upstream = support.Upstream(self.stage, respond)
        upstream.name = name
        return upstream

    def deliver(self, recipient: str, content: bytes) -> None:
        """Avoids Python's default policy, whose parser would make the provider slow during a broadcast."""
        mail = email.message_from_bytes(content)
        if mail["DKIM-Signature"]:
            message = (recipient, mail["Subject"])
            self.mailbox[message] += 1
            html = next(part for part in mail.walk() if part.get_content_type() == "text/html")
            self.links[message] = events.links_in(f"{html.get_payload(decode=True)!r} {mail['List-Unsubscribe']}")

    def post_reports(self) -> None:
        """Never returns. Like a provider, it repeats a report until a node acknowledges it."""
        while True:
            due, name, report = self.reports.get()
            time.sleep(max(0, due - time.monotonic()))
            headers = {"Authorization": f"Bearer {reporting.SECRET}"}
            if self.request("feedback", "POST", f"/feedback/{name}", json.dumps(report), headers) != 200:
                self.reports.put((time.monotonic() + REPORT_SECONDS, name, report))

    # The application and its operator

    def request(self, listener: str, method: str, path: str, body: str | None, headers: dict[str, str]) -> int:
        """Asks the next node, and returns the status; 0 if that node is down."""
        try:
            return int(events.request(getattr(next(self.turns), listener), method, path, body, headers).status)
        except (OSError, HTTPException):
            return 0

    def call(self, path: str, body: object, key: str, accepted: tuple[int, ...]) -> None:
        headers = {"Authorization": f"Bearer {events.KEY}", "Content-Type": "application/json", "Idempotency-Key": key}
        support.until(lambda: self.request("api", "POST", path, json.dumps(body), headers) in accepted, key, 120)

    def visit(self, method: str, link: str, body: str | None = None) -> None:
        headers = events.BROWSER | {"Content-Type": "application/x-www-form-urlencoded"}
        support.until(lambda: self.request("tracking", method, link, body, headers) in (200, 302), link, 120)

    def command(self, *words: str, stdin: str = "") -> None:
        support.until(lambda: support.command(self.nodes[0], *words, stdin=stdin).returncode == 0, " ".join(words), 120)

    def sleep_until(self, fraction: float) -> None:
        time.sleep(max(0, fraction * self.seconds - self.elapsed()))

    def send_orders(self) -> None:
        """Every tenth customer clicks a link, half a minute later."""
        count = round(self.seconds * ORDER_RATE)
        orders = [(f"customer{number}@{DOMAIN}", f"Order {number}") for number in range(count)]
        for number, (recipient, subject) in enumerate(orders):
            self.sleep_until(number / count)
            message = {"from": SENDER, "to": recipient, "template": "order", "data": {"name": subject}, "tags": ["a"]}
            self.call("/api/v1/messages", message, subject, (202,))
            self.expected.add((recipient, subject))
            earlier = orders[max(0, number - 30 * ORDER_RATE)]
            if number % 10 == 0 and earlier in self.links:
                self.visit("GET", self.links[earlier]["c"])
                self.clicked.add(earlier[0])

    def send_broadcasts(self) -> None:
        """Before each issue, ten readers of the first one unsubscribe."""
        readers = [f"reader{number}@{DOMAIN}" for number in range(CONTACTS)]
        for number, fraction in enumerate(BROADCASTS):
            self.sleep_until(fraction - 0.01)
            # An unsubscribe would also stop the reader's earlier issues that still wait for a resend.
            served = [reader for reader in readers if all((reader, f"Issue {n}") in self.links for n in range(number))]
            for reader in served[:10] if number else []:
                self.visit("POST", self.links[reader, "Issue 0"]["u"], "List-Unsubscribe=One-Click")
                readers.remove(reader)
            name, html = f"issue{number}", f"{self.stage.directory}/order.html"
            self.command("template", "add", name, "--subject", f"Issue {number}", "--html", html)
            self.sleep_until(fraction)
            # 409 says that an earlier try has started it.
            self.call("/api/v1/broadcasts", {"list": "news", "template": name, "from": SENDER}, name, (200, 409))
            self.expected |= {(reader, f"Issue {number}") for reader in readers}

    def operate(self) -> None:
        """Resends what the silent provider dropped, rotates the key, and makes a backup."""
        if self.incidents:
            self.sleep_until(INCIDENTS["silent"][1] + 0.02)
            self.command("queue", "resend", "--unconfirmed", "--upstream", "first", "--older-than", "5s", "--yes")
            self.command("upstreams", "reset", "first")
        self.sleep_until(0.55)
        self.command("key", "rotate", "shop")
        self.command("backup", f"{self.stage.directory}/backup")

    # The results

    def heard(self, kind: str) -> set[tuple[str, str]]:
        return {(event["data"]["id"], event["data"]["recipient"]) for event in self.webhook.events()
                if event["type"] == f"email.{kind}"}

    def is_settled(self) -> bool:
        return self.expected <= set(self.mailbox) and len(self.heard("delivered")) >= len(self.expected)

    def results(self) -> list[tuple[str, bool]]:
        """Each goal's text, and whether it is met."""
        lost, unwanted = sorted(self.expected - set(self.mailbox)), sorted(set(self.mailbox) - self.expected)
        counts = {kind: len(self.heard(kind)) for kind in ("accepted", "delivered", "bounced")}
        clicked = {recipient for _, recipient in self.heard("clicked")}
        incidents = {kind: self.affected[kind] for kind in self.incidents}
        alerts = b" ".join(post.body for post in self.alerts.posts).decode()
        # In a short run, the silence ends before it causes an alert.
        is_long = self.seconds * (INCIDENTS["silent"][1] - INCIDENTS["silent"][0]) >= 60
        expected = ["node-down", *["upstream-silent"] * is_long] if self.incidents else []
        missing = [name for name in expected if name not in alerts]
        return [
            (f"{len(self.expected):,} orders and issues: {len(lost)} lost or unsigned {lost[:3]}, "
             f"{len(unwanted)} after an unsubscribe {unwanted[:3]}; "
             f"{self.mailbox.total() - len(self.mailbox)} arrived twice", not (lost or unwanted)),
            (f"messages that met each incident: {incidents}", all(incidents.values())),
            (f"the webhook heard {counts}, and {len(clicked & self.clicked)} of {len(self.clicked)} clicks",
             list(counts.values()) == [len(self.expected), len(self.expected), 0] and clicked == self.clicked),
            (f"{len(self.alerts.posts)} alerts; expected ones that are missing: {missing}", not missing),
        ]
