"""Stores a template in a node."""

import json

from support import command, equal, write_file


def add(node, name, *options, **files):
    paths = [word for part, text in files.items() for word in (f"--{part}", write_file(node.stage, part, text))]
    return command(node, "template", "add", name, *options, *paths)


def save(node, name, *options, **files):
    done = add(node, name, "--json", *options, **files)
    equal(done.returncode, 0, f"exit status of template add ({done.stderr})")
    return json.loads(done.stdout)
