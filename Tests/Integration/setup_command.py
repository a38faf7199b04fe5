#!/usr/bin/env python3
"""`baton setup` changes only what was asked, or refuses."""

import re
import subprocess
from pathlib import Path

from support import BATON, ROOT, Stage, check, equal, main, write_file

MEMBER = "--hosts a.example,b.example,c.example --node b.example --upstream old.example:587"


def setup(stage, words, status=0):
    done = subprocess.run([BATON, "setup", "--directory", stage.directory, *words.split()], input="",
                          capture_output=True, text=True, check=False)
    equal(done.returncode, status, f"setup {words} ({done.stderr})")
    return done.stdout


def files(stage):
    return [Path(stage.directory, name).read_text() for name in ("baton.json5", "cluster.secret")]


def member():
    """--upstream on a cluster member changes the upstream and nothing else"""
    with Stage() as stage:
        write_file(stage, "baton.json5", Path(ROOT, "ops/packaging/baton.json5").read_text())
        setup(stage, f"{MEMBER} --relay-from 10.0.0.20 --balancer 10.0.0.9 --data {stage.directory}/data")
        text, secret = files(stage)
        setup(stage, "--upstream new.example:465")
        expected = text.replace('old.example:587"]', 'new.example:465"], implicitTls: true')
        equal(files(stage), [expected, secret], "with port 465")
        setup(stage, "--upstream old.example:587")
        equal(files(stage), [text, secret], "with port 587 again")


def refusals():
    """edits, the cluster's secret and an upstream's password are never given up silently"""
    with Stage() as stage, Stage() as other:
        setup(stage, f"{MEMBER} --user me --password-file {write_file(stage, 'password', 'secret')}")
        text, secret = files(stage)
        invitation = re.search(r"baton setup (\S+)", setup(other, MEMBER))[1]
        for words, status in (
            (invitation, 1), ("--node a.example", 1), ("--relay-from invalid", 1), ("--upstream new.example:587", 2),
            (f"{invitation} --replace --node a.example --relay-from invalid", 1),
        ):
            setup(stage, words, status)
            equal(files(stage), [text, secret], words)
        for edited in (text.replace("smtp: {", "smtp: { maximumRecipients: 500,"), text + "// a note\n", "{"):
            write_file(stage, "baton.json5", edited)
            setup(stage, "--upstream old.example:465", 1)
            equal(files(stage), [edited, secret], "an edited file")
        setup(stage, f"{invitation} --replace --node b.example")
        equal(files(stage)[1], files(other)[1], "the secret after --replace")
        check("user:" not in files(stage)[0], "--replace keeps the former login")


main(member, refusals)
