#!/usr/bin/env python3
"""Seeded awkward text stays text in Baton's output, as judged by Python's own parsers."""

import csv
import io
import json
import random
import re
import shlex
from xml.etree import ElementTree

from helpers.api_client import API, MESSAGE
from support import Stage, Upstream, check, command, equal, main, until

JOINERS = "\u0301\u200d\u0600"
CONTROLS = "\x1b[31m\x07\x9b2J\u202e\u2066"


def samples(delimiters, count):
    generator = random.Random(1)
    return ["".join(generator.choices(delimiters + JOINERS * 2 + "a", k=8)) for _ in range(count)]


def output(node, *words):
    done = command(node, *words)
    equal(done.returncode, 0, f"{words}: {done.stderr}")
    return done.stdout


def send(api, fields):
    status, text = api.post("/api/v1/messages", MESSAGE | fields)
    equal(status, 202, f"{fields}: {text}")
    return json.loads(text)["id"]


def headers():
    """display names, subjects and file names arrive as they were given"""
    with Stage() as stage:
        upstream = Upstream(stage)
        api, texts = API(stage, upstream), samples('""\\<>@,;:()=', 100)
        for index, text in enumerate(texts):
            quoted = re.sub(r'["\\]', r"\\\g<0>", text)
            send(api, {"from": f'"{quoted}" <shop@example.com>', "subject": text, "text": f"number {index}.",
                       "attachments": [{"name": f"{text}\n .txt", "content": "eA=="}]})
        for index, text in enumerate(texts):
            mail = upstream.find(f"number {index}.".encode()).parsed()
            equal([(a.display_name, a.addr_spec) for a in mail["From"].addresses], [(text, "shop@example.com")], "From")
            equal(mail["Subject"], text, "Subject")
            equal([part.get_filename() for part in mail.iter_attachments()], [f"{text} .txt"], "file names")


def history():
    """reports, searches and erasure handle addresses with combining marks"""
    with Stage() as stage:
        api, picture = API(stage, Upstream(stage)), f"{stage.directory}/report.svg"
        node, senders = api.node, sorted(f"={text}@example.com" for text in samples("&=%_'", 30))
        for sender in senders:
            send(api, {"from": sender, "to": "ann\u0600@example.net"})
        # The history omits invisible characters, and a joiner after ASCII is one.
        senders = sorted(re.sub("(?<=[ -~])\u200d+", "", sender) for sender in senders)

        def found(*words):
            return json.loads(command(node, "find", *words, "--limit", "100", "--json").stdout)["mail"]

        until(lambda: [row["state"] for row in found("--to", "ann\u0600@example.net")] == ["delivered"] * 30, "history")
        for part in "%\u0301", "\u0600_":
            equal(sorted(row["sender"] for row in found("--from", part)), [s for s in senders if part in s], part)
        table = csv.DictReader(io.StringIO(output(node, "report", "--by", "sender", "--csv", "--picture", picture)))
        equal(sorted(row["sender"] for row in table), ["'" + sender for sender in senders], "CSV")
        equal(set(senders) - set(ElementTree.parse(picture).getroot().itertext()), set(), "missing in the SVG")
        output(node, "erase", "ann\u0600@example.net", "--yes")
        equal(found("--to", "ann"), [], "after erasure")


def records():
    """suppressions and rules keep their text, also in an export and in a suggested command"""
    with Stage() as stage:
        node = stage.node([Upstream(stage).port]).start()
        entries = {f"\u0301{index}@example.net": f"={text}\u200f" for index, text in enumerate(samples('",;', 10))}
        for address, reason in entries.items():
            output(node, "suppressions", "add", address, "--reason", reason)
        table = csv.DictReader(io.StringIO(output(node, "suppressions", "export")))
        equal({row["address"]: row["reason"] for row in table}, {a: "'" + r for a, r in entries.items()}, "the export")
        sender = "\u0301o'$x\u0600@example.com"
        output(node, "queue", "suspend", f"--from={sender}", "--reason", "test", "--yes")
        advice = until(lambda: [p["you"] for p in node.status()["problems"] if p["name"] == "suspended"], "the rule")
        equal(shlex.split(advice[0])[-1], sender, "the suggested command")


def terminal():
    """no command prints an upstream's or an argument's terminal controls"""
    with Stage() as stage:
        api = API(stage, Upstream(stage, lambda _, step, __: step == "RCPT" and f"450 4.2.0 later {CONTROLS}"))
        message = send(api, {"labels": {"a": CONTROLS}})
        until(lambda: "later" in command(api.node, "trace", message, "--dialogue").stdout, "the dialogue")
        for words in (["trace", message, "--dialogue"], ["trace", message], ["queue", "show", message], ["status"],
                      ["queue", "list"], ["upstreams", "show", "up1"], ["events"], ["find"], ["trace", CONTROLS]):
            for options in [], ["--json"]:
                done = command(api.node, *words, *options)
                check(not re.search("[\x07\x1b\x9b\u202e\u2066]", done.stdout + done.stderr), f"{done!r}")
        equal(json.loads(output(api.node, "trace", message, "--json"))["labels"], [f"a={CONTROLS}"], "JSON")


if __name__ == "__main__":
    main(headers, history, records, terminal)
