#!/usr/bin/env python3
"""Dry runs change nothing, the audit log records what was done, and the dashboard is served."""

import contextlib
import http.client
import json
import socket
from pathlib import Path

from support import ROOT, Stage, Upstream, check, command, equal, main, settle, submit
from tiers import declare

RULE = {"mail": "user", "value": "shop", "action": "reject"}
LISTED = {"suppressions": [{"address": "old@example.net"}]}
HONOURING = {
    "queue/actions": {"verb": "cancel", "all": True},
    "queue/exact-actions": {"verb": "cancel", "all": True},
    "suppressions": {"suppressions": [{"address": "new@example.net"}]},
    "suppressions/remove": LISTED,
}
REJECTING = {
    "mail/erase": {"address": "ann@example.net"},
    "keys": {"name": "new", "senders": ["*"]},
    "keys/remove": {"name": "old"},
    "rules": {**RULE, "value": "new"},
    "rules/remove": RULE,
    "bans/lift": {"addresses": ["192.0.2.1"]},
    "cluster/finalize": {"version": 4},
    "salvage": {"lost": []},
    "queue/import": {"id": "1", "sender": "", "recipients": ["a@example.net"], "content": "DQp4DQo="},
    "reload": {},
    "backup": {},
    "restore/parts": {},
    "restore/finish": {},
    **{f"upstreams/{path}": {} for path in ("up1/disable", "up1/enable", "up1/reset", "reset")},
    **{f"nodes/a/{verb}": {} for verb in ("drain", "resume", "remove", "forget")},
}


def post(node, path, body):
    with contextlib.closing(http.client.HTTPConnection("node")) as connection:
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.connect(f"{node.data}/admin.sock")
        connection.request("POST", f"/api/v1/{path}", body if isinstance(body, str) else json.dumps(body))
        response = connection.getresponse()
        return response.status, json.load(response)


def get(node, path):
    return json.loads(node.get(f"/api/v1/{path}")[1])


def dry_runs():
    """every route and command honours a dry run or rejects it"""
    with Stage() as stage:
        node = stage.node([Upstream(stage).port]).start()
        submit(node, b"Subject: x\r\n\r\nx\r\n", options=["HOLDFOR=86400"])
        redirect = {"mail": "toDomain", "value": "example.org", "action": "redirect", "upstream": "up1"}
        key = {"name": "old", "senders": ["*"]}
        for path, body in (("rules", RULE), ("rules", redirect), ("suppressions", LISTED), ("keys", key)):
            equal(post(node, path, body)[0], 200, path)
        settle(node)
        check(get(node, "mail")["mail"], "the history lacks the message")

        def state():
            lists = [get(node, path) for path in ("rules", "keys", "suppressions", "audit")]
            return lists, len(get(node, "mail")["mail"]), get(node, "queue")["matched"], sorted(node.problems())

        before = state()
        for path, body in {**HONOURING, **REJECTING}.items():
            status, response = post(node, path, {**body, "dryRun": True})
            equal(status, 200 if path in HONOURING else 400, path)
            check("dryRun" in str(response), f"{path}: {response}")
            for field in ({"dryRun": "true"}, {"dryRun": 1}, {"dry_run": True}, {"filter": {"dryRun": True}}):
                equal(post(node, path, {**body, **field})[0], 400, f"{path} with {field}")
            for query in ("dryRun=true", "dry-run"):
                equal(post(node, f"{path}?{query}", body)[0], 400, f"{path}?{query}")
            for text in ("dryRun=true", "{dryRun: true}", json.dumps('{"dryRun": true}'), "[" * 500 + "]" * 500):
                equal(post(node, path, text)[0], 400, f"{path} with {text}")
        for fields in ({"all": True, "test": True}, {"filter": {"from": "@example.com", "recipient": "x@example.net"}}):
            equal(post(node, "queue/actions", {"verb": "cancel", **fields})[0], 400, fields)
        for words in ("suppressions remove old@example.net", "queue redirect --to-domain example.org --off"):
            equal(command(node, *words.split(), "--dry-run").returncode, 0, words)
        equal(state(), before, "the state")


@declare("basic")
def audit():
    """the audit log has the changes, whatever else the request said"""
    with Stage() as stage:
        node = stage.node([Upstream(stage).port]).start()
        for path, body in (
            ("keys", {"name": "shop", "senders": ["*"], "version": "mistyped", "dryRun": False}),
            ("suppressions", {"suppressions": [{"address": "invalid"}] * 3 + [{"address": "a@example.net"}]}),
            ("suppressions/remove", LISTED),
            ("rules", {**RULE, "upstream": "ignored"}),
            ("nodes/a/resume", {}),
            ("upstreams/up1/disable", {"reason": 1}),
            ("upstreams/reset", {}),
            ("mail/erase?scope=local", {"address": "ann@example.net"}),
        ):
            equal(post(node, path, {**body, "by": "ann"})[0], 200, path)
        equal(sorted(f"{row['by']}: {row['action']} {row['subject']}" for row in get(node, "audit")["entries"]), [
            "ann: erase an address @example.net", "ann: key add shop", "ann: queue suspend user shop reject",
            "ann: suppressions add a@example.net", "ann: upstreams disable up1", "ann: upstreams reset all",
        ], "the audit log")


@declare("basic")
def dashboard_files():
    """the program serves every file of the dashboard, and no other"""
    directory = Path(ROOT, "Sources/Service/Management/Admin/Dashboard/Web")
    with Stage() as stage:
        node = stage.node([Upstream(stage).port]).start()
        equal(node.get("/"), (200, (directory / "index.html").read_bytes()), "the first page")
        for path in directory.rglob("*.*"):
            equal(node.get(f"/{path.relative_to(directory)}"), (200, path.read_bytes()), path.name)
        for path in "/pages", "/missing.js", "/../Dashboard.swift":
            equal(node.get(path)[0], 404, path)


main(dry_runs, audit, dashboard_files)
