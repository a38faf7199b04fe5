#!/usr/bin/env python3
"""Commands, reports, APIs and webhooks tell the same story about what happened after the upstream's 250."""

import itertools
import random
import threading
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from helpers.machines import await_safe, replace
from helpers.mail_history import SETTINGS, await_rows, query
from helpers.reporting_provider import Provider, connect
from helpers.service import ANN, BOB, Endpoint, Service, links
from helpers.signed_client import Client
from releases import released_program, start_released
from stage import Failed
from stored_nodes import StoredData
from support import Stage, check, equal, free_port, main, settle, submit, until
from tiers import declare

SEED = 7
BLOCK = "550 5.7.1 Service unavailable, client host [192.0.2.1] blocked using Spamhaus"
# What the provider reports. It refuses `rejected` at once, and for `resent` the first provider reports a block.
FATES = {
    "rejected": [],
    "silent": [],
    "confirmed": ["delivered"],
    "slow": ["deferred", "delivered"],
    "bounced": ["bounced"],
    "returned": ["delivered", "bounced"],
    "spam": ["delivered", "complained"],
    "opened": ["delivered"],
    "clicked": ["delivered"],
    "resent": ["delivered"],
}
PROVIDERS = {"gmail.com": "google", "outlook.com": "microsoft", "example.net": "other"}


def eventually(find, expected, what):
    """Like `until`, but a failure shows the difference."""
    with suppress(Failed):
        until(lambda: find() == expected, what, 60)
        return
    equal(find(), expected, what)


@dataclass
class Record:
    """What the test did to one recipient."""

    fate: str
    to: str
    sender: str
    tags: list
    id: str = ""
    upstream: str = ""
    resent_from: str = ""

    @property
    def state(self):
        return "bounced" if self.fate in ("rejected", "bounced", "returned") else "delivered"

    @property
    def counts(self):
        return Counter(
            {
                "accepted": 1,
                self.state: 1,
                "deferred": self.fate == "slow",
                "complained": self.fate == "spam",
                "confirmed": self.state == "delivered" and self.fate != "silent",
                "expected": self.fate != "rejected",
                "opened": self.fate in ("opened", "clicked"),
                "clicked": self.fate == "clicked",
            }
        )

    @property
    def events(self):
        others = {"rejected": ["bounced"], "opened": ["opened"], "clicked": ["clicked"]}.get(self.fate, [])
        return ["accepted", *FATES[self.fate], *others]


def check_find(node, records):
    def found(*words):
        return {
            row["recipient"]: (
                row["state"],
                row["upstream"],
                "confirmed" in row,
                row["complained"],
                row.get("tags", []),
                row.get("opens", 0),
                row.get("clicks", 0),
                "".join(row.get("resentFrom", [])),
            )
            for row in query(node, "find", "--user", "app", *words)["mail"]
        }

    for words, selects in [
        ((), lambda _: True),
        (("--state", "bounced"), lambda one: one.state == "bounced"),
        (("--state", "delivered"), lambda one: one.state == "delivered"),
        (("--reply", "no such user"), lambda one: one.state == "bounced"),
        (("--reply", "Spamhaus"), lambda _: False),
        (("--tag", "sale"), lambda one: "sale" in one.tags),
        (("--complained",), lambda one: one.fate == "spam"),
    ]:
        expected = {
            one.to: (
                one.state,
                one.upstream,
                one.counts["confirmed"],
                one.fate == "spam",
                one.tags,
                one.counts["opened"],
                one.counts["clicked"],
                one.resent_from,
            )
            for one in filter(selects, records)
        }
        eventually(lambda words=words: found(*words), expected, f"find {words}")


def check_report(node, records, by, *words):
    def keys(one, upstream):
        domain = one.to.split("@")[1]
        names = {
            "provider": PROVIDERS[domain],
            "domain": domain,
            "sender": one.sender,
            "upstream": upstream,
            "user": "app",
        }
        return [None, *(one.tags if by == "tag" else [names[by]] if by in names else [])]

    expected = Counter()
    for one in records:
        resend = {"resent": 1, "expected": 1} if one.resent_from else {}
        for upstream, counts in (one.upstream, one.counts), (one.resent_from, resend):
            expected.update({(key, name): int(count) for key in keys(one, upstream) for name, count in counts.items()})

    def found():
        report = query(node, "report", "--by", by, "--since", "2h", *words)
        rows = [(row["key"], row) for row in report["rows"] if any(key for key, _ in expected)]
        return +Counter(
            {
                (key, name): (row | row.get("engagement", {}) | row.get("confirmation", {})).get(name, 0)
                for key, row in [(None, report["total"]), *rows]
                for name in {"waiting", *(name for _, name in expected)}
            }
        )

    eventually(found, +expected, f"the report by {by} {words}")


def check_history(node, records):
    check_find(node, records)
    for by in "provider upstream domain sender user node month day hour minute cause".split():
        check_report(node, records, by)
        if by not in ("node", "cause"):
            check_report(node, [one for one in records if "sale" in one.tags], by, "--tag", "sale")
    check_report(node, [one for one in records if one.tags], "tag")
    report, total = query(node, "report"), sum((one.counts for one in records), Counter())
    equal(
        {row["cause"]: row["bounced"] for row in report["causes"] if row["bounced"]},
        {"bad-recipient": total["bounced"]},
        "causes",
    )
    equal(report["total"]["rates"]["bounce"], total["bounced"] / len(records), "the bounce rate")
    equal([link["clicked"] for link in report["links"]], [total["clicked"]], "links")
    check(report["total"]["confirmation"]["p95Seconds"] > 0, "no time to confirmation")


def check_message(node, app, one):
    bounced, spam = one.state == "bounced", one.fate == "spam"
    trace = query(node, "trace", one.id)
    equal((trace["delivered"], +Counter(trace.get("feedback", {}))), (not bounced, Counter(FATES[one.fate])), f"{one}")
    (own,) = app.call("GET", f"/api/v1/messages/{one.id}").json["recipients"]
    postmark = app.postmark("GET", f"/messages/outbound/{one.id}/details").json["MessageEvents"]
    ses = app.ses("GET", f"/v2/email/insights/{one.id}/").json["Insights"][0]["Events"]
    mailgun = app.mailgun("GET", f"/v3/example.com/events?ascending=yes&begin=1&recipient={one.to}").json["items"]
    for name, found, expected in [
        (
            "Baton",
            (own["state"], "confirmed" in own, own.get("opens", 0)),
            (one.state, one.counts["confirmed"], one.counts["opened"]),
        ),
        ("Resend", app.call("GET", f"/emails/{one.id}").json["last_event"], "complained" if spam else one.state),
        ("SendGrid", app.call("GET", f"/v3/messages/{one.id}").json["status"], "not_" * bounced + "delivered"),
        ("Postmark", [event["Type"] for event in postmark], [one.state.title()] + ["SubscriptionChanged"] * spam),
        ("SES", [event["Type"] for event in ses], ["SEND", "BOUNCE" if bounced else "DELIVERY"] + ["COMPLAINT"] * spam),
        (
            "Mailgun",
            sorted(
                {"permanent": "bounced", "temporary": "deferred"}.get(event.get("severity"), event["event"])
                for event in mailgun
            ),
            sorted(one.events),
        ),
    ]:
        equal(found, expected, f"{name} on {one}")


@declare("all")
def mixed_run():
    """after a seeded mixed run, and after a restore, everything agrees with the test's own records"""
    with Stage() as stage:
        chance, endpoint = random.Random(SEED), Endpoint(stage)
        providers = {name: Provider(stage, name) for name in ("up1", "up2")}
        service = Service(stage, 3, tracking={"opens": ["*"], "clicks": ["*"]}, upstream=providers["up1"], **SETTINGS)
        nodes = connect(service.nodes, *providers.values())
        service.start().add_webhook("all", endpoint.url)
        app = Client(service.node, [node.api for node in nodes], "app")
        records = []
        for number, fate in enumerate([*FATES] * 3):
            node = chance.choice(nodes)
            one = Record(
                fate,
                f"{fate}{number}@{chance.choice([*PROVIDERS])}",
                f"{chance.choice('xy')}@example.com",
                sorted(chance.sample(["news", "sale"], chance.randrange(3))),
            )
            message = {
                "from": one.sender,
                "to": one.to,
                "tags": one.tags,
                "html": '<a href="https://example.com/a">a</a>',
            }
            app.port = node.api
            one.id = app.call("POST", "/api/v1/messages", message).json["id"]
            records.append(one)
        for one in records:
            holder = until(lambda one=one: next((p for p in providers.values() if one.to in p.seen), None), one.to, 60)
            one.upstream = holder.name
        for one in records:
            if one.fate == "resent":
                one.resent_from, (one.upstream,) = one.upstream, set(providers) - {one.upstream}
                providers[one.resent_from].report(chance.choice(nodes), "bounced", one.to, reason=BLOCK)
            if one.fate in ("opened", "clicked"):
                mail = providers[one.upstream].find(one.to.encode())
                service.visit(links(mail)[one.fate[0]], node=chance.choice(nodes))
        reports = [(number, kind) for number, one in enumerate(records) for kind in FATES[one.fate]]
        reports += chance.sample(reports, 10)
        chance.shuffle(reports)
        for position, (number, kind) in enumerate(reports):
            one, expected = records[number], "known" if (number, kind) in reports[:position] else "new"
            providers[one.upstream].report(chance.choice(nodes), kind, one.to, expected)
        for one in records:
            if one.resent_from:
                providers[one.resent_from].report(chance.choice(nodes), "bounced", one.to, "known", BLOCK)

        def published(events):
            unique = {event["data"]["eventId"]: event for event in events}.values()
            return sorted((event["data"]["recipient"], event["type"].removeprefix("email.")) for event in unique)

        events = sorted((one.to, kind) for one in records for kind in one.events)
        eventually(lambda: published(endpoint.events()), events, "the webhook's events")
        eventually(lambda: published(app.call("GET", "/api/v1/events?limit=1000").json["events"]), events, "the feed")
        check_history(nodes[0], records)
        for one in records:
            check_message(chance.choice(nodes), app, one)

        backup = f"{stage.directory}/backup"
        service.run("backup", backup)
        for node in nodes:
            node.kill()
        (restored,) = connect([stage.node([free_port()], name="restored", **SETTINGS)], *providers.values())
        settle(restored.start())
        query(restored, "restore", backup)
        check_history(restored, records)
        return f"seed {SEED}"


def states(node):
    return {row["recipient"]: (row["state"], "confirmed" in row) for row in query(node, "find")["mail"]}


def send_to(node, *recipients):
    for to in recipients:
        submit(node, b"X-Baton-Tag: news\r\nSubject: test\r\n\r\nHello\r\n", to=[to])


@declare("all")
def sender_gone():
    """other nodes record a report once while the sending node is gone, and after all machines are replaced"""
    with Stage() as stage:
        provider, cat = Provider(stage), "cat@example.net"
        cluster = stage.cluster([provider.port], **SETTINGS)
        a, b, c = connect(cluster.nodes, provider)
        cluster.start()
        send_to(a, ANN, BOB, cat)
        provider.report(a, "delivered", ANN)
        for node in b, c:
            await_rows(node, 3)
        a.kill()
        provider.report(c, "bounced", BOB)
        provider.report(b, "bounced", BOB, "known")
        provider.report(b, "delivered", ANN, "known")
        for node in a, b, c:
            replace(node)
            await_safe(node)
        provider.report(a, "bounced", BOB, "known")
        provider.report(c, "bounced", cat)
        expected = {ANN: ("delivered", True), BOB: ("bounced", False), cat: ("bounced", False)}
        eventually(lambda: states(b), expected, "find")
        eventually(lambda: [query(b, "report")["total"][key] for key in ("delivered", "bounced")], [1, 2], "the report")


@declare("all")
def overtaking():
    """a report that arrives before the upstream's 250 is deferred, not dropped"""
    with Stage() as stage:
        may_reply = threading.Event()
        provider = Provider(stage, before_reply=lambda _: may_reply.wait(60))
        cluster = stage.cluster([provider.port], **SETTINGS)
        a, b, _ = connect(cluster.nodes, provider)
        cluster.start()
        settle(*cluster.nodes)
        provider.ids[BOB] = "of-another-sender"
        provider.report(b, "bounced", BOB, "unmatched")
        send_to(a, ANN)
        equal([provider.post(node, "bounced", ANN) for node in (a, b)], [None, None], "before the 250")
        may_reply.set()
        provider.report(b, "bounced", ANN)
        eventually(lambda: states(b), {ANN: ("bounced", False)}, "find")


@declare("basic")
def superseded():
    """after a confirmed resend by the operator, the first upstream's bounce changes nothing, even after a crash"""
    with Stage() as stage:
        providers = [Provider(stage, name) for name in ("up1", "up2")]
        service = Service(stage, upstream=providers[0], **SETTINGS)
        (node,) = connect(service.nodes, *providers)
        id = service.start().send("test")["id"]
        await_rows(node, 1)
        first, second = sorted(providers, key=lambda one: ANN not in one.ids)
        service.run("queue", "resend", "--unconfirmed", "--upstream", first.name, "--yes")
        second.report(node, "delivered", ANN)
        eventually(lambda: states(node), {ANN: ("delivered", True)}, "find")
        node.kill()
        first.report(node.start(), "bounced", ANN, reason=BLOCK)
        until(lambda: "superseded" in service.run("trace", id), "the trace has the bounce")
        equal((states(node), query(node, "trace", id)["delivered"]), ({ANN: ("delivered", True)}, 1), "the result")
        eventually(
            lambda: sorted(event["type"] for event in service.feed()), ["email.accepted", "email.delivered"], "events"
        )
        rates = {row["key"]: row["rates"]["bounce"] for row in query(node, "report", "--by", "upstream")["rows"]}
        equal(rates, {first.name: 1, second.name: 0}, "the upstreams' bounce rates")


@declare("all", needs="released")
def beside_released():
    """released and upgraded nodes pass each other reports, which count once"""
    with Stage() as stage:
        provider = Provider(stage)
        a, b, c = connect(stage.cluster([provider.port], **SETTINGS).nodes, provider)
        start_released([a, b, c], released_program(stage))
        settle(a, b, c)
        a.stop()
        send_to(a.start(), ANN)
        send_to(b, BOB)
        eventually(lambda: query(b, "report", "--by", "tag")["total"]["accepted"], 2, "the released node's events")
        await_rows(a, 2)
        provider.report(c, "bounced", ANN)
        provider.report(a, "bounced", BOB)
        for by in "provider", "tag":
            eventually(lambda by=by: query(a, "report", "--by", by)["total"]["bounced"], 2, f"bounces by {by}")
        for node, row in itertools.product([a, b], query(a, "find")["mail"]):
            equal((row["state"], query(node, "trace", row["id"])["feedback"]["bounced"]), ("bounced", 1), node.name)


def without_history():
    """with the history off, a report is still traced, and recognised after a crash"""
    with Stage() as stage:
        provider = Provider(stage)
        service = Service(stage, upstream=provider, history={"retention": "off"}, node=SETTINGS["node"])
        (node,) = connect(service.nodes, provider)
        id = service.start().send("test")["id"]
        provider.report(node, "bounced", ANN)
        eventually(lambda: query(node, "trace", id).get("feedback", {}).get("bounced"), 1, "the trace")
        node.kill()
        provider.report(node.start(), "bounced", ANN, "known")


def migration():
    """the feedback files, tags and clicks of version 0.2.0 move into the history"""
    with Stage() as stage:
        stored, provider = StoredData(stage, "feedback-35bd6ba"), Provider(stage)
        provider.ids = stored.expected["ids"]
        (node,) = connect(Service(stage, upstream=provider, tracking=False, **SETTINGS).nodes, provider)
        (file,) = Path(node.data, "history").glob("feedback-*")
        file.write_bytes(file.read_bytes() + b"\x40\x00\x00\x00a torn record")
        for _ in range(2):
            node.start()
            check(not file.exists(), "the feedback file remains")
            eventually(lambda: states(node), {ANN: ("delivered", True), BOB: ("bounced", False)}, "find")
            provider.report(node, "bounced", BOB, "known")
            eventually(
                lambda: [
                    (row["key"], row["rates"].get("click")) for row in query(node, "report", "--by", "tag")["rows"]
                ],
                [("news", 1)],
                "the report by tag",
            )
            equal(query(node, "report")["total"]["bounced"], 1, "bounces")
            node.stop()


if __name__ == "__main__":
    main(mixed_run, sender_gone, overtaking, superseded, beside_released, without_history, migration)
