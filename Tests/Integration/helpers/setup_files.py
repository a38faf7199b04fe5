"""Runs `baton setup`, and reads the files that it writes."""

import re
import subprocess
from pathlib import Path

from support import BATON, equal

MEMBER = "--hosts a.example,b.example,c.example --node b.example --upstream old.example:587"


def setup(stage, words, status=0, typed="", program=BATON):
    done = subprocess.run([program, "setup", "--directory", stage.directory, *words.split()], input=typed,
                          capture_output=True, text=True, check=False)
    equal(done.returncode, status, f"setup {words} ({done.stderr})")
    return done.stderr if status else done.stdout + done.stderr


def files(stage):
    return [Path(stage.directory, name).read_text() for name in ("baton.json5", "cluster.secret")]


def invitation_in(said):
    return re.search(r"baton setup (ey\S+)", said)[1]


def released_setup(stage, program):
    """The files that this program's setup writes for a member, and its invitation. record_nodes.py stores these."""
    said = setup(stage, f"{MEMBER} --balancer 10.0.0.9 --data {stage.directory}/d", program=program)
    text, secret = files(stage)
    invitation = invitation_in(said)
    return {"text": text.replace(stage.directory, "DIRECTORY"), "secret": secret, "invitation": invitation}
