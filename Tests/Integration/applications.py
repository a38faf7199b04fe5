#!/usr/bin/env python3
"""An application that only changed its URL gets what it got from its provider: bounces, metadata and tolerance."""

import json
from urllib.parse import urlencode

from helpers.service import ANN, BOB, GONE, KEY, Endpoint, Service, links, request
from support import Stage, Upstream, check, equal, free_port, main, submit, until, write_file

MAIL = {"from": "shop@example.com", "to": ANN, "subject": "Hello", "text": "Hello"}


def mailgun(service, fields):
    return service.call("POST", "/v3/example.com/messages", urlencode(MAIL | fields))


def bounce_mail():
    """A webhook for bounces replaces bounce messages for HTTP mail, and none goes to an address that has bounced"""
    with Stage() as stage:
        tried = []

        def answer(_, step, address):
            if step == "RCPT" and address.startswith(("gone", "noreply")):
                tried.append(address)
                return "550 5.1.1 no such user"
            return None

        service, url = Service(stage, tracking=False, upstream=Upstream(stage, answer)).start(), Endpoint(stage).url

        def bounces(send=lambda: mailgun(service, {"to": GONE})):
            service.upstream.mail.clear()
            send()
            service.node.await_empty()
            return len(service.upstream.mail)

        service.add_webhook("other", url, "--user", "crm")
        service.add_webhook("opens", url, "--events", "opened")
        service.run("suppressions", "add", "shop@example.com")
        equal(bounces(), 1, "without a webhook for its bounces")
        for _ in range(3):
            bounces(lambda: mailgun(service, {"from": "noreply@example.com", "to": GONE}))
        equal(tried.count("noreply@example.com"), 1, "bounces to an address that does not exist")
        service.run("key", "add", "shop", "--replace", "--bounce-mail", "off")
        equal(bounces(), 0, "when they are off")
        service.add_webhook("shop", url, "--events", "bounced")
        for word, count in ("default", 0), ("on", 1):
            service.run("key", "add", "shop", "--replace", "--bounce-mail", word)
            equal(bounces(lambda word=word: service.send("Hello", f"gone-{word}@example.net")), count, word)
        equal(bounces(lambda: submit(service.node, b"X-Baton-Tag: a\r\n\r\nHi\r\n", to=[GONE])), 1, "for SMTP mail")


def own_data():
    """Events return metadata and custom header fields as they were sent"""
    with Stage() as stage:
        service, endpoint = Service(stage).start(), Endpoint(stage)
        for name in "mailgun", "sendgrid", "resend", "postmark":
            service.add_webhook(name, f"{endpoint.url}/{name}", "--format", name, "--events", "delivered,opened")

        def event(name, word):
            posts = until(
                lambda: [one for one in endpoint.posts if name in one.path and word.encode() in one.body], word)
            return json.loads(posts[0].body)

        sent = {"order": {"id": 7, "note": 'ü"\n'}, "items": [1, 2], "sum": -1.5e30, "paid": True, "none": None,
                "digits": "007", "a=b": "c", "batch_id": "mine", "empty": []}
        variables = sent | {"who": ["%recipient.name%"], "large": ["x" * 100] * 200}
        response = mailgun(service, {"h:X-Mailgun-Variables": json.dumps(variables),
                                     "recipient-variables": json.dumps({ANN: {"name": 'A"nn'}})})
        check("events omit large" in response.getheader("X-Baton-Warning", ""), response.body)
        equal(event("mailgun", ANN)["event-data"]["user-variables"], sent | {"who": ['A"nn']}, "Mailgun's variables")
        event("sendgrid", ANN)
        service.call("POST", "/v3/mail/send", {
            "from": {"email": MAIL["from"]}, "subject": "Hi", "content": [{"type": "text/plain", "value": "Hi"}],
            "personalizations": [{"to": [{"email": BOB}], "custom_args": sent}]})
        equal({name: event("sendgrid", BOB)[0][name] for name in sent}, sent, "SendGrid's arguments")

        answer = service.send("Logged", headers={"X-Log-ID": "row-41", "X-PM-Metadata-Log": "row-42"}, trackOpens=True)
        service.visit(links(service.copies("Logged")[ANN])["o"])
        data = event("resend", "email.opened")["data"]
        check({"name": "X-Log-ID", "value": "row-41"} in data["headers"] and "timestamp" in data["open"], data)
        equal(data["message_id"], answer["messageId"], "Resend's message_id")
        equal(event("postmark", "row-42")["Metadata"], {"Log": "row-42"}, "Postmark's metadata")


def requests():
    """Stray fields are ignored if that is safe, a refused request keeps its key, and template values stay private"""
    with Stage() as stage:
        port, roles = free_port(), ("read", "operate")
        users = [{"name": role, "role": role, "tokenFile": write_file(stage, role, role * 10)} for role in roles]
        service = Service(stage, tracking=False, admin={"listen": f"127.0.0.1:{port}", "users": users}).start()
        for name, value in ("0", f"h:Reply-To: {BOB}"), ("reply_to", BOB), ("to_name", "Ann"), ("testmode", "no"):
            response = mailgun(service, {name: value})
            check(response.status == 200 and name in response.getheader("X-Baton-Warning"), response.body)
        for name, value in ("Bcc", BOB), ("to2", BOB), ("recipient_variables", "{}"), ("o:test-mode", "yes"):
            equal(mailgun(service, {name: value}).status, 400, name)

        def send_batch():
            entry = {"From": MAIL["from"], "To": BOB, "TemplateAlias": "reset", "TemplateModel": {"link": "x"}}
            headers = {"Idempotency-Key": "one", "X-Postmark-Server-Token": KEY}
            response = service.call("POST", "/email/batchWithTemplates", {"Messages": [entry]}, headers=headers)
            return json.loads(response.body)[0]

        check(send_batch()["ErrorCode"] != 0, "a missing template is accepted")
        service.run("template", "add", "reset", "--subject", "Reset", "--html", "-", stdin="{{link}}")
        first = send_batch()
        equal((first["ErrorCode"], send_batch()["MessageID"]), (0, first["MessageID"]), "the repeated request")

        for template, readers in ("reset", ["operate"]), ("", list(roles)):
            answer = json.loads(mailgun(service, {"template": template, "v:link": "token4711"}).body)
            path = "/api/v1/trace/" + answer["id"][1:].split("@")[0]
            for role in roles:
                trace = request(port, "GET", path, None, {"Authorization": f"Bearer {role * 10}"})
                equal((trace.status, b"token4711" in trace.body), (200, role in readers), f"{role} sees the value")


if __name__ == "__main__":
    main(bounce_mail, own_data, requests)
