#!/usr/bin/python3
"""Rotating, restricting and removing keys and users, and their refused mail; with smtplib, GNU SASL and HAProxy."""

import copy
import http.client
import json
import smtplib
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from helpers.logins import MESSAGE, SENDER, TOKEN, await_login, fail, login, start
from helpers.signed_client import Client
from stage import can_connect
from support import Stage, check, command, connect, equal, free_port, main, succeed, until, write_file
from tiers import declare

TOMORROW = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 86_400))


def query(node, *words):
    return json.loads(succeed(node, *words, "--json"))


def post(port, path, key, body, source="127.0.0.1", forwarded=None):
    headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
    if forwarded:
        headers["X-Forwarded-For"] = forwarded
    with closing(http.client.HTTPConnection("127.0.0.1", port, 60, (source, 0))) as connection:
        connection.request("POST", f"/api/v1/{path}", json.dumps(body), headers)
        response = connection.getresponse()
        return response.status, json.load(response)


def send(port, key, source="127.0.0.1", forwarded=None, **fields):
    """Returns the response if the message is refused."""
    message = {"from": "app@example.com", "to": "ann@example.net", "subject": "Hello", "text": "Hello", **fields}
    status, body = post(port, "messages", key, message, source, forwarded)
    return "" if status < 300 else f"{status} {body}"


def scram(node, name, password):
    """Returns the code of the reply that ends the exchange."""
    words = ["gsasl", "--smtp", f"--connect=127.0.0.1:{node.port}", "--no-starttls", "--no-cb", "-m", "SCRAM-SHA-256"]
    done = subprocess.run([*words, "-a", name, "-p", password], input="", capture_output=True, text=True, timeout=60)
    return next(int(line[:3]) for line in done.stdout.splitlines() if line[:4] in ("235 ", "421 ", "454 ", "535 "))


@declare("all", needs="sasl")
def rotation():
    """Old and new secrets work side by side on all nodes, and their last use survives the node that saw it"""
    with Stage() as stage:
        a, b, c = start(stage, 3)
        old = Client(a, [b.api], options=(*SENDER, "--smtp", "on"))
        succeed(a, "unsubscribes", "add", "left@example.net", "--user", "shop", "--list", "news")
        new, rotated = copy.copy(old), query(c, "key", "rotate", "shop", "--keep", "1h")
        new.key, new.key_id = rotated["key"], rotated["accessKeyId"]
        passwords = [succeed(a, "user", *words).strip() for words in (["add", "crm", *SENDER], ["rotate", "crm"])]
        await_login(b, "crm", passwords[1])
        await_login(b, "apikey", new.key)
        for password in passwords:
            equal((login(b, "crm", password), scram(b, "crm", password)), (235, 235), "a user's logins")
        for client, source in (old, "127.0.0.5"), (new, "127.0.0.6"):
            equal((login(b, client.key, client.key), scram(b, "shop", client.key)), (235, 235), "a key's logins")
            equal(client.ses("GET", "/v2/email/account").status, 200, "a signed request")
            equal(send(b.api, client.key, source, to="left@example.net", list="news"), "", "list mail")
        equal(new.ses("GET", "/v2/email/account", secret=old.key).status, 403, "the new ID with the old secret")
        until(lambda: [row["state"] for row in query(a, "find")["mail"]] == ["suppressed"] * 2, "the unsubscribe holds")

        def uses():
            return [(one["state"], one.get("lastClient")) for one in query(a, "key", "show", "shop")["secrets"]]

        until(lambda: uses() == [("current", "127.0.0.6"), ("old", "127.0.0.5")], "the last uses")
        until(lambda: "credential-expiring" in a.problems(), "the warning")
        b.kill()
        with connect(a) as session:
            session.login("crm", passwords[0])
            succeed(a, "key", "rotate", "shop", "--finish")
            succeed(a, "user", "rotate", "crm", "--finish")
            until(lambda: (session.mail("app@example.com")[0], session.rset())[0] == 530, "the session is cut off")
        equal(uses(), [("current", "127.0.0.6"), ("expired", "127.0.0.5")], "the last uses")
        old.port = a.api
        check("expired" in send(a.api, old.key) and not send(a.api, new.key), "only the new key sends")
        check(old.ses("GET", "/v2/email/account").status > 400 < old.call("GET", "/v3/scopes").status, "other calls")
        equal([scram(a, "crm", password) for password in passwords], [535, 235], "logins")
        fail(a, "keep: expected", "key", "rotate", "shop", "--keep", "soon")
        fail(a, "already", "user", "rotate", "crm", "--take-over", stdin=passwords[0])
        fail(a, "key rotate shop", "key", "add", "shop", *SENDER)
        for kind, name in ("key", "shop"), ("user", "crm"):
            fail(a, "excludes keep", kind, "rotate", name, "--finish", "--keep", "2d")


@declare(needs="sasl")
def settings():
    """Settings change without a new secret, and networks and the audit log see the client behind HAProxy"""
    with Stage() as stage:
        (node,) = start(stage, http={"trustedProxies": ["127.0.0.9"]})
        api, admin = free_port(), free_port()
        text = "defaults\n mode http\n option forwardfor\n" + "".join(
            f"listen p{front}\n bind 127.0.0.1:{front}\n server a 127.0.0.1:{back} source 127.0.0.9\n"
            for front, back in ((api, node.api), (admin, node.admin))
        )
        stage.spawn(
            ["haproxy", "-n", "100", "-f", write_file(stage, "haproxy.cfg", text)], f"{stage.directory}/proxy.log"
        )
        until(lambda: can_connect(api) and can_connect(admin), "HAProxy listens")
        key = post(admin, "keys", TOKEN, {"name": "shop", "senders": ["*"], "networks": ["127.0.0.5"]}, "127.0.0.7")[1][
            "key"
        ]
        equal(query(node, "audit")["entries"][0]["from"], "127.0.0.7", "the operator's address")
        for port in api, node.api:
            until(lambda port=port: not send(port, key, "127.0.0.5"), "the permitted network sends")
            check("from 127.0.0.6" in send(port, key, "127.0.0.6", forwarded="127.0.0.5"), "a forged header counts")

        def change(*words):
            succeed(node, "key", "add", "shop", "--replace", *words)

        change("--network", "*", *SENDER, "--tracking", "opens", "--priority", "low")
        until(lambda: not send(api, key, subject="tracked", html="<p>Hello</p>"), "any network sends")
        check("t.example.com/o/" in stage.upstream.find(b"tracked").parsed().get_body().get_content(), "no pixel")
        equal(login(node, "apikey", key), 535, "a key without --smtp")
        equal(scram(node, key, key), 535, "that key as the user name")
        until(lambda: "(a key)" in node.log(), "the failed login is logged")
        check(key not in node.log(), "the key is in the log")
        token = "0f8fad5b-d9cb-469f-a165-70867728950e"
        equal(scram(node, token, token), 535, "a provider's key as the user name")
        until(lambda: node.log().count("(a key)") > 1, "that login is logged")
        check(token not in node.log(), "the provider's key is in the log")
        change("--smtp", "on")
        await_login(node, "apikey", key)
        with connect(node) as client:
            client.login("apikey", key)
            equal(client.mail("app@example.org")[0], 553, "a foreign sender")
            client.sendmail("app@example.com", "ann@example.net", MESSAGE % b"later", ["HOLDFOR=3600"])
        (queued,) = query(node, "queue", "list", "--user", "shop", "--state", "scheduled")["messages"]
        stored = node.get(f"/api/v1/queue/{queued['id']}/stored")[1]
        check(b'"priority":-' in stored, f"the key's SMTP mail lacks its priority: {stored}")
        change("--expires", "1s")
        until(lambda: login(node, "apikey", key) == 535, "the key expires")
        fail(node, "--expires", "key", "rotate", "shop")
        password = succeed(node, "user", "add", "crm", *SENDER, "--network", "10.0.0.0/8").strip()
        equal(login(node, "crm", password), 535, "a user outside its network")
        for option in "network", "expires", "tracking", "priority":
            fail(node, option, "key", "add", "shop", "--replace", f"--{option}", "nonsense")


def void_networks():
    """A key's networks may not include a balancer that hides its HTTP clients, and an existing such key is reported"""
    with Stage() as stage:
        (node,) = start(stage)
        office = "--network", "127.0.0.0/24"
        succeed(node, "key", "add", "old", *SENDER, *office)
        check("network-limit-void" not in node.problems(), "a problem without a balancer")
        node.configuration["smtp"]["listeners"][0]["proxyProtocol"] = ["127.0.0.9"]
        node.write()
        succeed(node, "reload")
        equal(node.problems()["network-limit-void"]["subject"], "old", "the reported key")
        check("key old" in command(node, "doctor").stdout, "doctor does not report the key")

        fail(node, "http.trustedProxies", "key", "add", "shop", *SENDER, *office)
        key = query(node, "key", "add", "shop", *SENDER, "--network", "127.0.1.0/24")["key"]
        fail(node, "127.0.0.9", "key", "add", "shop", "--replace", "--network", "127.0.1.0/24",
             "--network", "127.0.0.9")
        until(lambda: not send(node.api, key, "127.0.1.5"), "a direct client sends")
        check("may not be used" in send(node.api, key, "127.0.0.9"), "the refused change took effect")
        succeed(node, "user", "add", "crm", *SENDER, *office)
        succeed(node, "key", "add", "old", "--replace", *office, "--priority", "low")
        succeed(node, "key", "rotate", "old")

        node.configuration["http"] = {"trustedProxies": ["127.0.0.8/29"]}
        node.write()
        succeed(node, "reload")
        check("network-limit-void" not in node.problems(), "the problem outlasts its remedy")
        check("key old" not in command(node, "doctor").stdout, "doctor still reports the key")
        succeed(node, "key", "add", "shop", "--replace", *office)


@declare("basic")
def removal():
    """Removing a key reports or holds its mail and broadcasts, and reusing its name warns"""
    with Stage() as stage:
        (node,) = start(stage)
        added = query(node, "key", "add", "shop", *SENDER)
        check("warning" not in added, added)
        until(lambda: not send(node.api, added["key"], sendAt=TOMORROW), "the key sends")
        for path, body in (
            ("lists/news/contacts", {"key": "shop", "contacts": [{"email": "ann@example.net"}]}),
            (
                "templates",
                {"name": "may", "key": "shop", "content": {"dialect": "baton", "subject": "May", "text": "x"}},
            ),
            ("broadcasts", {"list": "news", "template": "may", "from": "app@example.com", "sendAt": TOMORROW}),
        ):
            status, response = post(node.admin, path, TOKEN, body)
            check(status == 200 and "fieldWarnings" not in response, response)
        removed = query(node, "key", "remove", "shop")
        equal((removed["queued"], removed["held"], removed["broadcasts"]), (1, 0, [response["id"]]), "what remains")
        warning = command(node, "key", "add", "shop", *SENDER).stderr
        check("history, events, queued mail, unfinished broadcasts, lists, templates" in warning, warning)
        equal(query(node, "key", "remove", "shop", "--hold")["held"], 1, "held messages")
        equal([message["state"] for message in query(node, "queue", "list")["messages"]], ["held"], "the queue")
        equal(query(node, "broadcast", "list")["broadcasts"][0]["state"], "paused", "the broadcast")


def removal_in_outage():
    """With a node down, removing a key either holds all of its mail, or fails and says so"""
    with Stage() as stage:
        a, b, c = start(stage, 3)
        for name in "early", "late":
            key = query(a, "key", "add", name, *SENDER)["key"]
            until(lambda key=key: not send(b.api, key, sendAt=TOMORROW), "the key sends")
        b.kill()
        done = command(a, "key", "remove", "early", "--hold")
        outcome = done.returncode, "now held: 1" in done.stdout, "incomplete" in done.stdout
        check(outcome in ((0, True, False), (1, False, True)), done.stdout + done.stderr)
        until(lambda: all("node-down" in node.problems() for node in (a, c)), "the node counts as down", 60)
        until(lambda: command(a, "queue", "cancel", "--user", "early", "--yes").returncode == 0, "the takeover", 60)
        text = succeed(a, "key", "remove", "late", "--hold")
        check("now held: 1" in text and "queue hold" not in text, text)


def fields():
    """The admin API names misspelt, mistyped and unknown fields"""
    with Stage() as stage:
        (node,) = start(stage)
        key = {"name": "shop", "senders": ["*"]}
        for path, body, expected in (
            (
                "webhooks",
                {"name": "w", "url": "http://127.0.0.1:1/", "user": "shop"},
                "user: unknown field; did you mean users",
            ),
            ("keys", {**key, "messages_per_hour": 5}, "did you mean messagesPerHour"),
            ("keys", {**key, "messagesPerHour": "5"}, "messagesPerHour: must be a number"),
            ("keys", {**key, "messagesPerHour": 1.5}, "messagesPerHour: must be a whole number"),
            ("keys", {**key, "senders": "*"}, "senders: must be a list"),
            ("keys", {}, "name: missing"),
            ("reputation/cancel", {"user": "shop", "recipient": "a@example.net"}, "recipient"),
            ("queue/actions", {"verb": "cancel", "all": True, "filters": {}}, "did you mean filter"),
            ("suppressions", {"suppressions": [{"address": "a@example.net", "untill": "1d"}]}, "suppressions.untill"),
            ("suppressions", {"suppressions": [{"address": 1}]}, "suppressions[0].address: must be a string"),
        ):
            status, response = post(node.admin, path, TOKEN, body)
            check(status == 400 and expected in response["error"], f"{body}: {response}")
            check("fieldWarnings" not in response, response)
        response = post(node.admin, "keys", TOKEN, {**key, "note": "x"})[1]
        equal((response["name"], response["fieldWarnings"]), ("shop", ["note: unknown field, which was ignored"]), "")


def refusals():
    """Known senders' refusals show in find, report and status, within bounds; those of other clients do not"""
    with Stage() as stage:
        (node,) = start(stage)
        signer = Client(node, [node.api], "signer")
        key = Client(node, [node.api]).key

        def relay(source, to):
            with smtplib.SMTP("127.0.0.1", node.port, "app.example.com", 60, (source, 0)) as client:
                client.ehlo()
                return client.mail("app@example.com")[0] == client.rcpt(to)[0] == 250 and client.data(
                    MESSAGE % b"Invoice"
                )

        def refused(*words):
            return query(node, "find", "--limit", "1000", *words).get("refused", [])

        check(relay("127.0.0.2", "ann@example.net"), "the client cannot relay")
        send(node.api, key, to="private@example.net", **{"from": "app@example.org"})
        until(lambda: refused("--to", "private@example.net"), "the refusal is stored")
        check("mail-refused" not in node.problems(), "one refusal is a problem")
        node.stop()
        node.configuration["smtp"]["relayFrom"] = ["127.0.0.20"]
        node.write()
        node.start()
        for batch in range(6):
            relay("127.0.0.3", "stranger@example.net")
            send(node.api, "a-key-that-does-not-exist")
            signer.ses("POST", "/v2/email/outbound-emails", b"{}", secret="wrong")
            send(node.api, key, to=[f"r{batch}-{n}@example.net" for n in range(50)], **{"from": "app@example.org"})

        def senders():
            relay("127.0.0.2", "denied@example.net")
            return sorted(one["subject"] for one in node.status()["problems"] if one["name"] == "mail-refused")

        until(lambda: senders() == ["127.0.0.2", "shop"], "status names the known senders")
        until(lambda: "127.0.0.2" in succeed(node, "find", "--to", "denied@example.net"), "find shows the client")
        totals = {one.get("user", one["client"]): one["count"] for one in query(node, "report")["refused"]}
        equal((sorted(totals), totals["shop"]), (["127.0.0.2", "shop"], 301), "the totals")
        check("301" in succeed(node, "report"), "the report's text lacks the total")
        # A new hour may have begun.
        check(101 <= len(refused("--state", "refused", "--user", "shop")) <= 201, "the lines are not bounded")
        check("private@" in succeed(node, "find", "--state", "refused", "--to", "private", "--csv"), "the CSV")
        succeed(node, "erase", "private@example.net", "--yes", "--wait")
        equal(refused("--to", "private@example.net"), [], "an erased address")
        check(all(b"private@" not in file.read_bytes() for file in Path(node.data, "requests").iterdir()), "the files")
        for option, expected in (
            ("subject", "history.subjects"),
            ("user", "no key or user"),
            ("upstream", "no upstream"),
        ):
            check(expected in succeed(node, "find", f"--{option}", "Invoice"), f"--{option} does not say why")


def refusal_reasons():
    """Refusals for different reasons are counted separately"""
    with Stage() as stage:
        (node,) = start(stage)
        key = query(node, "key", "add", "shop", *SENDER, "--network", "127.0.0.50")["key"]
        until(lambda: "may not be used" in send(node.api, key), "the network is refused")
        send(node.api, key)
        succeed(node, "key", "rotate", "shop", "--keep", "0")
        until(lambda: "expired" in send(node.api, key, "127.0.0.50"), "the secret expires")
        send(node.api, key)

        def count(reply):
            rows = query(node, "find", "--state", "refused", "--reply", reply).get("refused", [])
            return sum(row["count"] for row in rows if row["client"] == "127.0.0.1")

        equal((until(lambda: count("expired"), "the last refusal"), count("may not be used")), (1, 2), "the counts")


@declare("all", needs="sasl")
def stale_password():
    """Retrying one password with SCRAM locks only that name, and still limits guesses"""
    with Stage() as stage, ThreadPoolExecutor(12) as pool:
        (node,) = start(stage)
        crm, shop = (succeed(node, "user", "add", name, *SENDER).strip() for name in ("crm", "shop"))
        await_login(node, "shop", shop)
        await_login(node, "crm", crm)
        tries = [pool.submit(scram, node, "crm", "outdated") for _ in range(11)]
        until(lambda: node.log().count("login-failed") >= 11, "the logins fail")
        equal(scram(node, "shop", shop), 235, "another user at that address")
        equal(scram(node, "crm", crm), 454, "the right password of a locked name")
        equal(sorted(one.result() for one in tries), [454] + [535] * 10, "the replies")
        equal(until(lambda: node.problems().get("mail-refused"), "the problem")["subject"], "crm", "its subject")


if __name__ == "__main__":
    main(rotation, settings, void_networks, removal, removal_in_outage, fields, refusals, refusal_reasons,
         stale_password)
