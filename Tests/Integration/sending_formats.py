#!/usr/bin/env python3
"""The sending APIs accept what the providers accept, drop no recipient, and compose mail that Python can read."""

import base64
import email.message
import email.policy
import json
import random
import re
import smtplib
import subprocess
import time
import uuid
from contextlib import contextmanager
from urllib.parse import urlencode

from helpers.api_client import API, APIClient
from helpers.recorded_inputs import ANN, BOB, SHOP, STORED_REQUEST
from stored_nodes import StoredData
from support import BATON, Stage, Upstream, check, command, connect, equal, free_port, main, until, write_file
from tiers import IS_THOROUGH, declare

EVENT = "BEGIN:VCALENDAR\r\nMETHOD:REQUEST\r\nEND:VCALENDAR\r\n"


def b64(data):
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


class Providers(API):
    """Each method sends a simple message with some fields changed, and returns the status and the response text."""

    def __init__(self, stage, upstream, **settings):
        super().__init__(stage, upstream, **settings)
        self.upstream = upstream

    def sendgrid(self, to=(ANN,), **fields):
        return self.post("/v3/mail/send", {
            "from": {"email": SHOP}, "personalizations": [{"to": [{"email": address}]} for address in to],
            "content": [{"type": "text/plain", "value": "hello"}]} | fields)

    def resend(self, **fields):
        return self.post("/emails", {"from": SHOP, "to": [ANN], "text": "hello"} | fields)

    def postmark(self, **fields):
        return self.post("/email", {"From": SHOP, "To": ANN, "TextBody": "hello"} | fields)

    def mailgun(self, fields, path="messages"):
        fields = {"from": SHOP, "to": ANN, "text": "hello" if path == "messages" else ""} | fields
        return self.post(f"/v3/example.com/{path}", urlencode(fields, doseq=True))

    def ses(self, content, **fields):
        return self.post("/v2/email/outbound-emails", {"Content": content} | fields)

    def native(self, **fields):
        return self.post("/api/v1/messages", {"from": SHOP, "to": ANN, "text": "hello"} | fields)

    def sent(self, response):
        """The mail, without bounces, that an accepted request has caused, in the order of its recipients."""
        check(response[0] in (200, 202), f"rejected: {response}")
        return self.arrived()

    def arrived(self):
        self.node.await_empty()
        mail, self.upstream.mail = self.upstream.mail, []
        return sorted((one for one in mail if one.sender), key=lambda one: one.recipients)

    def message(self, response):
        (mail,) = self.sent(response)
        message = mail.parsed()
        equal([defect for part in message.walk() for defect in part.defects], [], "MIME defects")
        return message

    def rejected(self, response, word):
        check(400 <= response[0] < 500 and word in response[1], f"expected an error with {word!r}, got {response}")
        equal(self.arrived(), [], "mail of a rejected request")


@contextmanager
def providers(script=lambda *_: None, **settings):
    with Stage() as stage:
        yield Providers(stage, Upstream(stage, script), **settings)


def everyone(mails):
    return sorted(address for mail in mails for address in mail.recipients)


def text(mail):
    return mail.parsed().get_body(("plain",)).get_content().strip()


@declare("basic")
def suppressed():
    """a suppressed recipient does not stop the others, and is reported as the provider does"""
    with providers() as api:
        command(api.node, "suppressions", "add", BOB).check_returncode()
        simple = {"Simple": {"Body": {"Text": {"Data": "hello"}}}}
        for send in (
            lambda: api.sendgrid(to=(BOB, ANN)), lambda: api.resend(cc=BOB),
            lambda: api.mailgun({"to": [BOB, ANN], "recipient-variables": "{}"}),
            lambda: api.ses(simple, FromEmailAddress=SHOP, Destination={"ToAddresses": [BOB, ANN]}),
            lambda: api.sendgrid(to=(BOB, ANN), mail_settings={"bypass_list_management": {"enable": True}}),
        ):
            equal(everyone(api.sent(send())), [ANN], "recipients")
        inactive = f"inactive addresses: {BOB}. Inactive recipients"
        response = api.postmark(Cc=BOB)
        equal((everyone(api.sent(response)), inactive in response[1]), ([ANN], True), response[1])
        api.rejected(api.postmark(To=BOB), inactive)
        api.rejected(api.native(to=BOB), '"This address is on the suppression list"')
        equal(api.sent(api.resend(to=BOB)), [], "mail to a suppressed address")

        response = api.native(bcc=BOB)
        equal((everyone(api.sent(response)), json.loads(response[1])["suppressed"]), ([ANN], [BOB]), response[1])
        path = "/api/v1/messages/" + json.loads(response[1])["id"]
        until(lambda: [one["state"] for one in api.get(path)[1].get("recipients", [])] == ["delivered", "suppressed"],
              "the status shows both recipients")


def bypass():
    """bypass_list_management overrides only the suppressions that the key's own mail caused"""
    unknown = {BOB}
    with providers(lambda _, step, address: step == "RCPT" and address in unknown and "550 5.1.1 no such user") as api:
        equal(api.sent(api.sendgrid(to=[BOB])), [], "mail to an unknown user")
        until(lambda: api.get(f"/api/v1/suppressions/{BOB}")[0] == 200, "the bounce is on the list")
        unknown.clear()
        for setting, expected in ("spam", []), ("bounce", [BOB]), ("list", [BOB]):
            response = api.sendgrid(to=[BOB], mail_settings={f"bypass_{setting}_management": {"enable": True}})
            equal(everyone(api.sent(response)), expected, f"recipients with bypass_{setting}_management")
        api.key = json.loads(command(api.node, "key", "add", "other", "--sender", SHOP, "--json").stdout)["key"]
        until(lambda: api.post("/api/v1/messages", {})[0] != 401, "the key is known")
        response = api.sendgrid(to=[BOB], mail_settings={"bypass_list_management": {"enable": True}})
        equal(api.sent(response), [], "another key's mail")


def recipients():
    """everyone who is named gets the mail, or the request is rejected"""
    with providers() as api:
        raw = f"From: {SHOP}\r\nTo: {ANN}\r\nX-Long: {'x ' * 50_000}\r\nBcc: {BOB}\r\nBcc: c@example.net\r\n\r\nx\r\n"
        equal(everyone(api.sent(api.ses({"Raw": {"Data": b64(raw)}}))), [ANN, BOB, "c@example.net"], "raw")
        equal(everyone(api.sent(api.postmark(BCC=None, CC=BOB))), [ANN, BOB], "keys in upper case")
        equal(everyone(api.sent(api.mailgun({"to": [], "to[0]": ANN, "to[1]": BOB}))), [ANN, BOB], "a list of PHP's")
        api.rejected(api.postmark(to=BOB), "twice")
        api.rejected(api.postmark(To=f"Ann <{ANN}> Bob <{BOB}>"), "To")
        api.rejected(api.resend(a=None, blind=BOB), "blind")
        api.rejected(api.resend(headers={"Cc": BOB}), "Cc")
        api.rejected(api.mailgun({"to": [], "bcc": ANN, "recipient-variables": "{}"}), "recipient-variables")


def responses():
    """ids are UUIDs where clients parse them, and work wherever an id is taken"""
    with providers() as api:
        for response, key in (api.postmark(), "MessageID"), (api.resend(), "id"):
            given = json.loads(response[1])[key]
            equal(str(uuid.UUID(given)), given, key)
            equal(api.get(f"/api/v1/messages/{given.upper()}")[0], 200, "the status by UUID")
            equal(command(api.node, "trace", given).returncode, 0, "trace by UUID")
        equal(sorted(json.loads(api.sendgrid(x=1)[1])["errors"][0]), ["field", "help", "message"], "SendGrid's error")
        check("Invalid 'To' address: 'nobody'." in api.postmark(To="nobody")[1], "Postmark's wording")
        check("Invalid 'To'" not in api.postmark(To="nobody", Cc=ANN)[1], "clients would think that Cc got the mail")


def copies():
    """the one id of a personalized request cancels all its copies"""
    with providers() as api:
        first, _ = (json.loads(api.resend(scheduled_at="in 1 hour", headers={
            "X-SMTPAPI": json.dumps({"to": [ANN, BOB]})})[1])["id"] for _ in range(2))
        until(lambda: api.get(f"/api/v1/messages/{first}")[1].get("labels"), "the message is known")
        equal(api.post(f"/emails/{first}/cancel", {})[0], 200, "the cancellation")
        equal(json.loads(api.node.get("/api/v1/queue?state=scheduled")[1])["matched"], 2, "the other request's copies")


def released_keys():
    """a retry with an idempotency key that a released version stored gets the first response"""
    for commit in "eaf190e", "35bd6ba":
        retry_after_upgrade(commit)


def retry_after_upgrade(commit):
    with Stage() as stage:
        StoredData(stage, f"sendgrid-{commit}")
        upstream, once = Upstream(stage), {"Idempotency-Key": "once"}
        api = APIClient(stage.node([upstream.port]))
        api.node.start()
        until(lambda: api.post("/api/v1/messages", {})[0] != 401, "the key is known")
        equal(api.post("/v3/mail/send", STORED_REQUEST, once)[0], 202, "the status of the retry")
        api.node.await_empty()
        equal(upstream.mail, [], "mail after the retry")
        equal(api.post("/v3/mail/send", STORED_REQUEST | {"subject": "other"}, once)[0], 409, "other content")


def test_token():
    """POSTMARK_API_TEST validates without a key, and neither sends nor reveals anything"""
    with providers() as api:
        command(api.node, "suppressions", "add", BOB).check_returncode()
        token, message = {"X-Postmark-Server-Token": "POSTMARK_API_TEST"}, {"From": "a@b.example", "TextBody": "x"}
        response = api.post("/email/batch", [message | {"To": ANN}, message | {"To": BOB}, message], token)
        results = json.loads(response[1])
        equal([result["ErrorCode"] for result in results], [0, 0, 300], response[1])
        check(uuid.UUID(results[0]["MessageID"]) != uuid.UUID(results[1]["MessageID"]), "equal ids")
        equal(api.post("/emails", {"from": SHOP, "to": ANN, "text": "x"}, token)[0], 403, "another API")
        equal(api.sent(response), [], "test mail")


def lenient():
    """empty values and the fields that frameworks pass along are accepted, and appear at most once"""
    with providers() as api:
        fields = {"Mime-Version": "1.0", "content-type": "text/plain", "Reply-To": BOB, "From": SHOP, "Date": "today",
                  "Message-ID": "1", "message-id": "42", "Subject": "Hi"}
        for send in (
            lambda: api.resend(headers=fields, reply_to=BOB, html="", cc=[], tags={}, scheduled_at="", template=None),
            lambda: api.postmark(Headers=[{"Name": k, "Value": v} for k, v in fields.items()], Metadata=[], Cc="",
                                 HtmlBody=" ", TemplateId=0),
            lambda: api.mailgun({f"h:{k}": v for k, v in fields.items()} | {"html": "", "cc": "", "sender": SHOP}),
            lambda: api.sendgrid(headers=fields, reply_to={"email": ""}, custom_args=[], asm={}, template_id=""),
        ):
            message = api.message(send())
            names = [name.lower() for name in message]
            equal(len(names), len(set(names)), f"fields in {names}")
            equal([message[name] for name in ("Message-ID", "Reply-To", "Subject")], ["<42@example.com>", BOB, "Hi"],
                  "header values")
            check(message["Date"].datetime, "the date is malformed")
            equal(message.get_body().get_content().strip(), "hello", "the part that readers show")


def long_words():
    """a subject's overlong word arrives whole, and one in another field is rejected"""
    with providers() as api:
        for subject in ("x" * 1200, f"Grüße {'x' * 990} and {'y' * 5000}!"):
            equal(api.message(api.resend(subject=subject))["Subject"], subject, "the subject")
        api.rejected(api.resend(headers={"X-Token": "x" * 1200}), "without a space")


def parts():
    """invitations, attached messages, inline images, legacy charsets and Return-Path"""
    with providers() as api:
        for send in (
            lambda: api.sendgrid(content=[{"type": "text/plain", "value": "x"},
                                          {"type": "text/calendar", "value": EVENT}]),
            lambda: api.resend(attachments=[{"filename": "a.ics", "content": EVENT}]),
        ):
            part = list(api.message(send()).walk())[-1]
            equal((part.get_content_type(), part.get_param("method"), part.get_content()),
                  ("text/calendar", "REQUEST", EVENT), "the invitation")

        table = {"filename": "a.csv", "content": b64("Größe")}
        equal(next(api.message(api.resend(attachments=[table])).iter_attachments()).get_content(), "Größe", "a text")

        def attached(content):
            file = {"Name": "a.eml", "ContentType": "message/rfc822", "Content": b64(content)}
            return next(api.message(api.postmark(Attachments=[file])).iter_attachments())

        part = attached("Subject: Inner\nContent-Type: text/plain; charset=utf-8\n\nGrüße\n")
        equal((part["Content-Transfer-Encoding"], part.get_content()["Subject"]), ("8bit", "Inner"), "a message")
        too_long = b"Subject: Inner\n\n" + b"x" * 2000
        equal(attached(too_long).get_content(), too_long, "a message that SMTP cannot carry as it is")

        names = ["ä.png", "ö.png", "__.png", "ä.png.1"]
        message = api.message(api.resend(html=" ".join(f"cid:{name}" for name in names), attachments=[
            {"filename": name, "content_id": name, "content": b64(name)} for name in [*names, "ä.png"]]))
        images = {part["Content-ID"]: part.get_content() for part in message.walk() if part["Content-ID"]}
        references = message.get_body(("html",)).get_content().split()
        equal(([images[f"<{one[4:]}>"].decode() for one in references], len(images)), (names, 5), "inline images")

        message = api.message(api.post("/v3/mail/send", {
            "from": {"email": SHOP}, "subject": "Logo", "personalizations": [{"to": [{"email": ANN}]}],
            "content": [{"type": "text/html", "value": "cid:logo"}],
            "attachments": [{"filename": "a.png", "content": "eA==", "disposition": "inline", "contentId": "logo"}]}))
        equal([part["Content-ID"] for part in message.walk() if part["Content-ID"]], ["<logo>"], "contentId")
        authors = api.message(api.resend(**{"from": f"Acme, Inc. <{SHOP}>"}))["From"].addresses
        equal([(one.display_name, one.addr_spec) for one in authors], [("Acme, Inc.", SHOP)], "a comma in the name")
        equal(api.resend(**{"from": f"{ANN}, Acme <{SHOP}>"})[0], 422, "two senders")

        for charset, codec, name in ("iso-2022-jp", "iso-2022-jp", "山田"), ("ks_c_5601-1987", "cp949", "김, 철수"):
            to = f"=?{charset}?B?{b64(name.encode(codec))}?= <{ANN}>"
            equal(api.message(api.resend(to=to))["To"].addresses[0].display_name, name, charset)

        raw = {"Raw": {"Data": b64(f"Return-Path: <bounces@example.com>\r\nFrom: {SHOP}\r\nTo: {ANN}\r\n\r\nx\r\n")}}
        for fields, sender in ({}, "bounces@example.com"), ({"FromEmailAddress": SHOP}, SHOP):
            (mail,) = api.sent(api.ses(raw, **fields))
            equal((mail.sender, mail.parsed()["Return-Path"]), (sender, None), "Return-Path")


def variables():
    """variables are filled in every field, and no unsubscribe placeholder goes out"""
    with providers() as api:
        # The values lie across the borders of the pieces in which a body is read.
        body = "-n-" * 40_000
        message = api.message(api.sendgrid(
            personalizations=[{"to": [{"email": ANN}], "substitutions": {"-n-": "Änn", "-n-x": "long", "-s-": ":a"}}],
            sections={":a": "[-n-]"}, subject="-n-x -s-", reply_to={"email": BOB, "name": "-n-"},
            headers={"X-Name": "-n-"}, content=[{"type": "text/plain", "value": body}],
            attachments=[{"filename": "-n-.txt", "content": "eA=="}]))
        equal([message["Subject"], message["X-Name"], message["Reply-To"].addresses[0].display_name,
               next(message.iter_attachments()).get_filename(), message.get_body().get_content()],
              ["long [Änn]", "Änn", "Änn", "Änn.txt", "Änn" * 40_000], "fields")

        message = api.message(api.mailgun({
            "to": f"Ann Lee <{ANN}>", "text": "%recipient_lname% 100% %recipient.unsubscribe_url%",
            "h:List-Unsubscribe": "<%recipient.unsubscribe_url%>, <%tag_unsubscribe_email%>",
            "recipient-variables": json.dumps({ANN.upper(): {"unsubscribe_url": "https://a/1", "unused": [{}]}})}))
        equal((message.get_content().strip(), message["List-Unsubscribe"]), ("Lee 100% https://a/1", "<https://a/1>"),
              "the application's own link")
        api.rejected(api.sendgrid(personalizations=[{"to": [{"email": ANN}], "substitutions": {"-n-": "a\nBcc: b"}}],
                                  subject="-n-"), "line breaks")

        encoded = f"From: {SHOP}\r\nContent-Transfer-Encoding: base64\r\n\r\n{b64('%unsubscribe_url%')}\r\n"
        tracking = {"subscription_tracking": {"enable": True, "substitution_tag": "hello"}}
        for response in (
            api.mailgun({"html": "%tag_unsubscribe_url%"}), api.mailgun({"h:List-Unsubscribe": "<%unsubscribe_url%>"}),
            api.mailgun({"message": encoded}, "messages.mime"), api.sendgrid(tracking_settings=tracking),
            api.sendgrid(tracking_settings={"subscription_tracking": {"enable": True}}),
            api.sendgrid(subject="<%asm_group_unsubscribe_url%>"), api.postmark(HtmlBody="{{{ pm:unsubscribe }}}"),
            api.resend(html="{{{RESEND_UNSUBSCRIBE_URL}}}"),
        ):
            api.rejected(response, "unsubscribe links")


def template(field, value, placeholder):
    message = email.message.EmailMessage()
    message["From"], message["To"], message["Subject"] = SHOP, "list@example.com", f"Für {placeholder}"
    message[field] = json.dumps(value)
    message.set_content(f"Grüße {placeholder}", charset="latin-1", cte="quoted-printable")
    message.add_alternative(f"<b>{placeholder}</b>", subtype="html", cte="base64")
    message.add_attachment(placeholder, filename="a.txt")
    return message.as_bytes(policy=email.policy.SMTP)


MAILGUN = template("X-Mailgun-Recipient-Variables", {ANN: {"c": "ä1"}, BOB: {"c": "€2"}}, "%recipient.c%")
SENDGRID = template("X-SMTPAPI", {"to": [ANN, f"Bob <{BOB}>"], "sub": {"-c-": ["ä1", "€2"]}, "category": "a"}, "-c-")


def check_copies(mails):
    equal([mail.recipients for mail in mails], [[ANN], [BOB]], "copies")
    for mail, code in zip(mails, ("ä1", "€2"), strict=True):
        message = mail.parsed()
        equal([message["Subject"], text(mail), message.get_body(("html",)).get_content().strip(),
               message["To"].addresses[0].addr_spec],
              [f"Für {code}", f"Grüße {code}", f"<b>{code}</b>", mail.recipients[0]], "a copy")
        check(code not in next(message.iter_attachments()).get_content(), "the attachment was changed")
        check(not re.search(rb"(?i)x-smtpapi|x-mailgun", mail.content), "the control header went out")


def control_headers():
    """control headers are obeyed and removed, or rejected"""
    with providers() as api:
        check_copies(api.sent(api.mailgun({"to": [ANN, BOB], "message": MAILGUN}, "messages.mime")))
        check_copies(api.sent(api.ses({"Raw": {"Data": b64(SENDGRID)}})))
        header = {"X-SMTPAPI": '{"to": ["b@example.net"], "sub": {"-c-": [7]}}'}
        mails = api.sent(api.resend(text="-c-", headers=header))
        equal([(mail.recipients, text(mail)) for mail in mails], [(["b@example.net"], "7")], "a custom header")
        for padding in 1, 100_000:
            raw = f"From: {SHOP}\nX-Mailgun-Tag: a\n b\nTo: {ANN}\n\n" + "line\n" * padding
            response = api.post("/api/v1/messages", {"raw": b64(raw)})
            equal(api.message(response)["X-Mailgun-Tag"], None, "the field")
        equal(api.sent(api.resend(headers={"X-Mailgun-Drop-Message": "yes"})), [], "test mail")
        api.rejected(api.resend(headers={"X-SMTPAPI": '{"asm_group_id": 1}'}), "asm_group_id")
        api.rejected(api.resend(headers={"X-SMTPAPI": '{"sub": {"a": ["1", "2"]}}'}), "2 values")
        api.rejected(api.sendgrid(to=(ANN, BOB), headers={"X-SMTPAPI": json.dumps({"to": [BOB]})}), "batch")


def header_options():
    """X-SMTPAPI's filters and send_each_at, and o:suppress-headers, are obeyed or rejected"""
    unknown = {BOB}
    with providers(lambda _, step, address: step == "RCPT" and address in unknown and "550 5.1.1 no such user") as api:

        def filtered(name, to=ANN, **settings):
            header = {"filters": {name: {"settings": {"enable": 1} | settings}}}
            return api.resend(to=[to], headers={"X-SMTPAPI": json.dumps(header)})

        equal(api.sent(api.resend(to=[BOB])), [], "mail to an unknown user")
        until(lambda: api.get(f"/api/v1/suppressions/{BOB}")[0] == 200, "the bounce is on the list")
        unknown.clear()
        for setting, expected in ("spam", []), ("bounce", [BOB]), ("list", [BOB]):
            equal(everyone(api.sent(filtered(f"bypass_{setting}_management", BOB))), expected, f"bypassing {setting}")
        mails = api.sent(filtered("bcc", email="archive@example.org"))
        equal(everyone(mails), [ANN, "archive@example.org"], "recipients with bcc")
        equal([mail.parsed()["Bcc"] for mail in mails], [None] * len(mails), "the Bcc field")
        for name, enable in ("bcc", 0), ("footer", "0"), ("ganalytics", 1):
            equal(everyone(api.sent(filtered(name, enable=enable, email=SHOP))), [ANN], f"recipients with {name}")
        for name in "footer", "templates", "unheard_of":
            api.rejected(filtered(name), name)

        fields = {"X-Secret": "a", "X-Public": "b", "From": SHOP, "Subject": "kept"}
        raw = "".join(f"{name}: {value}\r\n" for name, value in fields.items()) + "\r\nhello\r\n"
        option = {"o:suppress-headers": "x-SECRET, Subject"}
        for body, path in ({"message": raw}, "messages.mime"), (
                {"h:X-Secret": "a", "h:X-Public": "b", "subject": "kept"}, "messages"):
            message = api.message(api.mailgun(body | option, path))
            equal([message[name] for name in fields], [None, "b", SHOP, "kept"], f"the fields of {path}")

        def scheduled(*times):
            return api.resend(headers={"X-SMTPAPI": json.dumps({"to": [ANN, BOB], "send_each_at": times})})

        api.rejected(scheduled("soon", "later"), "expected Unix times")
        equal(command(api.node, "suppressions", "remove", BOB).returncode, 0, "removing the suppression")
        equal(scheduled(int(time.time()) + 3600, int(time.time()))[0], 200, "the status with send_each_at")
        until(lambda: api.upstream.mail and api.node.queued() == 1, "one copy arrives and one waits")
        equal(everyone(api.upstream.mail), [BOB], "the recipient whose time has come")


def smtp():
    """over SMTP, control headers pass through unless the user has providerHeaders"""
    with Stage() as stage:
        users = ""
        for name, setting in ("plain", ""), ("moved", "providerHeaders: true, "):
            entry = subprocess.run([BATON, "user", "hash", name], input="a long password\n", capture_output=True,
                                   text=True, check=True).stdout
            password = re.search(r'"SCRAM[^"]+"', entry)[0]
            users += f'{name}: {{{setting}password: {password}, senders: ["example.com"]}},'
        port = free_port()
        listener = {"address": f"127.0.0.1:{port}", "tls": "off", "authentication": "optional",
                    "authenticationWithoutTls": True}
        api = Providers(stage, Upstream(stage),
                        smtp={"usersFile": write_file(stage, "users.json5", f"{{{users}}}"), "listeners": [listener]})

        def submit(user, content, to=(ANN, BOB)):
            with connect(api.node, port) as client:
                client.login(user, "a long password")
                client.sendmail(SHOP, to, content)
            return api.arrived()

        (mail,) = submit("plain", SENDGRID)
        check(mail.content.endswith(SENDGRID), "the message was changed")
        check_copies(submit("moved", MAILGUN))
        check_copies(submit("moved", SENDGRID, ["list@example.com"]))
        for lines in 1, 100_000:
            ordinary = f"From: {SHOP}\r\nSubject: a\r\n\r\n".encode() + b".line\r\n" * lines
            for control in b"", b"X-Mailgun-Track: no\r\n":
                (mail,) = submit("moved", control + ordinary)
                check(mail.content.endswith(ordinary) and b"Mailgun" not in mail.content, "the message was changed")
        equal(submit("moved", b"X-Mailgun-Drop-Message: yes\r\n" + ordinary), [], "test mail")
        try:
            submit("moved", b"X-SMTPAPI: {\r\n" + ordinary)
        except smtplib.SMTPDataError as error:
            check(error.smtp_code == 554 and b"X-SMTPAPI" in error.smtp_error, f"{error}")
        else:
            check(False, "malformed JSON was accepted")


def round_trip():
    """Python reads back the texts, names and files of random messages"""
    pieces = ["a", "Z9", "é", "ß", "日本語", "😀", "e\u0301", '"', "\\", "(", ")", "<", ">", ",", ";", ":", "=", "?",
              "%", "'", ".", "-", "--", "=20", "@"]
    with providers() as api:
        cases = {}
        for seed in range(150 if IS_THOROUGH else 20):
            chance = random.Random(seed)

            def words(most, chance=chance):
                return " ".join("".join(chance.choices(pieces, k=chance.randint(1, 4)))
                                for _ in range(chance.randint(1, most))).replace("=?", "= ?")

            def body(chance=chance, words=words):
                lines = [chance.choice([words(20), "", ".", "From x", "end ", "x" * 1200, "\t", "\0"])
                         for _ in range(chance.choice([1, 5, 300]))]
                return "x" + "".join(line + chance.choice(["\n", "\r\n"]) for line in lines)

            case = {"subject": words(30), "text": body(), "html": body(), "name": words(1),
                    "files": [(f"f{words(6)}.bin", chance.randbytes(chance.choice([0, 1, 56, 57, 58, 50_000])))
                              for _ in range(chance.randint(0, 2))]}
            cases[f"{seed}@example.net"] = case
            response = api.sendgrid(
                personalizations=[{"to": [{"email": f"{seed}@example.net", "name": case["name"]}]}],
                subject=case["subject"],
                content=[{"type": "text/plain", "value": case["text"]}, {"type": "text/html", "value": case["html"]}],
                attachments=[{"filename": name, "content": b64(data)} for name, data in case["files"]])
            equal(response[0], 202, f"seed {seed}: {response[1]}")
        mails = api.arrived()
        equal(everyone(mails), sorted(cases), "recipients")
        for mail in mails:
            case, message, seed = cases[mail.recipients[0]], mail.parsed(), f"seed {mail.recipients[0]}"
            check(mail.content.isascii() and max(map(len, mail.content.split(b"\r\n"))) <= 998, f"{seed}: a bad line")
            equal([defect for part in message.walk() for defect in part.defects], [], f"{seed}: defects")
            equal(message["Subject"], case["subject"], f"{seed}: subject")
            equal(message["To"].addresses[0].display_name, case["name"], f"{seed}: name")
            for kind, key in ("plain", "text"), ("html", "html"):
                equal(message.get_body((kind,)).get_content(), re.sub("\r?\n", "\r\n", case[key]), f"{seed}: {key}")
            files = [(part.get_filename(), part.get_content()) for part in message.walk() if part.is_attachment()]
            equal(files, case["files"], f"{seed}: files")


if __name__ == "__main__":
    main(suppressed, bypass, recipients, responses, copies, released_keys, test_token, lenient, long_words, parts,
         variables, control_headers, header_options, smtp, round_trip)
