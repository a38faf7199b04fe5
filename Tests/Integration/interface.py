#!/usr/bin/env python3
"""Tests/Integration/interface.py BATON: lists what a build of baton offers to scripts, dashboards and configurations, a line for each thing.

  Tests/Integration/interface.py .build/release/baton > interface-COMMIT.txt

    command queue list                           a command, and an option of it
    option queue list --to
    configuration smtp.listeners[].tls           a key of the configuration, and a value that it takes
    configuration smtp.listeners[].tls = off
    json queue list: messages[].id string        what a command's or a path's answer holds; * is a key that is data
    http GET /api/v1/status 200                  a path; `api:` and `tracking:` name other listeners
    xml api: POST / GetSendQuota: MaxSendRate    an element of a response in XML
    metric baton_messages_accepted_total counter the labels of a metric stand behind it, each on a line of its own
    log accepted client                          a line of the log, and a key in it
    log-event disk-low, log-key free             the same from the manual and the source of this checkout, which must be the build's

It reads help texts, asks `config check` which keys it knows, and then runs three nodes with mail in every state. What a run
shows by chance is left out: only what each of three runs shows is listed. `Tests/Integration/upgrade` compares today's build with these lists.
"""

from __future__ import annotations

import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from typing import Any

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        print(__doc__)
        sys.exit(0 if sys.argv[1:] in (["--help"], ["-h"]) else 2)
    # `stage` reads it when it is imported.
    os.environ["BATON_BINARY"] = os.path.abspath(sys.argv[1])
import interface_scenario
import stage as stages
from stage import check

UNKNOWN = "zzzzzzzz"
# Without these a section is not looked at any further.
NEEDED = {"smtp.listeners[0]": {"address": "127.0.0.1:25"}}
# Objects whose keys are data: names of outcomes, replies.
NAMED_BY_DATA = {"outcomes", "refusals"}
# Lines that depend on the moment, although three runs may all show them. Only one node logs JSON, and many events happen on any node.
BY_CHANCE = re.compile(
    r"\(json\)$|cancel: finished|\.obstacle |problems\[\]\.says |says\.(confirmations|failures|senders)|^log (history-copied|erasure-applied)"
    r"|says\.failed-logins|flow\.senders\.|flow\.all\.reasons\[\]\.|delayedSenders\[\] |problems\[\]\.includes")


def said(*words: str, data: str = "") -> str:
    """What a command says, whatever its exit status."""
    done = subprocess.run([stages.BATON, *words], capture_output=True, text=True, input=data, timeout=120, check=False)
    return done.stdout


# What needs no node


def commands() -> list[str]:
    listed = re.findall(r"^  baton ([a-z ]+?)(?: [A-Z\[].*)?  ", said("--help"), re.MULTILINE)
    check(len(listed) > 20, f"baton --help lists only {listed}")
    return listed


def help_texts() -> Iterator[str]:
    """Commands, and the options that stand in the paragraphs of options."""
    for command in commands():
        yield f"command {command}"
        for paragraph in said(*command.split(), "--help").split("\n\n"):
            if paragraph.startswith("  --"):
                for option in sorted(set(re.findall(r"--[a-z][a-z-]*", paragraph))):
                    yield f"option {command} {option}"
    problems = subprocess.run([stages.BATON, "explain"], capture_output=True, text=True, check=False).stderr.split("\n")[0]
    for name in problems.rpartition(": ")[2].split(", "):
        yield f"problem {name}"


def configuration() -> Iterator[str]:
    """Asks with a key that nobody knows: the error names those that are known there."""
    with tempfile.TemporaryDirectory() as directory:
        def write(value: Any) -> str:
            with open(f"{directory}/try.json5", "w") as file:
                json.dump(value, file)
            return file.name

        def errors(value: Any) -> dict[str, str]:
            answer = json.loads(said("config", "check", "--json", write(value)))
            return {error["path"]: error["text"] for error in answer["errors"]}

        def within(wrap: Callable[[Any], Any], key: str, is_list: bool = False) -> Callable[[Any], Any]:
            return lambda value: wrap({key: [value] if is_list else value})

        def look(place: str, wrap: Callable[[Any], Any]) -> Iterator[str]:
            needed = NEEDED.get(place, {})
            path = f"{place}.{UNKNOWN}" if place else UNKNOWN
            found = errors(wrap({UNKNOWN: 1})).get(path, "")
            if "known here: " not in found:
                # Keys there are the user's own; what stands behind them may have keys of its own.
                if found.startswith("expected an object"):
                    yield from look(path, lambda value: wrap({UNKNOWN: value}))
                return
            for key in found.partition("known here: ")[2].split(", "):
                inner = f"{place}.{key}" if place else key
                shown = re.sub(r"\[0\]", "[]", inner.replace(UNKNOWN, "*"))
                yield f"configuration {shown}"
                for choice in re.findall(r'"([^"]*)"', errors(wrap({**needed, key: UNKNOWN})).get(inner, "").partition(", got")[0]
                                         .partition("expected one of")[2]):
                    yield f"configuration {shown} = {choice}"
                yield from look(inner, within(wrap, key))
                yield from look(f"{inner}[0]", within(wrap, key, is_list=True))

        yield from look("", lambda value: value)
        with open(os.open(f"{directory}/users.json5", os.O_WRONLY | os.O_CREAT, 0o600), "w") as users:
            json.dump({"ann": {UNKNOWN: 1}}, users)
        asked = said("config", "check", "--json", write({
            "node": {"name": "a"}, "smtp": {"hostname": "a.example.net", "usersFile": f"{directory}/users.json5"}}))
        for key in re.findall(r"ann\.zzzzzzzz: .*?known here: ([^\"]*)", asked)[0].split(", "):
            yield f"configuration usersFile *.{key}"


def log_names(root: str = stages.ROOT) -> Iterator[str]:
    """The events and keys that the manual lists and the source has as literals. Most need a fault that the scenario lacks."""
    source = "".join(path.read_text() for path in pathlib.Path(root, "Sources").rglob("*.swift"))
    for row in re.findall(r"^\| (`.*)", pathlib.Path(root, "ops/docs/reference/logs.md").read_text(), re.MULTILINE):
        cells = re.sub(r"\(.*?\)", "", row).split("|")
        for kind, cell in zip(("event", "key"), cells[:2] if len(cells) > 3 else []):
            yield from (f"log-{kind} {name}" for name in re.findall(r"`([a-z_-]+)`", cell) if f'"{name}"' in source)


# What running nodes say


def keys(value: Any, place: str = "") -> Iterator[str]:
    """Each place in an answer, and the type of what stands there."""
    if isinstance(value, dict):
        named = re.split(r"[.\]]", place)[-1] in NAMED_BY_DATA
        for key, inner in value.items():
            shown = "*" if named else key
            yield from keys(inner, f"{place}.{shown}" if place else shown)
    elif isinstance(value, list):
        yield f"{place}[]"
        for inner in value:
            yield from keys(inner, f"{place}[]")
    else:
        kind = {bool: "boolean", int: "number", float: "number", str: "string", type(None): "null"}[type(value)]
        yield f"{place} {kind}"


def metrics(text: str) -> Iterator[str]:
    for name, kind in re.findall(r"^# TYPE (\S+) (\S+)", text, re.MULTILINE):
        yield f"metric {name} {kind}"
    for name, labels in re.findall(r"^(\w+)\{(.*)\} ", text, re.MULTILINE):
        for label in re.findall(r'(\w+)="(?:[^"\\]|\\.)*"', labels):
            yield f"metric {name} {label}"


def log_lines(text: str) -> Iterator[str]:
    for line in text.split("\n"):
        if line.startswith("{"):
            fields = json.loads(line)
            event = fields["event"]
            yield from (f"log {event} {key} (json)" for key in fields)
            yield f"log {event}"
            yield from (f"log {event} {key}" for key in fields if key not in ("time", "event"))
        elif match := re.match(r"\d{4}-\d\d-\d\dT[\d:.]+Z (\S+) ?(.*)$", line):
            yield f"log {match[1]}"
            for key, _ in re.findall(r'(\w+)=("(?:[^"\\]|\\.)*"|\S*)', match[2]):
                yield f"log {match[1]} {key}"


def answers(commands: str | None = None) -> Iterator[str]:
    """One run of the scenario. `commands`: another baton that asks."""
    for kind, what in interface_scenario.run(commands):
        if kind == "json":
            name, value = what
            yield from (f"json {name}: {key}" for key in keys(value))
        elif kind == "http":
            name, status, media, body = what
            yield f"http {name} {status} {media}"
            if media == "application/json":
                yield from (f"json {name}: {key}" for key in keys(json.loads(body)))
            elif media == "text/xml":
                yield from (f"xml {name}: {tag}" for tag in re.findall(r"<(\w+)", body.decode()))
        else:
            yield from (metrics if kind == "metrics" else log_lines)(what)


def main() -> None:
    lasting = set(answers())
    for _ in range(2):
        lasting &= set(answers())
    lasting = {line for line in lasting if not BY_CHANCE.search(line)}
    print("\n".join(sorted({*help_texts(), *configuration(), *log_names()} | lasting)))


if __name__ == "__main__":
    main()
