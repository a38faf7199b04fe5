"""Follows a page of the manual as its reader would. ops/README.md, 'Writing the manual' describes the blocks."""

import os
import re
import subprocess
import tempfile
import time
from dataclasses import dataclass, field
from pathlib import Path

from stage import ROOT, check

MANUAL = Path(ROOT, "ops/docs")
SETTINGS_MARK = "// in /etc/baton/baton.json5\n"
# One line with its continuations, or with its here-document.
COMMAND = re.compile(r"(?m)^.*<<'END'\n(?s:.*?)^END$|^(?:.*\\\n)*.+")
# Commands that only look, and which a reader repeats until the result is there.
OBSERVATION = re.compile(
    r"baton (find|trace|status|report|doctor|upstreams explain|domain check|\w+ (list|summary|report))\b"
    r"|^(cat|grep) [^>]*$"
)
# Words that stand for something that an earlier command has printed.
PLACEHOLDERS = {"ID": r"\b[0-9A-Z]{26}\b", "KEY": r"baton_[\w-]{20,}", "INVITATION": r"(?m)(?:baton setup |^)(\S{99,})"}
# What differs between runs: ids, dates, times, durations and sizes, clients' ports, DKIM selectors, who takes over.
VARYING = re.compile(
    r"\b[0-9A-Z]{26}\b|\d{4}-\d\d-\d\d|\d\d:\d\d(:[\d.]+)?"
    r"|(\b[\d.,]+ ?(ms|µs|s|m|min|h|d|B|[KMG]iB)\b ?)+|:\d{5}\b|baton\d{6}-\w+|(?<=TAKEOVER) .*?:"
)


@dataclass
class Block:
    """Commands with their machines and the output that the page shows for them, or else settings."""

    commands: list = field(default_factory=list)
    shown: str = ""
    settings: str = ""


def blocks(page):
    found, machine = [], None
    for kind, text in re.findall(r"(?ms)^```(\w+)\n(.*?)^```", (MANUAL / page).read_text()):
        if kind == "sh":
            found.append(Block())
            for line in COMMAND.findall(text):
                if line.startswith("# on "):
                    machine = line.removeprefix("# on ")
                else:
                    found[-1].commands.append((machine, line))
        elif kind == "text":
            check(found and found[-1].commands, f"{page} shows output without a command: {text}")
            found[-1].shown += text
        elif kind == "json5":
            check(text.startswith(SETTINGS_MARK), f"{page}: settings must begin with {SETTINGS_MARK}")
            found.append(Block(settings=text.removeprefix(SETTINGS_MARK)))
    return found


def commands(page):
    return [command for block in blocks(page) for command in block.commands]


def missing_lines(shown, printed):
    """The lines that the page shows and no command printed. `…` stands for any text."""

    def stable(line):
        return "".join(VARYING.sub("#", line).split())

    unused, missing = [stable(line) for line in printed.splitlines()], []
    for line in shown.splitlines():
        if line.strip(" …"):
            pattern = re.compile(".*".join(map(re.escape, stable(line).split("…"))))
            if match := next(filter(pattern.fullmatch, unused), None):
                unused.remove(match)
            else:
                missing.append(line)
    return missing


def converse(words, environment, secrets=(), cwd=None):
    """Gives a command its secrets, or else confirms its question on a terminal. Returns its status and output."""
    reader, writer = os.pipe() if secrets else reversed(os.openpty())
    # The output goes to a file, because a background process would keep a pipe open.
    with open(reader) as stdin, open(writer, "w") as keyboard, tempfile.TemporaryFile("a+") as output:
        print(*secrets or "y", sep="\n", file=keyboard, flush=True)
        if secrets:
            keyboard.close()
        done = subprocess.run(words, stdin=stdin, stdout=output, stderr=output, env=environment, cwd=cwd, check=False)
        output.seek(0)
        return done.returncode, output.read().replace("[y/N] ", "[y/N] y\n")


class Page:
    """`site.execute(machine, command)` returns the exit status and output; `site.configure(settings)` edits a file."""

    def __init__(self, name, site):
        self.name, self.site, self.remaining = name, site, blocks(name)
        self.values, self.printed = {}, ""

    def __enter__(self):
        return self

    def __exit__(self, _, failure, __):
        if not failure:
            self.follow()

    def follow(self, up_to=None):
        """Runs the blocks before the first one that has a command with this text, or else all of them."""
        while self.remaining:
            if up_to and any(up_to in line for _, line in self.remaining[0].commands):
                return
            block = self.remaining.pop(0)
            if block.settings:
                self.site.configure(block.settings)
            else:
                self.run_block(block)
        check(not up_to, f"{self.name} has no further command with {up_to!r}")

    def run_block(self, block):
        *first, last = block.commands
        self.printed = ""
        for machine, line in first:
            self.run(machine, line)
        self.run(*last, block.shown)

    def run(self, machine, line, shown=""):
        expected = 1 if "exits with 1" in line else 0
        words = re.sub(r"(?<= )[A-Z]+\b(?!-)", lambda word: self.values.get(word[0], word[0]), line)
        deadline = time.monotonic() + (120 if OBSERVATION.search(line) else 0)
        while True:
            status, output = self.site.execute(machine, words)
            missing = missing_lines(shown, self.printed + output)
            if status == expected and not missing:
                break
            check(time.monotonic() < deadline,
                  f"{self.name}: `{line}` exits with {status}; missing: {missing}; printed:\n{self.printed}{output}")
            time.sleep(0.5)
        self.printed += output.removesuffix("\n") + "\n"
        for name, pattern in PLACEHOLDERS.items():
            if found := re.findall(pattern, output):
                self.values[name] = found[0]
