"""The part of interface_scenario.py for credentials, campaigns, events and alerts.

Each step yields what `interface_scenario.run` yields. Words in braces are filled in from `scenario.names`.
"""

import email
import email.policy
import json
import re
from datetime import UTC, datetime, timedelta
from html import unescape
from pathlib import Path

from helpers.service import BROWSER, Endpoint, request
from helpers.signed_client import Client, Response
from stage import check, until

SENDER = "news@example.com"
CONTACTS = "email,name,country\nann@good.example,Ann,DE\nbob@good.example,Bob,FR\nnonsense,,\n"
HTML = '<html><body>Hello {{name}}, <a href="https://example.com/sale">sale</a></body></html>'
EVENTS = {
    f"email.{name}" for name in ("accepted", "delivered", "bounced", "complained", "opened", "clicked", "unsubscribed")
}

SETUP = [
    "user add app --sender example.com --messages-per-hour 9 --recipients-per-hour 9 --maximum-size 1MiB", "user list",
    "domain add example.com --subdomains", "domain activate example.com", "domain rotate example.com", "domain list",
    "webhook add crm --url {endpoint}/crm --user news --allow-private",
    "webhook add grid --url {endpoint}/grid --user news --allow-private --format sendgrid",
    "webhook add failing --url {endpoint}/failing --user news --allow-private", "webhook test crm",
    "template add frame --html {directory}/frame.html --key news",
    "template add sale --subject Sale --text {directory}/sale.html --html {directory}/sale.html --layout frame "
    "--defaults {directory}/defaults.json --key news --id d-1 --tag first",
    "template list", "template show sale --key news", "template preview sale --key news",
    "list import news {directory}/contacts.csv --key news", "list add news left@good.example name=Left country=DE",
    "segment add news all country!=\"US\"", "segment list news", "segment preview news all",
    "unsubscribes add left@good.example --user news --list news", "unsubscribes list",
    "unsubscribes import {directory}/unsubscribes.csv --user news --list other",
    "list show", "list show news", "list show news left@good.example", "tracking rotate",
    f"broadcast send --list news --template sale --from {SENDER} --dry-run",
    f"broadcast send --list news --template sale --from {SENDER} --test test@good.example",
]
BROADCAST = f"broadcast send --list news --segment all --template sale --from {SENDER} --reply-to {SENDER} --tag sale"
REPORTS = [
    "broadcast list", "broadcast show {broadcast}", "broadcast report {broadcast}", "webhook list",
    "webhook replay crm --since 1h", "report --by tag", "report --by hour --since 2h", "find --to ann@good.example",
    "suppressions list", "audit {broadcast}", "status", "doctor", "journal salvage",
    "backup {directory}/cluster.backup --queue", "restore {directory}/cluster.backup --merge --dry-run",
]
REMOVALS = [
    "broadcast pause {later}", "broadcast resume {later}", "broadcast cancel {later}",
    "unsubscribes remove left@good.example --user news --list news", "segment remove news all",
    "list remove news bob@good.example", "list delete news --yes", "template remove sale --key news",
    "webhook remove failing", "domain remove example.com", "user remove app",
    "restore {directory}/cluster.backup --merge", "journal import {directory}/exported",
]

# Requests are pairs of "METHOD PATH" and a JSON body, or the former alone.
UNSUBSCRIBES = {"unsubscribes": [{"address": "x@good.example", "user": "news", "list": "news"}]}
ADMIN = [
    ("POST users", {"name": "crm", "senders": ["*"]}), "GET users", ("POST users/remove", {"name": "crm"}),
    ("POST domains", {"name": "example.org"}), ("POST domains/example.org/activate", {}),
    ("POST domains/example.org/rotate", {}), "GET domains", ("POST domains/example.org/remove", {}),
    ("POST templates", {"name": "note", "content": {"dialect": "baton", "subject": "x", "text": "x", "html": "x"}}),
    "GET templates", "GET templates/sale?key=news&version=1", ("POST templates/preview", {"name": "note"}),
    ("POST templates/note/remove", {}),
    ("POST webhooks", {"name": "app", "url": "{endpoint}/app", "users": ["news"], "allowPrivate": True}),
    "GET webhooks", ("POST webhooks/app/test", {}), ("POST webhooks/app/replay", {"since": "1h"}),
    ("POST webhooks/app/remove", {}), ("POST unsubscribes", UNSUBSCRIBES),
    "GET unsubscribes?user=news&list=news&match=good&limit=1", ("POST unsubscribes/remove", UNSUBSCRIBES),
    ("POST tracking/rotate", {}), "GET report?by=tag", "GET report?by=minute&since=1h&fill=1&tag=sale",
    "GET mail?queueId=1&subject=Sale", "GET suppressions?match=bad&cause=bounce&limit=1",
    ("POST queue/exact-actions", {"verb": "retry", "all": True, "dryRun": True}),
    ("POST mail/erase", {"address": "test@good.example"}), "GET mail/erasures/{id}",
    ("POST backup", {"queue": True}), *(f"GET backup/{part}" for part in ("overview", "days", "records", "store")),
    ("POST restore", {"manifest": "{manifest}", "merge": True}), ("POST restore/finish", {"manifest": "{manifest}"}),
    ("POST lists/more/contacts", {"key": "news", "contacts": [{"email": "zoe@good.example"}]}),
]
# The admin API and the sending API both have these.
ORDER = {"list": "more", "template": "sale", "from": SENDER}
LISTS = [
    ("POST lists/more/contacts", {"contacts": [{"email": "eve@good.example", "attributes": {"name": "Eve"}}]}),
    ("POST lists/more/segments", {"name": "eve", "filter": 'name = "Eve"'}), "GET lists", "GET lists/more",
    "GET lists/more/contacts?limit=1", "GET lists/more/preview?segment=eve&limit=1",
    ("POST broadcasts/test", {**ORDER, "to": ["test@good.example"]}),
    ("POST broadcasts", {**ORDER, "sendAt": "{tomorrow}", "again": True}),
    *((f"POST broadcasts/{{id}}/{verb}", {}) for verb in ("pause", "resume", "cancel")),
    "GET broadcasts?limit=5", "GET broadcasts/{broadcast}", "GET broadcasts/{broadcast}/report",
    ("POST lists/more/segments/remove", {"name": "eve"}),
    ("POST lists/more/contacts/remove", {"emails": ["eve@good.example"]}), ("POST lists/more/remove", {}),
]

# The calls of the sending API that need no body built by an SDK, by the method of `Client` that authenticates them.
BOUNCED = [f"gone{number}@bad.example" for number in range(7)]
MAIL = {"from": SENDER, "to": "ann@good.example", "subject": "x", "text": "x"}
TEMPLATED = {"From": SENDER, "To": "ann@good.example", "TemplateAlias": "sale", "TemplateModel": {}}
SES_TEMPLATE = {"TemplateContent": {"Subject": "x", "Text": "x", "Html": "x"}}
CALLS = {
    "call": [
        "GET /api/v1/events", "GET /api/v1/suppressions?limit=1", "GET /api/v1/suppressions/gone0@bad.example",
        "DELETE /api/v1/suppressions/gone0@bad.example",
        ("POST /api/v1/messages", {**MAIL, "sendAt": "{tomorrow}"}), "POST /api/v1/messages/{id}/cancel",
        "GET /v3/scopes", "GET /v3/messages/{delivered}", "POST /v3/mail/batch", "GET /v3/mail/batch/one",
        ("POST /v3/user/scheduled_sends", {"batch_id": "one", "status": "cancel"}),
        *(f"GET /v3/suppression/{name}{address}" for address in ("", "/gone1@bad.example")
          for name in ("bounces", "spam_reports", "blocks", "invalid_emails", "unsubscribes")),
        "DELETE /v3/suppression/bounces/gone1@bad.example",
        *((f"DELETE /v3/suppression/{name}", {"emails": ["x@good.example"]})
          for name in ("bounces", "spam_reports", "blocks", "invalid_emails", "unsubscribes")),
        "GET /emails/{delivered}", ("POST /emails", {**MAIL, "scheduled_at": "{tomorrow}"}), "POST /emails/{id}/cancel",
        "GET /domains", "GET /suppressions", "GET /suppressions/gone2@bad.example",
        "DELETE /suppressions/gone2@bad.example",
        ("POST /suppressions/batch/remove", {"emails": ["gone3@bad.example"]}),
    ],
    "postmark": [
        "GET /server", "GET /messages/outbound/{delivered}/details", "GET /message-streams/outbound/suppressions/dump",
        ("POST /message-streams/outbound/suppressions/delete", {"Suppressions": [{"EmailAddress": BOUNCED[4]}]}),
        ("POST /email/withTemplate", TEMPLATED), ("POST /email/batchWithTemplates", {"Messages": [TEMPLATED]}),
    ],
    "ses": [
        "GET /v2/email/account", "GET /v2/email/identities", ("POST /v2/email/list-identities", {}),
        "GET /v2/email/identities/example.com", "GET /v2/email/insights/{delivered}",
        "GET /v2/email/suppression/addresses", "GET /v2/email/suppression/addresses/gone5%40bad.example",
        "DELETE /v2/email/suppression/addresses/gone5%40bad.example",
        ("POST /v2/email/templates", {"TemplateName": "two", **SES_TEMPLATE}),
        ("PUT /v2/email/templates/two", SES_TEMPLATE), "GET /v2/email/templates", "GET /v2/email/templates/two",
        "DELETE /v2/email/templates/two",
    ],
    "mailgun": [
        *(f"GET /{version}/domains{name}" for version in ("v3", "v4") for name in ("", "/example.com")),
        *(f"GET /v3/example.com/{name}" for name in ("events", "bounces", "complaints", "unsubscribes")),
        *(f"{method} /v3/example.com/{entry}" for method in ("GET", "DELETE")
          for entry in ("bounces/gone6@bad.example", "complaints/angry@good.example", "unsubscribes/ann@good.example")),
        *(f"DELETE /v3/example.com/{name}" for name in ("envelopes", "bounces", "complaints")),
    ],
}
SES_PARTS = "&Template.TemplateName=one&Template.SubjectPart=x&Template.TextPart=x&Template.HtmlPart=x"
SES_ACTIONS = [
    "GetSendQuota", "GetAccountSendingEnabled", "ListIdentities", "ListVerifiedEmailAddresses",
    "GetIdentityVerificationAttributes&Identities.member.1=example.com", f"CreateTemplate{SES_PARTS}",
    f"UpdateTemplate{SES_PARTS}", "GetTemplate&TemplateName=one", "ListTemplates",
    f"SendTemplatedEmail&Source={SENDER}&Template=one&TemplateData=%7B%7D"
    "&Destination.ToAddresses.member.1=ann@good.example",
    f"SendBulkTemplatedEmail&Source={SENDER}&Template=one&DefaultTemplateData=%7B%7D"
    "&Destinations.member.1.Destination.ToAddresses.member.1=ann@good.example",
    "DeleteTemplate&TemplateName=one",
]

OPERATIONS = [
    "alert add chat --url {endpoint}/chat --allow-private", f"alert add team --to ops@good.example --from {SENDER}",
    "alert list", "alert remove team", "alert test chat", "alert remove chat", "alert remove chat --ensure",
    "key add job --sender example.com --ses --expires 90d --network 127.0.0.0/8 --ensure", "key rotate job --ses",
    "key show job", "key rotate job --finish", "user rotate app --expires 90d", "user show app", "key list",
    "user list", "list title news Offers", "list show news",
    *(f"reputation {verb} --client 127.0.0.1 --to held@closed.example"
      for verb in ("hold --reason x", "release --dry-run", "cancel --dry-run")),
    "reputation hold --user job", "status", "reputation release --user job --yes",
    "queue resend --unconfirmed --upstream up1 --dry-run", "reload --all",
    "config apply {directory}/changed.json5 --yes", "config rollback --yes",
]
OPERATIONS_ADMIN = [
    ("POST alerts", {"name": "chat", "url": "{endpoint}/chat", "allowPrivate": True}), "GET alerts",
    ("POST alerts/chat/test", {}), ("POST alerts/chat/remove", {}), ("POST ensure/alerts/chat/remove", {}),
    ("POST keys/rotate", {"name": "job", "keep": "1d"}), ("POST users/rotate", {"name": "app", "keep": "1d"}),
    *((f"POST reputation/{verb}", {"user": "job"}) for verb in ("hold", "release", "hold", "cancel")),
    ("POST lists/news/title", {"title": "News"}), "GET broadcasts/{broadcast}/recipients",
    "GET queue/{scheduled}/stored", ("POST config/reload", {"dryRun": True}),
]

INQUIRIES = ["find one@", "find --uncertain", "upstreams test up3 --from a@example.com --to canary@bad.example"]


class Features:
    def __init__(self, scenario, admin_token, feedback_secret):
        self.scenario, self.names = scenario, scenario.names
        self.admin_token, self.feedback_secret = admin_token, feedback_secret
        self.endpoint = Endpoint(scenario.stage, lambda post: 503 if post.path == "/failing" else 200)
        self.names.update(endpoint=self.endpoint.url, tomorrow=(datetime.now(UTC) + timedelta(1)).isoformat())
        self.client = Client(scenario.cluster.nodes[0], [scenario.api], "news")
        files = {
            "contacts.csv": CONTACTS, "sale.html": HTML, "frame.html": "{{{@content}}}",
            "defaults.json": '{"name": "you"}', "unsubscribes.csv": "address\nx@good.example\n",
        }
        for name, text in files.items():
            Path(scenario.stage.directory, name).write_text(text)

    def run(self):
        yield from self.commands(SETUP)
        yield from self.broadcast()
        yield from self.links()
        self.suppress()
        yield from self.commands(REPORTS)
        until(lambda: "dnsDetail" in str(self.scenario.get("domains")), "the domain's records are looked up", 120)
        yield from self.requests("", ADMIN + LISTS, self.admin)
        yield from self.requests("api: ", LISTS, self.client.call)
        yield from self.requests("api: ", CALLS["call"], self.client.call)
        yield from self.requests("api: ", CALLS["postmark"], self.client.postmark)
        yield from self.requests("api: ", CALLS["ses"], self.ses)
        yield from self.requests("api: ", CALLS["mailgun"], lambda method, path, _: self.client.mailgun(method, path))
        for action in SES_ACTIONS:
            response = self.client.ses("POST", "/", f"Action={action}".encode())
            yield self.page(f"api: POST / {action.partition('&')[0]}", response)
        yield from self.events()
        yield from self.operations()
        yield from self.commands(INQUIRIES)
        yield from self.commands(REMOVALS)

    def operations(self):
        settings = self.scenario.cluster.nodes[0].configuration
        changed = {**settings, "delivery": {**settings["delivery"], "lifetime": "4d"}}
        Path(self.scenario.stage.directory, "changed.json5").write_text(json.dumps(changed))
        until(lambda: '"clicked"' in self.scenario.run("list show news --json"), "the contact's click is stored", 120)
        yield from self.commands(OPERATIONS)
        yield from self.requests("", OPERATIONS_ADMIN, self.admin)
        yield "json", ("alert", json.loads(next(post.body for post in self.endpoint.posts if post.path == "/chat")))

    def commands(self, lines):
        return (("json", answer) for answer in self.scenario.answers(lines))

    def requests(self, prefix, requests, send):
        """`id` and `manifest` stand for the latest such value in a response."""
        for line, body in ((one, None) if isinstance(one, str) else one for one in requests):
            method, path = line.format(**self.names).split()
            if body is not None:
                body = {key: self.fill(value) for key, value in body.items()}
            response = send(method, path if path[0] == "/" else f"/api/v1/{path}", body)
            yield self.page(prefix + line, response)
            if response.text.startswith("{"):
                fields = response.json.get("broadcast", response.json)
                self.names.update({key: fields[key] for key in ("id", "manifest") if key in fields})

    def fill(self, value):
        if value == "{manifest}":
            return self.names["manifest"]
        return value.format(**self.names) if isinstance(value, str) else value

    @staticmethod
    def page(name, response):
        check(response.status < 400, f"{name}: {response.status} {response.text}")
        media = response.headers.get("Content-Type", "-").partition(";")[0]
        return "http", (name, response.status, media, response.text.encode() or b"{}")

    def admin(self, method, path, body):
        headers = {"Authorization": f"Bearer {self.admin_token}"}
        return self.fetch(self.scenario.admin["a"], method, path, None if body is None else json.dumps(body), headers)

    def ses(self, method, path, body):
        return self.client.ses(method, path, b"" if body is None else json.dumps(body).encode())

    @staticmethod
    def fetch(port, method, path, body=None, headers=BROWSER):
        response = request(port, method, path, body, headers)
        return Response(response.status, response.headers, response.body.decode(errors="replace"))

    def broadcast(self):
        """One that is sent, and one that is scheduled."""
        for name, options in ("broadcast", "--track opens,clicks --wait"), ("later", "--at 2h --again"):
            for command, answer in self.scenario.answers([f"{BROADCAST} --yes {options}"]):
                self.names[name] = answer.get("broadcast", answer)["id"]
                yield "json", (command, answer)

    def links(self):
        """Opens, clicks and unsubscribes in Ann's copy of the broadcast."""
        sink = self.scenario.sink
        number = until(
            lambda: next((n for n, row in enumerate(sink.rows(), 1) if row["recipients"] == "ann@good.example"), None),
            "the broadcast arrives")
        content = Path(self.scenario.kept, f"{number}.eml").read_bytes()
        mail = email.message_from_bytes(content, policy=email.policy.default)
        text = f"{unescape(mail.get_body(('html',)).get_content())} {mail['List-Unsubscribe']}"
        paths = {kind: path for path, kind in re.findall(r":\d+(/([ocu])/[\w-]+)", text)}
        port = self.scenario.tracking
        yield self.page("tracking: GET /healthz", self.fetch(port, "GET", "/healthz"))
        for kind in "ocu":
            yield self.page(f"tracking: GET /{kind}/TOKEN", self.fetch(port, "GET", paths[kind]))
        yield self.page("tracking: POST /u/TOKEN", self.fetch(port, "POST", paths["u"], "List-Unsubscribe=One-Click"))

    def suppress(self):
        """Bounces and a complaint about the key's own mail, and a webhook that fails."""
        # A complaint has no `until`, so a bounce must come first in the listings.
        to = ["angry@good.example", "absent@bad.example", *BOUNCED]
        mail = {**MAIL, "to": to, "tags": ["sale"], "headers": {"Message-ID": "<angry@example.com>"}}
        self.names["delivered"] = self.client.call("POST", "/api/v1/messages", mail).json["id"]
        complaint = {"event": "complained", "messageId": "angry@example.com", "recipient": to[0], "id": "2"}

        def is_suppressed():
            self.scenario.ask("POST", "/feedback/up1", [complaint], self.scenario.feedback, self.feedback_secret)
            return len(self.client.call("GET", "/api/v1/suppressions").json["suppressions"]) == len(to)

        until(is_suppressed, "the addresses are suppressed")
        until(lambda: "lastError" in self.scenario.run("webhook list --json"), "a webhook fails")
        until(lambda: EVENTS <= {event["type"] for event in self.endpoint.events("/crm")}, "the events are posted", 60)
        for report in "report --by tag", "broadcast report {broadcast}":
            until(lambda report=report: "example.com/sale" in self.scenario.run(f"{report} --json"), "the click counts")

    def events(self):
        """The payloads of a webhook in Baton's own format."""
        return (("json", (f"webhook {event['type']}", event)) for event in self.endpoint.events("/crm"))
