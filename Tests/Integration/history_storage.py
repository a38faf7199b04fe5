#!/usr/bin/env python3
"""The message history on disk: disk pressure, damage, subjects, erasure, and copies on replacement nodes."""

import datetime
import json
import os
import shutil
import sqlite3
import time
import urllib.request
from contextlib import closing
from email.header import Header
from pathlib import Path
from unittest.mock import patch

from helpers.api_client import API, MESSAGE
from stored_nodes import StoredData
from support import (
    ROOT,
    Stage,
    Upstream,
    check,
    command,
    equal,
    free_port,
    main,
    settle,
    submit,
    until,
    write_file,
)
from tiers import IS_MEASURING, IS_THOROUGH, declare

ANN, BOB, GONE, BUSY = "annabelle@example.net", "bob@example.org", "gone@example.net", "busy@example.org"
REPLIES = {GONE: f"550 5.1.1 no such user <{GONE}>", BUSY: "450 4.2.1 mailbox busy"}
# A nearly full test machine must not count as disk pressure.
SETTINGS = {"history": {"subjects": True}, "node": {"minimumFree": "1MiB"}}
DAY = 86_400
PATIENCE = 120


def add_released_request(node):
    """Release eaf190e stored the recipients of a request."""
    answer = json.dumps([{"taken": {"id": "x", "messageID": "<x@example.com>", "to": f"Ann <{ANN}>"}}])
    with closing(sqlite3.connect(f"{node.data}/requests.db")) as file, file:
        file.execute(
            "CREATE TABLE IF NOT EXISTS requests (name TEXT PRIMARY KEY, digest TEXT NOT NULL, answer TEXT NOT NULL,"
            " at INTEGER NOT NULL) WITHOUT ROWID"
        )
        file.execute("INSERT INTO requests VALUES ('old', '', ?, ?)", (answer, int(time.time() * 1000) - 1000))


def upstream(stage):
    return Upstream(stage, lambda _, step, to: REPLIES.get(to) if step == "RCPT" else None)


def query(node, *words):
    done = command(node, *words, "--json")
    equal(done.returncode, 0, f"exit status of {words} ({done.stdout}{done.stderr})")
    return json.loads(done.stdout)


def send(node, subject, *recipients, sender="app@example.com"):
    header = f"From: app@example.com\r\nSubject: {Header(subject, 'utf-8').encode(maxlinelen=900)}\r\n"
    submit(node, f"{header}\r\nHello\r\n".encode(), sender, recipients)


def stored(node):
    """The node's own rows, without asking the others."""
    return json.loads(node.get("/api/v1/mail?scope=local&limit=10000")[1] or "{}").get("mail", [])


def await_rows(node, count):
    until(
        lambda: sum(row["state"] != "waiting" for row in stored(node)) == count,
        f"{node.name} has {count} rows",
        PATIENCE,
    )


def totals(node):
    total = query(node, "report", "--since", "390d")["total"]
    return {key: total[key] for key in ("accepted", "delivered", "bounced", "complained") if total[key]}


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


def wait(node):
    done = command(node, "wait", "--for", "can-lose-one", "--timeout", "55s")
    equal(done.returncode, 0, f"wait ({done.stdout}{done.stderr})")


def replace(node):
    node.kill()
    shutil.rmtree(node.data)
    node.start()


def date(days_ago):
    return datetime.datetime.fromtimestamp(time.time() - days_ago * DAY, datetime.UTC).date().isoformat()


def add_day(nodes, days_ago, count, replicas="a b c"):
    """Gives nodes the file of an earlier day with one journal's delivered mail, in the format of release eaf190e."""
    start = (int(time.time()) // DAY - days_ago) * DAY * 1000
    journal = (start << 80 | 1).to_bytes(16)
    for node in nodes:
        Path(node.data, "history").mkdir(parents=True, exist_ok=True)
        with closing(sqlite3.connect(f"{node.data}/history/mail-{date(days_ago)}.db")) as file, file:
            file.executescript(Path(ROOT, "Tests/Released/history-eaf190e.sql").read_text())
            file.execute("INSERT INTO journals VALUES (1, ?, ?, ?)", (journal, 2 * count, replicas))
            file.execute("INSERT INTO names VALUES (1, 'example.org'), (2, 'old@example.com')")
            file.execute(
                "INSERT INTO sums VALUES (1, ?, 'other', '', '', '', ?, ?, 0, 0, 0, 0, NULL, NULL)",
                (start // 3_600_000, count, count),
            )
            file.executemany(
                "INSERT INTO mail (key, id, journal, domain, local, sender, size, subject, state, delay, tries)"
                " VALUES (?, ?, 1, 1, ?, 2, 1000, 'old invoice', 1, 5, 1)",
                ((number << 36, (start + number << 80).to_bytes(16), f"person{number}") for number in range(count)),
            )
            file.execute("INSERT INTO subjects (subjects) VALUES ('rebuild')")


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


def damage(node, days_ago):
    """Overwrites everything after the first page, so that the file still opens."""
    path = Path(node.data, "history", f"mail-{date(days_ago)}.db")
    with path.open("r+b") as file:
        file.seek(4096)
        file.write(b"\xff" * (path.stat().st_size - 4096))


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


SUBJECTS = {
    "th": "ใบแจ้งหนี้ประจำเดือนมกราคม",
    "hi": "आपका ऑर्डर भेज दिया गया है",
    "ja": "ご注文AB1234の発送のお知らせ",
    "ko": "주문이 발송되었습니다",
    "ar": "تَمَّ شحن طلبك",
    "fr": "Votre café ❤️ est prêt",
}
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


def send_subjects(node):
    for language, subject in SUBJECTS.items():
        send(node, subject, f"{language}@example.net")
    await_rows(node, len(SUBJECTS))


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


def enable_feedback(stage, nodes):
    """Returns the nodes' ports for feedback."""
    ports, secret = [free_port() for _ in nodes], write_file(stage, "feedback.secret", "a-secret-for-feedback\n")
    for node, port in zip(nodes, ports, strict=True):
        node.configuration["feedback"] = {"listen": f"127.0.0.1:{port}"}
        node.configuration["upstreams"][0]["feedback"] = {"type": "plain", "secretFile": secret}
        node.write()
    return ports


def complain(port, message_id, recipient, kind="complained"):
    event = {"event": kind, "messageId": message_id, "recipient": recipient}
    request = urllib.request.Request(
        f"http://127.0.0.1:{port}/feedback/up1",
        json.dumps(event).encode(),
        {"Authorization": "Bearer a-secret-for-feedback", "Content-Type": "application/json"},
    )
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
        return json.load(response)["unmatched"] == 0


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
        wait(a)
        until(lambda: not traces(c, "annabelle", "zygomatic"), "c applies the erasure that it missed", PATIENCE)
        sent = {"accepted": 31, "delivered": 30, "bounced": 1, "complained": 1}
        equal(totals(a), sent, "totals")
        expected = everything(a)
        for node in nodes:
            replace(node)
            wait(node)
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
            wait(node)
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
            wait(node)
        check_copies(nodes)
        nodes[4].kill()
        until(lambda: command(nodes[0], "node", "forget", "e", "--yes").returncode == 0, "e is forgotten")
        wait(nodes[0])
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
        wait(c)
        # Only a restart between two rounds of comparison could go unnoticed, so try several.
        for days in range(1, 6):
            b.stop()
            add_day([b], days, 10)
            b.start()
            wait(c)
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
