#!/usr/bin/env python3
"""The message history on disk: disk pressure, damage, subjects, erasure, and copies on replacement nodes."""

import json
import os
import shutil
import sqlite3
import time
from contextlib import closing
from pathlib import Path
from unittest.mock import patch

from helpers.api_client import API, MESSAGE
from helpers.complaints import complain, enable_feedback
from helpers.history_files import add_day, add_released_request, damage, date
from helpers.machines import await_safe, replace
from helpers.mail_history import (
    ANN,
    BOB,
    BUSY,
    GONE,
    PATIENCE,
    REPLIES,
    SETTINGS,
    await_rows,
    query,
    send,
    send_subjects,
    stored,
    totals,
    upstream,
)
from stored_nodes import StoredData
from support import Stage, Upstream, check, command, equal, main, settle, submit, until
from tiers import IS_MEASURING, IS_THOROUGH, declare


def everything(node):
    """All that find and report say."""

    def find(*words):
        return query(node, "find", *words)["mail"]

    reports = {
        by: query(node, "report", "--since", "390d", "--by", by) for by in ("day", "domain", "sender", "node", "cause")
    }
    return {
        "find": find("--limit", "10000"),
        "subject": find("--subject", "invoice", "--limit", "10000"),
        "complaints": find("--complained"),
        **{by: (report["rows"], report["total"], report["causes"]) for by, report in reports.items()},
    }


def check_same(node, expected):
    for key, value in everything(node).items():
        equal(value, expected[key], key)


def traces(node, *texts):
    """The SQLite files outside the store, with their logs and quarantined ones, that contain one of these texts."""
    found = []
    # The store has the suppression list, whose entries an erasure leaves.
    for path in set(Path(node.data).rglob("*.db*")) - set(Path(node.data, "store").glob("*")):
        try:
            content = path.read_bytes().lower()
        except FileNotFoundError:
            continue
        found += [f"{path.name}: {text}" for text in texts if text.encode() in content]
    return found


def disk_pressure():
    """a nearly full disk drops earlier days' messages, keeps the totals, goes on recording, and is reported"""
    with Stage() as stage:
        # Between 1.1 and 1.5 times the minimum is free.
        minimum = f"{int(shutil.disk_usage(stage.directory).free / 1.3) >> 20}MiB"
        node = stage.node([upstream(stage).port], node={"minimumFree": minimum})
        for days_ago in (100, 3, 1):
            add_day([node], days_ago, 10, "a")
        node.start()
        until(
            lambda: date(1) in node.problems().get("history-trimmed", {}).get("summary", ""),
            "the problem is listed",
            PATIENCE,
        )
        until(lambda: node.log().count("reason=disk") == 2, "both days are logged")
        send(node, "new", BOB)
        await_rows(node, 1)
        equal(totals(node), {"accepted": 31, "delivered": 31}, "totals")
        equal(query(node, "find")["since"][:10], date(0), "the start of the history")


def damaged_file():
    """a damaged day is quarantined and reported; find, report and erase work on the other days"""
    with Stage() as stage:
        node = stage.node([upstream(stage).port], **SETTINGS)
        for days_ago in (1, 2, 3):
            add_day([node], days_ago, 5, "a")
        damage(node, 2)
        Path(node.data, "history", f"mail-{date(3)}.db").write_bytes(b"person1@example.org" * 1000)
        node.start()
        found = query(node, "find")
        equal((len(found["mail"]), found["damaged"]), (5, [date(3), date(2)]), "find")
        equal(totals(node), {"accepted": 5, "delivered": 5}, "totals")
        check(date(2) in command(node, "report").stdout, "the report does not name the damaged day")
        until(
            lambda: len(list(Path(node.data, "history").glob("damaged-*.db"))) == 2,
            "both files are quarantined",
            PATIENCE,
        )
        until(
            lambda: "history-damaged" in node.problems() and "history-damaged" in node.log(), "the damage is reported"
        )
        equal(query(node, "erase", "person1@example.org", "--yes")["removed"], 1, "erased rows")
        equal(traces(node, "person1"), [], "traces")


SEARCHES = {
    "แจ้งหนี้": ["th"],
    "มกราคม": ["th"],
    "ऑर्डर": ["hi"],
    "दिया भेज": ["hi"],
    "दीया": [],
    "発送": ["ja"],
    "お知らせ 注文": ["ja"],
    "ab1234": ["ja"],
    "発送 請求": [],
    "되었": ["ko"],
    "تَمَّ": ["ar"],
    "CAFE ❤️ pre": ["fr"],
    "cafe\u0301": ["fr"],
    "otre": [],
    "*": [],
}


def check_subjects(node):
    for words, expected in SEARCHES.items():
        equal(
            [row["recipient"][:2] for row in query(node, "find", "--subject", words)["mail"]],
            expected,
            f"--subject {words}",
        )


def subjects():
    """find --subject matches scripts without spaces or with combining marks"""
    with Stage() as stage:
        node = stage.node([upstream(stage).port], **SETTINGS).start()
        send_subjects(node)
        check_subjects(node)


def large_message():
    """the history has the subject of a message that is stored in pieces"""
    with Stage() as stage:
        node = stage.node([upstream(stage).port], **SETTINGS).start()
        submit(node, b"From: app@example.com\r\nSubject: Invoice\r\n\r\n" + b"a line\r\n" * 50_000)
        await_rows(node, 1)
        equal([row["subject"] for row in query(node, "find", "--subject", "Invoice")["mail"]], ["Invoice"], "subjects")


@declare("all")
def released_subjects():
    """the same in a history that a release wrote"""
    for commit in "eaf190e", "35bd6ba":
        with Stage() as stage:
            StoredData(stage, f"subjects-{commit}")
            check_subjects(stage.node([upstream(stage).port], **SETTINGS).start())


def journals_contain(node, text):
    try:
        return any(text in path.read_bytes() for path in Path(node.data, "journals").glob("*.journal"))
    except FileNotFoundError:
        # A journal was retired after it had been listed.
        return journals_contain(node, text)


def late_subjects():
    """subjects are recorded even if the journal is read only after its retirement or compaction"""
    with Stage() as stage:
        node = stage.node([upstream(stage).port], **SETTINGS)
        node.start()
        send(node, "retired", BOB)
        await_rows(node, 1)
        node.stop()
        node.start()
        until(lambda: not journals_contain(node, b"retired"), "the journal is retired", PATIENCE)
        send(node, "compacted", BOB)
        await_rows(node, 2)
        query(node, "erase", ANN, "--yes")
        until(lambda: not journals_contain(node, b"compacted"), "the journal is compacted", PATIENCE)
        node.stop()
        for path in Path(node.data, "history").glob("mail*.db*"):
            path.unlink()
        node.start()
        await_rows(node, 2)
        equal([row.get("subject") for row in stored(node)], ["compacted", "retired"], "subjects")


def erasure():
    """erase leaves neither address nor subjects in any SQLite file, lists what remains, and outlasts a rebuild"""
    with Stage() as stage:
        api = API(stage, upstream(stage), **SETTINGS)
        node, request = (
            api.node,
            ({**MESSAGE, "to": f"Ann <{ANN.title()}>", "subject": "zygomatic"}, {"Idempotency-Key": "1"}),
        )
        first = api.post("/api/v1/messages", *request)
        equal(first[0], 202, "status")
        send(node, "xylophone", BUSY, sender=ANN)
        send(node, "quixotic", GONE)
        send(node, f"about {ANN}", BOB)
        await_rows(node, 5)  # One is the bounce.
        node.stop()
        add_released_request(node)
        node.start()
        secrets = ("annabelle", "zygomatic", "xylophone", "gone@", "quixotic")
        equal({line.split(": ")[1] for line in traces(node, *secrets)}, set(secrets), "traces before")
        check(journals_contain(node, b"zygomatic"), "the queued message does not keep the delivered one in the journal")

        remains = query(node, "erase", ANN, "--yes")["remains"]
        equal([place.split(":")[0] for place in remains[:-1]], ["1 queued messages from this address"], "what remains")
        query(node, "erase", GONE, "--yes")
        # The event log is rewritten in the background.
        equal([trace for trace in traces(node, *secrets) if not trace.startswith("store.db")], [], "traces")
        until(lambda: not traces(node, *secrets), "the address leaves the event log", PATIENCE)
        until(lambda: not journals_contain(node, b"zygomatic"), "the delivered message leaves the journal")
        check(journals_contain(node, b"xylophone"), "the queued message left the journal")
        equal(api.post("/api/v1/messages", *request), first, "the response to a repeated request")
        settle(node)
        before = totals(node)

        send(node, "welcome back", ANN)
        until(
            lambda: [row["state"] for row in query(node, "find", "--to", ANN)["mail"]] == ["delivered"],
            "later mail is recorded",
        )
        query(node, "erase", ANN, "--yes")
        node.stop()
        damage(node, 0)
        node.start()
        expected = {**before, "accepted": before["accepted"] + 1, "delivered": before["delivered"] + 1}
        until(lambda: totals(node) == expected, "the day is rebuilt from the journals", PATIENCE)
        equal(
            sorted(row["recipient"] for row in stored(node)),
            ["app@example.com", BOB, "erased@example.org"],
            "rows after the rebuild",
        )
        equal(traces(node, *secrets), [], "traces after the rebuild")

        query(node, "suppressions", "add", ANN)
        remains = query(node, "erase", ANN, "--yes")["remains"]
        equal(
            [place.split(":")[0] for place in remains[1:-1]],
            ["a suppression list entry", "1 audit entries, kept for 400 days"],
            "remains",
        )
        query(node, "suppressions", "remove", ANN)
        remains = query(node, "erase", ANN, "--yes")["remains"]
        equal(sum("store/store.db" in place for place in remains), 1, f"the removed entry in {remains}")


@declare("all")
def replacement():
    """replacing three machines one by one keeps find and report exact, and does not bring an erased person back"""
    with Stage() as stage:
        cluster = stage.cluster([upstream(stage).port], **SETTINGS)
        nodes = a, b, c = cluster.nodes
        ports = enable_feedback(stage, nodes)
        add_day(nodes, 200, 7)
        add_day(nodes, 2, 20)
        cluster.start()
        settle(*nodes)
        submit(
            a, b"From: app@example.com\r\nMessage-ID: <1@example.com>\r\nSubject: invoice\r\n\r\nHello\r\n", to=[BOB]
        )
        send(b, "zygomatic", ANN)
        send(c, "welcome", GONE, BOB)
        for node in nodes:
            await_rows(node, 20 + 5)  # One is the bounce.
        until(lambda: complain(ports[0], "<1@example.com>", BOB), "the complaint is matched")
        until(lambda: totals(a).get("complained"), "the complaint is counted", PATIENCE)

        c.stop()
        equal(command(a, "erase", ANN, "--yes").returncode, 1, "exit status of erase without c")
        c.start()
        await_safe(a)
        until(lambda: not traces(c, "annabelle", "zygomatic"), "c applies the erasure that it missed", PATIENCE)
        sent = {"accepted": 31, "delivered": 30, "bounced": 1, "complained": 1}
        equal(totals(a), sent, "totals")
        expected = everything(a)
        for node in nodes:
            replace(node)
            await_safe(node)
            equal(totals(node), sent, f"totals with a new {node.name}")
        check_same(b, expected)
        equal([traces(node, "annabelle", "zygomatic") for node in nodes], [[], [], []], "traces")

        c.stop()
        damage(c, 2)
        c.start()
        equal(len(query(c, "find", "--limit", "10000")["mail"]), len(expected["find"]), "rows beside a damaged file")
        until(lambda: "history-replaced" in c.log(), "the damaged file is fetched again", PATIENCE)
        until(lambda: "history-damaged" not in c.problems(), "the problem clears", PATIENCE)
        a.kill()
        b.kill()
        until(lambda: query(c, "find", "--limit", "1")["silent"] == ["a", "b"], "c is alone")
        check_same(c, expected)


@declare("all")
def compacted_journal():
    """replacement nodes get the history of a compacted journal that is still in use, and count its later outcomes"""
    with Stage() as stage:
        replies = dict(REPLIES)
        port = Upstream(stage, lambda _, step, to: replies.get(to) if step == "RCPT" else None).port
        cluster = stage.cluster([port], **SETTINGS)
        nodes = a, _, _ = cluster.nodes
        cluster.start()
        for _ in range(10):
            send(a, "invoice", BOB)
        send(a, "invoice", BUSY)
        for node in nodes:
            await_rows(node, 11)
        query(a, "erase", ANN, "--yes")
        until(lambda: not any(journals_contain(node, BOB.encode()) for node in nodes), "all have compacted", PATIENCE)
        for node in nodes:
            replace(node)
            await_safe(node)
        equal(totals(a), {"accepted": 11, "delivered": 10}, "totals")
        del replies[BUSY]
        (waiting,) = query(a, "find", "--to", BUSY)["mail"]
        until(lambda: command(a, "queue", "retry", waiting["id"]).returncode == 0, "the retry", PATIENCE)
        until(lambda: totals(a) == {"accepted": 11, "delivered": 11}, "the last delivery is counted", PATIENCE)
        equal(len(query(a, "find", "--subject", "invoice")["mail"]), 11, "rows with a subject")


@declare("all")
def five_nodes():
    """in a cluster of five, every day keeps three copies and counts once while all machines are replaced or removed"""
    with Stage() as stage:
        cluster = stage.cluster([upstream(stage).port], count=5, **SETTINGS)
        nodes = cluster.nodes
        for first in range(5):
            holders = [nodes[(first + step) % 5] for step in range(3)]
            add_day(holders, first + 1, 10 + first, " ".join(node.name for node in holders))
        cluster.start()
        settle(*nodes)
        for node in nodes:
            send(node, "invoice", BOB)
        until(lambda: totals(nodes[0]) == {"accepted": 65, "delivered": 65}, "all mail is counted", PATIENCE)
        expected = everything(nodes[0])

        def check_copies(nodes):
            copies = [
                sum(Path(node.data, "history", f"mail-{date(days + 1)}.db").exists() for node in nodes)
                for days in range(5)
            ]
            equal(copies, [3] * 5, "copies of each day")

        for node in nodes[:4]:
            replace(node)
            await_safe(node)
        check_copies(nodes)
        nodes[4].kill()
        until(lambda: command(nodes[0], "node", "forget", "e", "--yes").returncode == 0, "e is forgotten")
        await_safe(nodes[0])
        check_copies(nodes[:4])
        check_same(nodes[1], expected)


@declare("all", needs="optimised", minutes=30)
def interrupted_copy():
    """a copy shows its progress, is rate-limited, and survives kill -9 of the receiver and of the sources"""
    count = 500_000 if IS_THOROUGH else 20_000
    with Stage() as stage:
        cluster = stage.cluster([upstream(stage).port], lease="2s", **SETTINGS)
        a, b, c = cluster.nodes
        add_day([a, b], 1, count)

        def copied():
            status = json.loads(c.get("/api/v1/status?scope=local")[1] or '{"nodes": []}')
            return next((node["history"]["copiedRows"] for node in status["nodes"] if node["name"] == "c"), 0)

        cluster.start()
        until(copied, "c is copying", PATIENCE)
        a.kill()
        b.kill()
        check("HISTORY  c is copying history: 1 day to go" in command(c, "status").stdout, "status shows no progress")
        check("copied to c" in " ".join(command(c, "drain", "--check", "a").stdout.split()), "drain --check ignores it")
        before = copied()
        a.launch()
        b.launch()
        until(lambda: copied() > before, "c is copying again", PATIENCE)
        c.kill()
        began = time.monotonic()
        c.start()
        until(
            lambda: command(c, "wait", "--for", "can-lose-one", "--timeout", "30s").returncode == 0,
            "the copy is complete",
            1800,
        )
        took = time.monotonic() - began
        check(took > count / 10_000, f"{count} rows took only {took:.1f} s")
        with closing(sqlite3.connect(f"{c.data}/history/mail-{date(1)}.db")) as file:
            equal(file.execute("SELECT count(*) FROM mail").fetchone(), (count,), "rows on c")
        equal(totals(c), {"accepted": count, "delivered": count}, "totals")
        peaks = f"; peak memory {[node.memory('VmHWM') >> 20 for node in cluster.nodes]} MiB" if IS_MEASURING else ""
        return f"{count:,} rows in {took:.1f} s{peaks}"


@declare("all")
def restarted_source():
    """wait covers the history that a peer offers only after its restart"""
    with Stage() as stage:
        a, b, c = stage.cluster([upstream(stage).port], **SETTINGS).start().nodes
        await_safe(c)
        # Only a restart between two rounds of comparison could go unnoticed, so try several.
        for days in range(1, 6):
            b.stop()
            add_day([b], days, 10)
            b.start()
            await_safe(c)
            equal(len(stored(c)), 10 * days, f"copied rows after restart {days}")
            await_rows(a, 10 * days)


def no_temporary_files():
    """recording mail to many domains writes no temporary file"""
    with Stage() as stage:
        temporary = Path(stage.directory, "temporary")
        temporary.mkdir()
        with patch.dict(os.environ, SQLITE_TMPDIR=str(temporary)):
            node = stage.node([stage.sink().port], **SETTINGS).start()
        # SQLite unlinks such a file at once, so only the directory's time shows it.
        before = temporary.stat().st_mtime_ns
        for number in range(40):
            submit(node, "Subject: News\r\n\r\nHello\r\n", to=[f"reader{number}@d{one}.example" for one in range(100)])
        until(lambda: "delivered" in command(node, "find", "--to", "reader39@d99.example").stdout, "all is recorded")
        equal(temporary.stat().st_mtime_ns, before, "the last change to the temporary directory")


@declare("all")
def moved_copy():
    """a node whose copy of a journal has moved while it was down does not wait to read that journal"""
    with Stage() as stage:
        nodes = stage.cluster([upstream(stage).port], 4, "2s", **SETTINGS).nodes
        for node in nodes:
            node.configuration["cluster"]["healAfter"] = "10s"
            node.write()
            node.launch()
        owner = nodes[0]
        owner.await_ready()
        submit(owner, b"Subject: later\r\n\r\nHello\r\n", to=["later@example.net"], options=["HOLDFOR=3600"])

        def holders():
            journal = next(one for one in owner.status()["journals"] if one["unfinished"])
            return {copy["node"] for copy in journal["copies"]}

        absent = next(node for node in nodes[1:] if node.name in holders())
        absent.kill()
        until(lambda: len(holders() - {absent.name}) == 3, "the copy is rebuilt", 60)
        # An erasure compacts the journal, whose readers must then be waited for.
        submit(owner, b"Subject: now\r\n\r\nHello\r\n", to=[ANN])
        until(lambda: owner.queued() == 1, "the message is delivered")
        command(owner, "erase", ANN, "--yes")
        absent.start()
        done = command(owner, "wait", "--for", "can-lose-one", "--timeout", "40s")
        equal(done.returncode, 0, done.stdout + done.stderr)


if __name__ == "__main__":
    main(
        disk_pressure,
        damaged_file,
        subjects,
        large_message,
        released_subjects,
        late_subjects,
        erasure,
        replacement,
        compacted_journal,
        moved_copy,
        five_nodes,
        interrupted_copy,
        restarted_source,
        no_temporary_files,
    )
