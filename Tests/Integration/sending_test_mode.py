#!/usr/bin/env python3
"""The sending APIs honour or reject every test flag, and never send the message."""

import json

from helpers.api_client import API, MESSAGE
from helpers.service import Endpoint, Service
from support import Stage, Upstream, check, equal, main, until

BATCH = "/api/v1/messages/batch"
MAILGUN = "/v3/example.com/messages"
FORM = "from=shop@example.com&to=ann@example.net&text=x"
MIME = "to=ann@example.net&message=From: shop@example.com%0D%0A{}%0D%0Ax"
POSTMARK = {"From": "shop@example.com", "To": "ann@example.net", "TextBody": "x"}
PERSON = {"to": [{"email": "ann@example.net"}]}
SENDGRID = {"from": {"email": "shop@example.com"}, "personalizations": [PERSON, PERSON],
            "content": [{"type": "text/plain", "value": "x"}]}
DESTINATION = {"Destination": {"ToAddresses": ["ann@example.net"]}}
TEMPLATE = {"Template": {"TemplateContent": {"Text": "x"}}}
BULK = {"FromEmailAddress": "shop@example.com", "DefaultContent": TEMPLATE, "BulkEmailEntries": [DESTINATION]}


def requests(extra):
    """A request for each place of each route where a client could put the extra fields."""
    form = "".join(f"&{name}=true" for name, value in extra.items() if value)
    return [
        ("/api/v1/messages", MESSAGE | extra),
        (BATCH, {"messages": [MESSAGE]} | extra),
        (BATCH, {"messages": [MESSAGE | extra]}),
        ("/emails", MESSAGE | extra),
        ("/emails/batch", [MESSAGE | extra]),
        ("/email", POSTMARK | extra),
        ("/email/batch", [POSTMARK | extra]),
        ("/v3/mail/send", SENDGRID | extra),
        ("/v3/mail/send", SENDGRID | {"personalizations": [PERSON | extra]}),
        ("/v3/mail/send", SENDGRID | {"mail_settings": {"sandbox_mode": extra}}),
        ("/v2/email/outbound-emails", {"FromEmailAddress": "a@example.com", "Content": TEMPLATE} | DESTINATION | extra),
        ("/v2/email/outbound-bulk-emails", BULK | extra),
        ("/v2/email/outbound-bulk-emails", BULK | {"BulkEmailEntries": [DESTINATION | extra]}),
        (MAILGUN, FORM + form),
        (MAILGUN + ".mime", MIME.format("") + form),
    ]


def delivered(api, upstream):
    """Counts the messages that arrive before a last, real one."""
    api.post("/api/v1/messages", MESSAGE | {"text": "the last one"})
    upstream.find(b"the last one")
    api.node.await_empty()
    return len(upstream.mail) - 1


def rejected():
    """an unsupported flag is rejected by name, in the body or in the URL"""
    with Stage() as stage:
        upstream = Upstream(stage)
        api = API(stage, upstream)
        for flag in "dryRun", "sandbox":
            in_url = [(f"{path}?{flag}=true", body) for path, body in requests({})]
            for path, body in requests({flag: True}) + requests({"a": None, flag: True}) + in_url:
                check(flag in api.post(path, body)[1], f"{path} ignores {flag}: {body}")
        equal(api.post(MAILGUN, FORM + "&o:testmode=maybe")[0], 400, "an unclear value")
        equal(delivered(api, upstream), 0, "messages sent")


def honoured():
    """each API's own test mode succeeds and sends nothing"""
    with Stage() as stage:
        upstream = Upstream(stage)
        api = API(stage, upstream, key="POSTMARK_API_TEST")
        for path, body in [
            *requests({"test": True})[:3],
            ("/v3/mail/send", SENDGRID | {"mail_settings": {"sandbox_mode": {"enable": True}}}),
            (MAILGUN, FORM + "&o:testmode=True&o:testmode=no"),
            (MAILGUN, FORM + "&h:X-Mailgun-Drop-Message=yes"),
            (MAILGUN + ".mime", MIME.format("X-Mailgun-Drop-Message:%0D%0A yes%0D%0A")),
            ("/email", POSTMARK),
            ("/email/batch", [POSTMARK]),
        ]:
            equal(api.post(path, body, {"X-Postmark-Server-Token": api.key})[0], 200, f"{path} {body}")
        equal(delivered(api, upstream), 0, "messages sent")


def mixed():
    """a batch checks its test entries and sends the others"""
    with Stage() as stage:
        upstream = Upstream(stage)
        api, key = API(stage, upstream), {"Idempotency-Key": "one"}
        entries = [MESSAGE | {"test": True}, MESSAGE, MESSAGE | {"test": True, "from": "a@other.example"}]
        status, text = api.post(BATCH, {"messages": entries}, key)
        test, real, foreign = json.loads(text)["messages"]
        equal((status, test["id"], len(real["id"]), "error" in foreign), (207, "test", 26, True), text)
        equal(api.post(BATCH, {"messages": entries}, key), (status, text), "a repeated request")
        equal(api.post(BATCH, {"messages": [MESSAGE, *entries[1:]]}, key)[0], 409, "the same key without the flag")
        equal(delivered(api, upstream), 1, "messages sent")


def mailgun_events():
    """a message in Mailgun's test mode is described in Mailgun's feed, and in no other feed, webhook or report"""
    with Stage() as stage:
        service, endpoint = Service(stage, tracking=False).start(), Endpoint(stage)
        service.add_webhook("app", endpoint.url)
        response = service.call("POST", MAILGUN, FORM + "&o:testmode=yes&o:tag=trial&v:order=7")
        identifier = json.loads(response.body)["id"]
        sent = service.send("real")["id"]
        path = f"/v3/example.com/events?message-id={identifier.strip('<>')}"
        (event,) = until(lambda: json.loads(service.call("GET", path).body)["items"], "the event")
        equal([event[key] for key in ("event", "tags", "user-variables")], ["accepted", ["trial"], {"order": "7"}], "")
        equal(event["message"]["headers"]["from"], "shop@example.com", "the sender")
        equal(len(service.await_events("accepted")), 1, "accepted events in Baton's feed")
        until(lambda: any(sent.encode() in post.body for post in endpoint.posts), "the webhook has the real message")
        check(not any(b"trial" in post.body for post in endpoint.posts), "the webhook has the test message")
        equal(service.json("report", "--by", "tag")["rows"], [], "the report")


if __name__ == "__main__":
    main(rejected, honoured, mixed, mailgun_events)
