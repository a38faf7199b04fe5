#!/opt/baton-tests/openapi/bin/python3
"""The served openapi.json is valid OpenAPI, and real requests and responses match it."""

import base64
import datetime
import http.client
import json
from contextlib import closing

from helpers.api_client import API, MESSAGE
from jsonschema import Draft202012Validator
from openapi_spec_validator import OpenAPIV31SpecValidator
from support import Stage, Upstream, check, command, equal, free_port, main, until, write_file

NEEDS = "openapi"

SEND, BATCH, STATE = "/api/v1/messages", "/api/v1/messages/batch", "/api/v1/messages/{id}"
CANCEL, SUPPRESSIONS, SUPPRESSION = STATE + "/cancel", "/api/v1/suppressions", "/api/v1/suppressions/{address}"
EVENTS = "/api/v1/events"
RAW = base64.b64encode(b"From: shop@example.com\r\nTo: ann@example.net\r\n\r\nhello\r\n").decode()
FOREIGN = MESSAGE | {"from": "shop@other.example"}


def in_days(days):
    return (datetime.datetime.now(datetime.UTC) + datetime.timedelta(days)).strftime("%Y-%m-%dT%H:%M:%SZ")


UNTRACKED = {
    "from": "Shop <shop@example.com>", "to": ["Ann <ann@example.net>", "gone@example.net"], "cc": "busy@example.net",
    "bcc": ["eve@example.net"], "replyTo": "help@example.com", "bouncesTo": "bounces@example.com", "subject": "Order",
    "text": "hello", "html": '<img src="cid:logo">', "headers": {"X-Order": "42", "X-Items": 3},
    "attachments": [{"name": "logo.png", "type": "image/png", "content": "eA==", "contentId": "logo"}],
    "labels": {"order": 42, "paid": True, "shop": "north"}, "sendAt": in_days(-1), "priority": "high",
    "requireTls": False, "bypassUnsubscribes": False, "test": False,
}
# Tracking makes a message for each recipient.
EVERY_FIELD = UNTRACKED | {"tags": ["order"], "trackOpens": True, "trackClicks": True, "list": "news"}
TEMPLATE_FIELDS = {"template": "order", "templateVersion": 1, "data": {"number": 42}}
VALID = [
    {"from": "shop@example.com", "to": "ann@example.net"} | TEMPLATE_FIELDS,
    MESSAGE, {"raw": RAW}, {"raw": RAW, "to": "bob@example.net"}, MESSAGE | {"sendAt": in_days(1)},
    MESSAGE | {"tags": "order"},
    {"from": "shop@example.com", "cc": "ann@example.net", "html": "x"},
    {"from": "shop@example.com", "bcc": "ann@example.net", "attachments": [{"content": "eA=="}]},
    MESSAGE | {"labels": {f"label{number}": "x" for number in range(200)}},
]
INVALID = [
    *({name: value for name, value in MESSAGE.items() if name != missing} for missing in MESSAGE),
    *(MESSAGE | {name: [[]]} for name in [*EVERY_FIELD, *TEMPLATE_FIELDS, "raw"] if name != "attachments"),
    MESSAGE | {"colour": "red"}, MESSAGE | {"priority": "urgent"}, MESSAGE | {"sendAt": "tomorrow"},
    MESSAGE | {"list": "x" * 101},
    MESSAGE | {"attachments": [{"name": "a"}]}, MESSAGE | {"attachments": [{"content": "eA==", "path": "a"}]},
    MESSAGE | {"labels": {f"label{number}": "x" for number in range(201)}},
]


def closed(schema):
    """Forbids undeclared keys. The published schemas allow them in responses, so that later versions can add some."""
    if not isinstance(schema, dict):
        return schema
    return ({"additionalProperties": False} if "properties" in schema else {}) | {
        key: closed(value) for key, value in schema.items()}


class Client:
    """Checks every exchange against the description that the node serves."""

    def __init__(self, stage):
        replies = {"gone@example.net": "550 5.1.1 no such user", "busy@example.net": "450 4.2.1 mailbox busy"}
        upstream = Upstream(stage, lambda _, step, to: replies.get(to) if step == "RCPT" else None)
        self.api = API(stage, upstream, tracking={"listen": f"127.0.0.1:{free_port()}", "url": "https://t.example.com"})
        until(lambda: self.api.post(SEND, MESSAGE | {"list": "news", "test": True})[0] == 200, "links have a key")
        self.node, self.seen = self.api.node, set()
        response, self.description = self.request("GET", "/api/v1/openapi.json")
        equal(response.status, 200, "status of the description, without a key")

    def request(self, method, path, body=None, headers=None):
        with closing(http.client.HTTPConnection("127.0.0.1", self.api.port, timeout=60)) as connection:
            connection.request(method, path, None if body is None else json.dumps(body), headers or {})
            response = connection.getresponse()
            equal(response.getheader("Content-Type"), "application/json", f"content type of {path}")
            return response, json.load(response)

    def violations(self, value, schema):
        root = {**schema, "components": closed(self.description["components"])}
        validator = Draft202012Validator(root, format_checker=Draft202012Validator.FORMAT_CHECKER)
        return [error.message for error in validator.iter_errors(value)]

    def call(self, path, status, body=None, *, valid=True, key=None, headers=None, message_id="", method=None,
             query=""):
        """Expects this status; `valid` says whether the body should match the request schema."""
        operations = self.description["paths"][path]
        method = method or next(iter(operations))
        operation = operations[method]
        what = f"{operation['operationId']} {body!r:.200}"
        if body is not None:
            errors = self.violations(body, operation["requestBody"]["content"]["application/json"]["schema"])
            equal(not errors, valid, f"{what} matches the request schema {errors!r:.200}")
        headers = {"Authorization": f"Bearer {key or self.api.key}", **(headers or {})}
        target = path.format(id=message_id, address=message_id, name="news") + query
        response, value = self.request(method.upper(), target, body, headers)
        equal(response.status, status, f"{what} {value}")
        described = operation["responses"].get(str(status))
        check(described, f"{what}: status {status} is not described")
        if "$ref" in described:
            described = self.description["components"]["responses"][described["$ref"].split("/")[-1]]
        equal(self.violations(value, described["content"]["application/json"]["schema"]), [], f"response to {what}")
        for name, header in described.get("headers", {}).items():
            equal(self.violations(json.loads(response.getheader(name, "null")), header["schema"]), [], name)
        self.seen.add((operation["operationId"], str(status)))
        return value

    def send(self, status, message, **options):
        """Sends the message alone and as a batch, and expects the same status for both."""
        self.call(SEND, status, message, **options)
        self.call(BATCH, status, {"messages": [message]}, **options)

    def add_key(self, name, *options):
        added = command(self.node, "key", "add", name, "--sender", "example.com", *options, "--json")
        key = json.loads(added.stdout)["key"]
        until(lambda: self.api.post(SEND, {}, {"Authorization": f"Bearer {key}"})[0] == 400, "the key is known")
        return key


def document():
    """openapi-spec-validator accepts the description"""
    with Stage() as stage:
        errors = OpenAPIV31SpecValidator(Client(stage).description).iter_errors()
        equal([error.message for error in errors], [], "errors")


def schemas():
    """the request schemas and the node accept and reject the same bodies"""
    with Stage() as stage:
        client = Client(stage)
        fields = client.description["components"]["schemas"]["Message"]["properties"]
        equal(set(fields), {*EVERY_FIELD, *TEMPLATE_FIELDS, "raw"}, "the fields of a message")
        text = write_file(stage, "order.txt", "Order {{number}}")
        command(client.node, "template", "add", "order", "--subject", "Order", "--text", text).check_returncode()
        for message in EVERY_FIELD, *VALID:
            client.send(202, message)
        for message in INVALID:
            client.call(SEND, 400, message, valid=False)
        results = client.call(BATCH, 207, {"messages": INVALID}, valid=False)["messages"]
        equal(["error" in result for result in results], [True] * len(INVALID), "results of an invalid batch")
        client.call(BATCH, 200, {"messages": [MESSAGE] * 500, "test": True})
        for batch in {}, {"messages": []}, {"messages": [MESSAGE] * 501}, {"messages": [MESSAGE], "colour": "red"}:
            client.call(BATCH, 400, batch, valid=False)
        client.call(SEND, 202, MESSAGE, headers={"Idempotency-Key": "k" * 256})
        client.call(SEND, 400, MESSAGE, headers={"Idempotency-Key": "k" * 257})


def states(client):
    sent = client.call(SEND, 202, UNTRACKED)
    expected = {"ann@example.net": "delivered", "gone@example.net": "bounced", "busy@example.net": "deferred",
                "eve@example.net": "delivered"}

    def recipients():
        return {row["address"]: row["state"] for row in client.call(STATE, 200, message_id=sent["id"])["recipients"]}

    until(lambda: recipients() == expected, f"the states are {expected}")
    state = client.call(STATE, 200, message_id=sent["id"])
    equal((state["messageId"], sorted(state["labels"])), (sent["messageId"], ["order=42", "paid=true", "shop=north"]),
          "Message-ID and labels")
    client.call(STATE, 401, message_id=sent["id"], key="wrong")
    client.call(STATE, 404, message_id=sent["id"], key=client.add_key("other"))
    client.call(STATE, 404, message_id="unknown")

    client.call(CANCEL, 200, message_id=client.call(SEND, 202, MESSAGE | {"sendAt": in_days(1)})["id"])
    client.call(CANCEL, 401, message_id=sent["id"], key="wrong")
    client.call(CANCEL, 404, message_id="unknown")
    client.call(CANCEL, 422, message_id=sent["id"])


def suppressions(client):
    """Expects the bounce that `states` caused."""
    until(lambda: client.call(SUPPRESSIONS, 200)["suppressions"], "the bounce is listed")
    client.call(SUPPRESSIONS, 401, key="wrong")
    for method in "get", "delete":
        client.call(SUPPRESSION, 401, message_id="gone@example.net", method=method, key="wrong")
        client.call(SUPPRESSION, 404, message_id="ann@example.net", method=method)
        client.call(SUPPRESSION, 200, message_id="gone@example.net", method=method)


def events(client):
    """Expects the results that `states` caused."""
    expected = {"email.accepted", "email.delivered", "email.deferred", "email.bounced"}
    until(lambda: expected <= {event["type"] for event in client.call(EVENTS, 200)["events"]}, "the events are listed")
    client.call(EVENTS, 400, query="?after=nonsense")
    client.call(EVENTS, 401, key="wrong")


def broadcasts(client):
    news, one = "/api/v1/lists/{name}", "/api/v1/broadcasts/{id}"
    contacts = [{"email": "ann@example.net", "attributes": {"orders": 3}}, {"email": "x"},
                {"email": "bob@example.net", "unsubscribed": True}]
    client.call(f"{news}/contacts", 200, {"contacts": contacts}, method="post")
    client.call(f"{news}/segments", 200, {"name": "buyers", "filter": "orders > 0"})
    client.call(f"{news}/title", 200, {"title": "Weekly offers"})
    for path in "/api/v1/lists", news, f"{news}/contacts", f"{news}/preview":
        client.call(path, 200)
    text = write_file(client.node.stage, "issue.txt", "Hello {{name}}")
    command(client.node, "template", "add", "issue", "--subject", "Issue", "--text", text).check_returncode()
    send = {"list": "news", "segment": "buyers", "template": "issue", "templateVersion": 1, "from": "shop@example.com",
            "replyTo": "help@example.com", "tags": ["issue"], "trackOpens": True, "trackClicks": False}
    client.call("/api/v1/broadcasts/test", 200, send | {"to": "eve@example.net"})
    send |= {"sendAt": in_days(1), "expectedContacts": 1, "again": False}
    client.call("/api/v1/broadcasts", 200, send | {"dryRun": True}, method="post")
    identifier = client.call("/api/v1/broadcasts", 200, send, method="post")["id"]
    for path in "/api/v1/broadcasts", one, *(f"{one}/{word}" for word in ("report", "pause", "resume", "cancel")):
        client.call(path, 200, message_id=identifier)
    client.call(f"{one}/recipients", 200, message_id=identifier)
    client.call(f"{news}/segments/remove", 200, {"name": "buyers"})
    client.call(f"{news}/contacts/remove", 200, {"emails": ["ann@example.net"]})
    client.call(f"{news}/remove", 200)


def rejections(client):
    client.send(400, MESSAGE, headers={"Content-Encoding": "br"})
    client.send(401, MESSAGE, key="wrong")
    client.call(SEND, 403, FOREIGN)
    results = client.call(BATCH, 207, {"messages": [FOREIGN, MESSAGE]})["messages"]
    equal(["id" in result for result in results], [False, True], "the order of the results")

    once = {"Idempotency-Key": "once"}
    equal(client.call(SEND, 202, MESSAGE, headers=once), client.call(SEND, 202, MESSAGE, headers=once), "a retry")
    client.send(409, MESSAGE | {"text": "other"}, headers=once)

    client.node.configuration["smtp"]["maximumMessageSize"] = "1MiB"
    client.node.write()
    command(client.node, "reload").check_returncode()
    client.call(SEND, 413, MESSAGE | {"text": "x" * 1_100_000})
    client.send(413, MESSAGE | {"text": "x" * 3_000_000})

    command(client.node, "suppressions", "add", "listed@example.net").check_returncode()
    client.call(SEND, 422, MESSAGE | {"to": "listed@example.net"})
    limited = client.add_key("limited", "--messages-per-hour", "1")
    client.call(SEND, 202, MESSAGE, key=limited)
    client.send(429, MESSAGE, key=limited)


def responses():
    """each operation returns every status that it describes, with a matching body"""
    with Stage() as stage:
        client = Client(stage)
        client.send(200, MESSAGE | {"test": True})
        client.send(202, MESSAGE)
        states(client)
        suppressions(client)
        events(client)
        broadcasts(client)
        rejections(client)
        command(client.node, "drain", "--yes").check_returncode()
        client.send(503, MESSAGE)
        described = {
            (operation["operationId"], status) for methods in client.description["paths"].values()
            for operation in methods.values() for status in operation["responses"] if status != "default"}
        equal(described - client.seen, set(), "described responses that never occurred")


if __name__ == "__main__":
    main(document, schemas, responses)
