"""An upstream that accepts mail in the words of real providers."""

from support import Upstream, submit

MESSAGE = b"Subject: test\r\n\r\nHello\r\n"
# For each upstream, its reply and the id in it.
REPLIES = {
    "postfix": ("2.0.0 Ok: queued as {}", "4XyZ1k2Lm3z9"),
    "exim": ("OK id={}", "1tGx2a-000000002Xy-1AbC"),
    "ses": ("Ok {}", "0100018f3c2d1a2b-0c1d2e3f-4a5b-6c7d-8e9f-a0b1c2d3e4f5-000000"),
    "sendgrid": ("Ok: queued as {}", "Qm3_x9TzS-6aB1cD2eF3gA"),
    "postmark": ("2.0.0 Ok: queued as {}", "7a1c9e52-03bd-4f6a-9c11-5e8d2b7f4a60"),
    "mailgun": ("Great success", "mailgun@example.com"),
    "gmail": ("2.0.0 OK  1798270000 {} - gsmtp", "d9443c01a7336-2a1f3c4d5e6sm1234567ad.42"),
    "exchange": ("2.6.0 <x@example.com> [InternalId={}, Hostname=mx.example] 9 bytes in 0.1 Queued mail for delivery",
                 "81234567890123"),
    "office": ("2.0.0 OK <{}> [Hostname=AM0.example]", "AM0PR01MB77@AM0.example"),
    "sendmail": ("2.0.0 {} Message accepted for delivery", "4BQ9aB3c012345"),
}


def providers(stage):
    """An upstream that replies like the provider that the recipient is named after."""
    def script(session, step, _):
        if step == ".":
            reply, queue_id = REPLIES[session.recipients[0].split("@")[0]]
            return "250 " + reply.format(queue_id)
        return None

    return Upstream(stage, script)


def deliver(node, *names):
    for name in names:
        submit(node, f"Message-ID: <{name}@example.com>\r\n".encode() + MESSAGE, to=[f"{name}@example.net"])
