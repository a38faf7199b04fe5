#!/usr/bin/env python3
"""One selection for the queue's commands and find, and the groups that a confirmation shows."""

import json
import smtplib

from helpers import broadcasting
from helpers.contact_lists import load
from helpers.service import BUSY, KEY, Service, request
from releases import launch_released, released_program
from support import Stage, check, command, equal, free_port, main, submit, until, write_file
from tiers import declare

THIEF, APP = "127.0.0.66", "127.0.0.1"
SPAM, RESETS = 12, ["ann@example.net", "bob@example.net", BUSY]
TOKEN = "the-token-of-a-user-who-only-reads"


class Leak(Service):
    """The key shop is held, with a thief's spam from SMTP and the application's resets from the API."""

    def __init__(self, stage, count=1, subjects=True, **settings):
        super().__init__(stage, count, tracking=False, history={"subjects": subjects}, **settings)
        for node in self.nodes:
            node.login = free_port()
            listener = {"address": f"127.0.0.1:{node.login}", "authentication": "required",
                        "authenticationWithoutTls": True}
            node.configuration["smtp"]["listeners"].append(listener)
            node.write()
            node.launch()
        for node in self.nodes:
            node.await_ready()
        self.run("key", "add", "shop", "--sender", "example.com", "--smtp", "on", "--take-over", stdin=KEY)
        self.run("reputation", "hold", "--user", "shop", "--reason", "leak")
        for node in self.nodes:
            until(lambda node=node: self.json("queue", "suspend", "--list", node=node)["rules"], "the rule is known")
        for number in range(SPAM):
            self.spam(number, self.nodes[number % count])
        for number, address in enumerate(RESETS):
            self.send("Reset your password", address, self.nodes[number % count], tags=["a", "b", "c", "reset"])
        until(lambda: self.count("--state held") == SPAM + len(RESETS), "all is held")

    @staticmethod
    def spam(number, node):
        with smtplib.SMTP("127.0.0.1", node.login, source_address=(THIEF, 0)) as client:
            client.login("shop", KEY)
            header = f"From: Prize <PRIZE@example.com>\r\nList-Id: <win.example.com>\r\nSubject: You won {number}\r\n"
            client.sendmail("shop@example.com", f"victim{number}@example.net", f"{header}\r\n{number}\r\n")

    def count(self, filters):
        return self.json("queue", "list", *filters.split())["matched"]

    def attempt(self, words):
        return command(self.node, *words.split())

    def delivered(self):
        return sorted(mail.recipients[0] for mail in self.upstream.mail if mail.sender)


@declare("basic")
def filters():
    """Each filter selects the same mail of a cluster in a list, a summary and an action, and no other"""
    with Stage() as stage:
        leak = Leak(stage, count=3)
        submit(leak.node, b"Subject: Later\r\n\r\nx\r\n", to=[BUSY])
        last = until(lambda: leak.json("queue", "list", "--client", APP)["messages"], "the last is queued")[0]
        expected = {
            "--tag reset": 3, "--tag a --tag reset": 3, "--tag other --tag reset": 0, "--tag rese": 0,
            "--subject reset": 3, "--subject WON": SPAM, "--subject won --tag reset": 0,
            "--list win.example.com": SPAM, "--list example.com": 0,
            f"--user shop --client {THIEF}": SPAM, f"--user shop --client {APP}": 3,
            f"--client {THIEF}": 0, f"--client {APP}": 1,
            "--since 1h": SPAM + 4, f"--since {last['accepted']}": 1,
        }
        until(lambda: leak.count("--subject later") == 1, "the history has the subjects")
        for words, count in expected.items():
            summary = leak.json("queue", "summary", *words.split())
            preview = json.loads(leak.attempt(f"queue hold {words} --dry-run --json").stdout)
            found = (leak.count(words), sum(row["messages"] for row in summary["rows"]), preview["matched"])
            equal(found, (count,) * 3, words)
        page = leak.json("queue", "list", "--tag", "reset", "--limit", "2")
        equal((len(page["messages"]), leak.count(f"--tag reset --after {page['next']}")), (2, 1), "the pages")
        equal(leak.json("queue", "export", f"{stage.directory}/out", "--subject", "reset")["written"], 3, "exported")
        ids = [message["id"] for message in leak.json("queue", "list")["messages"]]
        equal(leak.json("queue", "cancel", *ids, "--tag", "reset")["outcomes"], {"done": 3}, "ids with a filter")
        equal(leak.count("--state cancelled --subject reset"), 3, "the cancelled messages")
        for words in ("--tag=", "--tag ,", "--list=", "--subject !!", "--since soon", "--broadcast news", "--until 1h"):
            equal(leak.attempt(f"queue cancel {words} --yes").returncode, 2, f"the status with {words}")
        equal(leak.count("--state cancelled"), 3, "cancelled messages after the bad filters")


@declare("basic")
def split():
    """The resets are released from a held key and the rest is cancelled, which spares a reset that is deferred"""
    with Stage() as stage:
        leak = Leak(stage)
        equal(leak.attempt("queue release --tag reset --yes").returncode, 1, "the status without --user")
        leak.run(*"queue release --user shop --tag reset --yes".split())
        until(lambda: leak.count("--state deferred") == 1 and len(leak.delivered()) == 2, "the resets are tried")
        leak.spam(SPAM, leak.node)
        until(lambda: leak.count("--state held") == SPAM + 1, "the hold remains")
        leak.run(*"reputation cancel --user shop --yes".split())
        equal((leak.count("--state cancelled"), leak.count("--tag reset --state deferred")), (SPAM + 1, 1), "the rest")
        equal(leak.delivered(), RESETS[:2], "deliveries")
        leak.run(*"reputation hold --user shop".split())
        leak.run(*"reputation cancel --user shop --yes".split())
        equal(leak.count("--tag reset --state cancelled"), 1, "mail that was released only from an earlier hold")


@declare("basic")
def rules_remain():
    """A narrowed release does not end a rule, and --to-domain takes no filter"""
    with Stage() as stage:
        leak = Leak(stage)
        leak.run(*"queue suspend --user shop --at example.net --hold --reason blocked --yes".split())
        for words in ("--tag reset", "--subject reset", f"--client {APP}", "--since 1h", "--list win.example.com"):
            text = leak.run(*f"queue release --user shop --at example.net {words} --dry-run".split())
            check(text.startswith("release: "), text)
            done = leak.attempt(f"queue hold --to-domain example.net {words} --yes")
            check(done.returncode == 2 and "cannot be combined" in done.stderr, done.stderr)
        leak.run(*"queue release --user shop --at example.net --tag reset --yes".split())
        until(lambda: leak.delivered() == RESETS[:2], "the resets arrive")
        equal(len(leak.json("queue", "suspend", "--list")["rules"]), 2, "rules")
        equal(leak.count("--state held"), SPAM + 1, "held messages")


@declare("basic")
def groups():
    """Every preview counts the groups of the whole cluster, and audits the authors that it reveals"""
    with Stage() as stage:
        leak = Leak(stage, count=3)
        leak.run(*"queue hold --to-domain example.net --yes".split())
        until(lambda: leak.count("--subject won") + leak.count("--subject reset") == SPAM + 3, "subjects are recorded")

        def views():
            return [one["subject"] for one in leak.json("audit")["entries"] if one["action"] == "queue view"]

        leak.run(*"queue release --user shop --tag reset --dry-run".split())
        equal(views(), [], "audited views while the author is the envelope sender")
        answer = leak.json(*"queue release --user shop --dry-run".split())
        found = {kind: [(one["name"], one["messages"]) for one in answer["groups"][kind]]
                 for kind in ("client", "tag", "author", "subject")}
        equal(found["client"], [(THIEF, SPAM), (APP, 3)], "clients")
        equal(found["tag"], [("", SPAM), ("a", 3), ("b", 3), ("c", 3), ("reset", 3)], "tags")
        equal(found["author"], [("prize@example.com", SPAM), ("shop@example.com", 3)], "authors")
        equal((found["subject"][0], len(found["subject"])), (("Reset your password", 3), SPAM + 1), "subjects")
        equal((len(answer["samples"]), [view.endswith("(author)") for view in views()]), (3, [True]), "samples, views")
        for words in ("queue cancel --all", "reputation release --user shop", "reputation cancel --user shop",
                      "queue release --to-domain example.net"):
            lines = [line.split() for line in leak.run(*words.split(), "--dry-run").splitlines()]
            check(["client", str(SPAM), THIEF] in lines and ["and", "more"] in lines, f"{words}: {lines}")
        equal((leak.count("--state held"), leak.delivered()), (SPAM + 3, []), "the mail after the previews")


@declare("basic")
def unrecorded():
    """Nobody selects by a subject that the history lacks, and the role read not by a list"""
    with Stage() as stage:
        port = free_port()
        users = [{"name": "reader", "role": "read", "tokenFile": write_file(stage, "token", TOKEN)}]
        leak = Leak(stage, subjects=False, admin={"listen": f"127.0.0.1:{port}", "users": users})

        def read(path):
            response = request(port, "GET", f"/api/v1/{path}", headers={"Authorization": f"Bearer {TOKEN}"})
            return response.status, json.loads(response.body)

        done = leak.attempt("queue cancel --subject won --yes")
        check(done.returncode == 2 and "history.subjects" in done.stderr, done.stderr)
        check("subject" not in leak.json(*"queue hold --all --dry-run".split())["groups"], "subjects are shown")
        until(lambda: len(leak.json("find", "--user", "shop")["mail"]) == SPAM + 3, "the history has the mail")
        leak.node.configuration["history"]["subjects"] = True
        leak.node.write()
        leak.run("reload")
        leak.spam(SPAM, leak.node)
        until(lambda: leak.count("--subject won"), "the new subject is recorded")
        for route in ("queue", "queue/summary"):
            status, answer = read(f"{route}?subject=won")
            equal((status, answer["matched"], answer["unchecked"]), (200, 1, SPAM + 3), route)
            equal(read(f"{route}?list=win.example.com")[0], 403, f"{route} by list")
        equal((read("mail?user=shop")[0], read("mail?list=win.example.com")[0]), (200, 403), "find by user and list")
        done = leak.attempt("queue cancel --subject won --yes")
        check(done.returncode == 1 and f"cannot be read: {SPAM + 3} messages" in done.stdout, done.stdout)
        equal(leak.count("--state cancelled"), 1, "cancelled messages")


@declare("basic")
def broadcast():
    """The queue and find select one broadcast of a list"""
    with Stage() as stage:
        service = Service(stage).start()
        broadcasting.prepare(service, 2)
        load(service, f"email,number\n{BUSY},2\n")
        first = broadcasting.start(service)
        broadcasting.start(service, "--again")
        until(lambda: service.json(*"queue list --state deferred --list news".split())["matched"] == 2, "two wait")
        equal(service.json("queue", "cancel", "--broadcast", first, "--yes")["outcomes"], {"done": 1}, "cancelled")
        until(lambda: len(service.json("find", "--broadcast", first)["mail"]) == 3, "find has the broadcast")
        equal(len(service.json("find", "--broadcast", first, "--state", "cancelled")["mail"]), 1, "cancelled in find")
        equal(len(service.json("find", "--broadcast", first, "--list", "news")["mail"]), 3, "find with the list")
        for words in (("--tag", "other"), ("--list", "other"), ("--older-than", "1h")):
            equal(service.json("find", "--broadcast", first, *words)["mail"], [], f"find with {words}")


@declare("basic")
def find_list():
    """find selects the mail of a list, which is no tag and no event, and forgets it with an erased recipient"""
    with Stage() as stage:
        leak = Leak(stage, count=3)

        def found(words):
            return leak.json("find", *words.split())["mail"]

        until(lambda: len(found("--user shop")) == SPAM + 3, "the history has the mail")
        spam = found("--list win.example.com")
        equal(sorted(mail["recipient"] for mail in spam), sorted(f"victim{n}@example.net" for n in range(SPAM)), "list")
        for words in ("--list example.com", "--list win.example.com --tag reset", "--tag win.example.com"):
            equal(found(words), [], words)
        shown = json.dumps([spam, leak.json("trace", spam[0]["id"])["events"], leak.json("report", "--by", "tag")])
        check("win.example.com" not in shown, shown)
        equal(leak.attempt("find --list=").returncode, 2, "the status without a name")

        leak.run("queue", "cancel", "--to", "victim0@example.net", "--now", "--yes")
        leak.run("erase", "victim0@example.net", "--yes")
        until(lambda: len(found("--list win.example.com")) == SPAM - 1, "only the erased recipient is gone")


@declare("full", needs="released")
def older_peer():
    """While a node runs the latest release, a filter that it lacks is refused before any node acts"""
    with Stage() as stage:
        leak = Leak(stage, count=3)
        old = leak.nodes[2]
        old.stop()
        launch_released(old, released_program(stage))
        old.await_ready()
        until(lambda: leak.attempt("queue summary --tag reset").returncode, "the old node's release is known")
        until(lambda: leak.count("--user shop") == SPAM + 3, "the other filters work")
        for words in ("cancel --tag reset --yes", f"cancel --user shop --client {THIEF} --yes", "list --since 1h"):
            done = leak.attempt(f"queue {words}")
            check(done.returncode == 1 and f"{old.name} runs 0.5.0" in done.stderr, done.stdout + done.stderr)
        equal(leak.count("--state cancelled"), 0, "cancelled messages")
        done = leak.attempt("find --list win.example.com")
        check(done.returncode == 1 and f"{old.name} runs 0.5.0" in done.stderr, done.stdout + done.stderr)


if __name__ == "__main__":
    main(filters, split, rules_remain, groups, unrecorded, broadcast, find_list, older_peer)
