#!/usr/bin/env python3
"""Requests that expand enormously cost bounded memory, delay no other key, and can be resumed."""

import base64
import gzip
import http.client
import json
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from types import SimpleNamespace
from urllib.parse import urlencode

from helpers.api_client import API, MESSAGE
from support import Stage, certificate, check, command, equal, free_port, main, submit, until, write_file
from tiers import IS_MEASURING, declare

NEEDS = "optimised"

MIB = 1 << 20
SENDGRID = "/v3/mail/send"


def start(stage):
    """A node whose upstream is down, so that its mail stays in the queue."""
    return API(stage, SimpleNamespace(port=free_port()))


def batch(count, text="hello", **fields):
    people = [{"to": [{"email": f"{number}@example.net"}]} for number in range(count)]
    return {"from": {"email": "shop@example.com"}, "personalizations": people,
            "content": [{"type": "text/plain", "value": text}]} | fields


def check_memory(node):
    if not IS_MEASURING:
        return None
    peak = node.memory("VmHWM") / MIB
    check(peak < 256, f"the node used {peak:.0f} MiB")
    return f"at most {peak:.0f} MiB"


@declare("all", "resources")
def too_large():
    """a request that would expand past a limit is rejected before anything is built"""
    with Stage() as stage:
        api = start(stage)
        bomb = batch(2, "x" * 17_000)
        bomb["personalizations"][1]["substitutions"] = {"x": "y" * 17_000}
        subject = bomb | {"subject": "x" * 900, "content": [{"type": "text/plain", "value": "a"}]}
        named = batch(1, attachments=[{"filename": "ä" * 400_000, "content": "eA=="}])
        # Quoted-printable makes three characters of each of these bytes.
        encoded = batch(2, "x" * 10_000)
        encoded["personalizations"][1]["substitutions"] = {"x": "ä" * 1000}
        for body, word in ((bomb, "maximumMessageSize"), (encoded, "maximumMessageSize"), (subject, "substitutions"),
                           (named, "file name"), (batch(1000, "x" * 3 * MIB), "together")):
            status, text = api.post(SENDGRID, body)
            check(status == 413 and word in text and len(text) < 2000, f"{word}: {status} {text[:300]}")
        with closing(http.client.HTTPConnection("127.0.0.1", api.port, timeout=120)) as connection:
            connection.request("POST", SENDGRID, gzip.compress(json.dumps(batch(1, "\n" * 30 * MIB)).encode()),
                               {"Authorization": f"Bearer {api.key}", "Content-Encoding": "gzip"})
            equal(connection.getresponse().status, 413, "compressed line ends")
        equal(api.node.queued(), 0, "queued messages")
        return check_memory(api.node)


def expect_rejections(api, cases):
    for word, path, body in cases:
        status, text = api.post(path, body)
        check(400 <= status < 500 and word in text, f"{word}: {status} {text[:300]}")
    equal(api.node.queued(), 0, "queued messages")
    return check_memory(api.node)


def substituting(request, substitutions):
    entries = [one | {"substitutions": substitutions} for one in request["personalizations"]]
    return request | {"personalizations": entries}


def mailgun(count, **fields):
    form = {"from": "shop@example.com", "to": [f"{number}@example.net" for number in range(count)]} | fields
    return "/v3/example.com/messages", urlencode(form, doseq=True)


@declare("full", "resources")
def too_costly():
    """a request is rejected if its work grows much faster than its size, even if its messages are small"""
    padded = [{"filename": "a", "content": "eA==" + " " * 9 * MIB}]
    tags = [json.dumps({"filters": {"subscriptiontrack": {"settings": {"enable": 1, "replace": f"[{number}]"}}}})
            for number in range(100)]
    footer = {"subscription_tracking": {"enable": True, "html": "x" * 100_000}}
    with Stage() as stage:
        return expect_rejections(start(stage), [
            ("steps", SENDGRID, substituting(batch(1000, "x" * 100_000), {"x": ""})),
            ("steps", SENDGRID, batch(1000, attachments=padded)),
            ("incomplete placeholders", SENDGRID, substituting(batch(1, "x" * 2 * MIB), {"x" * 255 + "y": ""})),
            ("together", SENDGRID, substituting(batch(1000, sections={":a": "x" * MIB}), {"x" * 200: ""})),
            ("together", SENDGRID, batch(1000, headers={"Content-Type": "x" * 60_000})),
            ("longer than", SENDGRID, batch(1, tracking_settings=footer)),
            ("Reply-To and Subject", *mailgun(5000, text="x", **{"h:To": ["1@example.net"] * 10_000})),
            ("control headers", *mailgun(1, text="x", **{"h:X-Mailgun-Dkim": ["yes"] * 10_000})),
            ("100 names", *mailgun(1, text="x", **{"o:suppress-headers": ["x-a"] * 10_000})),
            ("too many tags", *mailgun(1, text="x", **{"h:X-SMTPAPI": tags})),
        ])


@declare("all", "resources")
def costly_templates():
    """data that a template expands or reads again and again counts against its limits"""
    templates = {
        "plain": "x", "lists": "{{#each a}}{{#equals @root.b 1}}{{/equals}}{{/each}}",
        "names": "{{#each a}}{{#each @root.b}}{{/each}}{{/each}}",
        "path": "{{#each a}}{{" + "./" * 100_000 + "b}}{{/each}}",
        "dates": '{{#each a}}{{#if (formatDate 1 "' + "-" * 256 + '")}}{{/if}}{{/each}}',
    }

    def rendering(name, **data):
        return "/api/v1/messages", {"from": "shop@example.com", "to": "ann@example.net", "template": name, "data": data}

    with Stage() as stage:
        api, many = start(stage), [0] * 20_000
        for name, text in templates.items():
            command(api.node, "template", "add", name, "--text", write_file(stage, name, text)).check_returncode()
        command(api.node, "template", "add", "subject", "--dialect", "sendgrid", "--subject", "<%subject%>" * 5000,
                "--text", write_file(stage, "subject", "x")).check_returncode()
        variables = {"t:variables": json.dumps({"a": ["%recipient.a%"] * 10_000}),
                     "recipient-variables": json.dumps({"0@example.net": {"a": "x" * 500_000}})}
        return expect_rejections(api, [
            ("steps", *rendering("lists", a=many, b=[[]] * 100_000)),
            ("steps", *rendering("names", a=many, b={"x" * MIB: 1})),
            ("steps", *rendering("path", a=many)),
            ("steps", *rendering("dates", a=many)),
            ("values", *rendering("plain", a=[[0] * 20_000] * 300)),
            ("send fewer", *mailgun(1, template="plain", **variables)),
            ("longer than", SENDGRID, batch(1, template_id="subject", subject="x " * 400_000)),
        ])


@declare("full", "resources")
def newsletter():
    """1,000 personalized copies of a 100 kB newsletter are accepted"""
    with Stage() as stage:
        api = start(stage)
        readers = {f"{number}@example.net": {"n": number} for number in range(1000)}
        form = {"from": "shop@example.com", "to": list(readers), "html": "%recipient.n%" + "<p>abcde</p>\n" * 8000,
                "recipient-variables": json.dumps(readers)}
        equal(api.post("/v3/example.com/messages", urlencode(form, doseq=True))[0], 200, "status")
        until(lambda: api.node.queued() == 1000, "all copies are queued")
        return check_memory(api.node)


@declare("full", "resources")
def fairness():
    """another key's mail is accepted while 200 copies of a 1 MiB attachment are"""
    with Stage() as stage, ThreadPoolExecutor(1) as pool:
        api = start(stage)
        key = json.loads(command(api.node, "key", "add", "other", "--sender", "example.com", "--json").stdout)["key"]
        other = {"Authorization": f"Bearer {key}"}
        until(lambda: api.post("/api/v1/messages", {}, other)[0] != 401, "the key is known")
        large = pool.submit(api.post, SENDGRID, batch(200, attachments=[
            {"filename": "a.bin", "content": base64.b64encode(bytes(MIB)).decode()}]))
        until(lambda: api.node.queued() > 0, "the first copy is queued")
        served = 0
        while not large.done():
            equal(api.post("/api/v1/messages", MESSAGE, other)[0], 202, "the other key's status")
            served += 1
        equal(large.result()[0], 202, "the large request's status")
        check(served >= 3, f"only {served} other requests were served meanwhile")
        return check_memory(api.node)


def resumed():
    """after a kill, a retry adds only the missing copies; after a success, the same request sends them again"""
    with Stage() as stage, ThreadPoolExecutor(1) as pool:
        api, request = start(stage), batch(600, "a line of text\n" * 7000)
        first = pool.submit(api.post, SENDGRID, request)
        until(lambda: api.node.queued() > 0, "the first copies are queued")
        api.node.kill()
        api.node.start()
        accepted = until(lambda: max(0, api.node.queued()), "the queue is recovered")
        until(lambda: api.post("/api/v1/messages", {})[0] != 401, "the key is known")
        # On a busy machine the kill can come too late.
        if first.exception():
            equal(api.post(SENDGRID, request)[0], 202, "the retry")
        until(lambda: api.node.queued() == 600, "each copy is queued once")
        equal(api.post(SENDGRID, request)[0], 202, "the same request again")
        until(lambda: api.node.queued() == 1200, "each copy is queued twice")
        return f"killed after {accepted} of 600"


def requests_with_file(content, raw):
    """The path and the body for each API that takes a file in JSON."""
    shop, ann = MESSAGE["from"], MESSAGE["to"]
    ses = {"FromEmailAddress": shop, "Destination": {"ToAddresses": [ann]}}
    simple = {"Subject": {"Data": "a"}, "Body": {"Text": {"Data": "hello"}},
              "Attachments": [{"FileName": "a.pdf", "RawContent": content}]}
    return {
        "Baton": ("/api/v1/messages", MESSAGE | {"attachments": [{"name": "a.pdf", "content": content}]}),
        "SendGrid": (SENDGRID, batch(1, attachments=[{"filename": "a.pdf", "content": content}])),
        "Resend": ("/emails", MESSAGE | {"attachments": [{"filename": "a.pdf", "content": content}]}),
        "Postmark": ("/email", {"From": shop, "To": ann, "TextBody": "hello",
                                "Attachments": [{"Name": "a.pdf", "Content": content}]}),
        "SES": ("/v2/email/outbound-emails", ses | {"Content": {"Simple": simple}}),
        "SES raw": ("/v2/email/outbound-emails", ses | {"Content": {"Raw": {"Data": base64.b64encode(raw).decode()}}}),
    }


@declare("resources")
def attachments():
    """a signed message with a 10 MB file costs at most twice as much CPU time in JSON as over SMTP"""
    with Stage() as stage:
        key = {"domain": "example.com", "selector": "s", "keyFile": certificate(stage)[1]}
        api, file = API(stage, stage.sink(), dkim=[key]), os.urandom(10**7)
        raw = (b"From: shop@example.com\r\nTo: ann@example.net\r\nMIME-Version: 1.0\r\n"
               b"Content-Type: application/pdf\r\nContent-Transfer-Encoding: base64\r\n\r\n"
               + base64.encodebytes(file).replace(b"\n", b"\r\n"))
        senders = {"SMTP": lambda: submit(api.node, raw, sender=MESSAGE["from"])}
        for name, request in requests_with_file(base64.b64encode(file).decode(), raw).items():
            senders[name] = lambda one=request: check(api.post(*one)[0] in (200, 202), f"{one[0]} rejects the file")
        seconds = dict.fromkeys(senders, 0.0)
        for _ in range(8 if IS_MEASURING else 1):
            for name, send in senders.items():
                before = api.node.cpu_seconds() if IS_MEASURING else 0
                send()
                api.node.await_empty()
                seconds[name] += api.node.cpu_seconds() - before if IS_MEASURING else 0
        if not IS_MEASURING:
            return None
        over_smtp = seconds.pop("SMTP")
        ratios = ", ".join(f"{name} {cost / over_smtp:.1f}" for name, cost in seconds.items())
        check(max(seconds.values()) <= 2 * over_smtp, f"times the cost over SMTP: {ratios}")
        return ratios


if __name__ == "__main__":
    main(too_large, too_costly, costly_templates, newsletter, fairness, resumed, attachments)
