"""Sends a broadcast to the list `news`, and follows it."""

import json
from collections import Counter

from helpers.contact_lists import load
from helpers.stored_templates import save
from support import until

SEND = ("broadcast", "send", "--list", "news", "--template", "issue", "--from", "News <news@example.com>")


def prepare(service, count):
    load(service, "email,number\n" + "".join(f"c{number}@d{number % 9}.example,{number}\n" for number in range(count)))
    save(service.node, "issue", "--subject", "Issue", text="Number {{number}}")


def start(service, *options):
    return service.json(*SEND, "--yes", *options)["id"]


def await_broadcast(service, identifier, condition, what, patience=60, node=None):
    def reached():
        status, body = (node or service.node).get(f"/api/v1/broadcasts/{identifier}")
        return status == 200 and condition(json.loads(body)) and json.loads(body)

    return until(reached, what, patience)


def await_sent(service, identifier, patience=60, node=None):
    return await_broadcast(service, identifier, lambda found: found["state"] == "sent", "it is sent", patience, node)


def recipients(service):
    return Counter(mail.recipients[0] for mail in service.upstream.mail if mail.sender)
