#!/usr/bin/env python3
"""The manual: its links as the packages install it, and its reference of configuration keys."""

import re
import subprocess
from pathlib import Path

import interface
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


# The key that the tables under a heading of configuration.md describe, where that is not the heading itself.
HEADINGS = {"Users": "usersFile", "TLS and login": "upstreams", "Limits and costs": "upstreams", "Reports": "upstreams",
            "Environment variables": ""}


def documented_keys():
    """Maps the path of each key in the tables of configuration.md to the rest of its row."""
    rows, prefix, is_key_table = {}, "", False
    for line in Path(ROOT, "ops/docs/configuration.md").read_text().splitlines():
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
    main(links, configuration_keys)
