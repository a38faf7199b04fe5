"""Sends mail with a signed sender, and returns a bounce to that address."""

import smtplib

from support import submit, until

DAEMON = "From: MAILER-DAEMON@example.net\nSubject: failure notice\n\n"


def deliver(upstream, node, *names):
    """Sends a message and returns its signed sender."""
    subject = f"Subject: for {names[0]}\r\n".encode()
    submit(node, subject + b"\r\nHello\r\n", to=[f"{name}@example.net" for name in names])
    tag = upstream.find(subject).sender
    node.await_empty()
    return tag


def reply_to(node, tag, text):
    with smtplib.SMTP("127.0.0.1", node.port, "mx.example.net", 30, ("127.0.0.3", 0)) as client:
        client.ehlo()
        client.mail("")
        client.rcpt(tag)
        return client.data(text.replace("\n", "\r\n").encode())[0]


def bounce(node, tag, text):
    until(lambda: reply_to(node, tag, text) == 250, "the bounce is accepted")
