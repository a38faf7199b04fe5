"""Shared by the tests of canaries and mailboxes."""

import json
import os
import time

from support import check, command, equal, submit, until

SENDER, SEED = "canary@example.com", "seed@gmail.com"
FALLBACK = [{"upstreams": ["up1"], "fallback": ["up2"]}]


def tested(node, name, *options):
    done = command(node, "upstreams", "test", name, *options, "--json")
    check(done.stdout, done.stderr)
    (canary,) = json.loads(done.stdout)["canaries"]
    equal(done.returncode, int(not canary["passed"]), "the exit status")
    return canary


def results(node, name):
    """Newest first."""
    return [one["result"] for one in json.loads(node.get(f"/api/v1/upstreams/{name}/canaries")[1])["canaries"]]


def await_rounds(node, name, result, count=3):
    def have_ended():
        time.sleep(0.2)
        return [one for one in results(node, name) if one != "pending"][:count] == [result] * count

    until(have_ended, f"{count} canaries of {name} are {result}", 120)


def await_problem(node, text, name="canary-failed"):
    def found():
        time.sleep(0.2)
        return next((one for one in node.status()["problems"] if one["name"] == name and text in str(one)), None)

    return until(found, f"{name} says {text}", 120)


def reload(node):
    node.write()
    equal(command(node, "reload").returncode, 0, "the status of reload")


def carriers(node, domain, count=10, sender="app@example.com"):
    """Sends real mail, and returns how much of it up1 and up2 have taken."""
    def sent():
        return [one["sent"] for one in json.loads(node.get("/api/v1/status?scope=local")[1])["upstreams"]]

    before = sent()
    for _ in range(count):
        submit(node, f"From: {sender}\r\nSubject: {os.urandom(8).hex()}\r\n\r\nHello\r\n", sender, [f"ann@{domain}"])
    until(lambda: sum(sent()) == sum(before) + count, "the mail is sent")
    return [new - old for new, old in zip(sent(), before, strict=True)]
