#!/usr/bin/env python3
"""Extreme input to the admin API, commands and feedback gets a result or a clear error, and stops no node."""

import base64
import contextlib
import http.client
import itertools
import json
import re
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import quote

from helpers.complaints import enable_feedback
from helpers.service import Endpoint, Service
from support import BATON, ROOT, Stage, Upstream, check, command, connect, equal, free_port, main, until, write_file
from tiers import IS_THOROUGH, declare

NEEDS = "optimised"

# Large input must not cost a node its journals on a busy machine.
LEASE = "30s"
HUGE = "x" * 1_100_000
ONE_CHARACTER = "e" + "\u0301" * 600_000
INTEGERS = [0, -1, 2**31, 2**32, 2**63 - 1, -(2**63), 2**64 - 1]
TIMES = ["0s", "8999999999s", "9" * 400 + "d", "0000-01-01", "9999-12-31T23:59:60.999Z", "7" + "Z" * 25]
QUERY_VALUES = [
    *map(str, INTEGERS),
    *TIMES,
    "",
    "8999999999999999999",
    "%" * 9000,
    "\x01" * 4096,
    "a " * 250,
    "a " * 500,
    "@",
]
TEXT_TIMES = TIMES if IS_THOROUGH else [TIMES[1], TIMES[4]]
TEXTS = [*TEXT_TIMES, "", HUGE, ONE_CHARACTER, "\x01" * 1000, "a\r\nb@example.net", "a@" + "é" * 100_000]
HELD = "2100-01-01T00:00:00Z"
CONTENT = base64.b64encode(b"From: app@example.com\r\nSubject: x\r\n\r\nx\r\n").decode()
FILTER = "to from user client provider messageId upstream state olderThan uncertain"

# The parameters of each route, with the valid ones that it needs. Every other route gets only `limit` and `scope`.
QUERIES = {
    "events": ("after", ""),
    "sending": ("domain", ""),
    "upstreams/explain": ("to from user client size header", "to=ann@example.net"),
    "upstreams/{name}/trust": ("at", ""),
    "queue": (f"{FILTER} id after", ""),
    "queue/summary": (f"{FILTER} by", ""),
    "mail": ("to from subject messageId queueId user upstream state reply complained late since until id", ""),
    "report": ("by since until provider upstream user tag compare fill nodes counters", "by=hour&compare=1"),
    "history": ("since until", "since=0000-01-01T00:00:00Z&until=9999-01-01T00:00:00Z"),
    "audit": ("since before by text", ""),
    "suppressions": ("match cause olderThan after count", ""),
    "templates/{name}": ("key version", ""),
    "lists": ("key", ""),
    "lists/{name}/contacts": ("key email after", ""),
    "lists/{name}/preview": ("key segment", ""),
    "broadcasts": ("key before", ""),
    "unsubscribes": ("user list match after", ""),
}


def call(node, method, path, body=None):
    """Returns the status and the body, as JSON if it is JSON."""
    with contextlib.closing(http.client.HTTPConnection("node")) as connection:
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(120)
        connection.sock.connect(f"{node.data}/admin.sock")
        text = body if body is None or isinstance(body, str) else json.dumps(body, ensure_ascii=False)
        connection.request(method, f"/api/v1/{path}", text and text.encode())
        response = connection.getresponse()
        is_json = response.getheader("Content-Type") == "application/json"
        return response.status, json.load(response) if is_json else response.read()


def ok(node, path, body=None):
    status, answer = call(node, "GET" if body is None else "POST", path, body)
    equal(status, 200, f"{path}: {answer}")
    return answer


def rejected(node, path, body, *words):
    status, answer = call(node, "GET" if body is None else "POST", path, body)
    check(400 <= status < 500 and all(word in answer["error"] for word in words), f"{path}: {status} {answer!r:.400}")


def audited_reasons(node):
    return [entry["reason"] for entry in ok(node, "audit?scope=local")["entries"]]


def check_running(nodes):
    for node in nodes:
        check(node.process.poll() is None, f"{node.name} ended with {node.process.returncode}")


def start_cluster(stage):
    return stage.cluster([Upstream(stage).port], lease=LEASE).start(120).nodes


def routes(method):
    """Read from the route table, so that a new route is tested too."""
    files = ("Management/Admin/AdminRoutes.swift", "Campaigns/CampaignRoutes.swift")
    table = "".join(Path(ROOT, "Sources/Service", file).read_text() for file in files)
    endpoints = "".join(path.read_text() for path in Path(ROOT, "Sources/Service").rglob("*Endpoints.swift"))
    paths = dict(re.findall(rf'let (\w+) = [^=(]+\.{method}\(\s*"([^"]+)"', endpoints))
    return [paths[name] for name in re.findall(r"Endpoints\.(\w+)", table) if name in paths]


def held_message(node, recipients=("ann@example.net",), name="1"):
    body = {"id": name, "sender": "app@example.com", "recipients": recipients, "content": CONTENT, "hold": "a test"}
    return ok(node, "queue/import", body)["id"]


def variants(value):
    """Yields copies of a JSON value in which one part is extreme, with the path to that part."""
    if isinstance(value, dict):
        for key, part in value.items():
            yield from ((f"{key}.{path}", {**value, key: changed}) for path, changed in variants(part))
    elif isinstance(value, list):
        yield from (("[]", changed) for changed in ([], value[:1] * 10_001))
        for index, part in enumerate(value):
            for path, changed in variants(part):
                yield f"{index}.{path}", [*value[:index], changed, *value[index + 1 :]]
    elif isinstance(value, str):
        yield from ((f"{text!r:.20}", text) for text in TEXTS)
    elif not isinstance(value, bool):
        yield from ((str(number), number) for number in INTEGERS)


class Fixture:
    """Three nodes with one of everything that a route can name."""

    def __init__(self, stage):
        service = Service(stage, 3, lease=LEASE, dns={"servers": [f"127.0.0.1:{free_port()}"]}).start()
        self.nodes, self.node = service.nodes, service.node
        self.url = Endpoint(stage).url
        self.message = held_message(self.nodes[1])
        content = {"dialect": "baton", "subject": "news", "text": "hello"}
        ok(self.node, "templates", {"name": "may", "content": content})
        ok(self.node, "lists/news/contacts", {"contacts": [{"email": "ann@example.net", "attributes": {"a": "1"}}]})
        ok(self.node, "webhooks", {"name": "hook", "url": self.url, "allowPrivate": True})
        ok(self.node, "domains", {"name": "example.com"})
        ok(self.node, "suppressions", {"suppressions": [{"address": "old@example.net"}]})
        self.manifest = ok(self.node, "backup", {})["manifest"]
        ok(self.node, "restore", {"manifest": self.manifest, "merge": True})
        tomorrow = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 86400))
        self.draft = {"list": "news", "template": "may", "from": "shop@example.com", "sendAt": tomorrow}
        self.names = {
            "nodes": "c",
            "upstreams": "up1",
            "queue": self.message,
            "trace": self.message,
            "templates": "may",
            "lists": "news",
            "webhooks": "hook",
            "domains": "example.com",
            "suppressions": "old@example.net",
            "backup": "overview",
            "broadcasts": "1",
        }

    def path(self, route, name=None):
        return re.sub("{.*}", lambda _: name or self.names.get(route.split("/")[0], self.message), route)

    def send(self, method, requests):
        """Takes (description, path, body). A 5xx status or an error of unbounded length is a failure."""

        def attempt(request):
            what, path, body = request
            try:
                status, answer = call(self.node, method, path, body)
            except (OSError, http.client.HTTPException) as error:
                return f"{what}: {error!r}"
            # 502 and 503 too: with all nodes up, they mean that the input did not reach a peer.
            if status >= 500 or status >= 400 and len(answer["error"].encode()) > 2100:
                return f"{what}: {status} {answer!r:.200}"
            return None

        with ThreadPoolExecutor(8) as pool:
            results = list(pool.map(attempt, requests))
        failures = [result for result in results if result]
        check(not failures, f"{len(failures)} of {len(results)} requests failed: " + "\n      ".join(failures[:10]))
        check_running(self.nodes)
        return len(results)

    def check_healthy(self):
        for node in self.nodes:
            check("database-failed" not in node.problems(), f"{node.name}: {node.problems().get('database-failed')}")


@declare("all")
def queries():
    """every GET route answers extreme parameters"""
    with Stage() as stage:
        fixture = Fixture(stage)
        table = {route: QUERIES.get(route, ("", "")) for route in routes("get")}
        check(set(QUERIES) <= set(table), f"not routes: {set(QUERIES) - set(table)}")
        pages = {
            "records": "after node",
            "store": "after",
            "queue": "after through",
            "messages": "ids",
            "erasures": "after",
            "audited-messages": "after",
            "segments": "day",
            "totals": "day journals",
            "rows": "day journals after",
        }
        day = int(time.time()) // 86400
        valid = f"node=b&day={day}&journals={fixture.message}&through={fixture.message}&after={fixture.message}"
        table |= {f"backup/{part}": (names, valid) for part, names in pages.items()}
        table["backup/rows"] = (pages["rows"], f"day={day}&journals={fixture.message}&after=-1")
        requests = []
        for route, (names, needed) in table.items():
            for name, value in itertools.product([*names.split(), "limit"], QUERY_VALUES if names else ["-1"]):
                others = [pair for pair in needed.split("&") if pair and not pair.startswith(f"{name}=")]
                query = "&".join([*others, f"{name}={quote(value)}"])
                requests.append((f"{route}?{name}={value!r:.20}", f"{fixture.path(route)}?{query}", None))
            for value in filter(None, QUERY_VALUES) if "{" in route else []:
                requests.append((f"{route} {value!r:.20}", f"{fixture.path(route, quote(value))}?{needed}", None))
        count = fixture.send("GET", requests)
        fixture.check_healthy()
        return f"{count} requests"


@declare("all")
def bodies():
    """every POST route answers extreme fields"""
    with Stage() as stage:
        fixture = Fixture(stage)
        message, backup, ann = fixture.message, fixture.manifest["id"], "ann@example.net"
        rule = {"mail": "user", "value": "shop2", "action": "hold", "provider": "google", "until": "1d"}
        limits = {"name": "UNIQUE", "senders": ["example.com"], "messagesPerHour": 1, "recipientsPerHour": 1}
        content = {"dialect": "baton", "subject": "s", "text": "t", "html": "h", "defaults": "{}"}
        unsubscribe = {"address": ann, "user": "shop", "list": "other", "at": "2026-01-01"}
        suppression = {
            "address": "new@example.net",
            "reason": "r",
            "cause": "hand",
            "until": "1d",
            "upstream": "u",
            "at": HELD,
        }
        restored = {
            "id": "NEW-ID",
            "sender": "app@example.com",
            "user": "u",
            "wasHeld": True,
            "priority": 1,
            "sendAt": 1,
            "tls": 2,
            "returned": 1,
            "envelopeId": "eA==",
            "recipients": [{"address": ann, "notify": 1}],
            "content": CONTENT,
        }
        draft = {
            **fixture.draft,
            "key": "shop",
            "segment": "a = 1",
            "templateVersion": "1",
            "replyTo": [ann],
            "tags": ["t"],
        }
        examples = {
            "salvage": {"lost": [{"node": "b", "disk": message}]},
            "cluster/finalize": {"version": 4},
            "queue/actions": {"verb": "hold", "ids": [message], "upstream": "up1", "by": "me", "reason": "r"},
            "queue/exact-actions": {
                "verb": "hold",
                "filter": {"to": ann, "user": "", "olderThan": "0s", "state": "held"},
            },
            "queue/import": {
                "id": "UNIQUE",
                "sender": "app@example.com",
                "recipients": [ann],
                "user": "u",
                "content": CONTENT,
                "hold": "h",
            },
            "mail/erase": {"address": "UNIQUE@example.org"},
            "rules": {**rule, "by": "me", "reason": "r"},
            "rules/remove": rule,
            "reputation/hold": {"user": "none", "to": ann},
            "reputation/release": {"client": "192.0.2.1", "broadcast": message},
            "alerts": {"name": "UNIQUE", "from": ann, "to": [ann], "severity": "degraded"},
            "bans/lift": {"addresses": ["192.0.2.1"]},
            "suppressions": {"suppressions": [suppression], "until": "1d"},
            "suppressions/remove": {"suppressions": [{"address": "new@example.net"}]},
            "keys": {**limits, "priority": "low", "key": "a-long-key-for-UNIQUE", "accessKeyId": "UNIQUE"},
            "keys/remove": {"name": "none"},
            "users": {**limits, "maximumMessageSize": 2000, "password": "secret"},
            "users/remove": {"name": "none"},
            "keys/rotate": {"name": "shop", "finish": True, "keep": "0"},
            "domains": {"name": "UNIQUE.example.com", "selector": "s", "key": "not a key"},
            "domains/{name}/rotate": {"selector": "s"},
            "templates": {"name": "UNIQUE", "key": "shop", "ids": ["id-UNIQUE"], "tag": "t", "content": content},
            "templates/preview": {"name": "may", "key": "shop", "version": "1", "data": "{}"},
            "templates/{name}/remove": {"key": "shop"},
            "lists/{name}/remove": {"key": "other"},
            "lists/{name}/contacts": {
                "key": "shop",
                "contacts": [{"email": ann, "attributes": {"b": "1"}, "unsubscribed": "false"}],
            },
            "lists/{name}/contacts/remove": {"emails": ["bob@example.net"]},
            "lists/{name}/title": {"key": "shop", "title": "News"},
            "lists/{name}/segments": {"name": "s", "filter": "a = 1"},
            "lists/{name}/segments/remove": {"name": "s"},
            "broadcasts": {**draft, "again": True, "expectedContacts": 1},
            "broadcasts/test": {**draft, "to": [ann]},
            "webhooks": {
                "name": "hook",
                "replace": True,
                "allowPrivate": True,
                "url": fixture.url,
                "format": "standard",
                "users": ["shop"],
                "events": ["bounced"],
                "batch": 1,
                "concurrency": 1,
            },
            "webhooks/{name}/test": {"event": "bounced"},
            "webhooks/{name}/replay": {"since": "1d", "until": "0s"},
            "unsubscribes": {"unsubscribes": [unsubscribe]},
            "unsubscribes/remove": {"unsubscribes": [unsubscribe]},
            "restore": {"manifest": fixture.manifest, "merge": True},
            "restore/parts": {"backup": backup, "kind": "messages", "day": 1, "body": "", "messages": [restored]},
        }
        table = routes("post")
        check(set(examples) <= set(table), f"not routes: {set(examples) - set(table)}")
        numbers, count = itertools.count(), 0
        for route in table:
            rejected(
                fixture.node, fixture.path(route), {**examples.get(route, {}), "reason": HUGE}, "reason", "1000 bytes"
            )
            rejected(fixture.node, fixture.path(route), {**examples.get(route, {}), "by": HUGE}, "by", "255 bytes")
            requests = [
                (f"{route} {value!r:.20}", fixture.path(route, quote(value)), {}) for value in TIMES if "{" in route
            ]
            for what, body in variants(examples.get(route, {})):
                number = next(numbers)
                text = json.dumps(body, ensure_ascii=False).replace("UNIQUE", f"n{number}")
                requests.append(
                    (f"{route} {what}", fixture.path(route), text.replace("NEW-ID", f"{message[:20]}{number:06}"))
                )
            count += fixture.send("POST", requests)
        rejected(fixture.node, "rules", "[" + "0," * 1_000_000 + "0]", "300000 JSON values")
        fixture.check_healthy()
        for path in (
            "status",
            "queue?limit=10000",
            "audit?limit=10000",
            "broadcasts",
            "templates",
            "mail",
            "suppressions",
        ):
            ok(fixture.nodes[2], path)
        return f"{count} requests"


def store_entry(collection, key, value):
    def text(data):
        length, head = len(data), b""
        while length >= 128:
            head, length = head + bytes([length & 127 | 128]), length >> 7
        return head + bytes([length]) + data

    value = value if isinstance(value, str) else json.dumps(value)
    return text(collection.encode()) + text(key.encode()) + text(value.encode()) + b"\x00\x01"


@declare("all")
def restored_rows():
    """a backup with extreme numbers in its rows stops no node"""
    with Stage() as stage:
        fixture = Fixture(stage)
        node, message, day = fixture.node, fixture.message, int(time.time()) // 86400

        def part(kind, body):
            data = body if isinstance(body, bytes) else json.dumps(body, ensure_ascii=False).encode()
            request = {
                "backup": fixture.manifest["id"],
                "kind": kind,
                "day": day,
                "body": base64.b64encode(data).decode(),
            }
            return call(node, "POST", "restore/parts", request)[0]

        line = {
            "key": {"hour": day * 24, "provider": "p", "upstream": "u", "user": "", "cause": ""},
            "counts": [1] * 6,
            "delays": [255] * 9 + [1] * 3,
            "example": "",
        }
        row = {"journal": message, "id": message, "texts": ["a"] * 8, "numbers": [1] * 8}
        entry = {
            "id": message,
            "time": "",
            "by": "b",
            "from": "f",
            "node": "n",
            "action": "a",
            "subject": "s",
            "count": 1,
            "reason": "r",
        }
        examples = {
            "totals": [
                {
                    "journal": message,
                    "position": {"frames": 1, "nodes": "a", "events": 1, "hasRows": True},
                    "sums": [line],
                    "complaints": [],
                }
            ],
            "rows": {"rows": [row]},
            "audit": [entry],
            "erasures": [{"hash": "00", "time": 1, "key": "k"}],
            "records": [{"key": "rule/suspend/user/x", "value": "BQRob2xk", "time": 1, "expiry": 2**42}],
        }
        for kind, example in examples.items():
            equal(part(kind, example), 200, kind)
            for what, body in variants(example):
                if not re.search(r"'|\[]", what):
                    part(kind, body)
        equal(
            part("audit", [{**entry, "id": message[:-4] + "0000", "reason": HUGE}]), 200, "an entry with a long reason"
        )
        until(lambda: HUGE[:4096] in audited_reasons(fixture.nodes[2]), "it is copied")
        for number, suffix in zip((2**63 - 1, -(2**63)), "01", strict=True):
            broadcast = message[:-1] + suffix
            definition = {
                "list": {"key": "shop", "name": "news", "generation": 1},
                "template": "may",
                "templateVersion": 1,
                "from": "a@example.com",
                "replyTo": [],
                "tags": [],
                "contacts": number,
                "by": "",
            }
            cursor = dict.fromkeys(("queued", "unsubscribed", "suppressed", "removed", "failed"), number)
            version = {
                "name": f"t{suffix}",
                "key": "shop",
                "version": 1,
                "ids": [],
                "dialect": "baton",
                "bytes": number,
                "by": "",
                "at": "",
            }
            entries = [
                ("broadcasts", broadcast, definition),
                (
                    "broadcast-parts",
                    f"{broadcast} progress",
                    {"cursor": cursor, "inQueue": 0, "isBlocked": False, "failures": []},
                ),
                ("lists", f"shop\tgone\t{number}", ""),
                ("templates", f"shop\tt{suffix}\t1 0", version),
                ("templates", f"all keys\tgone\t{number} 0", ""),
            ]
            equal(part("store", b"".join(store_entry(*entry) for entry in entries)), 200, "the store's part")
            template = {"name": "gone", "content": {"dialect": "baton", "text": "t"}}
            ok(node, "lists/gone/contacts", {"contacts": []})
            ok(node, "templates", template)
            call(node, "POST", "templates", {**template, "key": "shop"})
            call(node, "POST", "broadcasts", fixture.draft)
            check(
                "out of range" in call(node, "GET", f"broadcasts/{broadcast}")[1]["error"], "the broadcast is reported"
            )
        for path in ("report?by=domain", "report?by=minute", "report?compare=1", "mail", "audit", "status", "rules"):
            ok(node, path)
        check_running(fixture.nodes)


@declare("all")
def long_reason():
    """the longest reason reaches the owner of a message, and a longer one changes nothing"""
    with Stage() as stage:
        a, b, _ = nodes = start_cluster(stage)
        message = held_message(b)
        for node in (a, b):
            rejected(
                node, "queue/actions", {"verb": "cancel", "ids": [message], "reason": HUGE}, "reason", "1000 bytes"
            )
        done = command(a, "queue", "cancel", message, "--reason", "x" * 1001)
        check(done.returncode == 2 and "at most 1000 bytes" in done.stderr, done.stderr)
        equal(ok(a, f"queue/{message}")["state"], "held", "the state")
        action = {
            "verb": "cancel",
            "ids": [message] * 100_000,
            "reason": "\x01" * 1000,
            "by": "\x01" * 255,
            "upstream": HUGE,
        }
        equal(ok(a, "queue/actions", action)["outcomes"], {"done": 1}, "the outcomes")
        until(lambda: audited_reasons(b)[:1] == ["\x01" * 1000], "the owner has the audit entry")
        for address in ("ann@example.net>\r\nRCPT TO:<eve@example.net", "a" * 2000 + "@example.net"):
            body = {"id": "2", "sender": "", "recipients": [address], "content": CONTENT}
            rejected(a, "queue/import", body, "recipients", "1000 bytes without control characters")
        done = command(a, "queue", "list", *[message] * 2000)
        check(done.returncode == 2 and "give fewer" in done.stderr, done.stderr)
        check_running(nodes)


@declare("all")
def many_recipients():
    """messages with many recipients are listed in pages, and are found, exported and cancelled completely"""
    with Stage() as stage:
        a, b, _ = start_cluster(stage)
        addresses = [f"r{number}@example.net" for number in range(25_000)]
        ids = [held_message(a, addresses, name) for name in "123"] + [held_message(b)]
        first = ok(a, "queue")
        equal(([message["id"] for message in first["messages"]], first["matched"]), (ids[:2], 4), "the first page")
        second = ok(a, f"queue?after={first['next']}")
        equal(
            ([message["id"] for message in second["messages"]], second.get("next")), (ids[2:], None), "the second page"
        )
        exported = json.loads(command(a, "queue", "export", f"{stage.directory}/out", "--all", "--json").stdout)
        equal((exported["written"], exported["remaining"]), (4, 0), "the export")
        equal(ok(a, "queue/actions", {"verb": "cancel", "ids": ids})["outcomes"], {"done": 4}, "the outcomes")
        for address in (addresses[0], addresses[-1]):
            until(
                lambda to=address: [row["state"] for row in ok(a, f"mail?to={to}")["mail"]] == ["cancelled"] * 3,
                "the history",
                120,
            )


@declare("all")
def large_message():
    """a message of the default maximum size is backed up through another node"""
    with Stage() as stage:
        a, b, _ = start_cluster(stage)
        with connect(b) as client:
            client.sock.settimeout(300)
            content = b"Subject: large\r\n\r\n" + (b"x" * 998 + b"\r\n") * 52_000
            client.sendmail("app@example.com", ["ann@example.net"], content, ["HOLDFOR=86400"])
        done = subprocess.run(
            [BATON, "backup", f"{stage.directory}/backup", "--queue", "--json", "--config", a.path],
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        equal(done.returncode, 0, done.stderr)
        equal(json.loads(done.stdout)["manifest"]["contents"]["messages"], 1, "saved messages")


@declare("all")
def long_import():
    """suppressions with long reasons are imported over HTTP"""
    with Stage() as stage:
        token, port = write_file(stage, "token", "a-token-for-the-admin-api-0123456789\n"), free_port()
        node = stage.node([Upstream(stage).port], admin={"listen": f"127.0.0.1:{port}", "tokenFile": token}).start()
        lines = [f"r{number}@example.net,{'why ' * 250}" for number in range(5000)] + [
            f"ann@example.net,{ONE_CHARACTER}"
        ]
        path = write_file(stage, "list.csv", "\n".join(["address,reason", *lines]))
        done = command(
            node, "suppressions", "import", path, "--yes", "--node", f"http://127.0.0.1:{port}", "--token-file", token
        )
        equal((done.returncode, done.stdout), (0, "5,001 added\n"), done.stderr)


@declare("all")
def long_feedback():
    """events with long fields reach the node that sent the message, and are still known after its restart"""
    with Stage() as stage:
        upstream = Upstream(stage)
        cluster = stage.cluster([upstream.port])
        ports = enable_feedback(stage, cluster.nodes)
        b = cluster.start().nodes[1]
        addresses = [f"r{number}@example.net" for number in range(50)]
        with connect(b) as client:
            client.sendmail("app@example.com", addresses, b"Message-ID: <1@example.com>\r\n\r\nx\r\n")
        cluster.await_empty()

        def post(port, body):
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
                text = body if isinstance(body, str) else json.dumps(body, ensure_ascii=False)
                connection.request(
                    "POST", "/feedback/up1", text.encode(), {"Authorization": "Bearer a-secret-for-feedback"}
                )
                response = connection.getresponse()
                return response.status, json.load(response)

        events = [
            {"event": "delivered", "messageId": "1@example.com", "recipient": to, "reason": "\x01" * 1024}
            for to in addresses
        ]
        events[0]["remoteHost"] = ONE_CHARACTER[:150_000]
        equal(post(ports[0], events), (200, {"new": 50, "known": 0, "unmatched": 0, "ignored": 0}), "the response")
        for _, body in variants({**events[1], "id": "1", "at": HELD, "status": "2.0.0", "sender": "", "remoteId": ""}):
            if len(json.dumps(body, ensure_ascii=False).encode()) < 1 << 20:
                check(post(ports[0], body)[0] in (200, 400, 429), f"{body!r:.200}")
        b.stop()
        b.start()
        until(lambda: post(ports[1], events)[1].get("known") == 50, "all events are known")
        equal(post(ports[2], "[" * 500 + "0," * 400_000 + "0" + "]" * 500)[0], 400, "deeply nested JSON")
        check_running(cluster.nodes)


if __name__ == "__main__":
    main(queries, bodies, restored_rows, long_reason, many_recipients, large_message, long_import, long_feedback)
