#!/usr/bin/env python3
"""--ensure: every command that adds or removes is safe to repeat, and says whether anything changed."""

import json
import re
import shlex
import subprocess

from helpers.service import KEY, Service
from support import BATON, Stage, check, command, equal, free_port, main, until, write_file
from tiers import declare

URL = "--allow-private --url http://127.0.0.1:{port}"
# Keeps the lookups of `domain add` on this machine.
NO_DNS = {"servers": [f"127.0.0.1:{free_port()}"]}
# In this order, each line changes something once.
STEPS = f"""
key add crm --sender example.com
key add crm --sender example.org --expires 2099-01-01
key add crm --messages-per-hour 5
key remove crm
key add shop --sender example.com --take-over --priority low
user add printer --sender example.com
user add printer --sender example.com --take-over
user remove printer
domain add example.com --selector one --subdomains
domain remove example.com
webhook add app {URL}
webhook add app {URL} --format mailgun --take-over
webhook remove app
alert add chat {URL}
alert add chat {URL}/other
alert remove chat
template add welcome --subject Hello --text {{file}}
template remove welcome
list import news {{file}}
list add news ann@example.net name=Ann
list title news Offers
segment add news ann 'name = "Ann"'
segment add news ann 'name = "Anna"'
segment remove news ann
list remove news ann@example.net nobody@example.net
list delete news --yes
suppressions add Ann@example.net --until 2099-01-01
suppressions add Ann@example.net --reason left
suppressions import {{file}} --yes
suppressions remove ann@example.net nobody@example.net
suppressions remove --match @example.net --yes
unsubscribes add ann@example.net --user shop --list news
unsubscribes import {{file}} --user shop --list news
unsubscribes remove ann@example.net --user shop --list news
queue suspend --user shop --reason leak --yes
queue suspend --user shop --reason leak --hold --until 2099-01-01 --yes
queue resume --user shop
queue hold --to-domain example.org --yes
queue release --to-domain example.org --yes
queue redirect --to-domain example.org --upstream up1 --yes
queue redirect --to-domain example.org --off
""".strip().splitlines()
ABSENT = ["bans lift 192.0.2.1", "bans lift --all", "node forget nobody --yes", "node remove nobody --yes",
          "list remove none ann@example.net"]
# Their summaries speak of adding or removing, but they act on mail or write files.
EXEMPT = {"queue cancel", "erase", "journal import", "backup", "domain rotate"}


def ensure(node, line, as_json=True):
    """Returns whether the command reports a change."""
    done = command(node, *shlex.split(line), "--ensure", *["--json"] * as_json, stdin=KEY)
    equal(done.returncode, 0, f"{line}: {done.stderr}")
    return (
        json.loads(done.stdout)["changed"]
        if as_json
        else {"changed": True, "unchanged": False}[done.stderr.splitlines()[-1]]
    )


def command_table():
    """each command that adds or removes has the option, and a step in this file"""
    tested = {" ".join(line.split()[:2]) for line in STEPS + ABSENT}
    overview = subprocess.check_output([BATON, "--help"], text=True)
    table = re.findall(r"(?m)^  baton ([a-z]+(?: [a-z]+)?).*?  +(\w+)", overview)
    check(tested <= set(dict(table)), "the overview lacks commands")
    for name, verb in table:
        changes = re.search(r"\b(add|create|import|save|remove|delete|revoke)s?\b", f"{name} {verb}")
        check(not changes or name in tested | EXEMPT, f"{name} needs --ensure, and a step")
        text = subprocess.run([BATON, *name.split(), "--help"], capture_output=True, text=True, check=False).stdout
        equal("  --ensure " in text, name in tested, f"{name} has --ensure")
        check("  --dry-run " in text or name not in tested, f"{name} lacks --dry-run")


@declare("all")
def repetition():
    """a command changes something once, whichever node gets it; a node without a majority does not guess"""
    with Stage() as stage:
        service = Service(stage, count=3, tracking=False, dns=NO_DNS).start()
        a, b, c = service.nodes
        values = {
            "port": free_port(),
            "file": write_file(stage, "list.csv", "email\nann@example.net\nbob@example.net\n"),
        }
        for index, step in enumerate(STEPS):
            line = step.format(**values)
            equal([ensure(a, line, index % 2), ensure(b, line), ensure(c, line, False)], [True, False, False], line)
        for line in ABSENT:
            equal([ensure(a, line), ensure(a, line, False)], [False, False], line)
        c.kill()
        until(lambda: "node-down" in a.problems(), "c is down")
        equal([ensure(node, "node forget c --yes") for node in (a, b)], [True, False], "node forget")
        b.kill()
        done = command(a, "key", "remove", "nobody", "--ensure")
        check(done.returncode == 1 and "majority" in done.stderr, f"without a majority: {done}")


def dry_run():
    """the dry run of each command predicts its change, needs no --yes, and neither writes nor prints a secret"""
    with Stage() as stage:
        node = Service(stage, tracking=False, dns=NO_DNS).start().node
        port, file = free_port(), write_file(stage, "list.csv", "email\nann@example.net\nbob@example.net\n")

        def audited():
            return json.loads(node.get("/api/v1/audit?limit=1")[1])["entries"]

        def predict(line, as_json):
            before = audited()
            prediction = ensure(node, line.replace(" --yes", "") + " --dry-run", as_json)
            equal(audited(), before, f"the audit log after the dry run of {line}")
            return prediction

        for index, step in enumerate(STEPS):
            line = step.format(port=port, file=file)
            results = [predict(line, index % 2), ensure(node, line), predict(line, not index % 2)]
            equal(results, [True, True, False], line)
        for line in ABSENT:
            equal(predict(line, True), False, line)
        line = ["key", "add", "new", "--sender", "example.com", "--dry-run"]
        equal(command(node, *line, "--ensure").stdout, "", "the output of a dry run")
        answer = json.loads(command(node, *line, "--ensure", "--json").stdout)
        equal(answer, {"changed": True, "dryRun": True}, "its JSON")
        for words, status, remedy in (
            (line, 2, "--ensure"), (["key", "add", "new", "--sender", "a b", "--ensure", "--dry-run"], 2, "senders"),
        ):
            done = command(node, *words)
            check(done.returncode == status and remedy in done.stderr, f"{done}")
        check("new" not in command(node, "key", "list").stdout.split(), "a dry run has created the key")
        answer = subprocess.check_output(
            ["curl", "-sd", "{}", "--unix-socket", f"{node.data}/admin.sock",
             "http://localhost/api/v1/ensure/dry-run/upstreams/up1/disable"], text=True)
        check("nothing was done" in answer and not node.status()["disabledUpstreams"], f"another route: {answer}")


def dry_run_on_nodes():
    """after a dry run, a node is neither leaving nor forgotten"""
    with Stage() as stage:
        cluster = stage.cluster([free_port()], count=4).start()
        a, d = cluster.nodes[0], cluster.nodes[3]
        until(lambda: command(a, "node", "remove", "d", "--ensure", "--dry-run").stderr.endswith("\nchanged\n"),
              "d could be removed")
        equal(a.status()["drainedNodes"], [], "the drained nodes")
        d.kill()
        until(lambda: command(a, "node", "forget", "d", "--ensure", "--dry-run").stderr.endswith("\nchanged\n"),
              "d could be forgotten", 60)
        equal(ensure(a, "node forget d --yes"), True, "the change after the dry run")


@declare("basic")
def secrets():
    """only the run that creates a secret prints it, and a contradiction is an error"""
    with Stage() as stage:
        service = Service(stage, tracking=False, dns=NO_DNS).start()
        url = URL.format(port=free_port())
        for line, key, change in (
            ("key add crm --sender example.com", "key", "--replace"),
            ("user add printer --sender example.com", "password", "--replace"),
            (f"webhook add app {url}", "secret", "--replace"),
            (f"alert add chat {url}", "secret", "--ensure --severity degraded"),
        ):
            secret = service.json(*line.split(), "--ensure")["result"][key]
            for options in ("--ensure", "--ensure --json", f"{change} --json", change):
                done = command(service.node, *line.split(), *options.split())
                check(done.returncode == 0 and secret not in done.stdout + done.stderr, f"{done}")
        check(service.run("webhook", "add", "app", "--replace", "--new-secret").startswith("whsec_"), "no new secret")
        service.run("domain", "add", "example.com")
        for line, status, remedy in (
            ("key add crm --sender example.com --take-over", 1, "key rotate"),
            ("domain add example.com --selector other", 1, "domain rotate"),
            ("segment add none ann name=1", 1, "no list"),
            ("webhook add app --replace --new-secret", 2, "exclude"),
            ("queue hold --all --yes", 2, "--to-domain"),
        ):
            done = command(service.node, *line.split(), "--ensure", stdin="another-key-of-some-length")
            check(done.returncode == status and remedy in done.stderr, f"{done}")


def access():
    """roles apply, and the 404 of another listener is not taken for a finished removal"""
    with Stage() as stage:
        admin, health, token = free_port(), free_port(), write_file(stage, "reader", "the-token-of-a-reader")
        stage.node(
            [free_port()],
            health={"listen": f"127.0.0.1:{health}"},
            admin={
                "listen": f"127.0.0.1:{admin}",
                "tokenFile": (full := write_file(stage, "admin", "the-token-of-an-admin")),
                "users": [{"name": "reader", "role": "read", "tokenFile": token}],
            },
        ).start()
        for port, file, status in ((admin, full, 0), (admin, token, 2), (health, full, 1)):
            done = subprocess.run(
                [
                    BATON,
                    "key",
                    "remove",
                    "shop",
                    "--ensure",
                    "--node",
                    f"http://127.0.0.1:{port}",
                    "--token-file",
                    file,
                ],
                capture_output=True,
                check=False,
            )
            equal(done.returncode, status, done.stderr)


if __name__ == "__main__":
    main(command_table, repetition, dry_run, dry_run_on_nodes, secrets, access)
