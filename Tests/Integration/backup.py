#!/usr/bin/env python3
"""baton backup and baton restore: lost clusters, unusable files, full disks and interruptions."""

import errno
import fcntl
import json
import os
import re
import runpy
import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path

from helpers.api_client import API, MESSAGE
from helpers.history_files import add_day, damage, date
from helpers.mail_history import ANN, BOB, BUSY, GONE, PATIENCE, SETTINGS, upstream
from helpers.terminal import Running
from stage import send
from support import (
    BATON,
    ROOT,
    Stage,
    Upstream,
    check,
    connect,
    equal,
    free_port,
    main,
    preloading,
    settle,
    submit,
    until,
    write_file,
)
from tiers import IS_THOROUGH, declare

SCHEDULED = ["HOLDFOR=86400"]


def run(node, *words, program=BATON):
    return subprocess.run(
        [program, *words, "--config", node.path], capture_output=True, text=True, timeout=900, check=False
    )


def query(node, *words):
    done = run(node, *words, "--json")
    equal(done.returncode, 0, f"exit status of {words} ({done.stdout}{done.stderr})")
    return json.loads(done.stdout)


def refused(node, text, *words, status=1):
    done = run(node, *words)
    equal(done.returncode, status, f"exit status of {words} ({done.stdout}{done.stderr})")
    check(text in done.stderr, f"{words} does not say {text!r}: {done.stderr}")


def start(stage, names, port, replicas=3, **changes):
    """A new cluster with these node names."""
    peers = [f"127.0.0.1:{free_port()}" for _ in names]
    secret = write_file(stage, f"{names}.secret", os.urandom(32).hex())
    cluster = {"replicas": min(replicas, len(names)), "peers": peers, "secretFiles": [secret], "lease": "10s"}
    prepare = changes.pop("prepare", lambda _: None)
    nodes = [
        stage.node([port], name, cluster={**cluster, "listen": peer} if len(names) > 1 else {}, **SETTINGS | changes)
        for name, peer in zip(names, peers, strict=True)
    ]
    prepare(nodes)
    for node in nodes:
        node.launch()
    for node in nodes:
        node.await_ready(PATIENCE)
    return nodes


def letter(subject, body="Hello\r\n"):
    return f"From: app@example.com\r\nSubject: {subject}\r\n\r\n{body}".encode()


def totals(node, by="day"):
    total = query(node, "report", "--since", "390d", "--by", by)["total"]
    return {key: total[key] for key in ("accepted", "delivered", "bounced", "cancelled") if total[key]}


def await_totals(node, expected):
    until(lambda: totals(node) == expected, f"the totals are {expected}", PATIENCE)


def queue(node, *filters):
    return query(node, "queue", "list", "--limit", "10000", *filters)["messages"]


def suppressed(node):
    return [entry["address"] for entry in query(node, "suppressions", "export")]


def snapshot(node):
    """All that a restore brings back unchanged."""
    rows = query(node, "find", "--limit", "10000")["mail"]
    return {
        "finished mail": [row for row in rows if row["state"] in ("delivered", "bounced")],
        "old subjects": query(node, "find", "--subject", "old invoice", "--limit", "10000")["mail"],
        "totals": [totals(node, by) for by in ("day", "domain")],
        "suppressions": query(node, "suppressions", "export"),
        # A backup does not have the last use of each secret.
        "keys": [{**key, "secrets": len(key["secrets"])} for key in query(node, "key", "list")["keys"]],
        "rules": query(node, "queue", "suspend", "--list"),
        "audit": [
            entry
            for entry in query(node, "audit", "--limit", "10000")["entries"]
            if not entry["action"].startswith(("backup", "restore", "queue view"))
        ],
    }


def check_same(node, expected):
    for key, value in snapshot(node).items():
        equal(value, expected[key], f"{key} on {node.name}")


@declare("all")
def lost_cluster():
    """three new nodes get everything from the backup of five lost ones, and hold the queue until it is released"""
    with Stage() as stage:

        def add_days(nodes):
            for first in range(5):
                holders = [nodes[(first + step) % 5] for step in range(3)]
                add_day(holders, (first + 1) if first else 200, 10, " ".join(node.name for node in holders))

        old = a, b, c, d, e = start(stage, "abcde", upstream(stage).port, prepare=add_days)
        submit(a, letter("zygomatic"), to=[ANN])
        submit(b, letter("welcome"), to=[GONE])
        long = letter("long", ".leading dot, caf\u00e9\r\n" * 20_000)
        submit(c, long, to=[BOB, BUSY], options=["RET=HDRS", "ENVID=order42"])
        submit(d, letter("later"), to=[BOB], options=SCHEDULED)
        submit(e, letter("suspicious"), to=["held@example.org"], options=SCHEDULED)
        await_totals(a, {"accepted": 56, "delivered": 52, "bounced": 1})
        until(lambda: len(queue(a)) == 3, "the bounce is delivered", PATIENCE)
        query(a, "queue", "hold", "--to", "held@example.org", "--yes")
        query(b, "erase", ANN, "--yes")
        query(c, "suppressions", "add", "kept@example.net", "removed@example.net")
        query(c, "suppressions", "remove", "removed@example.net")
        for name in ("shop", "revoked"):
            query(d, "key", "add", name, "--sender", "example.com")
        query(d, "key", "remove", "revoked")
        query(e, "queue", "suspend", "--from", "app@example.com", "--reason", "test", "--yes")
        due = queue(a, "--state", "scheduled")[0]["due"]

        settle(*old)
        path = f"{stage.directory}/baton.backup"
        manifest = query(a, "backup", path, "--queue")["manifest"]
        equal((manifest["nodes"], manifest["gaps"]), (list("abcde"), []), "nodes and gaps")
        equal(os.stat(path).st_mode & 0o777, 0o600, "mode")
        saved = Path(path).read_bytes()
        check(b"annabelle" not in saved and b"zygomatic" not in saved, "the backup has the erased person")
        expected = snapshot(a)

        e.kill()
        refused(a, "e did not respond", "backup", path, "--queue")
        equal(Path(path).read_bytes(), saved, "the earlier backup after a failed one")
        partial = query(a, "backup", path + "2", "--queue", "--allow-incomplete")["manifest"]
        equal((partial["gaps"], partial["contents"]["messages"]), (["e did not respond"], 3), "the backup without e")
        for node in old:
            node.kill()

        receiver = Upstream(stage, offers=("PIPELINING", "8BITMIME", "DSN"))
        x, y, z = start(stage, "xyz", receiver.port)
        equal(query(x, "restore", path, "--dry-run")["manifest"], manifest, "the manifest")
        equal((totals(x), queue(x), query(x, "audit")["entries"]), ({}, [], []), "the state after a dry run")
        done = run(x, "restore", path)
        equal(done.returncode, 0, done.stderr)
        check("baton queue release --uncertain" in done.stdout, f"no hint at the release: {done.stdout}")
        equal(query(y, "restore", path)["counts"]["repeated"], 3, "messages skipped by a second restore")
        equal(run(z, "wait", "--for", "can-lose-one", "--timeout", "5m").returncode, 0, "wait")
        x.kill()
        until(lambda: [message["state"] for message in queue(z)] == ["held"] * 3, "all mail is held", PATIENCE)
        check_same(z, expected)
        actions = [entry["action"] for entry in query(z, "audit")["entries"] if entry["action"] != "queue view"]
        equal(actions[:5], ["restore finished", "restore"] * 2 + ["backup"], "audited actions")
        equal(receiver.mail, [], "mail before the release")

        query(z, "queue", "resume", "--from", "app@example.com")
        until(lambda: run(z, "queue", "release", "--uncertain", "--yes") and len(queue(z, "--state", "held")) == 1,
              "the messages are released", PATIENCE)
        mail = receiver.find(b"Subject: long")
        equal(mail.recipients, [BUSY], "recipients")
        check(mail.content.endswith(long[long.index(b"\r\n\r\n") :]), "the content has changed")
        check({"RET=HDRS", "ENVID=order42"} <= set(mail.parameters), f"parameters: {mail.parameters}")
        await_totals(z, {"accepted": 56, "delivered": 53, "bounced": 1})
        equal(queue(z, "--state", "scheduled")[0]["due"][:16], due[:16], "the send time")
        equal(queue(z, "--state", "held")[0]["recipients"][0]["address"], "held@example.org", "the earlier hold")


def unusable_files():
    """restore rejects truncated, damaged, foreign and later files before it changes anything"""
    with Stage() as stage:
        port, path = upstream(stage).port, Path(stage.directory, "baton.backup")
        (a,) = start(stage, "a", port, prepare=lambda nodes: add_day(nodes, 1, 300, "a"))
        query(a, "suppressions", "add", "kept@example.net")
        query(a, "backup", path)
        good = path.read_bytes()
        (b,) = start(stage, "b", port)

        def changed(statement):
            path.write_bytes(good)
            with closing(sqlite3.connect(path)) as file, file:
                file.execute(statement)
            return path.read_bytes()

        for content, text in (
            (b"", "not a file that baton backup wrote"),
            (b"hello\n" * 100, "not a file that baton backup wrote"),
            (Path(a.data, "audit/store.db").read_bytes(), "not a file that baton backup wrote"),
            *((good[:size], "truncated or damaged") for size in (100, len(good) // 2, len(good) - 4096)),
            (good.replace(b"person299", b"person929"), "checksum"),
            (changed("DELETE FROM parts WHERE kind = 'audit'"), "checksum"),
            (changed("UPDATE parts SET day = day - 1"), "checksum"),
            (changed("DELETE FROM manifest"), "checksum"),
            (changed("PRAGMA user_version = 2"), "upgrade Baton"),
        ):
            path.write_bytes(content)
            refused(b, text, "restore", path)
        refused(b, "No such file", "restore", f"{path}.missing")
        refused(b, "not a file", "restore", stage.directory)
        equal((totals(b), suppressed(b), query(b, "audit")["entries"]), ({}, [], []), "the state")
        path.write_bytes(good)
        path.chmod(0o400)
        query(b, "restore", path)
        equal(totals(b), {"accepted": 300, "delivered": 300}, "totals")


def destination():
    """a full disk, another backup or damaged history fails the backup, and leaves the earlier one in place"""
    with Stage() as stage:
        faults = runpy.run_path(f"{ROOT}/Tests/Integration/disks")["Faults"](stage)
        (a,) = start(stage, "a", upstream(stage).port, prepare=lambda nodes: add_day(nodes, 1, 300, "a"))
        folder = Path(stage.directory, "backups")
        folder.mkdir()
        path, partial = folder / "baton.backup", folder / "baton.backup.partial"
        query(a, "backup", path)
        good = path.read_bytes()
        for rule, text in (
            (f"write {folder} 0 {1 << 40} {errno.ENOSPC}", "disk is full"),
            (f"write {folder} {len(good) // 2} {1 << 40} {errno.ENOSPC}", "disk is full"),
            (f"sync {partial} 0 1 {errno.ENOSPC}", "No space left"),
        ):
            faults.set(rule)
            with faults.under():
                refused(a, text, "backup", path)
            equal((list(folder.iterdir()), path.read_bytes()), ([path], good), "the folder")
        with partial.open("w") as other:
            fcntl.flock(other, fcntl.LOCK_EX)
            refused(a, "another backup", "backup", path)
        query(a, "backup", path)
        equal(list(folder.iterdir()), [path], "the folder after a stale partial file")
        refused(a, "is not a backup", "backup", a.path)
        refused(a, "is not a backup", "backup", folder)
        refused(a, "No such file", "backup", folder / "missing/baton.backup")

        a.stop()
        damage(a, 1)
        a.start()
        refused(a, f"the history of {date(1)} is damaged on a", "backup", path)


def roles():
    """only the role administer can back up and restore"""
    with Stage() as stage:
        tokens = {role: write_file(stage, role, role * 8) for role in ("operate", "administer")}
        users = [{"name": role, "role": role, "tokenFile": file} for role, file in tokens.items()]
        address, path = f"127.0.0.1:{free_port()}", f"{stage.directory}/baton.backup"
        (a,) = start(stage, "a", upstream(stage).port, admin={"listen": address, "users": users})
        for words in (["backup", path], ["restore", path]):
            words += ["--node", f"http://{address}", "--token-file"]
            query(a, *words, tokens["administer"])
            refused(a, "this needs administer", *words, tokens["operate"], status=2)
        equal({entry["by"] for entry in query(a, "audit")["entries"]}, {"administer"}, "audited users")


@declare("all")
def interrupted():
    """a restore that fails or is killed midway can be repeated without duplicating messages or totals"""
    with Stage() as stage:
        faults = runpy.run_path(f"{ROOT}/Tests/Integration/disks")["Faults"](stage)
        port, path = upstream(stage).port, f"{stage.directory}/baton.backup"
        count = 12_000 if IS_THOROUGH else 130

        def add_days(nodes):
            for days_ago in (1, 2):
                add_day(nodes, days_ago, 1100, "a")

        (a,) = start(stage, "a", port, prepare=add_days)
        with connect(a) as client:
            for number in range(count):
                client.sendmail("app@example.com", [f"user{number}@example.org"], letter("later"), SCHEDULED)
        await_totals(a, {"accepted": 2200 + count, "delivered": 2200})
        equal(query(a, "backup", path, "--queue")["manifest"]["contents"]["messages"], count, "saved messages")
        expected = snapshot(a)
        a.kill()
        with faults.under():
            (b,) = start(stage, "b", port)

        def launch():
            return stage.spawn([BATON, "restore", path, "--config", b.path], f"{stage.directory}/restore.log")

        # The first messages are accepted, but the store cannot note that.
        faults.set(f"delay {b.data}/journals/ 0 1 600000")
        restore = launch()
        until(lambda: queue(b), "messages wait for the disk", PATIENCE)
        faults.set(f"write {b.data}/store/ 0 {1 << 40} {errno.ENOSPC}")
        equal(restore.wait(PATIENCE), 1, "exit status with a full store")
        b.kill()
        # Then both processes are killed between two days of history.
        faults.set(f"delay {b.data}/history/mail-{date(1)} 0 1 600000")
        with faults.under():
            b.start()
        restore = launch()
        until(Path(b.data, f"history/mail-{date(1)}.db").exists, "the second day is begun", 600)
        restore.kill()
        b.kill()
        b.start()

        result = query(b, "restore", path)
        equal((result["repeated"], result["counts"]["repeated"]), (True, count), "what was restored before")
        equal(query(b, "queue", "list", "--state", "held")["matched"], count, "held messages")
        equal(b.queued(), count, "queued messages")
        until(lambda: totals(b, "domain") == expected["totals"][1], "the history has the held messages", PATIENCE)
        check_same(b, expected)
        query(b, "queue", "cancel", "--all", "--now", "--yes")
        b.stop()
        b.start()
        query(b, "restore", path)
        equal(queue(b), [], "messages after they were cancelled")


@declare("basic")
def not_empty():
    """a cluster with data needs --merge, which brings back nothing that was cancelled, erased or removed there"""
    with Stage() as stage:
        api = API(stage, upstream(stage), **SETTINGS)
        a, path = api.node, f"{stage.directory}/baton.backup"
        a.await_ready(PATIENCE)
        submit(a, letter("zygomatic"), to=[ANN])
        submit(a, letter("later"), to=[ANN, BOB], options=SCHEDULED)
        submit(a, letter("stays"), to=[BUSY], options=SCHEDULED)
        await_totals(a, {"accepted": 4, "delivered": 1})
        query(a, "suppressions", "add", "kept@example.net", "removed@example.net")
        query(a, "backup", path, "--queue")
        query(a, "backup", path + ".old")

        query(a, "queue", "cancel", queue(a, "--to", ANN)[0]["id"], "--now")
        query(a, "erase", ANN, "--yes")
        query(a, "suppressions", "remove", "removed@example.net")
        query(a, "key", "remove", "shop")
        for options in ([], ["--dry-run"]):
            refused(a, "use --merge", "restore", path, *options)
        counts = query(a, "restore", path, "--merge")["counts"]
        equal([counts[key] for key in ("held", "repeated", "erased", "finished")], [0, 1, 1, 1], f"counts ({counts})")
        equal([one["address"] for message in queue(a) for one in message["recipients"]], [BUSY], "queue")
        settle(a)
        equal((query(a, "find", "--to", ANN)["mail"], suppressed(a)), ([], ["kept@example.net"]), "rows and list")
        equal(query(a, "key", "list")["keys"], [], "keys")
        equal(totals(a), {"accepted": 4, "delivered": 1, "cancelled": 2}, "totals")

        # The erasure and the removal travel with a later backup, and apply to an earlier one.
        query(a, "backup", path)
        b = API(stage, upstream(stage), name="b", cluster={"name": "other"}, **SETTINGS)
        b.node.await_ready(PATIENCE)
        query(b.node, "restore", path, "--merge")
        query(b.node, "restore", path + ".old", "--merge")
        equal((query(b.node, "find", "--to", ANN)["mail"], suppressed(b.node)), ([], ["kept@example.net"]), "on b")
        equal(b.post("/api/v1/messages", MESSAGE)[0], 202, "status with the later key of the same name")


def bytes_read(node):
    return int(re.search(r"rchar: (\d+)", Path(f"/proc/{node.process.pid}/io").read_text())[1])


def linear_restore():
    """a restore does not read the mail that it has restored again for each further part"""
    with Stage() as stage:
        port, path, count = free_port(), f"{stage.directory}/baton.backup", 3000
        (a,), (b,) = start(stage, "a", port), start(stage, "b", port)
        equal(send(a.port, "--count", count, "--sessions", 20, "--size", "4KiB")["accepted"], count, "accepted")
        size = query(a, "backup", path, "--queue")["bytes"]
        before = bytes_read(b)
        equal(query(b, "restore", path)["counts"]["held"], count, "restored messages")
        times = (bytes_read(b) - before) / size
        check(times < 4, f"the node read {times:.0f} times the backup's size")
        return f"the node read {times:.1f} times the backup's size"


def progress():
    """backup, restore, export and import show their progress on a terminal, and nowhere else"""
    with Stage() as stage:
        port, path, export = free_port(), f"{stage.directory}/baton.backup", f"{stage.directory}/export"
        (a,), (b,) = start(stage, "a", port), start(stage, "b", port)
        for subject in "one", "two":
            submit(a, letter(subject))
        settle(a)
        for words, steps in (
            (["backup", path, "--queue", "--config", a.path], ["the queue: 0 of 2", "the history: day 1 of", "wrote"]),
            (["restore", path, "--config", b.path], ["verifying the file: ", "restoring: ", "restored the backup"]),
            (["queue", "export", export, "--all", "--config", a.path], ["2 of 2"]),
            (["journal", "export", export, "--data", a.data], ["reading journal 1 of", "2 of 2"]),
            (["journal", "import", export, "--config", b.path], ["importing: 0 of 2"]),
        ):
            running = Running(stage, *words)
            for step in steps:
                running.expect(step)
            running.finish(0)
            equal(subprocess.run([BATON, *words], capture_output=True, check=True).stderr, b"", f"errors of {words}")


def whole_export():
    """an export has every message, also if it is large or only on another node, and fails on a full disk"""
    with Stage() as stage:
        a, b, _ = start(stage, "abc", free_port(), replicas=1)
        for node, count, size in (a, 110, "1KiB"), (a, 3, "600KiB"), (b, 2, "1KiB"):
            equal(send(node.port, "--count", count, "--size", size)["accepted"], count, "accepted")
        until(lambda: query(a, "queue", "list")["matched"] == 115, "a lists the mail of b")
        folder = Path(stage.directory, "export")
        result = query(a, "queue", "export", folder, "--all")
        equal((result["written"], result["skipped"], result["remaining"]), (115, 0, 0), "the export")
        files = sorted(folder.glob("*.eml"))
        for file in files[0], files[105], *files[110:]:
            raw = subprocess.check_output([BATON, "queue", "show", file.stem, "--raw", "--config", a.path])
            check(file.read_bytes() == raw, f"{file.name} differs from the queued message")
            stored = json.loads(file.with_suffix(".json").read_text())["stored"]
            equal((stored["id"], stored["content"]), (file.stem, ""), "the stored state")
        for file in files[-1], files[0]:
            before = file.read_bytes()
            Path(f"{file}.part").symlink_to("/dev/full")
            refused(a, f"{file.name}: No space left on device", "queue", "export", folder, "--all")
            check(file.read_bytes() == before, "a failed export has damaged the earlier one")
            equal(len(list(folder.iterdir())), 2 * 115, "files after a failed export")


def erasure_progress():
    """an erasure shows how much of the history it has searched, and how many files it has yet to rewrite"""
    with Stage() as stage:
        with preloading(stage, "faults"):
            (a,) = start(stage, "a", upstream(stage).port, prepare=lambda nodes: add_day(nodes, 1, 10, "a"))
        submit(a, letter("delivered"), to=[ANN])
        submit(a, letter("stays"), to=[BOB], options=SCHEDULED)
        await_totals(a, {"accepted": 12, "delivered": 11})
        settle(a)

        def hang(*rules):
            text = "".join(f"{rule} 0 1 600000\n" for rule in rules)
            os.replace(write_file(stage, "rules", text), f"{stage.directory}/faults")

        hang(f"delay-read /history/mail-{date(1)}", "delay .journal.new")
        erase = Running(stage, "erase", ANN, "--yes", "--wait", "--config", a.path)
        erase.expect("searching the history: 50 %")
        hang("delay .journal.new")
        erase.expect("waiting for a (compacting journals, 1 file to go)")
        hang()
        erase.expect("all nodes have finished")
        erase.finish(0)


main(lost_cluster, unusable_files, destination, roles, interrupted, not_empty, linear_restore, progress,
     whole_export, erasure_progress)
