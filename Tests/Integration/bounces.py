#!/usr/bin/env python3
"""Bounces without a delivery-status part that come back to a signed envelope sender."""

from helpers.mailed_bounces import DAEMON, bounce, deliver, reply_to
from support import Stage, Upstream, check, equal, main, settle, until, write_file
from tiers import declare


def start(stage, count=1):
    upstream = Upstream(stage)
    settings = {
        "smtp": {"relayFrom": ["127.0.0.1/32"]},
        "feedback": {"domain": "b.example.com", "secretFile": write_file(stage, "tag.secret", "0123456789" * 4)}}
    ports = [upstream.port]
    nodes = stage.cluster(ports, count, **settings).nodes if count > 1 else [stage.node(ports, **settings)]
    for node in nodes:
        node.configuration["upstreams"][0]["envelopeSender"] = "b+{id}@b.example.com"
        node.write()
        node.launch()
    for node in nodes:
        node.await_ready()
    settle(*nodes)
    return upstream, *nodes


def notified(upstream, *nodes):
    """The recipients that the sender has been told about."""
    for node in nodes:
        node.await_empty()
    notices = [mail.parsed() for mail in upstream.mail if mail.recipients == ["app@example.com"]]
    return sorted(notice.get_payload(1).get_payload(1)["Final-Recipient"].split()[1] for notice in notices)


@declare("basic")
def quoted():
    """A large plain bounce is quoted, truncated, and suppresses only on an SMTP reply"""
    with Stage() as stage:
        upstream, node = start(stage)
        tag = deliver(upstream, node, "ann", "bob", "cat")
        text = "<bob@example.net>:\nEmpfänger unbekannt\n.\n\n<ann@example.net>:\n550 5.1.1 user unknown\n\n"
        for fault in ("\0", "\r.", "x" * 2000):
            equal(reply_to(node, tag, DAEMON + fault + "\n"), 550, "an untrusted client's malformed body")
        header = f"X-Filter: {'x' * 2000}\n{DAEMON}"
        bounce(node, tag, header + text + "Write to help@example.net\n" + ("x" * 900 + "\n") * 400)
        notice = upstream.find(b"rfc822; bob@", bounce=True)
        explanation = notice.parsed().get_payload(0).get_content()
        check("> Empfänger unbekannt" in explanation and "> [truncated]" in explanation, explanation)
        check(len(notice.content) < 8000, f"the notice has {len(notice.content)} bytes")
        for name in "eve", "mallory":
            bounce(node, tag, DAEMON + f"<{name}@example.org>: 550 5.1.1 user unknown\n")
        upstream.find(b"rfc822; ann@", bounce=True)
        upstream.find(b"eve@example.org", bounce=True)
        equal(notified(upstream, node), ["ann@example.net", "bob@example.net", "unknown-recipient"], "notices")
        until(lambda: b"ann@" in node.get("/api/v1/suppressions")[1], "ann is suppressed")
        listed = node.get("/api/v1/suppressions")[1]
        equal([name for name in (b"ann@", b"bob@", b"cat@", b"eve@") if name in listed], [b"ann@"], "suppressed")


def harmless():
    """Auto-replies, delay warnings and auth-failure reports notify and suppress nobody"""
    with Stage() as stage:
        upstream, node = start(stage)
        tag = deliver(upstream, node, "ann")
        bounce(node, tag, "From: ann@example.net\nAuto-Submitted: auto-replied\n\n550 5.1.1 user unknown\n")
        bounce(node, tag, "From: postmaster@example.net\n\nThis is a warning only.\n450 4.1.1 user unknown\n")
        bounce(node, tag, "Content-Type: multipart/report; boundary=x\n\n--x\nContent-Type: message/feedback-report\n\n"
                          "Feedback-Type: auth-failure\nOriginal-Rcpt-To: ann@example.net\n\n--x--\n")
        bounce(node, tag, DAEMON + "The mailbox is locked.\n")
        upstream.find(b"> The mailbox is locked.", bounce=True)
        equal(notified(upstream, node), ["ann@example.net"], "notices")
        check(b"ann@" not in node.get("/api/v1/suppressions")[1], "ann is suppressed")


@declare("all")
def once():
    """The sender is notified once, on any node, while the sending node is down and after its restart"""
    with Stage() as stage:
        upstream, a, b, c = start(stage, 3)
        tags = [deliver(upstream, a, "ann"), deliver(upstream, a, "bob", "cat")]

        def bounce_everywhere():
            for node in b, c, a:
                for tag in tags:
                    bounce(node, tag, DAEMON + f"<forwarded-{node.name}@example.org>: no such mailbox\n")
            until(lambda: len(upstream.mail) >= 4, "both notices arrive")
            equal(notified(upstream, a, b, c), ["ann@example.net", "unknown-recipient"], "notices")

        bounce_everywhere()
        upstream.find(b"> <forwarded-b@", bounce=True)
        a.stop()
        for tag in tags:
            bounce(b, tag, DAEMON + "Again\n")
        a.start()
        bounce_everywhere()


if __name__ == "__main__":
    main(quoted, harmless, once)
