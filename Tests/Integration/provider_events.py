#!/usr/bin/env python3
"""Tests/Integration/provider_events.py: each provider's events have the effects that the manual states."""

import json
import re
from dataclasses import dataclass
from pathlib import Path

from helpers.hosted_provider import Provider
from helpers.kept_mail import BLOCK, ROUTES, await_kept, send, start
from helpers.machines import Clock
from helpers.recorded_inputs import HIDDEN, SPELLINGS
from helpers.service import Endpoint, Service
from stage import ROOT, Stage, check, free_port, main, until
from stored_nodes import StoredData
from support import Upstream, command, connect, equal, submit, succeed
from tiers import declare

UNKNOWN_USER = "550 5.1.1 User unknown"
THROTTLE = "451 4.7.650 The mail server [192.0.2.7] has been temporarily rate limited due to IP reputation"
FULL = "452 4.2.2 The mailbox is over quota"


@dataclass
class Case:
    """An event with one kind of reply, and its row in the manual."""

    address: str
    name: str
    reply: str
    row: dict

    def applies(self, column, agreeing):
        """Whether the column's effect is due, if `agreeing` is the reply that calls for it."""
        cell = self.row[column]
        if cell == "by reply":
            return self.reply == agreeing
        return self.reply in ("", agreeing) if cell.endswith("†") else bool(cell)


def cases(form):
    page = Path(ROOT, "ops/docs/reference/provider-events.md").read_text()
    section = page.split(f"### {form}\n\n")[1].split("\n\n")[0]
    columns, _, *lines = ([cell.strip() for cell in line.split("|")[1:-1]] for line in section.splitlines())
    rows = {name: dict(zip(columns, line, strict=True)) for line in lines for name in re.findall("`(.*?)`", line[0])}
    found = []
    for name in (name for name in rows if "(" not in name):
        for reply in ("", BLOCK, UNKNOWN_USER):
            row = rows.get(f"{name} ({'5xx' if reply else 'no reply'})", rows[name])
            found.append(Case(f"reader@d{len(found)}.example.net", name.replace("*", "Novel"), reply, row))
    return found


def serve(stage, form, count=1, **settings):
    first, second = Provider(stage, "first", form), Provider(stage, "second")
    service = Service(stage, count, upstream=first, **settings)
    for node in service.nodes:
        node.configuration |= {"upstreams": [first.settings(), second.settings()], "routes": ROUTES,
                               "feedback": {"listen": f"127.0.0.1:{free_port()}"}}
        node.write()
    return service.start(), first, second


def listed(node, kind):
    return {entry["address"] for entry in json.loads(command(node, kind, "list", "--json").stdout)[kind]}


def await_equal(actual, expected, what):
    try:
        until(lambda: actual() == expected, what)
    finally:
        equal(actual() ^ expected, set(), f"differences in {what}")


def walk(form):
    table = cases(form)
    with Stage() as stage:
        service, first, second = serve(stage, form)
        node, endpoint = service.node, Endpoint(stage)
        service.add_webhook("app", endpoint.url)
        for case in table:
            service.send("Receipt", case.address)
        await_kept(node, len(table))
        for case in table:
            answer = first.report(node, case.address, case.name, case.reply)
            equal(answer["ignored" if case.row["result"] == "ignored" else "new"], 1, f"the response to {case}")
        equal(first.report(node, table[0].address, "Novel", UNKNOWN_USER)["ignored"], 1, "ignored unknown types")
        unknown = 1 + sum("Novel" in case.name for case in table)
        check(f'event="unknown"}} {unknown}\n' in node.get("/metrics")[1].decode(), "unknown types are miscounted")
        until(lambda: node.log().count(" feedback-unknown ") == unknown, "unknown types are logged")

        resent = {case.address for case in table if case.applies("resent", BLOCK)}
        await_equal(lambda: set(second.recipients()), resent, "the resent mail")
        left = {case.address for case in table if case.row["recipient"] == "unsubscribed"}
        equal(listed(node, "unsubscribes"), left, "the unsubscribes")
        affected = {case.address for case in table if case.applies("recipient", UNKNOWN_USER)}
        await_equal(lambda: listed(node, "suppressions"), affected - left, "the suppressions")
        results = {case.address: case.row["result"].replace("remembered", "suppressed") for case in table
                   if case.address not in resent and case.row["result"] != "ignored"}

        def posted():
            events = (event for event in endpoint.events() if event["type"] != "email.accepted")
            return {(event["data"]["recipient"], event["type"].removeprefix("email.")) for event in events}

        def found(*options):
            return {row["recipient"] for row in service.json("find", *options, "--limit", "1000")["mail"]}

        await_equal(posted, set(results.items()), "the webhook's events")
        hard = {event["data"]["recipient"] for event in endpoint.events() if event["data"].get("cause") == "hard"}
        equal(hard, {address for address in affected if results[address] == "bounced"}, "hard bounces")
        failed = {address for address, result in results.items() if result in ("bounced", "suppressed")}
        await_equal(lambda: found("--state", "bounced"), failed, "the history's bounces")
        complaints = {address for address, result in results.items() if result == "complained"}
        await_equal(lambda: found("--complained"), complaints, "the history's complaints")
    return f"{form} {len(table)}"


@declare("all")
def tables():
    """every row of the manual holds without a reply, with a block and with an unknown user"""
    return ", ".join(walk(form) for form in ("ses", "sendgrid", "mailgun", "postmark", "resend"))


@declare("basic")
def opt_outs():
    """an opt-out at one provider stops list mail at another, but not a password reset"""
    names = ("unsubscribe", "dropped/Unsubscribed Address", "spamreport", "dropped/Spam Reporting Address")
    readers = [f"reader{number}@example.net" for number in range(len(names))]
    with Stage() as stage:
        service, first, second = serve(stage, "sendgrid", 3)
        for reader, name in zip(readers, names, strict=True):
            service.send("News", reader, list="news")
            first.report(service.nodes[1], reader, name)
        service.send("Receipt", readers[2])
        service.copies("Receipt")
        first.report(service.nodes[1], readers[2], names[3])
        service.run("upstreams", "disable", "first")
        for reader in readers:
            service.send("Offers", reader, list="offers")
            service.send("Reset", reader)
        service.node.await_empty()
        equal([mail.parsed()["Subject"] for mail in second.mail if mail.sender], ["Reset"] * 4, "the second's mail")


def originals():
    """a remembered block, full mailbox, policy or complaint about another user's list suppresses nobody"""
    replies = {"blocked": BLOCK, "full": "552 5.2.2 Mailbox full",
               "policy": "550 5.7.1 Rejected by organization policy"}
    with Stage() as stage:
        service, first, second = serve(stage, "sendgrid")
        node = service.node
        for name, reply in replies.items():
            send(node, f"{name}@{name}.example")
            first.report(node, f"{name}@{name}.example", "bounce/bounce", reply)
        service.send("News", "angry@angry.example", list="news")
        # The history learns from this event that the message belongs to a list.
        service.await_events("accepted")
        first.report(node, "angry@angry.example", "spamreport")
        until(lambda: "angry@" in command(node, "find", "--complained").stdout, "the history has the complaint")
        first.accepted.clear()
        for name in (*replies, "angry", "gone"):
            send(node, f"{name}@{name}.example")
            reason = "Spam Reporting" if name == "angry" else "Bounced"
            first.report(node, f"{name}@{name}.example", f"dropped/{reason} Address")
        await_equal(lambda: listed(node, "suppressions"), {"gone@gone.example"}, "the suppressions")
        await_equal(lambda: set(second.recipients()), {f"{name}@{name}.example" for name in replies}, "the resent mail")


@declare("all")
def memory():
    """a provider's memory of complaints and bounces holds no sender, but as many new complaints do"""
    readers = [f"reader{number}@example.net" for number in range(1500)]
    with Stage() as stage:
        service, first, _ = serve(stage, "mailgun", senderReputation={"policy": "hold"})
        node = service.node
        for start_at in range(0, len(readers), 50):
            send(node, *readers[start_at:start_at + 50])
        node.await_empty()
        for number, reader in enumerate(readers[:400]):
            first.report(node, reader, f"failed/permanent/suppress-{'bounce' if number >= 60 else 'complaint'}", "")
        send(node, "customer@example.org")
        until(lambda: "customer@example.org" in first.accepted, "the sender's next mail leaves by the same upstream")
        for reader in readers[-60:]:
            first.report(node, reader, "complained")
        until(lambda: "sender-held" in json.dumps(node.status()["problems"]), "the sender is held")


@declare("all")
def expiry():
    """the last deferral with a reason decides an expiry, also after the sending node has died"""
    histories = {"ann": [THROTTLE], "bob": [FULL, THROTTLE, ""], "carl": [THROTTLE, FULL], "dora": []}
    with Stage() as stage:
        (a, b, c), first, second = start(stage, 3, "mailgun")
        send(a, *(f"{name}@example.net" for name in histories))
        for name, replies in histories.items():
            for reply in replies:
                first.report(b, f"{name}@example.net", "failed/temporary/generic", reply)
        a.kill()
        for name in histories:
            first.report(c, f"{name}@example.net", "failed/permanent/old", "")
        await_kept(b, 0)
        await_kept(c, 0)
        equal(second.recipients(), ["ann@example.net", "bob@example.net"], "resent")


def keeping():
    """mail is kept for its provider's retry period and within its lifetime, unless keepFor is set"""
    with Stage() as stage:
        forms = ("sendgrid", "ses", "mailgun", "plain")
        node = stage.node([])
        routes = [{"recipientDomain": [f"{form}.example"], "upstreams": [form], "fallback": [forms[index - 1]]}
                  for index, form in enumerate(forms)]
        node.configuration |= {"upstreams": [Provider(stage, form, form).settings() for form in forms],
                               "routes": [*routes, {"upstreams": ["ses"], "fallback": ["plain"], "lifetime": "1h"}],
                               "feedback": {"listen": f"127.0.0.1:{free_port()}"}}
        node.write()
        clock = Clock(node)
        clock.launch().await_ready()
        for form in (*forms, "brief"):
            send(node, f"ann@{form}.example")
        for hours, count in ((0, 5), (3, 4), (9, 3), (15, 2), (71, 1)):
            clock.skip(hours * 3600 - clock.skipped)
            await_kept(node, count)
        node.configuration["feedback"]["keepFor"] = "70h"
        node.write()
        succeed(node, "reload")
        await_kept(node, 0)


def unnamed_recipient():
    """Resend gets a message whole, and its event applies only to a sole recipient, also after the node has died"""
    with Stage() as stage:
        (a, b, _), first, _ = start(stage, 3, "resend")
        header, several = "From: app@example.com\r\nTo: ann@gmail.com\r\n", ["ann@gmail.com", "dora@outlook.com"]
        submit(a, f"{header}\r\nTo several\r\n", to=several)
        equal(first.find(b"To several").recipients, several, "the transaction's recipients")
        for name in "bob", "carl":
            submit(a, f"{header}\r\nTo {name}\r\n", to=[f"{name}@example.net"])
        await_kept(a, 2)
        first.report(b, several[0], "email.bounced/Permanent/General", UNKNOWN_USER)
        first.report(b, "bob@example.net", "email.bounced/Permanent/General", UNKNOWN_USER)
        await_equal(lambda: listed(b, "suppressions"), {"bob@example.net"}, "the suppressions")
        until(lambda: "feedback-unattributed" in a.log() + b.log(), "the other event is logged")
        a.kill()
        first.report(b, several[1], "email.complained")
        first.report(b, "carl@example.net", "email.complained")
        await_equal(lambda: listed(b, "suppressions"), {"bob@example.net", "carl@example.net"}, "the suppressions")


def is_rejected(node, address):
    with connect(node) as client:
        client.ehlo()
        client.mail("app@example.com", ["SMTPUTF8"])
        return b"suppression list" in client.rcpt(address)[1]


def spellings():
    """events, suppressions, searches and erasure find an address under every spelling"""
    with Stage() as stage:
        service, first, _ = serve(stage, "ses", suppressions={"check": "rcpt"})
        node = service.node
        for address in SPELLINGS[:2] + ("bob\u200b@bücher.example",):
            submit(node, f"Subject: {address!a}\r\n\r\nHello\r\n", to=[address], options=["SMTPUTF8"])
        await_kept(node, 3)
        for mail, spelling in zip(list(first.accepted.values()), SPELLINGS[1:] + SPELLINGS[:1], strict=True):
            first.accepted[spelling] = mail
            equal(first.report(node, spelling, "Bounce/Permanent/General", UNKNOWN_USER)["new"], 1, "new events")
        for spelling in SPELLINGS:
            until(lambda to=spelling: len(service.json("find", "--to", to, "--state", "bounced")["mail"]) == 3,
                  f"{spelling!a} finds all bounces")
            check(is_rejected(node, spelling), f"{spelling!a} is not suppressed")
        check(not is_rejected(node, "bob@bucher.example"), "another domain is suppressed")
        equal(len(listed(node, "suppressions")), 1, "entries")
        succeed(node, "erase", SPELLINGS[2], "--yes", "--wait")
        check("bob" not in command(node, "find", "--since", "1h").stdout, "the history still has the address")


def stored_spellings():
    """entries that 0.3.0 stored under other spellings still apply, and can be removed"""
    with Stage() as stage:
        StoredData(stage, "spellings-e1fe44b")
        node = stage.node([Upstream(stage).port]).start()
        addresses = (*SPELLINGS, HIDDEN, "x@xn--mll-hoa.example")
        check(all(is_rejected(node, address) for address in addresses), "an entry has no effect")
        succeed(node, "suppressions", "remove", SPELLINGS[1], HIDDEN, "@xn--mll-hoa.example")
        check(not any(is_rejected(node, address) for address in addresses), "an entry remains")


if __name__ == "__main__":
    main(tables, opt_outs, originals, memory, expiry, keeping, unnamed_recipient, spellings, stored_spellings)
