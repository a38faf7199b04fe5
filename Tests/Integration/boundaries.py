#!/usr/bin/python3
"""Sizes and counts around every documented limit and internal buffer size, alone and combined, against real nodes.

Each input must be delivered whole or rejected clearly, on the documented side of its limit. The nodes must stay alive.
With BATON_MEASURE (ops/test --resources), their memory and CPU time must also stay in proportion to the input. To test
another limit, add a line to ROWS.

A case is written WAY:ROW=SIZE[,ROW=SIZE...]. The seed decides which cases are drawn, their content, and how they are
cut into chunks or compressed. BATON_SLOW_TESTS (ops/test --all) adds rounds and the largest sizes, and repeats the
cases of a single node on a cluster. Debian's python3 has dkimpy.
"""

import argparse
import base64
import json
import random
import re
import sys
import time
import traceback
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from fnmatch import fnmatch
from itertools import cycle

from helpers.boundary_admin import ADMIN_FIELD_WAYS, ADMIN_WAYS
from helpers.boundary_calls import CALL_WAYS, FEEDBACK, FIELD_WAYS
from helpers.boundary_mail import REQUESTS, WAYS
from helpers.boundary_rig import MESSAGE_SIZE, RANDOM, KiB, MiB, Rejected, Rig
from stage import BATON, Failed, Stage, check, main
from tiers import IS_MEASURING, IS_THOROUGH, SEED, declare

NEEDS = "dkimpy optimised"


@dataclass
class Row:
    name: str
    ways: str
    edges: int | tuple
    build: Callable  # From a size to the arguments of the way.
    accepts: Callable  # From a size to True, False, or None if the manual does not say.
    slow: bool = False
    alone: bool = False  # Not combined with other rows, because its limit counts their bytes too.
    memory: float = 8  # Bytes of memory that a node may use for each byte.


def limit(name, ways, most, build, **options):
    """A documented limit: input is accepted up to `most`, and rejected beyond."""
    return Row(name, ways, (most,), build, lambda size: size <= most, **options)


def buffer(name, ways, edges, build, **options):
    """Internal sizes, which a user must not notice: input is accepted on both sides."""
    return Row(name, ways, edges, build, lambda _: True, **options)


def probe(name, ways, edges, build, **options):
    """Sizes for which the manual promises nothing: input may be accepted or rejected."""
    return Row(name, ways, edges, build, lambda _: None, **options)


def word(size):
    return RANDOM.randbytes(size // 2 + 1).hex()[:size]


def words(size):
    return RANDOM.randbytes(size // 2 + 1).hex(" ", -4)[: size - 1] + "x"


def lines(size):
    """Some start with a dot or end in a space."""
    return base64.encodebytes(RANDOM.randbytes(size)).decode().translate(str.maketrans("+/", " ."))[:size]


def unicode(text):
    """Of the same size in UTF-8, with characters of two to four bytes."""
    wide = text.translate(str.maketrans("abcde0", "жщя€語😀")).encode()[: len(text)].decode(errors="ignore")
    return wide.rstrip(" ") + "x" * (len(text) - len(wide.rstrip(" ").encode()))


def repeated(unit, size):
    return (unit * (size // len(unit) + 1))[:size]


def reply(code, count, width):
    """A reply of `count` lines, each of `width` octets with its CRLF."""
    return "\r\n".join(
        f"{code[:3]}{'-' if n < count else ' '}{code[4:]} {words(width)}"[: width - 2] for n in range(1, count + 1)
    )


def numbered(count, value="v", prefix="n"):
    return {f"{prefix}{n}": value for n in range(count)}


def substituted(variables):
    return {"variables": variables, "text": "".join(f"{{{{{name}}}}}\n" for name in variables)}


def tracked(html="<p>Hello</p>\n", **fields):
    return {"is_tracked": True, "html": html, **fields}


def post(path, body, read=None, undo=None):
    return {"posts": [(path, body)], "read": read, "undo": [(undo, {})] if undo else []}


def template(content=None, **fields):
    body = {"name": "t#", "content": TEMPLATE | (content or {})} | fields
    return post(
        "templates", body, (f"templates/{body['name']}", body["content"]["text"]), f"templates/{body['name']}/remove"
    )


def contacts(count=1, attributes=None):
    items = [{"email": f"c{n}@example.org", "attributes": attributes or {}} for n in range(count)]
    read = (f"lists/l#/contacts?email={items[-1]['email']}", [*(attributes or {}).values(), "@"][0])
    return post("lists/l#/contacts", {"key": "shop", "contacts": items}, read, "lists/l#/remove")


def segments(*filters):
    steps = contacts()
    steps["posts"] += [("lists/l#/segments", {"name": f"s{n}", "filter": text}) for n, text in enumerate(filters)]
    return steps


def owned(count, path, **body):
    """Creates things for a new API key. `{}` stands for the name of each."""
    request = json.dumps([path, body | {"key": "k#"}])
    posts = [json.loads(request.replace("{}", name)) for name in numbered(count)]
    return {
        "posts": [("keys", {"name": "k#", "senders": ["example.org"]}), *posts],
        "undo": [("keys/remove", {"name": "k#"})],
    }


def webhooks(count=1, **fields):
    hook = {"url": "@endpoint", "allowPrivate": True, "users": ["other"]} | fields
    return {
        "posts": [("webhooks", hook | {"name": f"w{n}"}) for n in range(count)],
        "undo": [(f"webhooks/w{n}/remove", {}) for n in range(count)],
    }


def entries(path, count, **fields):
    items = [{"address": f"a{n}.#@example.org", **fields} for n in range(count)]
    last = items[-1]["address"]
    return {"items": count} | post(path, {path: items}, (f"{path}?match={last}", last))


def http(target, body=None, listener="api", **headers):
    return {"listener": listener, "target": target, "body": body and body.encode(), "headers": headers}


def send(extra="", size=0, **headers):
    """A valid request to Baton's API, with more members or padding."""
    body = f'{{"from": "shop@example.com", "to": "ann@example.net", "text": "Hello"{extra}}}'
    return http("/api/v1/messages", body.rjust(size), **headers)


def rendering(source, items, text):
    return {"template": (source, {"a": ["x"] * items}), "text": text}


def header(count, value="v"):
    return {"headers": list(numbered(count, value, "X-").items())}


def refused(count=30, width=90, **fields):
    return {"replies": {"RCPT": reply("550 5.1.1", count, width)}, **fields}


def lengthened(size):
    return lambda value: str(value).rjust(size, "x")


def renumbered(number):
    return lambda value: number if isinstance(value, int) else re.sub(r"\d+", str(number), value, count=1)


TLS = "tls-data tls-bdat"
SMTP = f"data bdat binary login {TLS}"
RESTORED = "restore import"
BROADCASTS = "broadcast test-broadcast"
RAW = "baton-raw ses-raw ses-form-raw mailgun-raw"
REPAIRED = f"data bdat login sendmail {RAW}"
APIS = "baton sendgrid postmark resend ses mailgun"
COMPOSED = f"{APIS} mailgun-form ses-form"
FILES = f"{APIS} resend-numbers resend-buffer"
ALL = f"{SMTP} strict sendmail {RAW} {COMPOSED}"
TRACKED = "data bdat sendmail baton-raw baton sendgrid postmark mailgun"
VARIABLES = "sendgrid mailgun ses"
EVENTS = " ".join(f"{kind}-event" for kind in FEEDBACK)
BUFFERS = tuple(
    size * KiB for size in (4, 8, 16, 32, 48, 64, 128, 192, 256, 512, 1024, 2048, 4096) + (8192, 16384) * IS_THOROUGH
)
SOME = (16 * KiB, 64 * KiB, 256 * KiB, MiB) + (4 * MiB,) * IS_THOROUGH
TEMPLATE = {"dialect": "baton", "subject": "s", "text": "t"}
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
FIELDS = " ".join(FIELD_WAYS)
ADMIN_FIELDS = " ".join(ADMIN_FIELD_WAYS)

# fmt: off
ROWS = [
    # Content, by every way.
    buffer("text", ALL, BUFFERS, lambda n: {"text": lines(n)}),
    buffer("unicode", ALL, SOME, lambda n: {"text": unicode(lines(n))}),
    buffer("html", ALL, SOME, lambda n: {"html": repeated('<p class="a">\\&amp;%41+=</p>\n', n)}),
    buffer("dots", ALL, SOME[:2], lambda n: {"text": repeated(".\n", n)}),
    buffer("blank-lines", ALL, SOME[:2], lambda n: {"text": "\n" * n + "end"}),
    buffer("spaces", f"{REPAIRED} {COMPOSED}", SOME, lambda n: {"text": " " * n + "end"}),
    buffer("file", f"{SMTP} sendmail {RAW} {FILES}", BUFFERS, lambda n: {"files": [("a.bin", RANDOM.randbytes(n))]}),
    buffer("signed", ALL, SOME, lambda n: {"is_signed": True, "text": unicode(lines(n))}),
    buffer("signed-header", REPAIRED, (64 * KiB, 160 * KiB), lambda n: {"is_signed": True, "subject": words(n)}),
    buffer("seven-bit", ALL, SOME,
           lambda n: {"upstream": "seven", "text": unicode(lines(n)), "subject": unicode(words(200))}),
    buffer("seven-bit-header", "data", (998, 60 * KiB), lambda n: {"upstream": "seven", "subject": unicode(words(n))}),
    # smtp.md and configuration.md
    limit("message-size", "data bdat", MESSAGE_SIZE, lambda n: {"size": n}, alone=True, memory=0.5),
    buffer("exact-size", f"{SMTP} strict", BUFFERS, lambda n: {"size": n}, alone=True),
    limit("declared-size", "data", MESSAGE_SIZE, lambda n: {"mail_options": [f"SIZE={n}"]}),
    limit("header-size", "data bdat", 4 * MiB, lambda n: {"header_size": n}, alone=True),
    buffer("header", f"{SMTP} sendmail {RAW}", SOME[:3], lambda n: {"header_size": n}, alone=True),
    limit("strict-line", "strict", 998, lambda n: {"text": word(n)}),
    limit("received", "data bdat sendmail", 99,
          lambda n: {"headers": [("Received", f"by host{hop}") for hop in range(n)]}),
    limit("recipients", "data", 50_000, lambda n: {"recipients": n}, slow=True),
    buffer("some-recipients", f"{SMTP} sendmail {RAW} {COMPOSED}", (32, 1000), lambda n: {"recipients": n}),
    buffer("long-recipients", "data sendmail", (4000,),
           lambda n: {"recipients": n, "address_size": 254, "upstream": "main"}),
    buffer("aliases", "data baton", (20,), lambda n: {"teams": min(n, 20)}, slow=True, alone=True),
    probe("envelope", "data", (15_000, 16_000), lambda n: {"recipients": n, "address_size": 254}, slow=True),
    probe("address", ALL, (254, 2048), lambda n: {"address_size": n, "upstream": "main"}),
    probe("helo", "data", (255, 2048), lambda n: {"helo": word(n)}),
    limit("envelope-id", "data", 100, lambda n: {"mail_options": [f"ENVID={word(n)}"]}),
    probe("original-recipient", "data", (500, 2048),
          lambda n: {"rcpt_options": ["NOTIFY=FAILURE,DELAY", f"ORCPT=rfc822;{word(n - 7)}"]}),
    probe("numeric-parameter", "data", (2**31, 2**63, 2**64),
          lambda n: {"mail_options": [f"{RANDOM.choice(('SIZE', 'HOLDFOR', 'MT-PRIORITY'))}={n}"]}),
    buffer("tagged-clients", "data", (8,),
           lambda n: {"clients": 8, "recipients": 8, "size": 12 * MiB, "labels": {"a": "b"}},
           alone=True, memory=0.1, slow=True),
    # STARTTLS. A record holds up to 16 KiB, and DATA adds three bytes to the message.
    buffer("tls-size", TLS, (16 * KiB - 3, 32 * KiB - 3, 64 * KiB - 3, *BUFFERS[:10]),
           lambda n: {"size": n}, alone=True),
    buffer("tls-record", "tls-data", (1, 3, 2 * KiB, 4 * KiB, 16 * KiB - 1, 16 * KiB, 64 * KiB),
           lambda n: {"write_size": n, "text": lines(min(2000 * n, 600 * KiB))}),
    buffer("tls-commands", TLS, (16 * KiB // 266, 300),
           lambda n: {"recipients": n, "address_size": 254, "upstream": "tls"}),
    buffer("tls-upstream", f"data {TLS} baton", (4 * KiB, 32 * KiB, 512 * KiB, *SOME),
           lambda n: {"upstream": "tls", "text": lines(n)}),
    limit("tls-message-size", TLS, MESSAGE_SIZE, lambda n: {"size": n}, alone=True, memory=0.5, slow=True),
    # Repairs and MIME structure.
    buffer("long-line", f"{REPAIRED} {COMPOSED}", (998, 2048, *SOME), lambda n: {"text": word(n)}),
    buffer("bare-lf", REPAIRED, SOME, lambda n: {"newline": b"\n", "text": lines(n).replace(".", "-")}),
    buffer("nul", REPAIRED, SOME, lambda n: {"text": lines(n).replace("a", "\0")}),
    buffer("unfolded", REPAIRED, (998, 64 * KiB, 160 * KiB), lambda n: {"is_folded": False, "subject": words(n)}),
    buffer("long-word", REPAIRED, (900, 998, 64 * KiB), lambda n: {"subject": unicode(word(n))}),
    buffer("fields", f"{SMTP} sendmail {RAW}", (32, 256, 10_000), header),
    buffer("parts", f"{SMTP} sendmail {RAW}", (32, 1000), lambda n: {"files": list(numbered(n, b"\0file").items())}),
    probe("depth", f"{SMTP} sendmail {RAW}", (32, 200),
          lambda n: {"depth": n, "files": [("a.bin", b"\0file")], "html": ""}),
    probe("message-id", f"{REPAIRED} baton", (255, 900),
          lambda n: {"headers": [("Message-ID", f"<{word(n)}@example.com>")]}),
    # sending.md
    limit("subject", COMPOSED, 64 * KiB, lambda n: {"subject": unicode(words(n))}),
    limit("header-value", APIS, 64 * KiB, lambda n: {"headers": [("X-Long", words(n))]}),
    limit("header-values", APIS, 16, lambda n: header(n, words(62 * KiB)), alone=True),
    probe("header-name", APIS, (70, 998), lambda n: {"headers": [("X" + word(n), "v")]}),
    probe("header-count", APIS, (1000, 20_000), header),
    limit("display-name", COMPOSED, 1024, lambda n: {"name": unicode(words(n))}),
    limit("file-name", APIS, 1024, lambda n: {"files": [(unicode(word(n)), b"file")]}),
    limit("files", FILES, 1000, lambda n: {"files": list(numbered(n, b"file").items())}),
    limit("labels", f"{APIS} data sendmail", 200, lambda n: {"labels": numbered(n)}),
    limit("label-bytes", APIS, 16 * KiB, lambda n: {"labels": {"n": word(n - 1)}}),
    limit("variables", VARIABLES, 1000, lambda n: substituted(numbered(n))),
    limit("variable-name", "sendgrid", 256, lambda n: substituted({word(n - 4): "v"})),
    limit("variable-value", VARIABLES, MiB, lambda n: substituted({"n": words(n)})),
    limit("suppressed-headers", "mailgun", 100,
          lambda n: {"extra": [("o:suppress-headers", ",".join(numbered(n, prefix="x-")))]}),
    limit("repeated-fields", "postmark", 20, lambda n: {"headers": [("Subject", "Hello")] * n}, alone=True),
    limit("control-headers", "baton-raw", 1000, lambda n: {"extra": [("X-Mailgun-Track", "no")] * n}),
    limit("copies", "sendgrid mailgun mailgun-raw", 1000, lambda n: {"is_batch": True, "recipients": n}),
    limit("ses-copies", "ses", 50, lambda n: {"is_batch": True, "recipients": n}),
    limit("batch", "baton postmark", 500, lambda n: {"is_batch": True, "recipients": n}),
    limit("resend-batch", "resend", 100, lambda n: {"is_batch": True, "recipients": n}),
    probe("request-recipients", "baton sendgrid mailgun", (20_000, 50_000, 100_000),
          lambda n: {"recipients": n}, slow=True),
    limit("file-mebibytes", f"{APIS} {RAW}", 17,
          lambda n: {"files": [("a.bin", RANDOM.randbytes(n * MiB))]}, slow=True, alone=True),
    probe("personalized-raw", "mailgun-raw", (16 * MiB,), lambda n: {"is_batch": True, "text": lines(n)}, slow=True),
    limit("idempotency-key", APIS, 256, lambda n: {"key": word(n)}),
    probe("retried-entry", "retry", (1, 99), lambda n: {"entries": n}),
    probe("json-depth", "http", (32, 100_000), lambda n: send(', "data": ' + "[" * n + "]" * n)),
    probe("json-values", "http", (200_000,), lambda n: send(', "tags": ' + json.dumps([""] * n))),
    buffer("json-padding", "http", SOME, lambda n: send(size=n)),
    limit("request-body", "http", MESSAGE_SIZE * 3 // 2 + MiB, lambda n: send(size=n), slow=True),
    probe("form-fields", "http", (20_000,), lambda n: http("/v3/example.com/messages", "o:tag=a&" * n, **FORM)),
    probe("http-header", "http", (16 * KiB, 32 * KiB), lambda n: send(Cookie=word(n))),
    probe("http-path", "http", (512, 16 * KiB, 32 * KiB),
          lambda n: http(f"/api/v1/{RANDOM.choice(('messages', 'suppressions', 'lists'))}/{word(n)}")),
    # tracking.md
    buffer("tracked", TRACKED, (90_000, *SOME), lambda n: tracked(repeated("<p>Hello</p>\n", n - n % 13))),
    buffer("tagged", f"{SMTP} sendmail", SOME, lambda n: {"labels": {"a": "b"}, "text": lines(n)}),
    buffer("link", TRACKED, (2000,), lambda n: tracked(links=[f"https://example.com/{word(n - 20)}"])),
    buffer("links", "data baton", (1000,),
           lambda n: tracked(links=[f"https://example.com/{link}" for link in range(n)])),
    buffer("attributes", TRACKED, (100, 100_000), lambda n: tracked("<p" + " a=b\n" * n + ">")),
    # Not as a composed message: 10,000 copies of its To field would exceed the request's limit of 2 GiB.
    limit("tracked-copies", "baton-raw", 10_000, lambda n: tracked(recipients=n), slow=True, alone=True),
    # Over SMTP, a message for more recipients is relayed untracked.
    buffer("tracked-recipients", "data", (10_000,), lambda n: tracked(recipients=n), slow=True, alone=True),
    limit("list-name", "baton resend data", 100, lambda n: {"list_name": word(n)}),
    probe("tracking-path", "http", (2000, 32 * KiB),
          lambda n: http(f"/{RANDOM.choice('ocu')}/{word(n)}", listener="tracking")),
    # templates.md
    limit("template-size", "admin", 500 * KiB, lambda n: template({"text": word(n - 1)})),
    limit("template-name", "admin", 128, lambda n: template(name=word(n))),
    limit("template-tag", "admin", 128, lambda n: template(tag="t" * n)),
    limit("template-id", "admin", 128, lambda n: template(ids=[word(n)])),
    limit("template-ids", "admin", 10, lambda n: template(ids=list(numbered(n, prefix="i#")))),
    limit("templates", "admin", 2000, lambda n: owned(n, "templates", name="{}", content=TEMPLATE), slow=True),
    limit("template-depth", APIS, 32, lambda n: rendering("{{#if a}}" * n + "x" + "{{/if}}" * n, 1, "x"), alone=True),
    buffer("template-loop", APIS, (1000, 50_000),
           lambda n: rendering("{{#each a}}{{this}}\n{{/each}}", n, "x\n" * n), alone=True),
    limit("template-kibibytes", "baton", 16 * KiB - 1,
          lambda n: rendering("{{#each a}}" + "x" * KiB + "{{/each}}", n, "x" * KiB * n), slow=True, alone=True),
    probe("template-values", "baton", (200_000,), lambda n: rendering("x", n, "x"), alone=True),
    probe("template-steps", "baton ses", (700, 50_000),
          lambda n: rendering("{{#each a}}{{#each ../a}}{{b}}{{/each}}{{/each}}x", n, "x"), alone=True),
    # lists.md
    limit("contacts", "admin", 5000, contacts),
    limit("contact-attributes", "admin", 100, lambda n: contacts(attributes=numbered(n))),
    limit("contact-bytes", "admin", 16 * KiB, lambda n: contacts(attributes={"a": word(n - 1)})),
    limit("attribute-name", "admin", 64, lambda n: contacts(attributes={"a" * n: "v"})),
    limit("lists", "admin", 100, lambda n: owned(n, "lists/{}/contacts", contacts=[{"email": "a@example.org"}])),
    limit("segments", "admin", 100, lambda n: segments(*["email exists"] * n)),
    limit("filter", "admin", 4096, lambda n: segments(f'email = "{word(n - 10)}"')),
    limit("filter-depth", "admin", 32, lambda n: segments("(" * (n - 1) + "email exists" + ")" * (n - 1))),
    limit("unfinished-broadcasts", "broadcast", 50, lambda n: {"count": n, "hours": 24}, slow=True),
    limit("broadcast-hours", "broadcast", 90 * 24, lambda n: {"hours": n}),
    buffer("audience", "broadcast", (100, 500) + (10_000,) * IS_THOROUGH, lambda n: {"contacts": n}),
    buffer("broadcast-text", BROADCASTS, (64 * KiB, 256 * KiB), lambda n: {"contacts": 5, "text": lines(n)}),
    limit("broadcast-name", BROADCASTS, 1024, lambda n: {"name": unicode(words(n))}),
    limit("test-broadcast-tags", "test-broadcast", 200, lambda n: {"tags": list(numbered(n))}),
    limit("broadcast-tags", "broadcast", 199, lambda n: {"tags": list(numbered(n))}),
    probe("broadcast-reply-to", BROADCASTS, (100, 10_000),
          lambda n: {"replyTo": [f"a{i}@example.com" for i in range(n)]}),
    probe("test-recipients", "test-broadcast", (10, 1000), lambda n: {"contacts": n}),
    # webhooks.md
    limit("webhooks", "admin", 100, lambda n: webhooks(n - 1), slow=True),
    limit("webhook-users", "admin", 20, lambda n: webhooks(users=list(numbered(n)))),
    limit("webhook-batch", "admin", 1000, lambda n: webhooks(batch=n)),
    limit("webhook-concurrency", "admin", 256, lambda n: webhooks(concurrency=n)),
    probe("webhook-url", "admin", (970, MiB), lambda n: webhooks(url=f"@endpoint/{word(n)}")),
    limit("feed-page", "http", 1000, lambda n: http(f"/api/v1/events?limit={n}")),
    # http.md and commands.md
    limit("admin-body", "http", 4 * MiB, lambda n: http("/api/v1/upstreams/spare/reset", "{}".rjust(n), "remote")),
    limit("socket-body", "admin", 4 * MiB + MESSAGE_SIZE * 3 // 2,
          lambda n: post("upstreams/spare/reset", b"{}".rjust(n)), slow=True),
    limit("reason", "admin", 1000, lambda n: post("upstreams/spare/reset", {"reason": word(n)})),
    limit("operator", "admin", 255, lambda n: post("upstreams/spare/reset", {"by": word(n)})),
    limit("parameter", "admin", 4096, lambda n: post(f"suppressions?match={word(n)}", None)),
    limit("queue-filter", "admin", 1000, lambda n: post(f"queue?to={word(n)}", None)),
    limit("subject-search", "admin", 500, lambda n: post(f"mail?subject={words(n).replace(' ', '+')}", None)),
    probe("admin-values", "admin", (300_000,), lambda n: post("queue/actions", {"verb": "retry", "ids": [1] * n})),
    limit("suppressions", "admin", 10_000, lambda n: entries("suppressions", n)),
    limit("unsubscribes", "admin", 5000, lambda n: entries("unsubscribes", n, user="shop", list="l#")),
    probe("senders", "admin", (200, 10_000),
          lambda n: post("users", {"name": "u#", "senders": [f"n{index}.org" for index in range(n)]})),
    probe("queue-ids", "admin", (1000, 100_000 if IS_THOROUGH else 10_000),
          lambda n: {"items": n} | post("queue/actions", {"verb": "retry", "ids": [f"{id:026}" for id in range(n)]})),
    buffer("domains", "domains", (32,), lambda n: {"count": n}, slow=True),
    probe("domain-name", "domains", (225,) + (253,) * IS_THOROUGH, lambda n: {"size": n}),
    probe("selector", "domains", (63, 200), lambda n: {"selector": word(n)}, slow=True),
    probe("domain-field", "post-domains", (4096, MiB), lambda n: {"change": lengthened(n)}, slow=True),
    probe("rotation-field", "post-domains/rotate", (4096, MiB), lambda n: {"change": lengthened(n)}, slow=True),
    buffer("restored-text", RESTORED, SOME, lambda n: {"text": unicode(lines(n))}),
    limit("restored-size", RESTORED, MESSAGE_SIZE, lambda n: {"size": n}, alone=True, slow=True),
    buffer("some-restored-recipients", RESTORED, (32, 1000), lambda n: {"recipients": n}),
    limit("restored-recipients", "restore", 50_000, lambda n: {"recipients": n}, slow=True),
    limit("restored-address", "restore", 1000, lambda n: {"address_size": n, "is_bounced": True}, alone=True),
    limit("restored-user", "restore", 255, lambda n: {"user": word(n)}),
    limit("imported-id", "import", 255, lambda n: {"key": word(n)}),
    probe("restored-messages", "restore", (1000,), lambda n: {"recipients": n, "is_batch": True}, alone=True),
    buffer("restored-audit", "audit-part", (250 * KiB, MiB), lambda n: {"reasons": [words(1000)] * (n // 1200)}),
    probe("field-size", f"{FIELDS} {ADMIN_FIELDS}", (400, 4096, 64 * KiB, MiB), lambda n: {"change": lengthened(n)}),
    probe("field-number", f"{FIELDS} {ADMIN_FIELDS * IS_THOROUGH}", (0, 2**31, 2**63 - 1, -(2**63), 2**64),
          lambda n: {"change": renumbered(n)}),
    # What upstreams reply and report.
    buffer("reply-line", "data", (512, 2048, 4096, 64 * KiB),
           lambda n: {"replies": {"RCPT": reply("250 2.1.5", 1, n)}}),
    buffer("reply-lines", "data", (128,), lambda n: {"replies": {"RCPT": reply("250 2.1.5", n, 500)}}),
    buffer("final-reply", "data baton", (512, 2048, 4000),
           lambda n: {"replies": {".": reply("250 2.0.0 queued as", 1, min(n, 4096))}}),
    buffer("deferral", "data", (2048,), lambda n: {"replies": {"RCPT": reply("450 4.2.1", 20, min(n, 4096))}}),
    buffer("rejection", "data baton", (1024, 2048, 64 * KiB), lambda n: refused(n // 1000 + 1, n // (n // 1000 + 1))),
    buffer("rejected-recipients", "data baton", (100, 1000), lambda n: refused(recipients=n)),
    buffer("returned", "data bdat", (32 * KiB, 256 * KiB, MiB),
           lambda n: refused(mail_options=["RET=FULL"], text=repeated("Отчёт" * 8 + "\n", n // 2), recipients=50)),
    buffer("returned-header", "data", (32 * KiB, MiB), lambda n: refused(subject=unicode(words(n)))),
    limit("event-body", EVENTS, MiB, lambda n: {"size": n}),
    limit("events", "plain-event", 10_000, lambda n: {"events": n}),
    limit("ses-events", "ses-event", 10_000, lambda n: {"events": n}),
    limit("sendgrid-events", "sendgrid-event", 10_000, lambda n: {"events": n}),
    limit("event-depth", EVENTS, 32, lambda n: {"depth": n}),
    buffer("event-reason", EVENTS, (1024, 8 * KiB, 256 * KiB), lambda n: {"reason": "550 5.1.1 " + unicode(words(n))}),
    buffer("report-text", "report", (4096, 64 * KiB, 512 * KiB),
           lambda n: {"text": unicode(lines(n)), "is_plain": RANDOM.random() < 0.5}),
    probe("report-size", "report", (MiB, 4 * MiB), lambda n: {"text": lines(n)}),
    buffer("report-diagnostic", "report", (1024, 2048, 64 * KiB), lambda n: {"diagnostic": "550 5.1.1 " + words(n)}),
    buffer("report-recipients", "report", (1000,), lambda n: {"others": n}),
    buffer("report-parts", "report", (32, 10_000), lambda n: {"parts": n}),
    buffer("report-depth", "report", (4, 1000), lambda n: {"depth": n}),
    buffer("report-fields", "report", (256, 10_000), lambda n: {"fields": n}),
]
# fmt: on
ROW = {row.name: row for row in ROWS}

# Cases that once failed, and that run with every seed.
REGRESSIONS = [
    "resend-numbers:file=1100000",
    "resend-buffer:file=1100000",
    "data:returned=261000",
    "retry:retried-entry=1",
    "data:recipients=50000",
    "baton:rejected-recipients=1001",
    "hold-queued:field-size=1100000",
    "post-queue/import:field-size=1100000",
    "restore-messages:field-size=65754",
    "data:tagged-clients=8",
    "data:tracked=100,bare-lf=100",
    "data:tracked=100,fields=300",
    "binary:depth=33",
    "data:signed=1000,depth=33",
    "sendmail:long-line=2000,depth=33",
    "bdat:seven-bit=1000,depth=33",
]


def near(draw, edge):
    """Mostly a little below the edge, because Baton's own header fields and framing count towards its buffers."""
    spread = min(abs(edge) // 4, draw.choice((3, 100, 1500)))
    return edge + draw.randint(-spread, spread // 3)


def single_cases(draw, row):
    """Both sides of each limit, and a size near each other edge. Only thorough runs send each message every way."""
    is_limit = row.accepts(row.edges[0] + 1) is False
    sizes = (
        [row.edges[0], row.edges[0] + 1]
        if is_limit
        else [draw.choice((edge, edge + 1, near(draw, edge))) for edge in row.edges]
    )
    ways = row.ways.split()
    draw.shuffle(ways)
    draw.shuffle(sizes)
    count = len(ways) if IS_THOROUGH or ways[0] not in WAYS else min(len(ways), 6)
    pairs = zip(range(max(count, len(sizes))), cycle(ways), cycle(sizes))
    return [f"{way}:{row.name}={size}" for _, way, size in pairs]


def combined_case(draw):
    """Two to four rows that change different parts of one message."""
    way, count = draw.choice(list(WAYS)), draw.randint(2, 4)
    rows = [row for row in ROWS if way in row.ways.split() and not row.alone and not row.slow]
    terms, fields = {}, {}
    for row in draw.sample(rows, len(rows)):
        size = near(draw, draw.choice(row.edges))
        if len(terms) < count and size <= MiB + 1500 and not fields.keys() & (more := row.build(size)).keys():
            copies = (fields | more).get("recipients", 1)
            if copies <= 5000 and copies * len(repr(fields | more)) <= 16 * MiB:
                terms[row.name], fields = size, fields | more
    return f"{way}:{','.join(f'{name}={size}' for name, size in terms.items())}"


def test_of(case):
    way = case.partition(":")[0]
    if "," in case:
        return combinations
    if way in WAYS:
        return api_mail if way in REQUESTS else other_mail
    return request_fields if way in FIELD_WAYS | ADMIN_FIELD_WAYS else requests


def plan(seed, rounds):
    """Returns (test, nodes, case). A cluster is slower, so it gets the single cases only in a thorough run."""
    draw, singles, combined = random.Random(seed), [], []
    RANDOM.seed(seed)
    for _ in range(rounds):
        singles += [case for row in ROWS if IS_THOROUGH or not row.slow for case in single_cases(draw, row)]
        combined += [combined_case(draw) for _ in range(40)]
    return (
        [(test_of(case), 1, case) for case in singles]
        + [(combinations, 3, case) for case in REGRESSIONS + combined]
        + [(test_of(case), 3, case) for case in singles[: len(singles) // rounds] if IS_THOROUGH]
    )


def run(rig, seed, case):
    """Returns what happened."""
    RANDOM.seed(f"{seed} {case}")
    way, _, terms = case.partition(":")
    sizes = [(ROW[name], int(size)) for name, size in (term.split("=") for term in terms.split(","))]
    fields = {key: value for row, size in sizes for key, value in row.build(size).items()}
    verdicts = [row.accepts(size) for row, size in sizes]
    with rig.case(min(row.memory for row, _ in sizes)):
        try:
            (WAYS | CALL_WAYS | ADMIN_WAYS)[way](rig, **fields)
        except Rejected as rejection:
            check(not all(verdicts), f"rejected within the limits: {rejection!s:.300}")
            outcome = f"rejected with {str(rejection)!r:.150}"
        else:
            check(False not in verdicts, "accepted beyond the limit")
            outcome = "accepted"
    return f"{outcome}; {rig.cost}"


def explain(rig, failure):
    """A node's death is the cause of whatever the client saw."""
    with suppress(Exception):
        rig.node.process.wait(0.5)
    try:
        rig.check_alive()
    except Failed as death:
        return "; ".join([str(death), *getattr(failure, "__notes__", [])])
    if isinstance(failure, Failed):
        return "; ".join([str(failure), *getattr(failure, "__notes__", [])])
    return "".join(traceback.format_exception(failure, limit=-3))[-1500:]


def run_all(cases, nodes):
    """Returns the number of failures."""
    failures, rig = 0, None
    # An erasure rewrites what earlier cases have stored, so its cost depends on its input only while that is little.
    cases = sorted(cases, key=lambda case: not re.search("erase|erasure", case))
    with ExitStack() as stack:
        for index, case in enumerate(cases):
            rig = rig or Rig(stack.enter_context(Stage()), nodes, OPTIONS.slowdown)
            try:
                start = time.monotonic()
                outcome = run(rig, OPTIONS.seed, case)
                if index == len(cases) - 1:
                    rig.await_readers()
                if OPTIONS.verbose:
                    print(f"      {time.monotonic() - start:5.2f} s {case}: {outcome}", flush=True)
            except Exception as failure:  # Whatever a case raises is its result; the others still run.
                failures += 1
                print(f"FAIL  {case}: {explain(rig, failure)}")
                program = f"{'BATON_MEASURE=1 ' * IS_MEASURING}BATON_BINARY={BATON} {sys.argv[0]}"
                print(f"      again: {program} --seed {OPTIONS.seed} --nodes {nodes} {case}", flush=True)
                rig.node.stage.keep_logs()
                if len(cases) == 1:
                    print(rig.node.stage.ends_of_logs(), end="")
                for node in rig.nodes:
                    for line in re.findall(r"(?m)^.*(?:ownership-lost|peer-down|peer-lost|disk-).*", node.log())[-5:]:
                        print(f"      {line:.250}")
                if not rig.recover():
                    stack.close()
                    rig = None
    return failures


def run_cases_of(test):
    groups = CASES[test]
    failures = sum(run_all(cases, nodes) for nodes, cases in groups.items())
    count = sum(map(len, groups.values()))
    check(not failures, f"{failures} of {count} cases failed")
    return f"{count} cases, seed {OPTIONS.seed}"


@declare("all", "resources", minutes=30)
def api_mail():
    """Mail through the sending APIs is delivered whole or rejected clearly"""
    return run_cases_of(api_mail)


@declare("all", "resources", minutes=30)
def other_mail():
    """Mail by SMTP, sendmail, restore and import is delivered whole or rejected clearly"""
    return run_cases_of(other_mail)


@declare("all", "resources", minutes=30)
def requests():
    """Admin requests, broadcasts and upstreams' reports succeed or are rejected clearly"""
    return run_cases_of(requests)


@declare("all", "resources", minutes=30)
def request_fields():
    """A request with one long or extreme field succeeds or is rejected clearly"""
    return run_cases_of(request_fields)


@declare("resources", minutes=30)
def combinations():
    """Input near several limits at once, or that once failed, is delivered whole or rejected clearly"""
    return run_cases_of(combinations)


def read_arguments():
    """Returns the options, and the chosen cases by test and number of nodes."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("cases", nargs="*", help="tests, cases, or patterns such as 'resend*' and '*:file=*'")
    parser.add_argument("--seed", type=int, default=SEED)
    parser.add_argument("--rounds", type=int, default=2 if IS_THOROUGH else 1)
    parser.add_argument("--part", default="1/1", metavar="I/N", help="runs every Nth case, from the Ith")
    parser.add_argument("--nodes", type=int, default=1, help="for the cases that are named in full")
    parser.add_argument("--slowdown", type=int, default=1, help="multiplies the bounds on time; 30 suits a debug build")
    parser.add_argument("--verbose", action="store_true", help="prints each case with its result and cost")
    options = parser.parse_args()
    words = options.cases or ["*"]
    named = [word for word in words if ":" in word and "*" not in word]
    chosen = [(test_of(case), options.nodes, case) for case in named]
    if patterns := set(words) - set(named):
        chosen += [
            (test, nodes, case)
            for test, nodes, case in plan(options.seed, options.rounds)
            if test.__name__ in patterns or any(fnmatch(case, pattern) for pattern in patterns)
        ]
    first, step = map(int, options.part.split("/"))
    cases = {}
    for test, nodes, case in chosen[first - 1 :: step]:
        cases.setdefault(test, {}).setdefault(nodes, []).append(case)
    if not cases:
        parser.error("no case matches")
    return options, cases


if __name__ == "__main__":
    OPTIONS, CASES = read_arguments()
    sys.argv[1:] = [test.__name__ for test in CASES]
    main(api_mail, other_mail, requests, request_fields, combinations)
