#!/usr/bin/env python3
"""Secrets and personal data at every route, and the other guards that have more than one door."""

import base64
import json
import re
import smtplib
import subprocess
from collections import Counter
from pathlib import Path

from helpers.recorded_inputs import BROKEN_URLS
from helpers.service import KEY, Endpoint, Service, request
from stored_nodes import StoredData
from support import BATON, ROOT, Stage, Upstream, check, command, equal, free_port, main, submit, until, write_file
from tiers import declare

ROLES = ["read", "operate", "administer"]
TOKENS = {role: f"s3cr3t-token-of-{role}" for role in ROLES}
# Every secret contains the first, every personal field the second, and the content of mail the third.
SECRET, PERSONAL, CONTENT = "s3cr3t", "pers0nal", "c0ntent"
PERSON, HELD = f"{PERSONAL}.ann@example.net", f"{PERSONAL}.bob@example.org"


def documented_routes():
    """From the tables that ops/reference generates from the route table."""
    text = "".join(Path(ROOT, "ops/docs/reference", name).read_text() for name in ("http.md", "lists.md"))
    return sorted(set(re.findall(r"^\| (GET|POST) `([^`…]+)` \|", text, re.M)))


class Guarded(Service):
    def __init__(self, stage, **settings):
        self.admin, self.health = free_port(), free_port()
        users = [{"name": role, "role": role, "tokenFile": write_file(stage, role, TOKENS[role])} for role in ROLES]
        super().__init__(stage, admin={"listen": f"127.0.0.1:{self.admin}", "users": users},
                         health={"listen": f"127.0.0.1:{self.health}"}, **settings)

    def ask(self, path, role=None, method="GET", body=None):
        headers = {"Authorization": f"Bearer {TOKENS.get(role, role)}"} if role else {}
        return request(self.admin, method, path if path[0] == "/" else f"/api/v1/{path}", body, headers)

    def audited(self):
        return [(entry["by"], entry["action"]) for entry in self.json("audit", "--limit", "10000")["entries"]]


def planted_service(stage):
    def secret_file(name):
        return write_file(stage, name, f"{SECRET}-{name}-0123456789\n")

    service = Guarded(
        stage, feedback=True, senderReputation={"policy": "hold"}, history={"subjects": True},
        upstream=Upstream(stage, lambda _, step, to: f"450 4.2.1 <{to}> is busy" if to == HELD else None),
        rewrite=[{"sender": ["other@example.com"], "add": {"X-Added": f"{SECRET}-added"},
                  "replace": {"X-Replaced": f"{SECRET}-replaced"}}],
        routes=[{"header": {"X-Route": f"{SECRET}-route"}, "upstreams": ["login", "oauth"]}, {"upstreams": ["up1"]}])
    upstreams, closed = service.node.configuration["upstreams"], f"127.0.0.1:{free_port()}"
    upstreams[0]["defaultHeaders"] = {"X-Token": f"{SECRET}-default"}
    upstreams[0]["feedback"]["secretFile"] = secret_file("feedback")
    oauth = {"tokenUrl": f"http://{closed}/token", "clientId": "baton", "clientSecretFile": secret_file("client")}
    upstreams += [{"name": "login", "address": [closed], "user": "app", "passwordFile": secret_file("password")},
                  {"name": "oauth", "address": [closed], "user": "app", "oauth": oauth}]
    service.node.write()
    return service.start()


def plant(service, receiver):
    """Returns the secrets that Baton has generated, and the id of a queued message."""
    url = receiver.url.replace("//", f"//{SECRET}:{SECRET}@") + f"/{SECRET}?token={SECRET}"
    service.run("domain", "add", "example.com")
    service.run("alert", "add", "chat", "--url", url, "--format", "slack", "--allow-private")
    generated = [
        KEY, service.json("user", "add", "printer", "--sender", "example.com")["password"],
        service.json("key", "add", "ses", "--sender", "example.com", "--ses")["key"],
        service.json("webhook", "add", "hook", "--url", url, "--allow-private")["secret"],
        service.json("alert", "add", "signed", "--url", url, "--allow-private")["secret"], "PRIVATE KEY"]
    service.run("suppressions", "add", f"{PERSONAL}.gone@example.net")
    service.run("list", "add", "news", PERSON, "--key", "shop")
    service.run("queue", "suspend", "--from", f"{PERSONAL}.eve@example.com", "--reason", PERSONAL, "--yes")
    queued = service.send(f"{PERSONAL} subject", HELD, text=CONTENT)["id"]
    for _ in range(70):
        submit(service.node, b"From: cron@example.com\r\nSubject: Loop\r\n\r\nThe same.\r\n", to=[PERSON])
    until(lambda: PERSON in service.ask("status", "read").body.decode(), "the role read sees the loop", 60)
    until(lambda: any(b"sender-held" in sent.body for sent in receiver.posts), "an alert has arrived", 60)
    return generated, queued


def concrete_paths(pattern, queued):
    names = {
        "queue": [queued], "trace": [queued], "upstreams": ["up1", "login", "oauth"], "webhooks": ["hook"],
        "alerts": ["chat"], "domains": ["example.com"], "lists": ["news"], "nodes": ["a"], "suppressions": [PERSON],
        "backup": ["records", "store", f"messages?ids={queued}"],
    }
    if pattern == "upstreams/explain":
        return [f"{pattern}?to=ann@example.net&from=other@example.com"]
    return {re.sub(r"\{\w+\}|\b[A-Z]+\b", name, pattern) for name in names.get(pattern.split("/")[0], [queued])}


def with_decoded_base64(body):
    words = re.findall(rb"[A-Za-z0-9+/]{24,}", body)
    return (body + b"".join(base64.b64decode(word[:len(word) // 4 * 4]) for word in words)).decode(errors="replace")


def markers():
    """no route, log line, metric or alert shows a secret, and no address is shown without a token"""
    with Stage() as stage:
        service, receiver = planted_service(stage), Endpoint(stage)
        generated, queued = plant(service, receiver)

        def secrets_in(text):
            return [secret for secret in [SECRET, *generated] if secret in text]

        routes, audited_reads, entry_counts = documented_routes(), set(), Counter()
        check(len(routes) > 100, f"the tables have only {len(routes)} routes")
        # A POST gets an invalid body, so that it changes nothing, except the tests, whose errors may quote a URL.
        for method, pattern in routes:
            body = None if method == "GET" else "{}" if re.fullmatch(r"(webhooks|alerts)/.*/test", pattern) else "["
            for path in concrete_paths(pattern, queued):
                equal(service.ask(path, None, method, body).status, 401, f"{path} without a token")
                for role in ROLES:
                    text = with_decoded_base64(service.ask(path, role, method, body).body)
                    if secrets_in(text):
                        equal((role, path.split("/")[0]), ("administer", "backup"), f"{secrets_in(text)} in {path}")
                    if secrets_in(text) or CONTENT in text:
                        check(role != "read", f"the role read gets content from {path}")
                        entry = (role, "backup" if secrets_in(text) else "queue view")
                        count = service.audited().count(entry)
                        check(count > entry_counts[entry] or entry == (role, "backup") and count,
                              f"{path} is not audited")
                        entry_counts[entry] = count
                        audited_reads.add(path)
        check({"backup/records", f"queue/{queued}/raw"} <= audited_reads, f"the markers are only in {audited_reads}")
        for port in service.admin, service.health, service.node.api, service.node.tracking, service.feedback[0]:
            for path in "/", "/healthz", "/readyz", "/metrics":
                text = request(port, "GET", path).body.decode()
                check(not secrets_in(text) and PERSONAL not in text, f"{path} without a token: {text}")
        check("sender-held\n" in service.ask("/readyz").body.decode(), "/readyz lacks the problem's name")
        check(PERSON.encode() in service.node.get("/readyz")[1], "/readyz on the socket lacks the summary")
        alerts = b"".join(sent.body for sent in receiver.posts).decode()
        equal(secrets_in(service.node.log() + alerts), [], "the secrets in the log and in alerts")
        check(PERSON in service.node.log(), "the log lacks the address")

        output = service.run("erase", PERSON, "--yes")
        check("the problem sender-held" in output, f"erase does not name the problem: {output}")
        check(PERSON not in service.run("events"), "the events have the erased address")


def backups():
    """a backup has one audit entry, and so has each reading of its pages without one"""
    with Stage() as stage:
        service = Guarded(stage).start()
        service.send("held", "busy@example.org")
        before = service.audited()
        service.run("backup", f"{stage.directory}/all.backup", "--queue")
        equal([action for _, action in service.audited()[:-len(before)]], ["backup"], "the entries of a backup")
        for count in 1, 2:
            for part in "records", "store", "erasures":
                equal(service.ask(f"backup/{part}", "administer").status, 200, part)
            equal(service.audited().count(("administer", "backup")), count, "the entries for pages")


def wrong_tokens():
    """wrong admin tokens are counted and logged once, lock nobody out, and a short token gets a warning"""
    with Stage() as stage:
        service = Guarded(stage).start()

        def config_check():
            return subprocess.run([BATON, "config", "check", service.node.path], capture_output=True, text=True)

        for role in None, "read", *(f"wrong-{number}" for number in range(100)), "read":
            equal(service.ask("me", role).status, 200 if role == "read" else 401, f"the token {role}")
        check(b"baton_admin_wrong_tokens_total 100\n" in service.ask("/metrics").body, "the count")
        equal(until(lambda: service.node.log().count("admin-token-refused"), "the log has a line"), 1, "the lines")
        check("guessed" not in config_check().stderr, "a warning about a long token")
        write_file(stage, "read", "x")
        done = config_check()
        check(done.returncode == 0 and "guessed" in done.stdout + done.stderr, f"a short token: {done}")
        service.run("reload")
        equal(service.ask("me", "x").status, 200, "a short token")


def urls():
    """a URL whose password cuts it short is refused, and ordinary ones work"""
    with Stage() as stage:
        service, receiver = Service(stage).start(), Endpoint(stage)
        host = receiver.url.split("/")[2]
        for kind in "webhook", "alert":
            for url in BROKEN_URLS:
                done = command(service.node, kind, "add", "bad", "--url", url.format(host), "--allow-private")
                check(done.returncode == 2 and "%2F" in done.stderr and "fJ6g" not in done.stderr, f"{url}: {done}")
            service.run(kind, "add", "escaped", "--url", f"http://app:Hd7n%2FfJ6g@{host}/in", "--allow-private")
            service.run(kind, "test", "escaped")
            check(f"http://***@{host}/***" in service.run(kind, "list"), f"the URL of the {kind}")
        for number, url in enumerate([f"http://{host}/in/a@b?to=ann@example.net", "http://localhost:1/in/a@b"]):
            service.run("alert", "add", f"plain{number}", "--url", url, "--allow-private")
        service.run("webhook", "add", "teams", "--url", "https://hooks.example.invalid/webhookb2/a1@b2/Incoming")


@declare("all", needs="fixed-ports")
def released_urls():
    """URLs that 0.4.0 stored keep working, and their passwords are masked, also in the audit log"""
    with Stage() as stage:
        Endpoint(stage, port=StoredData(stage, "urls-8260b65").expected["port"])
        service = Service(stage)
        service.node.start()
        for kind in "webhook", "alert":
            service.run(kind, "test", "old0")
        service.run("webhook", "add", "old0", "--replace", "--batch", "5")
        for words in ["webhook", "list"], ["alert", "list"], ["audit"], ["audit", "hd7"]:
            text = service.run(*words, "--json").lower()
            check("hd7n" not in text and "fj6g" not in text, f"{words}: {text}")
        equal(service.json("audit", "hd7")["entries"], [], "a search for a password")


ACCEPTED = ["app@example.com", "app@example.com <app@example.com>", '"ceo@bank.example" <app@example.com>',
            "'app@example.com' <app@example.com>", "[app@example.com] <app@example.com>",
            "Release app@1.2.3 <app@example.com>", "@ann@social.example <app@example.com>",
            "Ann @ Shop <app@example.com>", "Doe, John <app@example.com>", "app@example.com (ceo@bank.example)",
            "=?utf-8?q?ceo@bank.example?= <app@example.com>",
            "app@example.com\r\njunk\r\nFrom: app@example.com", "app@example.com\r\n\r\nFrom: ceo@bank.example"]
REJECTED = ["'ceo@bank.example' <app@example.com>",
            "ceo@bank.example <app@example.com>", "The boss ceo@bank.example <app@example.com>",
            '"ceo"@bank.example <app@example.com>', '"The Bank" <>', "Bank:;"]
# A repair gives these the sender's address, or makes the later field body text.
REPAIRABLE = ["The Bank", "app@example.com\r\njunk\r\nFrom: ceo@bank.example",
              "app@example.com\r\njunk\r\n" + "X-Pad: a long line of padding\r\n" * 60_000 + "From: ceo@bank.example"]


def replies(port, password, authors):
    codes = []
    with smtplib.SMTP("127.0.0.1", port) as client:
        client.login("app", password)
        for author in authors:
            try:
                client.sendmail("app@example.com", [PERSON], f"Subject: Hi\r\nFrom: {author}\r\n\r\nHello\r\n")
                codes.append(250)
            except smtplib.SMTPDataError as error:
                codes.append(error.smtp_code)
    return codes


def authors():
    """foreignFrom: "reject" decides by the author that mail programs may show"""
    with Stage() as stage:
        upstream, strict = Upstream(stage), free_port()
        node = stage.node([upstream.port], smtp={"foreignFrom": "reject"})
        listeners = node.configuration["smtp"]["listeners"]
        listeners[0] |= {"authentication": "required", "authenticationWithoutTls": True}
        listeners.append(listeners[0] | {"address": f"127.0.0.1:{strict}", "malformed": "reject"})
        node.write()
        node.start()
        user = command(node, "user", "add", "app", "--sender", "example.com", "--json")
        password = json.loads(user.stdout)["password"]
        for port, authors, code in ((strict, REJECTED + REPAIRABLE, 553), (node.port, REJECTED, 553),
                                    (node.port, REPAIRABLE + ["root (Cron Daemon)"], 250)):
            equal(replies(port, password, authors), [code] * len(authors), f"the replies on port {port}")
        node.await_empty()
        shown = [re.findall(rb"(?m)^From:.*@([\w.]+)", mail.content.split(b"\r\n\r\n")[0]) for mail in upstream.mail]
        equal(shown, [[b"example.com"]] * 4, "the authors of repaired mail")
        for port in strict, node.port:
            equal(replies(port, password, ACCEPTED), [250] * len(ACCEPTED), f"legal authors on port {port}")


@declare("all")
def erased_contacts():
    """when erase --wait returns, the store's files no longer have the contact"""
    with Stage() as stage:
        service = Service(stage).start()
        for number in range(15):
            address = f"{PERSONAL}{number:02}@example.net"
            service.run("list", "add", "news", address, "--key", "shop")
            service.run("erase", address, "--yes", "--wait")
            files = [path.name for path in Path(service.node.data, "store").iterdir()
                     if address.encode() in path.read_bytes()]
            equal(files, [], f"the files with {address}")


if __name__ == "__main__":
    main(markers, backups, wrong_tokens, urls, released_urls, authors, erased_contacts)
