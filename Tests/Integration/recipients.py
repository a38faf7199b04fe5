#!/usr/bin/env python3
"""Aliases, the archive copy, the allow-list and redirect of staging systems, and rewrite rules that continue."""

import json
import subprocess

from helpers.api_client import API, MESSAGE
from helpers.dsn_upstream import Mailboxes
from support import BATON, Stage, Upstream, check, command, connect, equal, free_port, main, submit, until, write_file
from tiers import declare

ANN, BOB, OPS, ARCHIVE, QA = (f"{name}@example.net" for name in ("ann", "bob", "ops", "archive", "qa"))
CUSTOMER = "customer@example.org"


def letter(subject, header=""):
    return f"{header}Subject: {subject}\r\n\r\nHello\r\n".encode()


def reload(node, **recipients):
    node.configuration["recipients"] = recipients
    node.write()
    equal(command(node, "reload").returncode, 0, "reload")


def held(node):
    return json.loads(command(node, "queue", "list", "--state", "held", "--json").stdout)["messages"]


@declare("basic")
def aliases():
    """Aliases expand over SMTP and HTTP, and keep ORCPT, retries, suppressions and unsubscribes right"""
    table = {OPS: [ANN, "team@example.net"], "team@example.net": ["team@example.net", BOB],
             "@old.example": "@example.net"}
    with Stage() as stage:
        upstream = Mailboxes(stage, [CUSTOMER])
        api = API(stage, upstream, recipients={"aliases": table, "delimiter": "+"},
                  tracking={"listen": f"127.0.0.1:{free_port()}", "url": "https://t.example.com"})
        node, everyone = api.node, [ANN, BOB, "team@example.net"]
        submit(node, letter("nested"), to=["OPS@old.example", BOB])
        equal(upstream.recipients(node, "nested"), everyone, "recipients")
        check(f"RCPT TO:<{ANN}> ORCPT=rfc822;OPS@old.example" in upstream.commands, f"ORCPT in {upstream.commands}")
        check(f"RCPT TO:<{BOB}>" in upstream.commands, "a named recipient has the options of the alias")
        submit(node, letter("quoted"), to=['<"ops"@old.example>'])
        equal(upstream.recipients(node, "quoted"), everyone, "recipients of a quoted local part")
        submit(node, letter("extension"), to=["team+x@example.net"])
        equal(upstream.recipients(node, "extension"), ["bob+x@example.net", "team+x@example.net"], "with an extension")
        with connect(node) as client:
            client.sendmail("app@example.com", OPS, letter("dsn"), rcpt_options=["NOTIFY=SUCCESS", "ORCPT=rfc822;a@b"])
        equal(upstream.recipients(node, "dsn"), everyone, "recipients")
        equal([line.split()[2] for line in upstream.commands if line.endswith("rfc822;a@b")],
              ["NOTIFY=SUCCESS", "NOTIFY=NEVER", "NOTIFY=NEVER"], "NOTIFY of the targets")
        submit(node, letter("failed"), sender=OPS, to=[CUSTOMER])
        equal(upstream.recipients(node, "failed", bounce=True), everyone, "recipients of a bounce")

        submit(node, letter("retried", "Idempotency-Key: 1\r\n"), to=[OPS])
        reload(node, aliases={OPS: [ANN, BOB]})
        submit(node, letter("retried", "Idempotency-Key: 1\r\n"), to=[OPS])
        equal(upstream.recipients(node, "retried"), everyone, "recipients of a retry after a reload")

        command(node, "unsubscribes", "add", OPS, "--user", "shop", "--list", "news").check_returncode()
        command(node, "suppressions", "add", BOB).check_returncode()
        submit(node, letter("suppressed"), to=[OPS])
        equal(api.post("/api/v1/messages", {**MESSAGE, "to": OPS, "subject": "posted"})[0], 202, "status")
        equal(api.post("/api/v1/messages", {**MESSAGE, "to": OPS, "subject": "news", "list": "news"})[0], 202, "status")
        equal([upstream.recipients(node, subject) for subject in ("suppressed", "posted")], [[ANN], [ANN]], "targets")
        until(lambda: node.log().count("status=suppressed") == 4, "both targets of the list mail are suppressed")
        equal(upstream.recipients(node, "news", arrives=False), [], "recipients of list mail")
        check(BOB.encode() in upstream.find(b"Subject: suppressed", bounce=True).content, "the bounce names nobody")


def archive():
    """The archive copy causes no bounce, and no response, status or event shows it"""
    for history in "30d", "off":
        with Stage() as stage:
            upstream = Mailboxes(stage, [ARCHIVE])
            api = API(stage, upstream, recipients={"archive": ARCHIVE}, history={"retention": history})
            submit(api.node, letter("rejected"))
            until(lambda api=api: "status=bounced" in api.node.log(), "the archive rejects its copy")
            check(f"RCPT TO:<{ARCHIVE}> NOTIFY=NEVER" in upstream.commands, f"NOTIFY in {upstream.commands}")
            upstream.rejected = ()
            response = api.post("/api/v1/messages", {**MESSAGE, "subject": "posted"})[1]
            equal(upstream.recipients(api.node, "posted"), [ANN, ARCHIVE], "recipients after the archive has bounced")
            equal(upstream.recipients(api.node, "rejected", bounce=True, arrives=False), [], "bounces")
            seen = [response, upstream.find(b"posted").content.decode()]
            seen.append(until(lambda api=api: "delivered" in (text := str(api.get("/api/v1/events"))) and text,
                              "the events"))
            upstream.script = lambda _, step, __: "451 4.3.0 later" if step == "RCPT" else None
            path = "/api/v1/messages/" + json.loads(api.post("/api/v1/messages", MESSAGE)[1])["id"]
            seen.append(until(lambda api=api, path=path: "later" in (text := str(api.get(path))) and text,
                              "the status"))
            equal([text for text in seen if "archive" in text], [], "texts that reveal the archive")


def allow_list():
    """Only allowed recipients get mail, whether it is submitted, was queued before, is imported or is a bounce"""
    with Stage() as stage:
        upstream = Mailboxes(stage, [BOB])
        answer, upstream.script = upstream.script, lambda _, step, __: "451 4.3.0 later" if step == "RCPT" else None
        api = API(stage, upstream)
        node, export = api.node, f"{stage.directory}/export"
        submit(node, letter("earlier"), to=[CUSTOMER])
        until(lambda: "status=deferred" in node.log(), "the message is deferred")
        command(node, "queue", "export", export, "--all").check_returncode()
        reload(node, allow=["!cy@example.net", "example.net"], aliases={OPS: [ANN, CUSTOMER]})
        upstream.script = answer
        command(node, "journal", "import", export).check_returncode()
        command(node, "queue", "retry", "--all", "--yes")  # It fails if the reload has held the message already.
        with connect(node) as client:
            others = [CUSTOMER, OPS, "customer%example.org@example.net", "a@example.net.example.org", "postmaster",
                      "CY@example.net", '"cy"@example.net']
            refused = client.sendmail("app@example.com", [ANN, BOB, *others], letter("mixed"))
        equal({to: code for to, (code, _) in refused.items()}, dict.fromkeys(others, 550), "rejections")
        status, text = api.post("/api/v1/messages", {**MESSAGE, "bcc": CUSTOMER})
        check(400 <= status < 500 and "recipients.allow" in text, f"the response is {status} {text}")
        settings = write_file(stage, "sendmail.conf", f"server 127.0.0.1:{node.port}\nspool {stage.directory}/spool\n")
        done = subprocess.run([BATON, "sendmail", "-C", settings, CUSTOMER], input=letter("local"), capture_output=True,
                              check=False)
        check(done.returncode != 0 and b"recipients.allow" in done.stderr, f"sendmail: {done}")
        until(lambda: len(held(node)) == 3, "the queued message, the import and the bounce are held")
        done = command(node, "queue", "release", "--all", "--yes")
        check(done.returncode == 1 and "3 messages: the address is not in recipients.allow" in done.stdout, done.stdout)
        equal(len(held(node)), 3, "held messages after the release")
        equal([mail.recipients for mail in upstream.mail], [[ANN]], "deliveries")


def redirect():
    """A redirect takes the mail and the bounces of everyone who is not allowed"""
    with Stage() as stage:
        upstream = Mailboxes(stage, [BOB])
        api = API(stage, upstream, recipients={"redirect": QA})
        node = api.node
        submit(node, letter("all") + b"Hello\r\n" * 100_000, to=[CUSTOMER, ANN])
        equal(api.post("/api/v1/messages", {**MESSAGE, "bcc": CUSTOMER, "subject": "posted"})[0], 202, "status")
        equal([upstream.recipients(node, subject) for subject in ("all", "posted")], [[QA], [QA]], "recipients")
        until(lambda: any("recipient-replaced" in line and CUSTOMER in line for line in node.log().split("\n")),
              "the log names the recipient")
        reload(node, redirect=QA, allow=[ANN, BOB])
        submit(node, letter("some"), to=[CUSTOMER, ANN, BOB])
        equal([upstream.recipients(node, "some", bounce) for bounce in (False, True)], [[ANN, QA], [QA]], "recipients")


@declare("basic")
def rewrite():
    """A rewrite rule can let later rules apply, replace only the domain, and keep the display name"""
    with Stage() as stage:
        upstream = Upstream(stage)
        node = stage.node([upstream.port], rewrite=[
            {"add": {"X-Site": "a", "X-Kept": "yes"}, "continue": True},
            {"sender": "*.internal", "envelopeSender": "@example.com", "fromAddress": "@example.com",
             "replace": {"X-Site": "b"}},
            {"add": {"X-Last": "yes"}},
        ]).start()
        for number, (sender, author, *expected) in enumerate((
            ("cron@db.internal", '"Cron, D" <root@db.internal>',
             "cron@example.com", '"Cron, D" <root@example.com>', "b", None),
            ("web@db.internal", "shop@example.org", "web@example.com", "shop@example.org", "b", None),
            ("app@example.org", "root@db.internal", "app@example.org", "root@db.internal", "a", "yes"),
        )):
            submit(node, letter(f"n{number}", f"From: {author}\r\n"), sender)
            mail = upstream.find(f"Subject: n{number}".encode())
            header = mail.parsed()
            equal([mail.sender, header["From"], *header.get_all("X-Site"), header["X-Last"]], expected, sender)
            equal(header["X-Kept"], "yes", "the field of the first rule")


def mistakes():
    """Loops, oversized aliases and settings that would let mail out are configuration errors"""
    chain = {f"a{number}@x.example": f"a{number + 1}@x.example" for number in range(102)}
    with Stage() as stage:
        for recipients, text in (
            ({"aliases": {ANN: BOB, BOB: ANN}}, "loop"),
            ({"aliases": {"@a.example": "@b.example", "@b.example": "@a.example"}}, "loop"),
            ({"aliases": chain}, "nested more than 100"),
            ({"aliases": {OPS: [f"u{number}@x.example" for number in range(1001)]}}, "more than 1000"),
            ({"aliases": {OPS: []}}, "at least one"), ({"aliases": {"root": ANN}}, 'got "root"'),
            ({"aliases": {OPS: ANN, OPS.upper(): BOB}}, "twice"), ({"aliases": {"*@example.net": ANN}}, "@example.com"),
            ({"allow": []}, "at least one"), ({"allow": "a.example, b.example"}, "expected an address"),
            ({"redirect": "@example.net"}, "mail address"), ({"redirect": QA, "archive": ARCHIVE}, "recipients.allow"),
        ):
            done = subprocess.run([BATON, "config", "check", stage.node([free_port()], recipients=recipients).path],
                                  capture_output=True, text=True, check=False)
            check(done.returncode != 0 and text in done.stdout + done.stderr, f"{recipients!s:.80}: {done}")


if __name__ == "__main__":
    main(aliases, archive, allow_list, redirect, rewrite, mistakes)
