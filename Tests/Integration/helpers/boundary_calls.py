"""For boundaries.py: inputs other than messages. These are requests to each listener, and upstreams' reports."""

import hmac
import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from urllib.parse import quote, urlencode

from helpers.boundary_mail import REQUESTS, WAYS, Draft, b64, multipart, parse, session
from helpers.boundary_rig import SECRET, TOPIC, Rejected, openssl
from stage import Failed
from support import check


def admin(rig, posts, read=None, undo=(), items=0):
    """Sends the requests. `read` is a path, and a text that its response must then contain.

    `#` stands for the number of the case, and `@endpoint` for the URL of the test's webhook endpoint.
    """

    def filled(text):
        return text.replace("#", f"{rig.serial:05}").replace("@endpoint", rig.endpoint.url)

    def call(path, body=None):
        response = rig.admin(filled(path), filled(json.dumps(body)).encode() if isinstance(body, dict) else body)
        if "contacts" in path and '"refused":[{' in response.text:  # Contacts have a result for each entry.
            raise Rejected(response.text)
        return response

    rig.items += items
    try:
        # Thousands of synced writes in a row mostly measure how long the machine takes to wake a thread.
        # The first request prepares the others, and the last two meet the limit.
        together = posts[1:-2] if len(posts) > 1000 else []
        call(*posts[0])
        with ThreadPoolExecutor(8) as clients:
            list(clients.map(lambda request: call(*request), together))
        for request in posts[1 + len(together) :]:
            call(*request)
        if read:
            check(filled(read[1]) in call(read[0]).text, f"GET {read[0]} lacks {read[1]:.100}")
    finally:
        for request in undo:
            with suppress(Rejected):
                call(*request)


def request(rig, listener, target, body=None, headers=None):
    credentials = rig.application.credentials(target) if listener == "api" else {"Authorization": f"Bearer {SECRET}"}
    rig.http(listener, "GET" if body is None else "POST", target, body, credentials | (headers or {}))
    rig.await_empty()


def retried_entry(rig, entries):
    """A batch whose last entry is invalid; then a single message, with the batch's idempotency key."""
    headers = {"Idempotency-Key": f"batch-{rig.serial}", "x-batch-validation": "permissive"}
    valid = {"from": "shop@example.com", "to": "ann@example.net", "subject": "Hello", "text": "Hello"}
    invalid = valid | {"from": "shop@other.example.org"}
    with suppress(Rejected):
        rig.application.post("/emails/batch", [valid] * (entries - 1) + [invalid], headers=headers)
    rig.application.post("/emails", invalid, headers=headers)


def sent(rig, upstream):
    """Delivers a message, and returns it as the upstream got it."""
    WAYS["data"](rig, upstream=upstream, headers=[("Message-ID", f"<{rig.serial}@example.com>")])
    return rig.mail.pop()


def feedback_event(kind, mail, reason):
    recipient, message = mail.recipients[0], parse(mail)
    if kind == "plain":
        return {
            "event": "bounced",
            "messageId": message["Message-ID"],
            "recipient": recipient,
            "reason": reason,
            "status": "5.1.1",
            "remoteHost": "mx.example.net",
            "id": recipient,
        }
    if kind == "postmark":
        return {
            "RecordType": "Bounce",
            "Type": "HardBounce",
            "Email": recipient,
            "MessageID": "other",
            "ID": int.from_bytes(recipient.encode()) % 999_999_937,
            "Metadata": {"baton-id": message["X-PM-Metadata-baton-id"]},
            "Details": reason,
        }
    stamp = str(int(time.time()))
    if kind == "sendgrid":
        return {
            "event": "bounce",
            "email": recipient,
            "reason": reason,
            "status": "5.1.1",
            "timestamp": int(stamp),
            "sg_event_id": recipient,
            "sg_message_id": "other.filter1",
            "smtp-id": message["Message-ID"],
        }
    if kind == "ses":
        return {
            "eventType": "Bounce",
            "bounce": {
                "bounceType": "Permanent",
                "bounceSubType": "General",
                "timestamp": time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime()),
                "bouncedRecipients": [{"emailAddress": recipient, "status": "5.1.1", "diagnosticCode": reason}],
            },
            "mail": {"messageId": "other", "headers": [{"name": "Message-ID", "value": message["Message-ID"]}]},
        }
    proof = {
        "timestamp": stamp,
        "token": "t",
        "signature": hmac.new(SECRET.encode(), f"{stamp}t".encode(), "sha256").hexdigest(),
    }
    return {
        "signature": proof,
        "event-data": {
            "event": "failed",
            "severity": "permanent",
            "recipient": recipient,
            "id": recipient,
            "timestamp": int(stamp),
            "delivery-status": {"code": 550, "message": reason},
            "user-variables": json.loads(message["X-Mailgun-Variables"]),
        },
    }


def signature(key, data):
    return b64(openssl("dgst", "-sha256", "-sign", key, stdin=data))


def notification(rig, event):
    """What SNS wraps around an event of SES, without the signature."""
    fields = {"Type": "Notification", "MessageId": f"m{rig.serial}", "TopicArn": TOPIC, "SignatureVersion": "2"}
    return fields | {"Subject": "an event", "Timestamp": LATER, "Message": json.dumps(event, ensure_ascii=False)}


def post_notification(rig, fields, size=0):
    names = ("Message", "MessageId", "Subject", "Timestamp", "TopicArn", "Type")
    signed = "".join(f"{name}\n{fields[name]}\n" for name in names).encode()
    body = json.dumps(fields | {"Signature": signature(rig.rsa_key, signed)}).encode().ljust(size)
    return rig.http("feedback", "POST", "/feedback/ses", body).json


def post_feedback(rig, kind, event, others=(), size=0):
    """`others` are addresses to which nothing was sent."""
    if kind == "ses":
        if others:
            recipients = event["bounce"]["bouncedRecipients"] + [{"emailAddress": address} for address in others]
            event = event | {"bounce": event["bounce"] | {"bouncedRecipients": recipients}}
        return post_notification(rig, notification(rig, event), size)
    names = ("email", "sg_message_id") if kind == "sendgrid" else ("recipient", "remoteId")
    events = [event] + [{"event": "delivered", names[0]: address, names[1]: "1"} for address in others]
    body = json.dumps(events if others or kind == "sendgrid" else event).encode().ljust(size)
    headers = {"Authorization": f"Bearer {SECRET}", "X-Feedback-Secret": SECRET}
    if kind == "sendgrid":
        stamp = str(int(time.time()))
        headers = {
            "X-Twilio-Email-Event-Webhook-Timestamp": stamp,
            "X-Twilio-Email-Event-Webhook-Signature": signature(rig.ec_key, stamp.encode() + body),
        }
    return rig.http("feedback", "POST", f"/feedback/{kind}", body, headers).json


def feedback(kind, rig, reason="550 5.1.1 no such user", events=1, size=0, depth=0):
    """A bounce by webhook, among events for unknown messages, must be recorded."""
    event = feedback_event(kind, sent(rig, kind), reason)
    if depth:
        levels = depth - 1 - (kind == "sendgrid")  # The event is a level, and so is SendGrid's list.
        event["data"] = json.loads("[" * levels + "]" * levels)
    others = [f"a{n}@example.net" for n in range(events - 1)]
    rig.items += events
    rig.until(lambda: post_feedback(rig, kind, event, others, size)["new"] == 1, "the event is recorded")


def report(rig, text="", diagnostic="550 5.1.1 no such user", others=0, parts=0, depth=0, fields=0, is_plain=False):
    """After a bounce by mail, the message's sender must get a notice."""
    mail = sent(rig, "verp")
    status = "Content-Type: message/delivery-status\r\n\r\nReporting-MTA: dns; mx.example.net\r\n" + "".join(
        f"\r\nFinal-Recipient: rfc822; {to}\r\nAction: failed\r\nStatus: 5.1.1\r\n"
        f"Diagnostic-Code: smtp; {diagnostic}\r\n"
        for to in mail.recipients + [f"other{n}@example.net" for n in range(others)]
    )
    words = f"\n<{mail.recipients[0]}>: {diagnostic}\n{text}".replace("\n", "\r\n").encode()
    entity = multipart(
        b"report_", [words, status.encode()] + [b"\r\nmore"] * parts, b"report; report-type=delivery-status"
    )
    for level in range(depth):
        entity = multipart(b"level_%d_" % level, [entity])
    header = b"From: MAILER-DAEMON@example.net\r\nSubject: failure notice\r\n" + b"X-Field: value\r\n" * fields
    session(rig, "", [mail.sender], header + (words if is_plain else entity))
    parse(rig.until(lambda: rig.mail, "the sender gets a notice")[0])


def variants(value, change):
    """Copies of a JSON value, in each of which `change` has replaced one string, number or member's name."""
    if isinstance(value, dict):
        for key, member in value.items():
            yield from (value | {key: variant} for variant in variants(member, change))
        if value:
            yield value | {str(change("name")): "value"}
    elif isinstance(value, list) and value:
        yield from ([variant, *value[1:]] for variant in variants(value[0], change))
    elif value not in (None, "", []) and not isinstance(value, bool):
        yield change(value)


def each_field(send, valid, rig, change):
    """Changes each field of a valid request in turn. Each result must be a success or a clear rejection."""
    try:
        send(rig, valid)
    except Rejected as rejection:
        raise Failed(f"the valid request is rejected: {rejection}") from None
    for variant in variants(valid, change):
        rig.serial += 1
        try:
            with suppress(Rejected):
                send(rig, variant)
        except Exception as failure:
            failure.add_note(f"the request: {json.dumps(abridged(variant))}")
            raise
    rig.admin("queue/actions", {"verb": "cancel", "all": True, "now": True})


def abridged(value):
    if isinstance(value, dict):
        return {key[:30]: abridged(member) for key, member in value.items()}
    if isinstance(value, list):
        return [abridged(item) for item in value[:2]]
    return f"{value[:30]}… ({len(value)})" if isinstance(value, str) and len(value) > 60 else value


def admin_fields(path, undo, rig, body):
    name = quote(str(body.get("name")), "#")[:1000]
    subject = {key: body[key] for key in ("name", "mail", "value", "action") if key in body}
    admin(rig, [(path, body)], undo=[(undo.format(name=name), {} if "{" in undo else subject)] if undo else [])


def queued_fields(rig, body):
    """Acts on a message that waits in the queue."""
    session(rig, "shop@example.com", ["ann@example.net"], b"\r\nHello\r\n", Draft(mail_options=["HOLDFOR=3600"]))
    rig.admin("queue/actions", body | {"all": True})


def query_fields(listener, path, rig, query):
    target = f"{path}?{urlencode(query)}"
    rig.http(listener, "GET", target, None, rig.application.credentials(path) if listener == "api" else {})


def sending_fields(name, extras, rig, change):
    draft = Draft(
        sender="shop@example.com",
        to=["ann@example.net"],
        html="<p>Hello</p>",
        headers=[("Reply-To", "a@example.com")],
        files=[("a.pdf", b"file")],
        labels={"category": "news"},
    )
    path, body = REQUESTS[name](draft)
    each_field(lambda rig, variant: rig.application.post(path, variant), body | extras, rig, change)


def form_fields(path, rig, fields):
    rig.application.post(path, urlencode(fields).encode(), "application/x-www-form-urlencoded")


def feedback_fields(kind, rig, change):
    event = feedback_event(kind, sent(rig, kind), "550 5.1.1 no such user")
    each_field(lambda rig, variant: post_feedback(rig, kind, variant), event, rig, change)


def notification_fields(rig, change):
    event = feedback_event("ses", sent(rig, "ses"), "550 5.1.1 no such user")
    each_field(post_notification, notification(rig, event), rig, change)


def webhook_fields(rig, body):
    """The URL is not among the fields, so that it always leads to the test's endpoint."""
    hook = body | {"url": f"{rig.endpoint.url}/other", "allowPrivate": True}
    admin_fields("webhooks", "webhooks/{name}/remove", rig, hook)


FEEDBACK = ("plain", "postmark", "mailgun", "ses", "sendgrid")
WHO = {"by": "ann", "reason": "a test"}
LATER = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 86_400))
ENTRY = {"address": "a#@example.org"}
# Valid bodies for the admin API, by path, each with the path that undoes it if it would affect later cases.
ADMIN_POSTS = {
    "rules": (WHO | {"mail": "user", "value": "other", "action": "hold", "until": LATER}, "rules/remove"),
    "keys": (
        {"name": "k#", "senders": ["example.org"], "messagesPerHour": 5, "key": "a-key-of-some-length-#", "by": "ann"},
        "keys/remove",
    ),
    "users": (
        {
            "name": "u#",
            "senders": ["example.org"],
            "maximumMessageSize": 100_000,
            "recipientsPerHour": 5,
            "password": SECRET,
        },
        "users/remove",
    ),
    "templates": (
        {
            "name": "t#",
            "ids": ["i#"],
            "tag": "v",
            "by": "ann",
            "content": {"dialect": "baton", "subject": "s", "html": "h", "defaults": "{}"},
        },
        "templates/{name}/remove",
    ),
    "templates/preview": ({"content": {"subject": "s", "text": "{{a}}", "dialect": "ses"}, "data": '{"a": 1}'}, None),
    "suppressions": (
        WHO | {"suppressions": [ENTRY | {"reason": "r", "until": LATER, "upstream": "main", "at": LATER}]},
        None,
    ),
    "suppressions/remove": ({"suppressions": [ENTRY], "by": "ann"}, None),
    "unsubscribes": ({"unsubscribes": [ENTRY | {"user": "shop", "list": "news", "at": LATER}], "by": "ann"}, None),
    "lists/fields/contacts": (
        {"key": "shop", "contacts": [{"email": "a@example.org", "attributes": {"a": "b"}}]},
        None,
    ),
    "upstreams/spare/disable": (WHO, "upstreams/spare/enable"),
    "upstreams/spare/reset": (WHO, None),
    "mail/erase": (WHO | ENTRY, None),
    "backup": (WHO, None),
    "queue/import": (
        {
            "id": "01MAEX2BWH01C44XPM68J#",
            "sender": "a@example.com",
            "recipients": ["b@example.net"],
            "user": "u",
            "content": "DQpoaQ0K",
            "hold": "a test",
        },
        None,
    ),
}
QUERIES = {
    ("admin", "/api/v1/queue"): {"to": "a", "from": "a", "user": "a", "messageId": "a", "olderThan": "1h", "limit": 5},
    ("admin", "/api/v1/mail"): {
        "to": "a@example.net",
        "subject": "a",
        "reply": "a",
        "queueId": "a",
        "since": "1h",
        "limit": 5,
    },
    ("admin", "/api/v1/report"): {"by": "hour", "since": "1h", "until": "1m", "tag": "a", "user": "a", "fill": "true"},
    ("admin", "/api/v1/audit"): {"since": "1h", "by": "a", "text": "a", "limit": 5},
    ("admin", "/api/v1/events"): {"limit": 5},
    ("admin", "/api/v1/suppressions"): {"match": "a", "olderThan": "1h", "after": "a", "limit": 5},
    ("admin", "/api/v1/unsubscribes"): {"user": "a", "list": "a", "match": "a", "limit": 5},
    ("admin", "/api/v1/upstreams/explain"): {
        "to": "a@example.net",
        "from": "a@example.com",
        "size": 5,
        "header": "A: b",
    },
    ("api", "/api/v1/events"): {"since": LATER, "until": LATER, "limit": 5},
    ("api", "/v3/example.com/events"): {"begin": 5, "end": 6, "limit": 5, "event": "failed", "tags": "a"},
    ("api", "/v3/suppression/bounces"): {"start_time": 5, "end_time": 6, "limit": 5, "offset": 5},
    ("api", "/v3/example.com/bounces"): {"limit": 5},
}
# Fields of the sending APIs that `Draft` does not have.
EXTRAS = {
    "baton": {"sendAt": LATER, "replyTo": "a@example.com", "bouncesTo": "b@example.com", "tags": ["a"], "list": "a"},
    "sendgrid": {"send_at": 5, "batch_id": "a", "categories": ["a"], "asm": {"group_id": 5}, "sections": {"a": "b"}},
    "postmark": {"Tag": "a", "MessageStream": "broadcast", "Cc": "a@example.net"},
    "resend": {"scheduled_at": "in 5 min", "topic_id": "a"},
    "ses": {"ListManagementOptions": {"ContactListName": "a", "TopicName": "b"}, "ReplyToAddresses": ["a@example.com"]},
}
MAILGUN_FORM = {
    "from": "shop@example.com",
    "to": "ann@example.net",
    "text": "a",
    "o:tag": "a",
    "v:a": "b",
    "o:deliverytime": 5,
    "h:Message-Id": "<a@example.com>",
    "h:X-Mailgun-Variables": '{"a": "b"}',
    "h:List-Unsubscribe": "<mailto:a@example.com>",
}
FIELD_WAYS = (
    {
        f"post-{path}": partial(each_field, partial(admin_fields, path, undo), body)
        for path, (body, undo) in ADMIN_POSTS.items()
    }
    | {
        f"{verb}-queued": partial(each_field, queued_fields, WHO | {"verb": verb})
        for verb in ("hold", "cancel", "bounce")
    }
    | {
        f"get-{listener}{path}": partial(each_field, partial(query_fields, listener, path), query)
        for (listener, path), query in QUERIES.items()
    }
    | {f"{name}-fields": partial(sending_fields, name, extras) for name, extras in EXTRAS.items()}
    | {f"{kind}-event-fields": partial(feedback_fields, kind) for kind in FEEDBACK}
    | {"sns-fields": notification_fields}
    | {"mailgun-fields": partial(each_field, partial(form_fields, "/v3/example.com/messages"), MAILGUN_FORM)}
    | {
        "post-webhooks": partial(
            each_field, webhook_fields, {"name": "w#", "users": ["other"], "batch": 5, "by": "ann"}
        )
    }
)
CALL_WAYS = (
    {"admin": admin, "http": request, "retry": retried_entry, "report": report}
    | {f"{kind}-event": partial(feedback, kind) for kind in FEEDBACK}
    | FIELD_WAYS
)
