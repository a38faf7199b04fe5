#!/usr/bin/env python3
"""Tests/Integration/resending.py: mail that a provider accepts and does not deliver is kept, and sent by another."""

import json
import shutil
import subprocess
from pathlib import Path

import postfix
from helpers.hosted_provider import FORMS, Provider
from helpers.kept_mail import BLOCK, ROUTES, await_kept, fall_silent, send, start
from helpers.machines import paused
from helpers.service import Service
from stage import BATON, Stage, can_connect, check, free_port, main, until
from support import Upstream, command, equal, submit, succeed, write_file
from tiers import declare


@declare("basic")
def formats():
    """a block in each provider's event format resends the message once"""
    for form in FORMS:
        with Stage() as stage:
            (node,), first, second = start(stage, form=form)
            both = ["ann@hotmail.com", "bob@hotmail.com"]
            # Resend's events apply only to a transaction's sole recipient.
            for recipients in [both[:1], both[1:]] if form == "resend" else [both]:
                send(node, *recipients)
            for _ in range(2):
                first.report(node, "ann@hotmail.com", "bounced", BLOCK)
            await_kept(node, 1)
            equal(second.recipients(), ["ann@hotmail.com"], f"resent after a report of {form}")


def takeover():
    """a large kept message outlives its node; each upstream gets it once, and only the last result counts"""
    with Stage() as stage:
        (a, b, c), first, second = start(stage, 3)
        for name in ("ann", "bob"):
            send(a, f"{name}@hotmail.com", body=("x" * 70 + "\r\n") * 20_000)
        await_kept(a, 2)
        a.kill()
        for node in (b, c, b):
            first.report(node, "ann@hotmail.com", "bounced", BLOCK)
            first.report(node, "bob@hotmail.com", "bounced", "554 5.7.0 Your account has been suspended")
        second.report(c, "ann@hotmail.com", "delivered")
        second.report(b, "bob@hotmail.com", "bounced", BLOCK)
        await_kept(b, 0)
        first.report(c, "ann@hotmail.com", "bounced", BLOCK)
        check(sorted(mail.content for mail in first.mail) == sorted(mail.content for mail in second.mail),
              "the providers got different mail")
        for name, state in (("ann", "delivered"), ("bob", "bounced")):
            words = ("find", "--to", f"{name}@hotmail.com", "--state", state)
            until(lambda words=words: json.loads(command(b, *words, "--json").stdout)["mail"], f"{name} is {state}")


@declare("all")
def finished_mail():
    """after a handover, each node records a bounce for finished mail whose journal still has kept mail"""
    with Stage() as stage:
        nodes, first, _ = start(stage, 3)
        for name in ("kept", "a", "b", "c"):
            send(nodes[0], f"{name}@example.net")
        for node in nodes:
            first.report(node, f"{node.name}@example.net", "delivered")
        await_kept(nodes[0], 1)
        nodes[0].stop()
        nodes[0].start()
        succeed(nodes[0], "wait", "--for", "can-lose-one")
        for node in nodes:
            answer = first.report(node, f"{node.name}@example.net", "bounced", "550 5.1.1 User unknown")
            equal(answer["new"], 1, f"new reports on {node.name}")


def new_node():
    """a node with an empty disk defers a report until it has met the node that sent the message"""
    with Stage() as stage:
        (a, b, c), first, second = start(stage, 3)
        send(a, "ann@hotmail.com")
        await_kept(a, 1)
        c.kill()
        shutil.rmtree(c.data)
        with paused(a, b):
            c.launch()
            until(lambda: can_connect(int(c.configuration["feedback"]["listen"].split(":")[1])), "it listens")
            equal(first.request(c, "ann@hotmail.com", "bounced", BLOCK)(), None, "the response without peers")
        equal(first.report(c, "ann@hotmail.com", "bounced", BLOCK)["new"], 1, "new reports")
        until(second.recipients, "the message is resent")


def cancellation():
    """kept mail is not resent after it was cancelled, or its sender was removed with --hold, even if it was deferred"""
    with Stage() as stage:
        service = Service(stage, tracking=False, upstream=(first := Provider(stage, "first")))
        node, second = service.node, Provider(stage, "second")
        node.configuration |= {"upstreams": [first.settings(), second.settings()], "routes": ROUTES,
                               "feedback": {"listen": f"127.0.0.1:{free_port()}"}}
        node.write()
        service.start()
        addresses = [f"{name}@example.net" for name in ("ann", "bob", "carl")]
        for address in addresses:
            service.send("Offer", address)
        first.report(node, addresses[1], "deferred", "451 4.7.650 Rate limited")
        await_kept(node, 3)
        succeed(node, "queue", "cancel", "--state", "unconfirmed", "--to", addresses[0], "--yes")
        await_kept(node, 2)
        output = succeed(node, "key", "remove", "shop", "--hold")
        check("will not be resent: 2" in output, "the kept mail is not reported")
        for address in addresses:
            first.report(node, address, "bounced", BLOCK)
        await_kept(node, 0)
        equal(second.recipients(), [], "resent")


def final_results():
    """nothing is resent after a deferral, an unknown user, a complaint, an unsubscribe, an own block or spam"""
    reports = [
        ("deferred", BLOCK.replace("550 5", "451 4")), ("complained", "abuse report"),
        *(("bounced", reply) for reply in (
            "550 5.1.1 User unknown", "Unsubscribed Address", "550 5.7.1 The recipient has blocked this sender",
            "550 5.7.1 Message rejected as spam", "554 5.7.1 Relay access denied"))]
    with Stage() as stage:
        (node,), first, second = start(stage)
        for number, (kind, reply) in enumerate(reports):
            send(node, f"user{number}@example.net")
            first.report(node, f"user{number}@example.net", kind, reply)
        node.kill()
        node.start()
        await_kept(node, 1)
        done = command(node, "queue", "resend", "--unconfirmed", "--upstream", "first", "--yes")
        check("no message matches" in done.stdout, f"deferred mail is resent by command: {done.stdout}{done.stderr}")
        equal(second.recipients(), [], "resent")


def rules():
    """a resend obeys new suppressions and holds, and one recipient's reports block no upstream"""
    with Stage() as stage:
        (node,), first, second = start(stage)
        for _ in range(12):
            first.accepted.clear()
            send(node, "eve@hotmail.com")
            first.report(node, "eve@hotmail.com", "bounced", BLOCK)
        check("upstream-blocked" not in node.problems(), "one recipient has blocked the upstream")
        for recipient in ("ann@example.net", "bob@example.org"):
            send(node, recipient)
        await_kept(node, 2)
        succeed(node, "suppressions", "add", "ann@example.net")
        succeed(node, "queue", "hold", "--to-domain", "example.org", "--yes")
        throttled = "421 4.7.0 [TSS04] Messages from 192.0.2.1 temporarily deferred due to unexpected volume"
        first.report(node, "ann@example.net", "bounced", BLOCK)
        first.report(node, "bob@example.org", "bounced", throttled)
        first.find(b"ann@example.net", bounce=True)
        until(lambda: node.status()["queue"]["held"] == 1, "the other recipient is held")
        equal(second.recipients(), ["eve@hotmail.com"] * 12, "resent")


@declare("all")
def limits():
    """kept mail stays within its budget, is erased from every disk, and can be switched off"""
    with Stage() as stage:
        nodes, first, second = start(stage, 3, keepRecipients=3)
        for number in range(5):
            send(nodes[0], f"user{number}@example.net", body=f"private words {number}")
            nodes[0].await_empty()
        await_kept(nodes[0], 3)
        check(b"baton_kept_dropped_total 2" in nodes[0].get("/metrics")[1], "the dropped mail is not counted")
        succeed(nodes[1], "erase", "user4@example.net", "--yes", "--wait")
        for path in Path(stage.directory).glob("?/journals/*"):
            check(b"private words 4" not in path.read_bytes(), f"{path} has the erased message")
        for number in (0, 3, 4):
            first.report(nodes[2], f"user{number}@example.net", "bounced", BLOCK)
        await_kept(nodes[0], 1)
        equal(second.recipients(), ["user3@example.net"], "resent")
        for node in nodes:
            node.configuration["feedback"]["keepFor"] = "off"
            node.write()
            succeed(node, "reload")
        send(nodes[0], "last@example.net")
        await_kept(nodes[0], 0)


def late_authentication():
    """mail that fails DMARC at one provider is resent, and only that sender's new mail moves"""
    with Stage() as stage:
        (node,), first, second = start(stage)
        recipients = sorted(f"user{number}@gmail.com" for number in range(15))
        for recipient in recipients:
            send(node, recipient)
        await_kept(node, 15)
        for recipient in recipients:
            first.report(node, recipient, "bounced", "550 5.7.26 This message fails the DMARC policy of example.com")
        until(lambda: node.status()["upstreams"][0]["permanentShare"] == 1, "status counts the failures")
        equal(list(node.problems()), ["upstream-failing"], "problems")
        check("from app@example.com" in node.problems()["upstream-failing"]["baton"], "the sender is not named")
        send(node, "new@gmail.com")
        submit(node, "Subject: another sender\r\n\r\nwords\r\n", "shop@example.org", ["other@gmail.com"])
        await_kept(node, 2)
        equal(second.recipients(), ["new@gmail.com", *recipients], "mail of the other upstream")


def group_member():
    """a mailed bounce for a member of a group informs the sender, but neither resends nor suppresses"""
    with Stage() as stage:
        first, second = Upstream(stage), Upstream(stage)
        secret = write_file(stage, "feedback.secret", "a secret of thirty bytes or so")
        node = stage.node([], routes=ROUTES, feedback={"domain": "b.example.net", "secretFile": secret})
        node.configuration["upstreams"] = [
            {"name": name, "address": [f"127.0.0.1:{host.port}"], "tls": "off",
             "envelopeSender": "b+{id}@b.example.net"}
            for name, host in (("first", first), ("second", second))]
        node.write()
        node.start()
        succeed(node, "wait", "--for", "ready")
        unknown = "550 5.1.1 User unknown"
        for to, final, reply in (("team", "carl", BLOCK), ("sales", "dora", unknown),
                                 ("ann", "Ann", BLOCK), ("bob", "bob", unknown)):
            send(node, f"{to}@example.net", body=f"for {to}")
            node.await_empty()
            report = [
                "From: MAILER-DAEMON@example.net",
                "Content-Type: multipart/report; report-type=delivery-status; boundary=b",
                "", "--b", "Content-Type: message/delivery-status", "", "Reporting-MTA: dns; mx.example.net", "",
                f"Final-Recipient: rfc822; {final}@example.net", f"Original-Recipient: rfc822; {to}@example.net",
                "Action: failed", f"Diagnostic-Code: smtp; {reply}", "", "--b--", ""]
            submit(node, "\r\n".join(report), "", [first.find(f"for {to}".encode()).sender])
        until(lambda: "bob@" in command(node, "suppressions", "list").stdout, "the unknown recipient is suppressed")
        node.await_empty()
        check("sales@" not in succeed(node, "suppressions", "list"), "the group is suppressed")
        equal([mail.recipients for mail in second.mail], [["ann@example.net"]], "resent")
        for member in (b"carl@example.net", b"dora@example.net"):
            first.find(member, bounce=True)


@declare("all")
def silence():
    """new mail leaves a silent upstream, also after a restart, and only the operator resends the rest"""
    with Stage() as stage:
        (node,), first, second = start(stage)
        lost = fall_silent(node, first)
        node.stop()
        node.configuration["feedback"]["keepFor"] = "1s"
        node.write()
        node.start()
        send(node, "new@example.net")
        await_kept(node, 6)
        equal(second.recipients(), ["new@example.net"], "mail of the other upstream")
        resend = ("queue", "resend", "--unconfirmed", "--upstream", "first")
        preview = json.loads(succeed(node, *resend, "--to", lost[0], "--dry-run", "--json"))
        equal(preview["matched"], 1, "matches of the filter")
        succeed(node, "queue", "resend", preview["samples"][0]["id"])
        check("5 done" in succeed(node, *resend, "--yes"), "the others are not resent")
        await_kept(node, 0)
        equal(second.recipients(), [*lost, "new@example.net"], "mail of the other upstream")
        succeed(node, "upstreams", "reset", "first")
        until(lambda: "upstream-silent" not in node.problems(), "the problem ends")
        for number in range(6):
            send(node, f"again{number}@example.net")
        until(lambda: "upstream-silent" in node.problems(), "a silence that outlasts the reset is noticed", 60)
        del node.configuration["upstreams"][0]["feedback"]
        node.write()
        succeed(node, "reload")
        until(lambda: "upstream-silent" not in node.problems(), "the problem ends without the webhook")
        node.configuration["upstreams"][0] = first.settings()
        node.write()
        node.stop()
        node.start()
        equal(node.status()["upstreams"][0].get("confirmationSeconds"), None, "the usual time")


def late_confirmation():
    """a confirmation that arrives before the resend has left makes the recipient delivered, without a second copy"""
    with Stage() as stage:
        (node,), first, second = start(stage)
        send(node, "ann@example.net")
        await_kept(node, 1)
        succeed(node, "upstreams", "disable", "second", "--reason", "test")
        succeed(node, "queue", "resend", "--unconfirmed", "--upstream", "first", "--yes")
        first.report(node, "ann@example.net", "delivered")
        await_kept(node, 0)
        until(lambda: "confirmed" in command(node, "find", "--state", "delivered").stdout, "the history agrees")
        equal(second.recipients(), [], "resent")


@declare(needs="root postfix")
def by_mail():
    """with two Postfix upstreams, mail that the first bounces as blocked arrives by the second, without a bounce"""
    with Stage() as stage:
        blocking, mailboxes = Upstream(stage, lambda _, step, __: BLOCK if step == "RCPT" else None), Upstream(stage)
        secret = write_file(stage, "feedback.secret", "a secret of thirty bytes or so")
        node = stage.node([], routes=ROUTES, feedback={"domain": "b.example.net", "secretFile": secret})
        for name, host in (("first", blocking), ("second", mailboxes)):
            transport = "transport_maps = inline:{{b.example.net=smtp:[127.0.0.1]:" + str(node.port) + "}}"
            server = postfix.Postfix(stage, relay_to=host.port, settings=transport)
            node.configuration["upstreams"].append({
                "name": name, "address": [f"127.0.0.1:{server.port}"], "tls": "off",
                "envelopeSender": f"{name}+{{id}}@b.example.net"})
        node.write()
        checked = subprocess.run([BATON, "config", "check", node.path], capture_output=True, text=True, check=True)
        check("set maximumRecipients to 1" in checked.stdout + checked.stderr, f"no warning: {checked}")
        node.start()
        succeed(node, "wait", "--for", "ready")
        recipients = sorted(f"user{number}@hotmail.com" for number in range(30))
        for recipient in recipients:
            send(node, recipient)
        until(lambda: len(mailboxes.mail) >= 30, "all mail arrives", 60)
        node.await_empty()
        equal(sorted(to for mail in mailboxes.mail for to in mail.recipients), recipients, "delivered")
        check("to=app@example.com" not in node.log(), "the sender got a bounce")
        return f"{node.log().count(' resent ')} of 30 resent"


if __name__ == "__main__":
    main(formats, takeover, finished_mail, new_node, cancellation, final_results, rules, limits, silence,
         late_authentication, group_member, late_confirmation, by_mail)
