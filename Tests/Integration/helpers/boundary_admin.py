"""For boundaries.py: admin routes that take several steps. These are broadcasts, domains and the parts of a restore."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from urllib.parse import quote

import dkim
from helpers.boundary_calls import WHO, each_field
from helpers.boundary_mail import Draft, address, b64, decoded, manifest, mime, parse, restore_part, same, session, ulid
from helpers.boundary_rig import Rejected
from support import check, equal


def fetch(rig, path):
    """For polling: unlike `rig.admin`, it does not add to the bounds of the case."""
    status, body = rig.node.get(f"/api/v1/{path}")
    return json.loads(body) if status == 200 else {}


def hours_ahead(hours):
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + hours * 3600))


# Broadcasts


@contextmanager
def campaign(rig, contacts=1, text="Hello", key="shop"):
    """Yields a valid request and its recipients."""
    to = [f"c{rig.serial:05}.{n}@example.net" for n in range(contacts)]
    try:
        content = {"dialect": "baton", "subject": "News", "text": text}
        rig.admin("templates", {"key": key, "name": "news", "content": content})
        for start in range(0, contacts, 5000):
            rig.admin("lists/news/contacts", {"key": key, "contacts": [{"email": e} for e in to[start : start + 5000]]})
        yield {"key": key, "list": "news", "template": "news", "from": "shop@example.com", "again": True}, to
    finally:
        listed = rig.admin(f"broadcasts?key={key}&limit=100").json["broadcasts"]
        started = [entry["id"] for entry in listed if not entry.get("finished")]
        for identifier in started:
            with suppress(Rejected):  # It has already ended.
                rig.admin(f"broadcasts/{identifier}/cancel", {})
        for identifier in started:
            rig.until(lambda path=f"broadcasts/{identifier}": fetch(rig, path).get("finished"), "the broadcast ends")
        rig.admin("lists/news/remove", {"key": key})


def send_broadcast(rig, request, to):
    """A test if the request has `to`. Each recipient must get one message; returns these."""
    rig.mail.clear()
    response = rig.admin("broadcasts/test" if "to" in request else "broadcasts", request).json
    if "to" not in request:
        path = f"broadcasts/{response['id']}"
        rig.until(lambda: fetch(rig, path).get("state") == "sent", "the broadcast is sent")
        equal(rig.admin(path).json["failures"], [], "the failures of an accepted broadcast")
    rig.await_empty()
    rig.bytes += sum(len(mail.content) for mail in rig.mail)
    rig.items += 6 * len(to)
    same(sorted(recipient for mail in rig.mail for recipient in mail.recipients), sorted(to), "the recipients")
    return [parse(mail) for mail in rig.mail[:3]]


def broadcast(rig, is_test=False, contacts=1, text="Hello", name="Shop", count=1, hours=0, **fields):
    """With `hours`, schedules `count` broadcasts instead of sending one."""
    key = "shop"
    if count > 1:  # The limit is for each key, and earlier cases' broadcasts must not count.
        key = rig.admin("keys", {"name": f"b{rig.serial:05}", "senders": ["example.com"]}).json["name"]
    with campaign(rig, contacts, text, key) as (request, to):
        request |= fields | {"from": f"{name} <shop@example.com>"} | ({"to": to} if is_test else {})
        if hours:
            request["sendAt"] = hours_ahead(hours)
            rig.items += 50 * count  # Each has a journal.
            for _ in range(count):
                equal(rig.admin("broadcasts", request).json["state"], "scheduled", "the state")
            return
        for message in send_broadcast(rig, request, to):
            header = {field: decoded(value).replace('"', "") for field, value in message.raw_items()}
            same(header["From"], request["from"].replace(" ", ""), "From")
            same(header.get("Reply-To", ""), ",".join(fields.get("replyTo", [])), "Reply-To")
            body = message.get_payload(decode=True).decode().replace("\r\n", "\n")
            same(body[: len(text)], text, "the text before the footer")


def broadcast_fields(is_test, rig, change):
    with campaign(rig) as (request, to):
        request |= {"segment": "email exists", "templateVersion": 1, "replyTo": ["a@example.com"], "tags": ["a"]}
        request |= {"sendAt": hours_ahead(0), "expectedContacts": 1, "by": "ann"} | ({"to": to} if is_test else {})
        each_field(lambda rig, variant: send_broadcast(rig, variant, variant.get("to", to)), request, rig, change)


# Domains


def in_parallel(action, items):
    """A change of a domain waits half a second for the other nodes."""
    with ThreadPoolExecutor(30) as pool:
        list(pool.map(action, items))


def domains(rig, count=1, size=0, selector="s"):
    """Adds domains with the rig's DKIM key. The last one must then sign."""
    names = [address("", f"n{n}.{rig.serial:05}.example.org", size + 65).partition("@")[2] for n in range(count)]
    added = []

    def add(name):
        added.append(rig.admin("domains", {"name": name, "selector": selector, "key": rig.dkim_key}).json["name"])

    try:
        in_parallel(add, names[:-1])
        add(names[-1])
        rig.admin(f"domains/{names[-1]}/activate", {})
        listed = {entry["name"] for entry in rig.admin("domains").json["domains"]}
        equal(set(names) - listed, set(), "domains that are not listed")
        session(rig, "shop@example.com", ["ann@example.net"], mime(Draft(sender=f"a@{names[-1]}")))
        content = rig.until(lambda: rig.mail, "the message arrives")[0].content
        check(dkim.verify(content, dnsfunc=lambda *_, **__: rig.dkim_record), "the DKIM signature is not valid")
    finally:
        in_parallel(lambda name: rig.admin(f"domains/{name}/remove", {}), added)


def domain_fields(is_rotation, rig, change):
    def send(rig, body):
        added = rig.admin("domains", valid | {"selector": "old"} if is_rotation else body).json["name"]
        try:
            if is_rotation:
                rig.admin(f"domains/{added}/activate", {})
                rig.admin(f"domains/{quote(body['name'])}/rotate", body)
        finally:
            rig.admin(f"domains/{added}/remove", {})

    valid = {"name": f"n{rig.serial:05}.example.org", "selector": "s1", "key": rig.dkim_key, "by": "ann"}
    each_field(send, valid, rig, change)


# Restores. Restored messages are a way of boundary_mail.py.


def restore_body(kind, rig, body):
    restore_part(rig, {"kind": kind, "day": int(time.time()) // 86_400, "body": b64(json.dumps(body).encode())})


def audit_entry(rig, number=0, reason="r"):
    texts = dict.fromkeys(("time", "by", "from", "node", "action"), "a")
    return texts | {"id": ulid(rig, number), "subject": f"restored-{rig.serial:05}", "count": 1, "reason": reason}


def audit_part(rig, reasons):
    rig.items += len(reasons)
    restore_body("audit", rig, [audit_entry(rig, *entry) for entry in enumerate(reasons)])
    entries = rig.admin(f"audit?text=restored-{rig.serial:05}&limit=10000").json["entries"]
    same([entry["reason"] for entry in entries], reasons, "the reasons in the audit log")


def manifest_fields(path, rig, change):
    valid = WHO | {"manifest": manifest(rig), "merge": True}
    rig.admin("restore", valid)
    each_field(lambda rig, variant: rig.admin(path, variant), valid, rig, change)


def message_fields(rig, change):
    """Each variant gets its own id, or it would count as already restored."""

    def send(rig, part):
        message = part["messages"][0]
        restore_part(rig, part | {"messages": [message | {"id": message["id"].replace("#", ulid(rig))}]})
        rig.admin("queue/actions", {"verb": "cancel", "all": True, "now": True})

    recipient = {"address": "ann@example.net", "notify": 1, "originalRecipient": b64(b"rfc822;a@example.net")}
    message = {"id": "#", "sender": "a@example.com", "user": "u", "recipients": [recipient], "wasHeld": False}
    message |= {"returned": 1, "envelopeId": "eHh4", "tls": 1, "priority": 1, "sendAt": 1, "content": "DQpoaQ0K"}
    each_field(send, {"kind": "messages", "day": 1, "messages": [message]}, rig, change)


def part_fields(kind, rig, change):
    position = {"frames": 1, "nodes": "a", "events": 1, "hasRows": True}
    bodies = {
        "records": [{"key": "rule/suspend/user/x", "value": "BQRob2xk", "time": 1, "expiry": 2**42}],
        "erasures": [{"hash": "00", "time": 1, "key": "k"}],
        "audit": [audit_entry(rig)],
        "totals": [{"journal": ulid(rig), "position": position, "sums": [], "complaints": []}],
        "auditedMessages": [{"entry": ulid(rig), "ids": [ulid(rig, 1)]}],
    }
    each_field(partial(restore_body, kind), bodies[kind], rig, change)


ADMIN_FIELD_WAYS = {
    "post-broadcasts": partial(broadcast_fields, False),
    "post-broadcasts/test": partial(broadcast_fields, True),
    "post-restore": partial(manifest_fields, "restore"),
    "post-restore/finish": partial(manifest_fields, "restore/finish"),
    "restore-messages": message_fields,
} | {
    f"restore-{kind}": partial(part_fields, kind)
    for kind in ("records", "erasures", "audit", "totals", "auditedMessages")
}
ADMIN_WAYS = ADMIN_FIELD_WAYS | {
    "broadcast": broadcast,
    "test-broadcast": partial(broadcast, is_test=True),
    "domains": domains,
    "post-domains": partial(domain_fields, False),
    "post-domains/rotate": partial(domain_fields, True),
    "audit-part": audit_part,
}
