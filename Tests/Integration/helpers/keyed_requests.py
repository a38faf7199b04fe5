"""Requests to the sending API with an idempotency key."""

import json
from concurrent.futures import ThreadPoolExecutor

from support import until

SHOP, FOREIGN = "shop@example.com", "shop@other.example.org"
INVALID = {"from": SHOP, "text": "hello"}


def mail(name, sender=SHOP):
    return {"from": sender, "to": f"{name}@example.net", "text": "hello"}


def once(name):
    return {"Idempotency-Key": name}


def batch(api, name, *entries):
    """Each entry gets its own result."""
    status, text = api.post("/api/v1/messages/batch", {"messages": entries}, once(name))
    return status, json.loads(text)


def first_requests(api):
    return {name: batch(api, name, *entries) for name, entries in FIRST.items()}


FIRST = {
    "rejected": [mail("ann", FOREIGN)], "accepted": [mail("bob")], "second": [INVALID, mail("eve")],
    "mixed": [mail("joe"), mail("joe", FOREIGN)], "shifted": [INVALID, mail("kim"), mail("lea", FOREIGN)],
}


def keyed(service, node, key, text="Hello"):
    """Returns the status and the body."""
    message = {"from": "shop@example.com", "to": f"{key}@example.net", "subject": key, "text": text}
    response = service.call("POST", "/api/v1/messages", message, node, {"Idempotency-Key": key})
    return response.status, json.loads(response.body)


def at_once(nodes, call):
    with ThreadPoolExecutor(len(nodes)) as pool:
        return list(pool.map(call, nodes))


def await_key(service, node):
    until(lambda: service.call("GET", "/api/v1/events", node=node).status == 200, f"{node.name} knows the key")
