#!/usr/bin/env python3
"""Bounces that arrive in an upstream's sending mailbox, which a real Dovecot serves."""

import json
import os
import shutil
import subprocess
from pathlib import Path

from helpers.canary_rounds import FALLBACK, await_problem
from helpers.dovecot import Dovecot
from helpers.machines import await_safe
from helpers.service import Endpoint, Service
from helpers.token_server import TokenServer
from support import Stage, Upstream, check, equal, main, settle, submit, until
from tiers import declare

NEEDS = "root dovecot"
OWNER = "relay@example.com"
UNKNOWN = "550 5.1.1 The email account that you tried to reach does not exist"
BLOCKED = "550 5.7.708 Service unavailable. Access denied, traffic not accepted from this IP"
GOOGLE = ("Authentication-Results: mx.google.com; dmarc=pass (p=QUARANTINE) header.from=googlemail.com\n"
          "From: Mail Delivery Subsystem <mailer-daemon@googlemail.com>")
FORGED = "Authentication-Results: mx.google.com; dmarc=fail header.from=googlemail.com\n" + GOOGLE
EXCHANGE = ("From: Microsoft Outlook <MicrosoftExchange329e71ec88ae4615bbc36ab6ce41109e@example.com>\n"
            "X-MS-Exchange-Organization-AuthAs: Internal")


def report(name, reply=UNKNOWN, origin=GOOGLE, action="failed", message=None, body=""):
    return f"""{origin}
Subject: Undeliverable
Content-Type: multipart/report; report-type=delivery-status; boundary=b

--b
Content-Type: message/delivery-status

Reporting-MTA: dns; mail.example.com

Final-Recipient: rfc822; {name}@example.net
Action: {action}
Status: {reply.split()[1]}
Diagnostic-Code: smtp; {reply}

--b
Content-Type: message/rfc822

Message-ID: <{message or name}@example.com>

{body}
--b--
"""


def start(stage, mailbox, count=1, **settings):
    first, second = Upstream(stage), Upstream(stage)
    upstreams = [{"name": name, "address": f"127.0.0.1:{upstream.port}", "tls": "off"}
                 for name, upstream in (("up1", first), ("up2", second))]
    settings = {"type": "google", "user": OWNER, "interval": "1s"} | mailbox.settings() | settings
    upstreams[0]["bounceMailbox"] = {key: value for key, value in settings.items() if value}
    service = Service(stage, count, tracking=False, upstream=first, upstreams=upstreams, routes=FALLBACK).start()
    until(lambda: b"uidValidity" in Path(service.node.data, "records").read_bytes(), "the mailbox has been read")
    service.application = Endpoint(stage)
    service.add_webhook("all", service.application.url)
    return service, second


def send(node, *names):
    for name in names:
        content = f"From: {OWNER}\r\nMessage-ID: <{name}@example.com>\r\nSubject: {name}\r\n\r\n{name}\r\n"
        submit(node, content, OWNER, [f"{name}@example.net"])
    node.await_empty()


def await_bounced(node, name):
    until(lambda: f"{name}@".encode() in node.get("/api/v1/mail?state=bounced")[1], f"{name} has bounced", 90)


def bounce_events(service, count):
    def found():
        events = {one["data"]["eventId"]: one for one in service.application.events() if one["type"] == "email.bounced"}
        return events if len(events) >= count else None

    return until(found, f"the application hears of {count} bounces", 60)


@declare("all")
def ignored():
    """bounces that are all ignored are a problem, until one works; those of recipients' own servers then are none"""
    with Stage() as stage:
        mailbox = Dovecot(stage)
        node = start(stage, mailbox)[0].node
        send(node, *"abcdefgh")
        mailbox.deliver("", OWNER, *[report(name, origin=FORGED) for name in "abc"])
        await_problem(node, "were ignored", "feedback-failing")
        foreign = [report(name, origin="From: mailer-daemon@example.net") for name in "efg"]
        mailbox.deliver("", OWNER, report("d"), *foreign)
        until(lambda: b'event="ignored"} 6' in node.get("/metrics")[1], "all reports are read")
        check("feedback-failing" not in node.problems(), node.problems())


@declare("all")
def reports():
    """authentic failures suppress and resend; forged, unmatched and delay reports, and other mail, have no effect"""
    with Stage() as stage:
        mailbox = Dovecot(stage)
        service, second = start(stage, mailbox)
        node, private = service.node, os.urandom(8).hex()
        send(node, "gone", "blocked", "victim", "slow", "plain")
        letters = [f"From: {private}@example.org\nSubject: {private}\n\n{private}\n"] * 500
        plain = (f"{GOOGLE}\nX-Failed-Recipients: plain@example.net\nIn-Reply-To: <plain@example.com>\n\n"
                 f"Delivery to plain@example.net failed permanently:\n{UNKNOWN}\n")
        messages = [*letters, report(private), report("victim", origin=FORGED), report("victim", BLOCKED, EXCHANGE),
                    report("victim", message="other"), report("slow", "451 4.7.1 later", action="delayed"),
                    report("gone", origin=FORGED), report("blocked", BLOCKED), report("blocked", BLOCKED), plain,
                    report("gone", body=("x" * 70 + "\n") * 100_000)]
        mailbox.deliver("", OWNER, *messages)
        await_bounced(node, "gone")
        node.await_empty()
        equal([mail.recipients for mail in second.mail], [["blocked@example.net"]], "resent mail")
        until(lambda: "gone@" in service.run("suppressions", "list"), "the address is suppressed")
        for text in (service.run("suppressions", "list"), json.dumps(bounce_events(service, 2))):
            equal([name for name in ("gone", "blocked", "victim", "slow", "plain") if f"{name}@" in text],
                  ["gone", "plain"], "failed recipients")
        equal(node.log().count("feedback-ignored"), 4, "reports that were only logged")
        equal(mailbox.counts(OWNER), [len(messages)] * 3, "all, recent and unseen messages")
        found = subprocess.run(["grep", "-rl", private, node.data, node.log_path], capture_output=True, text=True)
        equal(found.stdout, "", "files with unrelated mail")


@declare("all")
def sending_limit():
    """Google's notice of a limit resends the message that it answers; a forged one, or an absence note, does not"""
    with Stage() as stage:
        mailbox = Dovecot(stage)
        service, second = start(stage, mailbox)
        send(service.node, "victim", "away", "limited")
        limit = "You have reached a limit for sending mail. Your message was not sent."
        notices = [(FORGED, "victim", limit), (GOOGLE, "away", "Away."), (GOOGLE, "limited", limit)]
        for origin, name, text in notices:
            header = f"Auto-Submitted: auto-replied\nSubject: Re: {name}\nIn-Reply-To: <{name}@example.com>"
            mailbox.deliver("", OWNER, f"{origin}\n{header}\n\n{text}\n")
        second.find(b"limited")
        service.node.await_empty()
        equal([mail.recipients for mail in second.mail], [["limited@example.net"]], "resent mail")
        equal(service.json("suppressions", "list")["suppressions"], [], "suppressions")


@declare("all")
def position():
    """bounces are read once across a failover, an outage and new machines, and again after the UIDs have changed"""
    with Stage() as stage:
        mailbox = Dovecot(stage)
        service, _ = start(stage, mailbox, 3)
        a, b, c = service.nodes
        send(a, "ann", "bob", "cy", "dora", "eve")
        settle(a, b, c)
        mailbox.deliver("", OWNER, report("eve", origin=FORGED))
        until(lambda: b'"lastUID":1' in Path(b.data, "records").read_bytes(), "b has the position")
        a.kill()
        # While a is down, nobody can rule out that it sent the first one's message.
        mailbox.deliver("", OWNER, report("stranger"), report("ann"))
        await_bounced(c, "ann")

        mailbox.stop()
        await_problem(c, "the bounce mailbox of up1", "mailbox-unreadable")
        for node in (a, b, c):
            node.kill()
            shutil.rmtree(node.data)
            await_safe(node.start(60))
            settle(a, b, c)
        for node in (a, b, c):
            node.kill()
        mailbox.start()
        mailbox.deliver("", OWNER, report("bob"))
        for node in (a, b, c):
            node.launch()
        await_bounced(c, "bob")
        until(lambda: "mailbox-unreadable" not in c.problems(), "the problem ends")
        equal(sum(node.log().count("feedback-ignored") for node in (a, b, c)), 1, "readings of the first message")

        doveadm = ["doveadm", "-c", mailbox.directory / "conf", "mailbox", "update", "-u", OWNER]
        subprocess.run([*doveadm, "--uid-validity", "7", "INBOX"], check=True)
        mailbox.deliver("", OWNER, report("cy"))
        await_bounced(c, "cy")
        equal(len(bounce_events(service, 3)), 3, "bounce events")


@declare("all")
def restore():
    """a restored node reads the bounces that have arrived since the backup"""
    with Stage() as stage:
        mailbox = Dovecot(stage)
        service, _ = start(stage, mailbox)
        node, path = service.node, f"{stage.directory}/backup"
        send(node, "ann")
        settle(node)
        service.run("backup", path)
        node.kill()
        shutil.rmtree(node.data)
        mailbox.deliver("", OWNER, report("ann"))
        node.start()
        records = Path(node.data, "records")
        until(lambda: records.exists() and b"uidValidity" in records.read_bytes(), "the new node has read the mailbox")
        service.run("restore", path)
        await_bounced(node, "ann")


@declare("all")
def oauth():
    """Microsoft 365's bounces are read with an access token, which is replaced when it is revoked"""
    with Stage() as stage:
        tokens = TokenServer(stage, OWNER)
        mailbox = Dovecot(stage, more=tokens.dovecot_settings)
        service, second = start(stage, mailbox, type="microsoft365", passwordFile=None, oauth=tokens.client_settings)
        send(service.node, "ann", "bob")
        revoked = tokens.revoke()
        outside = EXCHANGE.replace("Internal", "Anonymous")
        mailbox.deliver("", OWNER, report("bob", BLOCKED, outside), report("ann", BLOCKED, EXCHANGE))
        until(lambda: second.mail, "the blocked message is resent", 90)
        equal([mail.recipients for mail in second.mail], [["ann@example.net"]], "resent mail")
        check(revoked not in service.node.log(), "the token is logged")


main(reports, ignored, sending_limit, position, restore, oauth)
