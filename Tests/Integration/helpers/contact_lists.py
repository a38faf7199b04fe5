"""Imports and exports lists of contacts and their opt-outs."""

import csv
import io
import json

from support import command, equal

IMPORTS = [
    ("list", "import", "news"), ("unsubscribes", "import", "--user", "shop", "--list", "old"),
    ("suppressions", "import", "--yes"),
]


def load(service, text, *options, name="news", status=0, node=None):
    done = command(node or service.node, "list", "import", name, "-", "--json", *options, stdin=text)
    equal(done.returncode, status, f"exit status of list import ({done.stderr})")
    return json.loads(done.stdout)


def exported(service, name="news", node=None):
    return list(csv.DictReader(io.StringIO(service.run("list", "export", name, node=node), newline="")))


def matched(service, segment):
    return service.json("segment", "preview", "news", segment)["matched"]


def origins(service, name="news", node=None):
    text = service.run("unsubscribes", "export", "--list", name, node=node)
    return {row["address"]: row["origin"] for row in csv.DictReader(io.StringIO(text))}


def accepting(answer, *addresses):
    return "Email,Accepts Email Marketing\n" + "".join(f"{address},{answer}\n" for address in addresses)
