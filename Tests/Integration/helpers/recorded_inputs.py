"""What record_nodes.py gave the released programs. The tests of those archives must use the same values."""

BROKEN_URLS = ["http://app:Hd7n/fJ6g@{}/in", "http://app:Hd7n#fJ6g@{}/in", "http://app:4711/fJ6g@{}/in",
               "http://app:x@hd7n/fJ6g@{}/in"]
SPELLINGS = ("bob@bücher.example", "BOB@xn--bcher-kva.example", "bob\u200b@bu\u0308cher.example")
HIDDEN = "ann\u200b@example.net"
SHOP, ANN, BOB = "shop@example.com", "ann@example.net", "bob@example.net"
STORED_REQUEST = {
    "from": {"email": SHOP, "name": "Shöp"}, "subject": "For -n-", "headers": {"X-Order": "42"},
    "personalizations": [{"to": [{"email": to}], "substitutions": {"-n-": to}} for to in (ANN, BOB)],
    "content": [{"type": "text/plain", "value": "Grüße\n-n-"}, {"type": "text/html", "value": "cid:a b"}],
    "attachments": [{"filename": "a", "content": "eA==", "disposition": "inline", "content_id": "a b"}]}
# The header is not ASCII, so a bounce returns the message as quoted-printable, three times as long.
CYRILLIC = ("Subject: Отчёт\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: 8bit\r\n\r\n"
            + ("Отчёт" * 8 + "\r\n") * 3180).encode()
FULL = [f"full{number}@example.net" for number in range(50)]
LONG_REJECTION = "550-5.2.2 The mailbox cannot take this message; see the postmaster pages for details.\r\n" * 26
LONG_REJECTION += "550 5.2.2 full"


def reject_full(_, step, argument):
    return LONG_REJECTION if step == "RCPT" and argument.startswith("full") else None
