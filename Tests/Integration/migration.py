#!/usr/bin/env python3
"""A data directory from before cluster version 4 is migrated at the start, despite kills, full disks and damage.

Tests/Integration/upgrade covers the refusal of cluster members, and the whole data of each release.
"""

import errno
import itertools
import json
import os
import shutil
import signal
import sqlite3
import subprocess
import time
from contextlib import closing
from pathlib import Path

from helpers import small_disks
from helpers.data_files import occurrences
from helpers.mail_history import ANN, PATIENCE, query
from helpers.mailed_bounces import bounce
from helpers.migrating_node import REPORT, REPORTED, REQUEST, standalone
from helpers.suppression_list import addresses, await_list, exported, import_list, rcpt
from releases import NEWEST
from stored_nodes import FORMAT, StoredData, data_format, unmigrated
from support import BATON, Stage, Upstream, check, equal, main, preloading, submit, succeed, until, write_file
from tiers import declare

ALWAYS = f"0 {1 << 40}"
# What a migration writes, in its order.
STAGES = "/store/", "/audit/", "/requests/", "/history/", "/node.json", "/records"


class OldNode:
    """A standalone node at cluster version 1, with suppression records, audit.db, requests.db and a feedback file."""

    def __init__(self, stage, name="mixture-eaf190e"):
        self.stage, self.stored, self.upstream = stage, StoredData(stage, name), Upstream(stage)
        self.api = standalone(stage, self.upstream)
        self.node = self.api.node
        self.suppressed = sorted([*addresses(self.stored.expected["count"])[1:], REPORTED])
        kinds = {name.partition("-")[0] for name in unmigrated(self.node.data)}
        equal(kinds, {"records", "audit.db", "requests.db", "history/feedback"}, "the files to migrate")

    def reset(self):
        self.stored.reset(self.node)
        self.upstream.mail.clear()

    def start_with(self, *rules):
        """Starts the node under these rules of faults.c. Returns its exit status, or None once it listens."""
        # This process may be killed, and a delivery that it had begun would then rightly be repeated.
        self.upstream.script = lambda _, step, __: "421 4.3.2 Not yet" if step == "connect" else None
        write_file(self.stage, "faults", "".join(f"{rule}\n" for rule in rules))
        Path(self.node.log_path).write_text("")
        with preloading(self.stage, "faults"):
            process = self.node.launch().process
        until(lambda: process.poll() is not None or self.node.get("/readyz")[0], "the start ends", PATIENCE)
        return process.poll()

    def get(self, route):
        """Much faster than a command."""
        code, body = self.node.get(f"/api/v1/{route}")
        equal(code, 200, f"the response to {route} ({body})")
        return json.loads(body)

    def check_whole(self):
        """Starts the node, which must have all its data as soon as it is ready."""
        self.upstream.script = lambda *_: None
        node = self.node.start(PATIENCE)
        equal((data_format(node.data), unmigrated(node.data)), (FORMAT, []), "the format, and unmigrated files")
        equal(rcpt(node, *addresses(2), self.suppressed[-1]), [250, 550, 550], "replies for suppressed addresses")
        equal(exported(node), self.suppressed, "the suppressions")
        equal(list(self.api.post(*REQUEST)), self.stored.expected["response"], "the response to a repeated request")
        equal(len(self.get("audit?text=shop")["entries"]), 1, "audit entries about the key")
        states = {row["recipient"]: row["state"] for row in self.get("mail")["mail"]}
        equal((states.get(ANN), states.get(REPORTED)), ("delivered", "bounced"), "the history")
        self.check_queue()

    def check_queue(self):
        until(lambda: self.node.queued() in (1, 2), "the journal is taken over")
        equal(query(self.node, "queue", "list", "--uncertain")["matched"], 0, "possible duplicates")
        succeed(self.node, "queue", "release", "--all", "--yes")
        until(lambda: self.node.status()["queue"]["held"] == 0, "the held message is released")
        subprocess.run([BATON, "queue", "retry", "--all", "--yes", "--config", self.node.path], capture_output=True)
        self.node.await_empty()
        delivered = sorted(to for mail in self.upstream.mail for to in mail.recipients)
        equal(delivered, ["held-later@example.net", "later-later@example.net"], "delivered mail")


def by_itself():
    """A standalone node migrates at its start, and knows a mailed report from its feedback file"""
    with Stage() as stage:
        old = OldNode(stage)
        old.check_whole()
        node = old.node
        equal((node.status()["version"]["active"], list(node.problems())), (NEWEST, []), "the version and problems")
        check(f"version-active version={NEWEST}" in node.log(), "the migration is not logged")
        for _ in range(2):
            bounce(node, old.stored.expected["tag"], REPORT)
            node.await_empty()
            equal([mail for mail in old.upstream.mail if not mail.sender], [], "notices of the repeated report")
            equal(query(node, "report")["total"]["bounced"], 1, "bounces")
            equal(query(node, "find", "--uncertain")["mail"], [], "possible duplicates in the history")
            node.stop()
            node.start()


def marked_first():
    """The old files are also migrated where a release was killed just after it had written the new format"""
    with Stage() as stage:
        old = OldNode(stage)
        path = Path(old.node.data, "node.json")
        path.write_text(json.dumps(json.loads(path.read_text()) | {"format": FORMAT}))
        old.node.start()
        equal((unmigrated(old.node.data), exported(old.node)), ([], old.suppressed), "old files and suppressions")
        equal(list(old.api.post(*REQUEST)), old.stored.expected["response"], "the response to a repeated request")
        equal(len(old.get("audit?text=shop")["entries"]), 1, "audit entries about the key")


def killed():
    """Nothing is lost if successive starts are killed at each stage of the migration"""
    with Stage() as stage:
        old = OldNode(stage)
        for operation, path in (
            *(("sync", path) for path in STAGES), ("remove", "/audit.db"), ("remove", "/requests.db"),
            ("remove", "/history/feedback-"),
        ):
            rule = f"kill-{operation} {old.node.data}{path} {ALWAYS} 1"
            equal(old.start_with(rule), -signal.SIGKILL, f"the end of the start under {rule}")
            check(unmigrated(old.node.data), f"the old files were all gone before {rule}")
        old.check_whole()


def kill_at(old, number):
    """Whether the node was killed before this sync or removal, instead of starting."""
    status = old.start_with(*(f"kill-{operation} / {number} {number + 1} 1" for operation in ("sync", "remove")))
    check(status in (None, -signal.SIGKILL), f"the start ended with {status}")
    old.node.kill()
    return status is not None


@declare("all", minutes=30)
def killed_anywhere():
    """Nothing is lost by SIGKILL before any sync or removal of the first start"""
    with Stage() as stage:
        old = OldNode(stage)
        for number in itertools.count():
            if not kill_at(old, number):
                check(number > 10, f"the start has only {number} steps")
                return f"{number} kills"
            old.check_whole()
            old.node.kill()
            old.reset()


def fill_logs(old, count):
    """Adds rows in the format of eaf190e and 35bd6ba."""
    now = int((time.time() + old.stored.shift) * 1000)
    prefix = "".join("0123456789ABCDEFGHJKMNPQRSTVWXYZ"[now >> shift & 31] for shift in range(45, -1, -5))
    tables = {
        ("audit", "actions"):
            [(f"{prefix}{row:016}", "a", "socket", "a", "test", f"filler {row}", 1, "") for row in range(count)],
        ("requests", "requests"): [(f"{row:064}", "filler", "[]", now) for row in range(count)],
    }
    for (name, table), rows in tables.items():
        with closing(sqlite3.connect(f"{old.node.data}/{name}.db")) as file, file:
            file.executemany(f"INSERT INTO {table} VALUES ({', '.join('?' * len(rows[0]))})", rows)


def count_filled(node, name):
    with closing(sqlite3.connect(f"file:{node.data}/{name}/store.db?mode=ro", uri=True)) as file:
        return file.execute("SELECT count(*) FROM entries WHERE instr(value, ?)", [b"filler"]).fetchone()[0]


@declare("all", needs="optimised", minutes=30)
def killed_at_size():
    """Full records and long logs survive a series of kills, and the list then grows beyond 100,000"""
    with Stage() as stage:
        old, kills = OldNode(stage, "full-eaf190e"), 0
        fill_logs(old, 30_000)
        while kill_at(old, int(5 * 1.5 ** kills)):
            kills += 1
        old.check_whole()
        equal([count_filled(old.node, name) for name in ("audit", "requests")], [30_000] * 2, "migrated rows")
        extra = addresses(6000, "extra")
        import_list(old.node, extra)
        equal(int(succeed(old.node, "suppressions", "list", "--count")), len(old.suppressed) + len(extra), "entries")
        check("records-full" not in old.node.problems(), "the records are still full")
        return f"{kills} kills"


def full_disk():
    """On a full disk the start fails at each stage and names the file; the next start goes on"""
    with Stage() as stage:
        old = OldNode(stage)
        for path in STAGES:
            status = old.start_with(f"write {old.node.data}{path} {ALWAYS} {errno.ENOSPC}")
            check(status is not None and status > 0, f"without space for {path}, the start ended with {status}")
            said = old.node.last_words()
            check(f"{old.node.data}/" in said, f"without space for {path}, the error names no file: {said}")
            equal(list(Path(old.node.data).rglob("*.damaged")), [], "files that were taken for damaged")
        old.check_whole()


@declare(needs="root")
def small_disk():
    """On a file system that is really full, the node never runs unmigrated; its reserve gives it the space it needs"""
    with Stage() as stage:
        disk = small_disks.SmallDisk(stage, f"{stage.directory}/a", 400 << 20)
        old, ballast = OldNode(stage), Path(disk.path, "ballast")
        for leaving in 0, 64 << 10, 256 << 10:
            disk.fill(leaving)
            status = old.start_with()
            check(status is not None and status > 0, f"with {leaving} free bytes, the start ended with {status}")
            check(old.node.data in old.node.last_words(), f"the error names no file: {old.node.last_words()}")
            ballast.unlink()
        with open(f"{disk.path}/reserve", "wb") as reserve:
            os.posix_fallocate(reserve.fileno(), 0, 256 << 20)
        disk.fill()
        equal(old.start_with(), None, "the exit status with a reserve")
        equal(unmigrated(old.node.data), [], "unmigrated files")
        old.node.kill()
        ballast.unlink()
        old.check_whole()


def damaged_files():
    """A damaged audit.db or requests.db is set aside and logged; the rest is migrated, and mail flows"""
    def overwrite(content):
        return b"not a database" * 1000

    def keep_first_page(content):
        return content[:4096] + b"\xff" * (len(content) - 4096)

    with Stage() as stage:
        old = OldNode(stage)
        node = old.node
        for name, damage in itertools.product(("audit.db", "requests.db"), (overwrite, keep_first_page)):
            path = Path(node.data, name)
            with closing(sqlite3.connect(path)) as file:
                file.execute("PRAGMA wal_checkpoint(TRUNCATE)")
            path.write_bytes(content := damage(path.read_bytes()))
            Path(node.log_path).write_text("")
            node.start()
            equal((data_format(node.data), unmigrated(node.data)), (FORMAT, []), "the format, and unmigrated files")
            (aside,) = Path(node.data).rglob(f"{name}.damaged")
            check(aside.read_bytes() == content, f"{aside} is not the damaged file")
            check(name in node.log(), f"{name} is not in the log")
            equal(exported(node), old.suppressed, "the suppressions")
            if name == "audit.db":
                equal(list(old.api.post(*REQUEST)), old.stored.expected["response"], "the repeated request")
            else:
                equal(len(old.get("audit?text=shop")["entries"]), 1, "audit entries about the key")
            submit(node, b"Subject: flows\r\n\r\nHello\r\n")
            old.upstream.find(b"Subject: flows")
            until(lambda aside=aside: aside.name in str(node.problems()), "status reports the damaged file")
            node.kill()
            old.reset()


def unreadable_file():
    """A feedback file that cannot be read stops the start, which names it"""
    with Stage() as stage:
        old = OldNode(stage)
        path = Path(old.node.data, "history/feedback-000000000000001")
        path.mkdir()
        status, said = old.node.run_to_end()
        check(status > 0 and str(path) in said, f"the start ended with {status}: {said}")
        path.rmdir()
        old.check_whole()


def erasure():
    """After the migration, erase leaves no copy of an address in any file"""
    with Stage() as stage:
        old = OldNode(stage)
        node, names = old.node, ("annabelle", "reported@")
        found = " ".join(occurrences(node, *names))
        check("requests.db" in found and "feedback-" in found, f"before the migration: {found}")
        old.check_whole()
        for address in ANN, REPORTED:
            succeed(node, "erase", address, "--yes", "--wait")
        # An erasure leaves the entry of the suppression list.
        equal([place for place in occurrences(node, *names) if not place.startswith("store/")], [], "copies")
        equal(occurrences(node, names[0]), [], "copies of an address that is not suppressed")


def backup_with_records():
    """A backup from cluster version 1, which has the suppressions among its records, is restored"""
    with Stage() as stage:
        old, path = OldNode(stage), Path(stage.directory, "cluster.backup")
        check(b"suppression/" in path.read_bytes(), "the backup has no such records")
        shutil.rmtree(old.node.data)
        node = old.node.start()
        succeed(node, "restore", str(path))
        equal(exported(node), old.suppressed, "the suppressions")
        equal(rcpt(node, *addresses(2)), [250, 550], "replies for a removed and a suppressed address")
        until(lambda: old.api.post("/api/v1/messages", {})[0] != 401, "the key is known")


def migrate_offline(node):
    return succeed(node, "cluster", "finalize", str(NEWEST), "--yes")


def diverged_members():
    """Members that were migrated separately agree on the suppressions, although one of them had missed changes"""
    with Stage() as stage:
        cluster = stage.cluster([Upstream(stage).port])
        StoredData(stage, "diverged-eaf190e")
        for node in cluster.nodes:
            migrate_offline(node)
        cluster.start()
        await_list(cluster.nodes, [*addresses(3000)[1:], "late@example.net"])
        for node in cluster.nodes:
            equal(rcpt(node, *addresses(2), "late@example.net"), [250, 550, 550], f"the replies of {node.name}")
            equal(unmigrated(node.data), [], f"unmigrated files of {node.name}")


@declare(needs="root")
def as_root():
    """The offline command, run by root, leaves every file to the owner of the data directory"""
    with Stage() as stage:
        node, nobody = stage.cluster([Upstream(stage).port]).nodes[0], 65534
        StoredData(stage, "diverged-eaf190e")
        subprocess.run(["chown", "-R", f"{nobody}:{nobody}", stage.directory], check=True)
        migrate_offline(node)
        equal((data_format(node.data), unmigrated(node.data)), (FORMAT, []), "the format, and unmigrated files")
        owners = {str(path): (os.stat(path).st_uid, os.stat(path).st_gid) for path in Path(node.data).rglob("*")}
        equal([path for path, owner in owners.items() if owner != (nobody, nobody)], [], "files of another owner")


if __name__ == "__main__":
    small_disks.isolate()
    main(
        by_itself, marked_first, killed, killed_anywhere, killed_at_size, full_disk, small_disk, damaged_files,
        unreadable_file, erasure, backup_with_records, diverged_members, as_root,
    )
