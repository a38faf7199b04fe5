#!/usr/bin/env python3
"""Mail loops and bad lists are contained, and ordinary mail is not."""

import json
import re
import threading
from datetime import UTC, datetime, timedelta

from helpers import broadcasting
from helpers.failing_provider import Provider, send_to
from helpers.sender_holds import HOLD, Mailboxes, findings, holds, invoice, send_all
from helpers.service import ANN, BOB, HTML, Service, request
from support import Stage, check, command, equal, main, settle, submit, until
from tiers import declare


def await_rest(node):
    def is_resting():
        queue = until(node.status, "the status")["queue"]
        return queue["messages"] == queue["held"]

    until(is_resting, "only held mail is queued", 120)


@declare("all")
def incidents():
    """On three nodes, of which one is killed midway, a loop and a bought list are held while other mail flows"""
    with Stage() as stage:
        upstream = Mailboxes(stage)
        # The bounds below depend on how often the nodes gossip, which is eight times per lease.
        service = Service(stage, 3, upstream=upstream, lease="2s", tracking=False, **HOLD).start()
        nodes = list(service.nodes)
        for number in range(100):
            if number == 10:
                nodes.pop().kill()
            node = nodes[number % len(nodes)]
            service.send("Offer", [f"{'gone' if n % 5 else 'real'}{number}-{n}@example.net" for n in range(10)], node)
            send_all(node, ANN, [invoice(), invoice()])
            submit(node, f"Subject: code {number}.\r\n\r\nHi\r\n".encode(), to=[BOB])
            upstream.find(f"code {number}.".encode())
        command(service.node, "queue", "retry", "--all", "--yes")
        await_rest(service.node)
        loop = {"client": "127.0.0.1", "to": ANN, "content": True}
        equal(sorted(holds(nodes[1]), key=len), [{"user": "shop"}, loop], "holds")
        copies, bounces = upstream.count(ANN), len(upstream.rejected)
        check(copies <= 100 and bounces <= 300, f"{copies} copies and {bounces} bounces")

        sample = service.run("reputation", "cancel", "--user", "shop", "--dry-run")
        check("bounced as unknown" in sample and ": Offer" in sample, sample)
        service.run("reputation", "cancel", "--user", "shop", "--yes")
        service.run("reputation", "release", "--client", "127.0.0.1", "--yes")
        send_all(nodes[1], ANN, [invoice()])
        service.send("Fixed", ["gone@example.net", BOB])
        upstream.find(b"Fixed")
        until(lambda: upstream.count(ANN) == 201, "the released mail arrives", 60)
        equal((len(upstream.rejected), holds(service.node)), (bounces + 1, []), "bounces and holds afterwards")
        return f"{copies} copies, {bounces} bounces"


def late_bounces():
    """Late bounces hold a key's tag and a relay client's list, but not their other mail, also after a restart"""
    with Stage() as stage:
        service, events = Service(stage, feedback=True, **HOLD).start(), []
        for number in range(4):
            to, name = [f"r{number}-{n}@example.net" for n in range(100)], f"<{number}@example.com>"
            submit(service.node, f"Message-ID: {name}\r\nList-Id: A <a.b>\r\n\r\nOffer\r\n".encode(), to=to[:50])
            sent = [service.send("Offer", to[n:n + 10], tags=["offer"])["messageId"] for n in range(50, 100, 10)]
            names = [name] * 50 + [one for one in sent for _ in range(10)]
            report = {"event": "bounced", "reason": "550 5.1.1 no such user"}
            events += [{**report, "messageId": names[n], "recipient": to[n]} for n in range(100)]
        service.node.await_empty()
        service.run("upstreams", "disable", "up1", "--reason", "to keep mail queued")
        service.send("Waiting", tags=["offer"])
        service.send("Password")
        headers = {"Authorization": "Bearer a-secret-for-feedback"}

        def is_reported():
            response = request(service.feedback[0], "POST", "/feedback/up1", json.dumps(events), headers)
            return response.status == 200 and len(holds(service.node)) == 2

        until(is_reported, "both senders are held")
        service.run("upstreams", "enable", "up1")
        await_rest(service.node)
        service.node.kill()
        service.node.start()
        expected = [{"client": "127.0.0.1", "list": "a.b"}, {"user": "shop", "tag": "offer"}]
        equal((sorted(holds(service.node), key=min), service.node.queued()), (expected, 1), "after a restart")
        service.copies("Password")
        service.run("reputation", "release", "--user", "shop", "--tag", "offer", "--yes")
        service.copies("Waiting")


def narrow_loop():
    """Announcements and different links are no loop, and cancelling a real one spares the recipient's other mail"""
    with Stage() as stage:
        service = Service(stage, tracking={"clicks": ["shop"]}, **HOLD).start()
        entries = [{"to": [{"email": f"c{n}@example.net"}], "bcc": [{"email": BOB}]} for n in range(60)]
        mail = {"from": {"email": "shop@example.com"}, "subject": "Terms"}
        mail |= {"content": [{"type": "text/html", "value": HTML}], "personalizations": entries + entries[:1] * 60}
        equal(service.call("POST", "/v3/mail/send", mail).status, 202, "the announcement")
        for number in range(60):
            service.send("Sign", BOB, html=f'<a href="https://example.com/{number:02}">Open</a>')
            service.send("Again")
        await_rest(service.node)
        equal(holds(service.node), [{"user": "shop", "to": ANN, "content": True}], "holds")
        service.run("upstreams", "disable", "up1", "--reason", "to keep mail queued")
        service.send("Password")
        service.node.kill()
        service.node.start()
        service.run("reputation", "cancel", "--user", "shop", "--to", ANN, "--yes")
        service.run("upstreams", "enable", "up1")
        service.copies("Password")
        service.node.await_empty()
        check(sum(ANN in mail.recipients for mail in service.upstream.mail) < 60, "the cancelled copies were sent")


def broadcast():
    """A broadcast to a bad list is held without its key's other mail, and can be cancelled"""
    with Stage() as stage:
        upstream = Mailboxes(stage, unknown="c")
        service = Service(stage, upstream=upstream, **HOLD).start()
        broadcasting.prepare(service, 400)
        # All of it is queued before the hold begins, so only the hold keeps it from counting as sent.
        queued = threading.Event()
        stage.cleanups.append(queued.set)
        upstream.script = lambda *step: queued.wait() and upstream.answer(*step)
        identifier = broadcasting.start(service)
        until(lambda: service.node.queued() == 400, "the whole broadcast is queued")
        queued.set()
        equal(until(lambda: holds(service.node), "a hold", 120), [{"user": "shop", "broadcast": identifier}], "holds")
        service.send("Receipt")
        upstream.find(b"Receipt")
        check("the end of a hold" in service.run("broadcast", "show", identifier), "the hold is not shown")
        settle(service.node)
        found = broadcasting.await_broadcast(
            service, identifier, lambda found: found["inQueue"] == service.node.queued(), "its progress is current")
        equal(found["state"], "sending", "the state of the held broadcast")
        said = service.run("reputation", "cancel", "--user", "shop", "--yes")
        check("broadcasts cancelled, with all their remaining mail: 1" in said, said)
        broadcasting.await_broadcast(
            service, identifier, lambda found: found["state"] == "cancelled", "it is cancelled")
        check(len(upstream.rejected) <= 300, f"{len(upstream.rejected)} bounces")


def paused_broadcast():
    """A broadcast that stays paused after its hold is not sent until it is resumed"""
    with Stage() as stage:
        service = Service(stage, **HOLD).start()
        broadcasting.prepare(service, 3)
        service.run("reputation", "hold", "--user", "shop")
        cancelled, resumed = broadcasting.start(service), broadcasting.start(service, "--again")
        for identifier in cancelled, resumed:
            broadcasting.await_broadcast(service, identifier, lambda found: found["inQueue"] == 3, "it is queued")
            service.run("broadcast", "pause", identifier)
        service.run("reputation", "release", "--user", "shop", "--yes")
        service.run("broadcast", "resume", resumed)
        broadcasting.await_sent(service, resumed)
        service.run("broadcast", "cancel", cancelled)
        found = broadcasting.await_broadcast(service, cancelled, lambda found: "finished" in found, "it is finished")
        service.node.await_empty()
        equal((found["state"], len(service.upstream.mail)), ("cancelled", 3), "its state, and the delivered messages")


@declare("basic")
def scheduled_broadcast():
    """Holding a key's queued mail warns of its broadcasts, and cancelling its hold includes scheduled ones"""
    with Stage() as stage:
        service = Service(stage).start()
        broadcasting.prepare(service, 3)
        tomorrow = (datetime.now(UTC) + timedelta(days=1)).isoformat(timespec="seconds")
        identifier = broadcasting.start(service, "--at", tomorrow)
        said = command(service.node, "queue", "hold", "--user", "shop", "--yes").stderr
        check(identifier in said and "reputation hold --user shop" in said, said)
        service.run("reputation", "hold", "--user", "shop")
        check(identifier in service.run("reputation", "cancel", "--user", "shop", "--dry-run"), "the dry run omits it")
        service.run("reputation", "cancel", "--user", "shop", "--yes")
        equal(service.json("broadcast", "show", identifier)["state"], "cancelled", "the state")


def warning():
    """By default, loops of tracked or large mail only cause a warning, whose remedy holds them"""
    with Stage() as stage:
        service = Service(stage, tracking={"opens": ["shop"], "clicks": ["shop"]}).start()
        for _ in range(60):
            service.send("Again")
        send_all(service.node, BOB, (invoice(size=200_000) for _ in range(60)))
        until(lambda: len(service.upstream.mail) == 120, "all copies arrive", 60)
        until(lambda: len(findings(service.node, "sender-reputation")) >= 2, "both loops are reported")
        warnings = findings(service.node, "sender-reputation")
        equal(len(warnings), 2, "warnings")
        text = service.run(*warnings[1]["you"].split("baton ")[1].split("·")[0].split())
        check("warning" not in text, text)
        text = service.run("reputation", "cancel", "--user", "shop", "--dry-run")
        check("repeated content" in text and "unrelated mail" not in text, text)
        text = service.run("reputation", "hold", "--user", "shpo")
        check("no key or user is named shpo" in text, text)
        service.run(*text.split("baton ")[-1].split(), "--yes")
        equal(holds(service.node), [{"user": "shop", "to": ANN, "content": True}], "holds")


def untracked_links():
    """Untracked API messages that differ only in a link are not copies, but identical ones are"""
    with Stage() as stage:
        service = Service(stage, tracking=False).start()
        for number in range(70):
            service.send("Build failed", BOB, html=f'<a href="https://ci.example.com/builds/{number:04}">Details</a>')
            service.send("Again")
        until(lambda: len(service.upstream.mail) == 140, "all messages arrive", 60)
        warnings = until(lambda: findings(service.node, "sender-reputation"), "a warning")
        equal([ANN in warning["you"] for warning in warnings], [True], "warnings about the identical messages")


def ordinary_mail():
    """Alerts, a client's backlog, the archive copy, an exempt recipient and a provider's outage cause no finding"""
    with Stage() as stage:
        provider = Provider(stage)
        settings = {**HOLD, "senderReputation": {"policy": "hold", "exemptRecipients": ["pager@*"]}}
        node = stage.node([provider.port], recipients={"archive": ["gone@example.org"]}, **settings).start()
        send_all(node, ANN, (invoice(f"host {number} is down") for number in range(70)))
        send_all(node, BOB, (invoice(date=1_700_000_000 + 60 * minute) for minute in range(70)))
        send_all(node, "Pager@example.net", (invoice() for _ in range(70)))
        send_to([node], "user", 60)
        node.await_empty()
        provider.is_failing = True
        send_to([node], "user", 240)
        until(lambda: len(re.findall("gmail.com.* status=(?:bounced|deferred)", node.log())) >= 240, "all are tried")
        check("provider-outage" in node.problems(), "the outage is not recognised")
        equal(findings(node) + findings(node, "sender-reputation"), [], "findings")


if __name__ == "__main__":
    main(incidents, late_bounces, narrow_loop, broadcast, paused_broadcast, scheduled_broadcast, warning,
         untracked_links, ordinary_mail)
