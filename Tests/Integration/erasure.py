#!/usr/bin/env python3
"""What leaves the data directory: erased people, and delivered content."""

import json
import smtplib
import subprocess
import time
from pathlib import Path

from helpers.complaints import complain, enable_feedback
from helpers.data_files import contains, occurrences
from helpers.history_files import add_released_request
from helpers.machines import await_safe, replace
from helpers.mail_history import ANN, BOB, BUSY, PATIENCE, SETTINGS, await_rows, query, totals, upstream
from support import BATON, Stage, check, command, equal, main, until
from tiers import declare

CAT = "catherine@example.org"
# Of the address, a subject and a body.
SECRETS = ("annabelle", "zygomatic", "xylophone")


def send(node, name, text, *recipients, sender="app@example.com"):
    """Returns the message's id. `text` is its subject and body, and `name` is in its Message-ID."""
    subject, body = text
    with smtplib.SMTP("127.0.0.1", node.port, timeout=PATIENCE) as client:
        client.ehlo()
        client.mail(sender)
        for recipient in recipients:
            client.rcpt(recipient, [f"ORCPT=rfc822;{recipient}"])
        header = f"From: app@example.com\r\nMessage-ID: <{name}@example.com>\r\nSubject: {subject}\r\n"
        code, reply = client.data(f"{header}\r\n{body}\r\n")
        equal(code, 250, "the reply")
        return reply.decode().split()[-1]


def every_file():
    """erase --wait clears every file, also on a node that was down or replaced; others' traces and feedback stay"""
    with Stage() as stage:
        cluster = stage.cluster([upstream(stage).port], **SETTINGS)
        nodes = a, b, c = cluster.nodes
        ports = enable_feedback(stage, nodes)
        cluster.start()
        private = SECRETS[1:]
        # A restart retires a's journal to a trace file, and the deferred message keeps c's alive.
        own = send(a, "own", private, ANN.title())
        shared = send(a, "shared", ("newsletter", "hello"), ANN, CAT)
        send(b, "from", private, BOB, sender=ANN)
        send(c, "live", private, ANN)
        send(c, "waiting", ("later", "hello"), BUSY)
        for node in nodes:
            await_rows(node, 6)
        until(lambda: complain(ports[0], "<own@example.com>", ANN, "delivered"), "the report is matched", PATIENCE)
        a.stop()
        a.start()
        until(
            lambda: any(contains(path, ["annabelle"]) for path in Path(c.data, "history").glob("*.journal")),
            "c has a trace file",
            PATIENCE,
        )
        c.stop()
        add_released_request(c)
        until(lambda: "confirmed" in command(a, "find", "--to", ANN).stdout, "the history has the report", PATIENCE)
        equal({line.split(": ")[1] for line in occurrences(c, *SECRETS)}, set(SECRETS), "on c before")
        before = totals(a)

        partial = command(b, "erase", ANN, "--yes", "--wait", "--timeout", "1s", "--json")
        waiting = {entry["node"]: entry["reason"] for entry in json.loads(partial.stdout)["waitingFor"]}
        equal((partial.returncode, waiting["c"]), (1, "not responding"), "exit status and reason without c")
        for id in own, shared:
            check("annabelle" not in command(a, "trace", id, "--dialogue").stdout.lower(), "the trace has the address")

        words = [BATON, "erase", ANN, "--yes", "--wait", "--timeout", f"{PATIENCE}s", "--data", b.data]
        with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as erase:
            check(any("c (not responding)" in line for line in erase.stdout), "erase does not name c")
            began = time.monotonic()
            c.start()
            output = erase.stdout.read()
        took = time.monotonic() - began
        equal(erase.returncode, 0, f"exit status ({output})")
        equal([occurrences(node, *SECRETS) for node in nodes], [[], [], []], "occurrences")

        # After a restart, feedback is matched by the rewritten trace files.
        replace(b)
        await_safe(b)
        a.stop()
        a.start()
        until(lambda: complain(ports[0], "<shared@example.com>", CAT, "delivered"), "feedback is matched", PATIENCE)
        check(not complain(ports[0], "<shared@example.com>", ANN, "delivered"), "feedback on erased mail is recorded")
        trace = query(a, "trace", shared)
        equal((trace["recipients"], trace["delivered"]), (["<erased>@example.net", CAT], 2), "the shared trace")
        equal(totals(b), before, "totals")
        equal([occurrences(node, *SECRETS) for node in nodes], [[], [], []], "occurrences after a replacement")
        return f"{took:.1f} s after c's start"


@declare("basic")
def without_history():
    """with the history off, a node that was down still learns of an erasure"""
    with Stage() as stage:
        cluster = stage.cluster([upstream(stage).port], history={"retention": "off"}, node=SETTINGS["node"])
        nodes = a, _, c = cluster.nodes
        cluster.start()
        id = send(a, "own", SECRETS[1:], ANN)
        until(lambda: query(a, "trace", id)["finished"], "the message is delivered", PATIENCE)
        until(lambda: occurrences(c, "xylophone"), "c has the message", PATIENCE)
        c.stop()
        erasure = json.loads(command(a, "erase", ANN, "--yes", "--json").stdout)["id"]
        c.start()
        until(
            lambda: json.loads(a.get(f"/api/v1/mail/erasures/{erasure}")[1])["waitingFor"] == [],
            "the erasure is complete",
            PATIENCE,
        )
        equal([occurrences(node, *SECRETS) for node in nodes], [[], [], []], "occurrences")


@declare("all", minutes=20)
def idle_cluster():
    """delivered content leaves every file of an idle cluster within 16 minutes"""
    with Stage() as stage:
        cluster = stage.cluster([upstream(stage).port], **SETTINGS)
        cluster.start()
        send(cluster.nodes[0], "own", ("hello", "xylophone"), BOB)
        began = time.monotonic()
        until(lambda: all(occurrences(node, "xylophone") for node in cluster.nodes), "all have it", PATIENCE)
        while any(occurrences(node, "xylophone") for node in cluster.nodes):
            check(time.monotonic() - began < 16 * 60, "the content is still on a disk")
            time.sleep(5)
        return f"after {(time.monotonic() - began) / 60:.1f} minutes"


if __name__ == "__main__":
    main(every_file, without_history, idle_cluster)
