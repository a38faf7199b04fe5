#!/usr/bin/env python3
"""Mistakes in commands, token files and the configuration get a true result and a remedy."""

import json
import re
import subprocess
import time
from pathlib import Path

from support import (
    BATON,
    Stage,
    Upstream,
    certificate,
    check,
    command,
    equal,
    free_port,
    main,
    submit,
    until,
    write_file,
)


def run(*words):
    return subprocess.run([BATON, *words], capture_output=True, text=True, timeout=60, check=False)


def fails(result, status, text):
    equal(result.returncode, status, result.stdout + result.stderr)
    check(text in result.stdout + result.stderr, f"expected {text!r}, got {result.stdout + result.stderr!r}")


def suppression_dry_run():
    """A dry run of an import reports what the import does, and impossible dates are rejected"""
    with Stage() as stage:
        node = stage.node([Upstream(stage).port]).start()
        rows = ["a@example.net,2096-02-29", "b@example.net,nonsense", "c@example.net,31 February 2097", "example.org,"]
        file = write_file(stage, "list.csv", "\n".join(["address,until", *rows]))
        preview = command(node, "suppressions", "import", file, "--dry-run", "--json")
        equal(json.loads(command(node, "suppressions", "list", "--json").stdout)["matched"], 0, "after the dry run")
        real = command(node, "suppressions", "import", file, "--yes", "--json")
        equal((preview.returncode, real.returncode), (1, 1), "exit status")
        result = json.loads(real.stdout)
        equal(json.loads(preview.stdout), {**result, "dryRun": True}, "the preview")
        equal((result["added"], [entry["line"] for entry in result["refused"]]), (1, [3, 4, 5]), "the result")
        fails(command(node, "queue", "show", ""), 2, "empty argument")


def repeated_import():
    """A second import of a directory says that it queued nothing"""
    with Stage() as stage:
        node = stage.node([free_port()]).start()
        submit(node, "Subject: waiting\r\n\r\nhello\r\n")
        directory = f"{stage.directory}/export"
        equal(command(node, "queue", "export", directory, "--all").returncode, 0, "export")
        for expected in [(1, 0), (0, 1)]:
            result = json.loads(command(node, "journal", "import", directory, "--json").stdout)
            equal((result["queued"], result["repeated"]), expected, "queued and repeated")


def tokens():
    """Token files with a byte order mark work, a shared token gets the lower role, and TLS errors name a remedy"""
    with Stage() as stage:
        port, (pem, key) = free_port(), certificate(stage)
        marked = write_file(stage, "marked", "\ufeffthe-token-of-the-admin\r\n")
        plain = write_file(stage, "plain", "the-token-of-the-admin\n")
        shared = write_file(stage, "shared", "a-token-of-two-users\n")
        users = [{"name": role, "role": role, "tokenFile": shared} for role in ["read", "administer"]]
        admin = {"listen": f"127.0.0.1:{port}", "tokenFile": marked, "users": users}
        admin |= {"certificateFile": pem, "privateKeyFile": key}
        node = stage.node([Upstream(stage).port], admin=admin).start()
        url = f"https://localhost:{port}"

        def reload(token):
            return run("reload", "--node", url, "--ca-file", pem, "--token-file", token)

        until(lambda: reload(marked).returncode == 0, "the token with the mark is accepted")
        equal(reload(plain).returncode, 0, "the token without the mark")
        fails(reload(shared), 2, "has the role read")
        fails(run("config", "check", node.path), 0, "same token as admin.users[0].tokenFile")
        fails(reload(write_file(stage, "wrong", "another-token\n")), 2, "wrong token")
        Path(plain).write_text("the-token-of-the-admin\n", encoding="utf-16")
        fails(reload(plain), 2, "save it as UTF-8")
        fails(run("status", "--node", url, "--token-file", marked), 3, "--ca-file")
        fails(run("status", "--node", f"http://localhost:{port}", "--token-file", marked), 3, "with https:// if")


def shared_port():
    """Two listeners on one port are an error that names both, also for reload"""
    with Stage() as stage:
        address = f"127.0.0.1:{free_port()}"
        node = stage.node([free_port()], api={"listen": address}, health={"listen": address})
        node.write()
        fails(run("config", "check", node.path), 1, "already used by health.listen")
        fails(command(node, "reload"), 1, "already used by health.listen")


def forgotten_key():
    """doctor reports a certificate that was renewed without its key, or was deleted"""
    with Stage() as stage:
        pem, key = certificate(stage)
        node = stage.node([Upstream(stage).port], smtp={"certificateFile": pem, "privateKeyFile": key}).start()

        def verdict():
            (line,) = [line for line in command(node, "doctor").stdout.splitlines() if " certificate  " in line]
            return line.split()[0].lower()

        def check_expiry(days):
            metric = re.search(rb"(?m)^baton_certificate_expiry_timestamp_seconds\S+ (\S+)", node.get("/metrics")[1])
            equal(round((float(metric[1]) - time.time()) / 86400), days, "days until the expiry in the metrics")

        equal(verdict(), "pass", "the verdict on a new certificate for two days")
        subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", f"{key}.new",
                        "-days", "90", "-subj", "/CN=localhost", "-out", pem], check=True, capture_output=True)
        equal(verdict(), "warn", "the verdict without the new key")
        check_expiry(2)
        Path(f"{key}.new").replace(key)
        equal(command(node, "reload").returncode, 0, "exit status of reload")
        equal(verdict(), "pass", "the verdict after the reload")
        check_expiry(90)
        Path(pem).unlink()
        equal(verdict(), "fail", "the verdict without the file")


def damaged_identity():
    """A node refuses to start without its identity or its ledger, names the remedy, and keeps its mail"""
    with Stage() as stage:
        node = stage.node([free_port()]).start()
        submit(node, "Subject: waiting\r\n\r\nhello\r\n")
        node.stop()
        identity = json.loads(Path(node.data, "node.json").read_text())
        for name, content, remedy in (
            ("node.json", "{", "restore it from a backup"),
            ("node.json", json.dumps(identity | {"disk": "?"}), "restore it from a backup"),
            ("node.json", json.dumps(identity | {"format": 99}), "start the newer version again"),
            ("ledger", "rubbish", "baton journal export"),
        ):
            path = Path(node.data, name)
            original = path.read_bytes()
            path.write_text(content)
            status, said = node.run_to_end()
            check(status > 0 and remedy in said, f"{name} with {content}: exit status {status}, {said}")
            equal(path.read_text(), content, f"{name} after the attempt")
            path.write_bytes(original)
        node.start()
        until(lambda: node.queued() == 1, "the message is still queued")


def upgrade_check():
    """upgrade --check passes a running node, and fails for a configuration that this version rejects"""
    with Stage() as stage:
        node = stage.node([Upstream(stage).port]).start()
        fails(command(node, "upgrade"), 2, "--check is missing")
        fails(command(node, "upgrade", "--check"), 0, "is valid for this version")
        node.configuration["nonsense"] = 1
        node.write()
        done = command(node, "upgrade", "--check", "--json")
        fails(done, 1, "nonsense")
        equal([(line["check"], line["result"]) for line in json.loads(done.stdout)["lines"]],
              [("configuration", "fail")], "the findings")


def reply_rules():
    """classify applies the operator's rules before Baton's, and names the line of a wrong rule"""
    with Stage() as stage:
        replies = write_file(stage, "replies.tsv", "code\ttext\n550\tNo such user\n550\tSee the partner contract\n")
        rules = write_file(stage, "rules.tsv", "# Ours\npolicy-block\tcode=5*\tpartner contract\n")
        plain = json.loads(run("classify", replies, "--json").stdout)["replies"]
        own = json.loads(run("classify", replies, "--rules", rules, "--json").stdout)["replies"]
        equal((own[0], own[0]["against"]), (plain[0], "recipient"), "the reply that no own rule matches")
        equal((own[1]["line"], own[1]["class"]), (3, "policy-block"), "the reply that the rule matches")
        check("rules.tsv:2" in own[1]["rule"], f"the rule is {own[1]['rule']}")
        equal([line.split("\t") for line in run("classify", replies, "--rules", rules).stdout.splitlines()],
              [[reply["class"], reply["against"], reply["rule"]] for reply in own], "the text")
        write_file(stage, "rules.tsv", "# Ours\nnonsense\tcode=5*\tpartner contract\n")
        fails(run("classify", replies, "--rules", rules), 2, "rules.tsv:2")


if __name__ == "__main__":
    main(suppression_dry_run, repeated_import, tokens, shared_port, forgotten_key, damaged_identity, upgrade_check,
         reply_rules)
