#!/usr/bin/env python3
"""An address that Baton suppressed is accepted and bounced, and does not stop the other recipients; imports."""

import json

from helpers.api_client import API
from helpers.service import request
from releases import released_program
from support import Stage, Upstream, check, command, connect, equal, free_port, main, submit, succeed, until, write_file
from tiers import declare

GONE, ANN = "gone@example.net", "ann@example.net"


class Mailboxes(Upstream):
    """Rejects GONE, and counts the attempts."""

    def __init__(self, stage):
        self.attempts = 0
        super().__init__(stage, self.answer)

    def answer(self, _, step, address):
        if (step, address) != ("RCPT", GONE):
            return None
        self.attempts += 1
        return "550 5.1.1 user unknown"

    def suppress_at(self, node):
        submit(node, b"Subject: first\r\n\r\nHello\r\n", to=[GONE])
        self.find(b"Subject: first", bounce=True)
        until(lambda: GONE in command(node, "suppressions", "export").stdout, "the address is on the list")

    def expect(self, subject):
        equal(self.find(subject).recipients, [ANN], "recipients")
        check(b"suppression list" in self.find(subject, bounce=True).content, "the bounce does not give the reason")
        equal(self.attempts, 1, "attempts for the suppressed address")


@declare("basic")
def smtp_and_http():
    """Short, streamed and HTTP messages reach the other recipients; an operator's entry is rejected at RCPT"""
    with Stage() as stage:
        upstream = Mailboxes(stage)
        api = API(stage, upstream)
        node = api.node
        upstream.suppress_at(node)
        for subject, lines in (b"Subject: short", 1), (b"Subject: long", 100_000):
            submit(node, subject + b"\r\n\r\n" + b"Hello\r\n" * lines, to=[GONE, ANN])
            upstream.expect(subject)

        def post():
            body = {"from": "app@example.com", "to": [GONE, ANN], "subject": "posted", "text": "Hello"}
            return api.post("/api/v1/messages", body)[0]

        equal(post(), 202, "HTTP status")
        upstream.expect(b"Subject: posted")

        command(node, "suppressions", "add", GONE).check_returncode()
        equal(post(), 202, "HTTP status for an operator's entry")
        node.await_empty()
        posted = [mail.recipients for mail in upstream.mail if mail.sender and b"posted" in mail.content]
        equal(posted, [[ANN]] * 2, "recipients of both requests")
        with connect(node) as client:
            client.ehlo()
            client.mail("app@example.com")
            equal(client.rcpt(GONE)[0], 550, "reply for an operator's entry")


@declare(needs="released")
def released_takeover():
    """Nodes of the latest release that take the journal over send the bounce and skip the suppressed address"""
    with Stage() as stage:
        upstream, program = Mailboxes(stage), released_program(stage)
        current, *released = stage.cluster([upstream.port]).nodes
        for node in released:
            node.process = stage.spawn([program, "serve", "--config", node.path], node.log_path)
        current.start()
        for node in released:
            node.await_ready()
        upstream.suppress_at(current)
        command(current, "upstreams", "disable", "up1").check_returncode()
        submit(current, b"Subject: queued\r\n\r\nHello\r\n", to=[GONE, ANN])
        submit(current, b"Subject: scheduled\r\n\r\nHello\r\n", to=[GONE, ANN], options=["HOLDFOR=3"])
        current.kill()
        until(lambda: command(released[0], "upstreams", "enable", "up1").returncode == 0, "the upstream is enabled")
        upstream.expect(b"Subject: queued")
        upstream.expect(b"Subject: scheduled")


def overlapping_import():
    """Overlapping requests keep the last of a repeated address and the line numbers; irregular bodies are checked"""
    with Stage() as stage:
        port, token = free_port(), "a-token-for-the-admin-api-of-the-test"
        admin = {"listen": f"127.0.0.1:{port}", "tokenFile": write_file(stage, "admin.token", token)}
        node = stage.node([Upstream(stage).port], admin=admin).start()
        rows = [f"u{number:05}@example.net,old" for number in range(10_000)]
        # The third request is short, so it would overtake the second, whose last address it repeats.
        rows += ['U09999@example.net,"né ""new"" \\"', "z*@example.net,"]
        path = write_file(stage, "list.csv", "\n".join(["address,reason", *rows]))
        result = json.loads(command(node, "suppressions", "import", path, "--yes", "--json").stdout)
        equal((result["added"], result["changed"]), (10_000, 1), "added and replaced entries")
        equal([row["line"] for row in result["refused"]], [10_003], "skipped lines")
        equal(json.loads(node.get("/api/v1/suppressions/u09999@example.net")[1])["reason"], 'né "new" \\', "the reason")
        for field, text in [
            (b'"reson": "x"', "did you mean reason"), (b'"dryRun": true', "top level"), (b'"at": 5', "be a string"),
            (b'"reason": "\xff"', "expected JSON"), (b'"reason": "\\ud800"', "expected JSON"),
        ]:
            body = b'{"suppressions": [{"address": "ann@example.net", %s}]}' % field
            response = request(port, "POST", "/api/v1/suppressions", body, {"Authorization": f"Bearer {token}"})
            check(response.status == 400 and text in response.body.decode(), f"{field}: {response.body}")


@declare("basic")
def queued_mail():
    """Adding an entry stops and counts the queued mail on every node, and never shortens an entry"""
    with Stage() as stage:
        upstream = Upstream(stage)
        first, second, _ = nodes = stage.cluster([upstream.port]).nodes
        for node in nodes:
            node.launch()
        for node in nodes:
            node.await_ready()
        command(first, "upstreams", "disable", "up1").check_returncode()
        until(lambda: "disabled" in command(second, "upstreams", "--json").stdout, "the upstream is disabled")
        for node in first, second:
            for to in [GONE.upper(), ANN], ["eve@closed.example.net"], ["eve@sub.closed.example.net"]:
                submit(node, b"Subject: queued\r\n\r\nHello\r\n", to=to)

        def add(*words):
            return json.loads(command(first, "suppressions", "add", *words, "--json").stdout)

        equal(add(GONE, "@closed.example.net", "other@example.net")["stoppedMessages"], 4, "stopped messages")
        command(first, "upstreams", "enable", "up1").check_returncode()
        for node in first, second:
            node.await_empty()
        mailed = sorted(address for mail in upstream.mail if mail.sender for address in mail.recipients)
        equal(mailed, [ANN] * 2 + ["eve@sub.closed.example.net"] * 2, "recipients")

        equal(add(GONE, "--until", "90d").get("kept"), 1, "kept entries")
        path = write_file(stage, "list.csv", f"address,cause,until\n{GONE},bounce,\n{ANN},hand,\n{ANN},hand,1d\n")
        command(first, "suppressions", "import", path, "--yes").check_returncode()
        for address in GONE, ANN:
            entry = json.loads(command(first, "suppressions", "list", address, "--json").stdout)
            equal((entry["cause"], entry.get("until")), ("hand", None), address)


def dry_run_with_repeats():
    """A dry run counts an address once, although it is repeated after the first sorted run"""
    with Stage() as stage:
        node = stage.node([Upstream(stage).port]).start()
        path = write_file(stage, "list", "".join(f"a{number}@example.net\n" for number in [*range(20_500), 0]))
        for option in "--dry-run", "--yes":
            result = json.loads(command(node, "suppressions", "import", path, option, "--json").stdout)
            equal(result["added"], 20_500, f"added with {option}")


def imported_domains():
    """An address without a name in a provider's table suppresses no domain; a plain list and an export do"""
    with Stage() as stage:
        node = stage.node([Upstream(stage).port]).start()

        def load(text):
            return command(node, "suppressions", "import", write_file(stage, "list", text), "--yes")

        done = load(f"email,reason\n{GONE},Unknown user\n@example.net,Invalid address\n<@example.org>,Invalid\n")
        check(done.returncode == 1 and "suppressions add" in done.stderr, done.stderr)
        equal(succeed(node, "suppressions", "list", "--count"), "1\n", "entries")
        submit(node, b"Subject: ordinary\r\n\r\nHello\r\n", to=[ANN])

        done = load(f"{GONE}\n@example.org\n")
        check(done.returncode == 0 and "1 whole domain, such as @example.org" in done.stderr, done.stderr)
        export = succeed(node, "suppressions", "export")
        succeed(node, "suppressions", "remove", "@example.org")
        equal(load(export).returncode, 0, "exit status for an export")
        equal(succeed(node, "suppressions", "list", "--count"), "2\n", "entries")


if __name__ == "__main__":
    main(smtp_and_http, released_takeover, overlapping_import, queued_mail, dry_run_with_repeats, imported_domains)
