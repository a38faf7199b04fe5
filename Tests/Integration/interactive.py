#!/usr/bin/env python3
"""Commands as an operator types them: prompts on a terminal, commands that follow a node, and bash completion."""

import json
import re
import subprocess
import termios
from pathlib import Path

from helpers.service import Service
from helpers.terminal import Running
from support import BATON, Stage, Upstream, check, command, connect, equal, free_port, main, submit, until, write_file


def passwords():
    """A typed password is hidden, must be repeated, and then works for a login"""
    with Stage() as stage:

        def type_twice(second):
            hashing = Running(stage, "user", "hash", "ann")
            hashing.answer("Enter the password", "correct horse")
            hashing.answer("Repeat the password", second)
            output = hashing.finish(0 if second == "correct horse" else 1)
            check("horse" not in output, f"the password is shown: {output}")
            check(termios.tcgetattr(hashing.file)[3] & termios.ECHO, "the terminal's echo stays off")
            return output

        check("do not match" in type_twice("wrong horse"), "the reason is missing")
        users = write_file(stage, "users.json5", "{" + type_twice("correct horse").splitlines()[-1] + "}")
        node = stage.node([Upstream(stage).port], smtp={"usersFile": users})
        node.configuration["smtp"]["listeners"][0].update(authentication="optional", authenticationWithoutTls=True)
        node.write()
        with connect(node.start()) as client:
            equal(client.login("ann", "correct horse")[0], 235, "the reply to the login")


def confirmations():
    """Bulk changes show a preview and ask, and only a yes applies them"""
    with Stage() as stage:
        node = stage.node([free_port()]).start()
        for number in range(2):
            submit(node, f"Subject: {number}\r\n\r\nhello\r\n")
        file = write_file(stage, "list.csv", "address\na@example.org\nb@example.org\nc@example.org\n")

        def suppressed():
            return json.loads(command(node, "suppressions", "list", "--json").stdout)["matched"]

        for words, prompt, count, before, after in (
            (["queue", "cancel", "--all", "--now"], "cancel 2 messages?", node.queued, 2, 0),
            (["suppressions", "import", file], "3 addresses?", suppressed, 0, 3),
        ):
            for reply in "", "n":
                declined = Running(stage, *words, "--config", node.path)
                declined.answer(prompt, reply)
                check("nothing was done" in declined.finish(1), f"{words}: {declined.output}")
                equal(count(), before, f"the count after {reply!r}")
            confirmed = Running(stage, *words, "--config", node.path)
            confirmed.answer(prompt, "y")
            confirmed.finish(0)
            until(lambda count=count, after=after: count() == after, f"{words} takes effect")


def destruction():
    """What cannot be undone asks on a terminal, but not in a script; what can be undone does not ask"""
    with Stage() as stage:
        node = stage.node([free_port()]).start()

        def typed(*words):
            return Running(stage, *words, "--config", node.path)

        for name in "kept", "confirmed", "forced", "scripted":
            equal(command(node, "key", "add", name, "--sender", "*@example.com").returncode, 0, name)
        for name, reply, status in ("kept", "", 1), ("confirmed", "y", 0):
            asking = typed("keys", "remove", name)
            asking.answer(f"permanently revoke the API key {name}?", reply)
            asking.finish(status)
        typed("key", "remove", "forced", "--yes").finish(0)
        equal(command(node, "key", "remove", "scripted").returncode, 0, "exit status without a terminal")
        keys = json.loads(command(node, "key", "list", "--json").stdout)["keys"]
        equal([key["name"] for key in keys], ["kept"], "the remaining keys")
        submit(node, "Subject: x\r\n\r\nhello\r\n")
        (message,) = json.loads(command(node, "queue", "list", "--json").stdout)["messages"]
        asking = typed("queue", "cancel", message["id"], "--now")
        asking.answer("permanently delete", "n")
        asking.finish(1)
        typed("queue", "cancel", message["id"]).finish(0)


def tables_and_words():
    """A reply is whole at any width and in a pipe, a state has one word, and every noun has list"""
    reply = "450 4.2.1 " + "the mailbox is busy, " * 5 + "try later"
    with Stage() as stage:
        node = stage.node([Upstream(stage, lambda _, step, to: reply if step == "RCPT" else None).port]).start()
        submit(node, "Subject: x\r\n\r\nhello\r\n")
        for words in ["find"], ["queue", "list"]:
            for state in "deferred", "retrying":
                line = [*words, "--state", state]
                until(lambda line=line: re.search(f" deferred .*{reply}", command(node, *line).stdout), str(line))
        for columns in 80, 120, 250:
            lines = Running(stage, "find", "--config", node.path, columns=columns).finish(0).splitlines()
            check(reply in " ".join(" ".join(lines).split()), f"the reply is cut: {lines}")
            equal((max(map(len, lines)) <= columns, len(lines) == 2), (True, columns == 250), f"the layout of {lines}")
        check(reply in command(node, "trace", lines[1].split()[2]).stdout, "the trace wraps in a pipe")
        narrow = Running(stage, "upstreams", "--config", node.path, columns=60).finish(0)
        check("-" not in map(str.strip, narrow.splitlines()), f"a dash has its own line: {narrow}")
        check("baton find --state bounced" in command(node, "queue", "list", "--state", "failed").stderr, "no hint")
        for noun in "node", "lease", "journal", "event", "ban", "rule", "suppression", "user":
            for spelling in noun, f"{noun}s":
                equal(command(node, spelling, "list").returncode, 0, f"exit status of {spelling} list")
        equal(re.findall("may fail|OWNS|SYNC|WANTED", command(node, "status").stdout), [], "a cluster's figures")


def setup():
    """setup asks for what is missing, finds this host by its address, and writes what the options would write"""
    with Stage() as stage:
        hosts, password = "192.0.2.1,127.0.0.1,192.0.2.3", write_file(stage, "password", "secret")
        common = ["setup", "--directory", stage.directory, "--data", f"{stage.directory}/data"]
        dialogue = [
            ("hosts", "All hosts", hosts), ("upstream", "Upstream server", "smtp.example.com:587"),
            ("user", "User name", "me"), ("password-file", "contains the password", password),
            ("relay-from", "may relay", "10.0.0.20, 10.0.0.21"), ("balancer", "load balancer", "10.0.0.9"),
        ]
        asking = Running(stage, *common)
        for _, prompt, reply in dialogue:
            asking.answer(prompt, reply)
        check("on 192.0.2.1, 192.0.2.3" in asking.finish(0), f"the other hosts are not named: {asking.output}")
        path = Path(stage.directory, "baton.json5")
        asked = path.read_text()
        path.unlink()
        Path(stage.directory, "cluster.secret").unlink()
        options = [word for option, _, reply in dialogue for word in (f"--{option}", reply)]
        Running(stage, *common, *options, "--node", "127.0.0.1").finish(0)
        equal(asked, path.read_text(), "the configuration")
        elsewhere = Running(stage, *common, "--replace", "--hosts", "a.example,b.example,c.example", is_terminal=False)
        check("name this host with --node" in elsewhere.finish(1), f"the remedy is missing: {elsewhere.output}")


def following():
    """status --watch and events --follow outlive a restart, show each event once, and end with their reader"""
    with Stage() as stage:
        node = stage.node([Upstream(stage).port]).start()
        status = Running(stage, "status", "--watch", "--json", "--config", node.path, is_terminal=False)
        events = Running(stage, "events", "--follow", "--json", "--config", node.path, is_terminal=False)

        def suspend(sender):
            equal(command(node, "queue", "suspend", "--from", sender, "--reason", "x", "--yes").returncode, 0, sender)
            events.expect(sender)

        status.expect('"healthy"')
        # More events than the next process will have, so that the cursor is ahead of it.
        for _ in range(8):
            equal(command(node, "reload").returncode, 0, "exit status of reload")
        suspend("first@example.com")
        node.stop()
        for running in status, events:
            running.expect("admin.sock")
        node.start()
        status.expect('"verdict"')
        suspend("second@example.com")
        suspend("third@example.com")
        lines = [line for line in events.output.splitlines()[:-1] if line.startswith(b"{")]
        equal([line for line in lines if lines.count(line) > 1], [], "repeated events")
        for running in status, events:
            running.file.close()
            until(lambda running=running: running.process.poll() == 0, f"{running.process.args[1]} ends")


def encodings():
    """For a file that is not UTF-8, a terminal asks for the encoding, and a script is told the option"""
    with Stage() as stage:
        node = Service(stage, tracking=False).start().node
        path = Path(stage.directory, "polish.txt")
        path.write_bytes("email,name\nann@example.net,Łukasz\n".encode("cp1250"))
        add, show = ["template", "add", "hello", "--text", str(path)], ["template", "show", "hello", "--part", "text"]
        refused = command(node, *add)
        check(refused.returncode == 1 and "line 2" in refused.stderr and "--encoding windows-1252" in refused.stderr,
              f"the refusal: {refused.stderr}")
        equal(command(node, *add, "--encoding", "cp1250").returncode, 0, "exit status with --encoding")
        check("Łukasz" in command(node, *show).stdout, "the template is garbled")
        for words, reply, result, name in (
            (add, "", show, "£ukasz"),
            (["list", "import", "news", str(path)], "windows-1250", ["list", "export", "news"], "Łukasz"),
        ):
            running = Running(stage, *words, "--config", node.path)
            running.expect("ann@example.net,\ufffdukasz")
            running.answer("--encoding [windows-1252]:", reply)
            running.finish(0)
            check(name in command(node, *result).stdout, f"{words} did not store {name}")


def completion():
    """bash completes commands, verbs, files, and the options that each command's help lists"""
    with Stage() as stage:
        script = subprocess.check_output([BATON, "completions", "bash"], text=True)
        write_file(stage, "replies.tsv", "")

        def complete(line):
            call = 'COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _baton; echo "${COMPREPLY[@]}"'
            words = ["bash", "-c", script + call, "bash", "baton", *line.split(" ")]
            return sorted(subprocess.check_output(words, cwd=stage.directory, text=True).split())

        for line, expected in {
            "qu": ["quarantine", "queue"], "queue ret": ["retry"], "bans l": ["lift", "list"],
            "queue list --ol": ["--older-than"], "trace 01JD --json --di": ["--dialogue"],
            "classify rep": ["replies.tsv"], "classify ./r": ["./replies.tsv"],
        }.items():
            equal(complete(line), expected, line)
        for line in "status", "queue cancel", "bans", "bans lift", "upstreams", "completions bash":
            text = subprocess.check_output([BATON, *line.split(), "--help"], text=True)
            equal(complete(f"{line} --"), sorted({"--help", *re.findall(r"(?m)^  (--[\w-]+)", text)}), line)


if __name__ == "__main__":
    main(passwords, confirmations, destruction, tables_and_words, setup, following, encodings, completion)
