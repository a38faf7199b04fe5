#!/usr/bin/env python3
"""Ordinary mistakes get a remedy that works, and tables fit a terminal."""

import json
import os
import smtplib
import subprocess
import time
from contextlib import suppress

from helpers.service import ANN, BOB, Service
from pages import converse
from support import BATON, Stage, check, command, connect, equal, main, submit, until


def mistakes():
    """each wrong command says what to do instead, and the log names a key that lacks SMTP"""
    with Stage() as stage:
        service = Service(stage, tracking=False)
        node, today = service.node, time.strftime("%Y-%m-%d", time.gmtime())
        node.configuration["smtp"]["listeners"][0].update(authentication="optional", authenticationWithoutTls=True)
        node.write()
        service.start()
        for words, remedy in (
            (f"find --since {today} --until {today}", "the period is empty"),
            ("find --since 2999-01-01", "is in the future"), (f"trace {ANN}", f"baton find {ANN}"),
            (f"queue hold {ANN}", "--to"), ("queue delete", "did you mean cancel?"),
            ("find --sinse 1d", "did you mean --since?"), ("upstreams disable up1 --rate 3", "--rate\n"),
        ):
            said = command(node, *words.split()).stderr
            check(remedy in said, f"{words}: {said}")
        key = service.json("key", "add", "site", "--sender", "example.com")["key"]
        for password in "wrong", key:
            with connect(node) as client, suppress(smtplib.SMTPException):
                client.ehlo()
                client.auth("PLAIN", lambda secret=password: f"\0site\0{secret}")
        until(lambda: node.log().count("login-failed") == 2, "both logins are logged")
        equal((node.log().count("baton key add site --replace --smtp on"), key in node.log()), (1, False), "the log")

        service.run("suppressions", "add", BOB)
        queued = service.send("Receipt", [ANN, BOB])["id"]
        until(lambda: "[suppressed]" in service.run("trace", queued), "the trace says suppressed")
        until(lambda: queued in service.run("find", "--since", today, "00:00:00", "UTC", ANN), "a time without quotes")
        check(queued in service.run("find", "--since", today, ANN), "a date, and then an address")
        tomorrow = time.strftime("%Y-%m-%d", time.gmtime(time.time() + 86_400))
        check(queued in service.run("find", "--since", today, "--until", tomorrow, ANN), "a period that includes today")
        equal(service.json("report", "--since", today, "--until", tomorrow)["total"]["suppressed"], 1, "its report")
        equal(service.json("report", "--until", "60d")["total"]["accepted"], 0, "an end before the default start")

        service.run("suppressions", "add", "@closed.example")
        service.run("user", "add", "printer", "--sender", "example.com")
        for words, remedy in (
            ("suppressions remove bea@closed.example", "remove the entry @closed.example"),
            ("suppressions remove bea@open.example", "not on the suppression list"),
            ("key show printer", "use baton user"), ("key remove printer", "use baton user"),
            ("key show nobody", "see baton key list"),
        ):
            said = command(node, *words.split()).stderr
            check(remedy in said, f"{words}: {said}")

        service.run("queue", "hold", "--to-domain", "paused.example", "--yes")
        held = service.send("Paused", "cy@paused.example")["id"]
        until(lambda: held in service.run("queue", "list", "--state", "held"), "the message is held")
        check("no longer held" in service.run("queue", "resume", "--to-domain", "paused.example"), "the pause ends")
        service.send("Later", "cy@paused.example")
        service.copies("Later")
        check(held in service.run("queue", "list", "--state", "held"), "resume leaves held mail alone")

        service.run("drain", "--yes")
        equal(node.problems()["node-drained"]["effect"], "no other node is serving, so its mail waits", "a lone drain")
        with open(node.path, "a") as file:
            file.write("}")
        said = command(node, "resume").stderr
        check("replace --config with --data DIR" in said, said)
        subprocess.run([BATON, "resume", "--data", node.data], check=True, capture_output=True)


def on_terminal(node, columns, *words):
    line = " ".join([BATON, *words, "--config", node.path])
    environment = os.environ | {"COLUMNS": str(columns), "NO_COLOR": "1"}
    return converse(["script", "--quiet", "--command", line, "/dev/null"], environment)[1].splitlines()


def terminals():
    """status fits 100 columns with long names, find and key list show more, and drain takes an address"""
    with Stage() as stage:
        service = Service(stage, 3, tracking=False)
        for number, node in enumerate(service.nodes):
            node.configuration["node"]["name"] = f"node-192-168-100-10{number}"
            node.write()
        node = service.start().node
        equal([line for line in on_terminal(node, 100, "status") if len(line) > 100 or line.startswith("    node")],
              [], "overlong or wrapped lines")
        submit(node, "Subject: Hello\r\n\r\n", "shop@example.com", [ANN])
        until(lambda: "shop@example.com" in "".join(on_terminal(node, 160, "find", ANN)), "find shows the sender")
        check("shop@" not in "".join(on_terminal(node, 80, "find", ANN)) + service.run("find", ANN), "without room")

        service.run("key", "add", "site", "--sender", "example.com", "--smtp", "on")
        service.run("user", "add", "printer", "--sender", "example.com")
        rows = {line.split()[0]: line.split("  ")[-1].strip() for line in on_terminal(node, 100, "key", "list")}
        equal((rows["site"], rows["printer"]), ("HTTP, SMTP", "SMTP (a user)"), "one list of keys and users")
        check("printer" not in (piped := service.run("key", "list")) and "SMTP" not in piped, piped)

        check("node-192-168-100-102 is drained" in service.run("drain", "192.168.100.102"), "drain by address")
        check("baton resume node-192-168-100-102" in service.run("resume"), "resume names the drained node")
        said = command(node, "drain", "192.168.100.101", "--no-wait").stderr
        check("not safe" in said and "draining anyway" in said, said)
        service.run("resume", "192.168.100.101")
        service.nodes[2].stop()

        def remedies():
            problems = json.loads(command(node, "status", "--json").stdout)["problems"]
            return str([problem for problem in problems if problem["name"] == "node-down"] or "")

        check("when its maintenance is finished" in until(remedies, "the node is down"), remedies())


main(mistakes, terminals)
