"""Sends mail with known outcomes, and reads the history of it."""

import json
from email.header import Header

from support import Upstream, command, equal, submit, until

ANN, BOB, GONE, BUSY = "annabelle@example.net", "bob@example.org", "gone@example.net", "busy@example.org"
REPLIES = {GONE: f"550 5.1.1 no such user <{GONE}>", BUSY: "450 4.2.1 mailbox busy"}
# A nearly full test machine must not count as disk pressure.
SETTINGS = {"history": {"subjects": True}, "node": {"minimumFree": "1MiB"}}
PATIENCE = 120
SUBJECTS = {
    "th": "ใบแจ้งหนี้ประจำเดือนมกราคม",
    "hi": "आपका ऑर्डर भेज दिया गया है",
    "ja": "ご注文AB1234の発送のお知らせ",
    "ko": "주문이 발송되었습니다",
    "ar": "تَمَّ شحن طلبك",
    "fr": "Votre café ❤️ est prêt",
}


def upstream(stage):
    return Upstream(stage, lambda _, step, to: REPLIES.get(to) if step == "RCPT" else None)


def query(node, *words):
    done = command(node, *words, "--json")
    equal(done.returncode, 0, f"exit status of {words} ({done.stdout}{done.stderr})")
    return json.loads(done.stdout)


def send(node, subject, *recipients, sender="app@example.com"):
    header = f"From: app@example.com\r\nSubject: {Header(subject, 'utf-8').encode(maxlinelen=900)}\r\n"
    submit(node, f"{header}\r\nHello\r\n".encode(), sender, recipients)


def stored(node):
    """The node's own rows, without asking the others."""
    return json.loads(node.get("/api/v1/mail?scope=local&limit=10000")[1] or "{}").get("mail", [])


def await_rows(node, count):
    until(
        lambda: sum(row["state"] != "waiting" for row in stored(node)) == count,
        f"{node.name} has {count} rows",
        PATIENCE,
    )


def totals(node):
    total = query(node, "report", "--since", "390d")["total"]
    return {key: total[key] for key in ("accepted", "delivered", "bounced", "complained") if total[key]}


def send_subjects(node):
    for language, subject in SUBJECTS.items():
        send(node, subject, f"{language}@example.net")
    await_rows(node, len(SUBJECTS))
