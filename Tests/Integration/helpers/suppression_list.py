"""Fills and reads the suppression list, also with a released program."""

import json
import subprocess

from support import BATON, check, connect, equal, until, write_file


def run(node, *words, program=BATON):
    return subprocess.run(
        [program, *words, "--config", node.path], capture_output=True, text=True, timeout=900, check=False)


def succeed(node, *words, program=BATON):
    done = run(node, *words, program=program)
    check(done.returncode == 0, f"{' '.join(words)} on {node.name}: {done.stdout}{done.stderr}")
    return done.stdout


def addresses(count, name="user"):
    return [f"{name}{number}@example.net" for number in range(count)]


def import_list(node, listed, program=BATON):
    succeed(node, "suppressions", "import", write_file(node.stage, "list", "\n".join(listed)), "--yes", program=program)


def exported(node, *filters):
    done = run(node, "suppressions", "export", "--json", *filters)
    return [entry["address"] for entry in json.loads(done.stdout)] if done.returncode == 0 else None


def await_list(nodes, listed):
    for node in nodes:
        until(lambda node=node: exported(node) == sorted(listed), f"{node.name} has the {len(listed)} addresses", 120)


def rcpt(node, *recipients):
    """The reply codes for pipelined RCPT commands."""
    with connect(node) as client:
        client.ehlo()
        equal(client.mail("app@example.com")[0], 250, "reply to MAIL")
        client.send("".join(f"RCPT TO:<{address}>\r\n" for address in recipients))
        return [client.getreply()[0] for _ in recipients]
