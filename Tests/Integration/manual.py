#!/usr/bin/env python3
"""The manual: its links as the packages install it, its index and tests, and its reference of configuration keys."""

import re
import subprocess
from pathlib import Path

import interface
from pages import MANUAL, blocks, missing_lines
from support import ROOT, Stage, check, equal, main
from tiers import declare


@declare("basic")
def links():
    """Every relative link in the packaged manual has a target"""
    with Stage() as stage:
        subprocess.run([f"{ROOT}/ops/packaging/manual", stage.directory], check=True)
        targets = [
            page.parent / link
            for page in Path(stage.directory).rglob("*.md")
            for link in re.findall(r"\]\(([^)#:]+)[)#]", page.read_text())
        ]
        check(targets, "the manual has no links")
        equal([str(target) for target in targets if not target.exists()], [], "dead links")
        return f"{len(targets)} links"


@declare("basic")
def coverage():
    """The index has every page, and a test follows every start page, guide and procedure"""
    pages = {str(path.relative_to(MANUAL)) for path in MANUAL.rglob("*.md")} - {"README.md"}
    indexed = set(re.findall(r"\]\((.*?)\)", (MANUAL / "README.md").read_text()))
    equal(sorted(pages - indexed), [], "pages that the index lacks")
    guides = {page for page in pages if page.startswith(("start/", "guides/"))}
    equal([page for page in guides if not any(block.shown for block in blocks(page))], [], "pages without output")
    procedures = {page for page in pages if page.startswith("operate/") and blocks(page)}
    suite = Path(ROOT, "Tests/Integration/tutorial.py").read_text()
    listed = re.findall(r"\w+", suite.rpartition("main(")[2])
    tests = "".join(text for text in suite.split("\ndef ") if text.partition("(")[0] in listed)
    followed = set(re.findall(r'Page\("(.*?)"', tests))
    equal(sorted((guides | procedures) - followed), [], "pages without a test in tutorial.py")
    return f"{len(followed)} pages"


@declare("basic")
def comparison():
    """Shown output may differ from a run in ids and times, but not in words, counts or its number of lines"""
    shown = "12:54:22  01MAEX2C3TKYS04PHQJK49YAD2  delivered  27 ms  3 by ses …"
    printed = "08:00:01 01MAEX2BWH01C44XPM68JSXC05 delivered 1.2 s 3 by ses and more"
    equal(missing_lines(shown, printed), [], "missing lines")
    equal(missing_lines(f"{shown}\n{shown}", printed), [shown], "missing repetitions")
    for right, wrong in ("delivered", "deferred"), ("3 by", "0 by"), ("ses", "sendgrid"):
        equal(missing_lines(shown, printed.replace(right, wrong)), [shown], f"missing lines with {wrong}")


# The key that the tables under a heading of configuration.md describe, where that is not the heading itself.
HEADINGS = {"Users": "usersFile", "TLS and login": "upstreams", "Limits and costs": "upstreams", "Reports": "upstreams",
            "Environment variables": ""}


def documented_keys():
    """Maps the path of each key in the tables of configuration.md to the rest of its row."""
    rows, prefix, is_key_table = {}, "", False
    for line in Path(ROOT, "ops/docs/reference/configuration.md").read_text().splitlines():
        if line.startswith("#"):
            heading = line.lstrip("# ")
            prefix = HEADINGS.get(heading, heading)
        if not line.startswith("|"):
            is_key_table = False
            continue
        first, _, rest = line[1:].partition("|")
        is_key_table = is_key_table or first.strip() == "key"
        if is_key_table:
            rows |= {f"{prefix}.{name}".lstrip("."): rest for name in re.findall(r"`([\w.]+)`", first)}
    return rows


@declare("all")
def configuration_keys():
    """configuration.md lists every configuration key, and no other"""
    listed = [line.removeprefix("configuration ") for line in interface.configuration() if " = " not in line]
    real = {re.sub(r"\[\]|[ .]\*", "", key) for key in listed}
    check(len(real) > 150, f"only {len(real)} keys were found")
    rows = documented_keys()
    documented = set(rows)
    for key, row in rows.items():
        # The keys of a small object are given in its row: `{ day: 50, month: 1000 }`, or "also `from`".
        for members in re.findall(r"\{ (.*?) \}", row):
            documented |= {f"{key}.{name}" for name in re.findall(r"(?:^|, )(\w+)", members)}
        documented |= {f"{key}.{name}" for name in re.findall(r"`(\w+)`", row)} & real
    documented |= {key.partition(".")[0] for key in rows} - {"usersFile"}
    equal(sorted(real - documented), [], "keys that the manual lacks")
    equal(sorted(documented - real), [], "documented keys that do not exist")
    return f"{len(real)} keys"


if __name__ == "__main__":
    main(links, coverage, comparison, configuration_keys)
