#!/usr/bin/env python3
"""A history that is behind its journals, long reports, and size limits."""

import json
import os
import pty
import socket
import sqlite3
import subprocess
import time
from contextlib import closing, contextmanager
from pathlib import Path

from helpers.complaints import complain
from helpers.data_files import file_size
from helpers.history_files import add_day, date
from helpers.mail_history import SETTINGS, query, totals
from helpers.service import ANN, Service
from stage import send
from stored_nodes import StoredData
from support import BATON, Stage, Upstream, check, command, equal, main, preloading, settle, until, write_file
from tiers import declare

CORE = min(os.sched_getaffinity(0))
ALPHABET = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"


def thread(node, name):
    def find():
        return [path.parent for path in Path(f"/proc/{node.process.pid}/task").glob("*/comm")
                if path.read_text().strip().endswith(name)]

    return until(find, f"the thread {name}")[0]


def begin_stop(node):
    """Returns when the node's other threads have ended. A starved thread needs many seconds to close its files."""
    last = thread(node, "traces")
    node.process.terminate()
    until(lambda: not last.exists(), "the stop has reached the history")


def restart_with_slow_takeover(node, accepted):
    """Until the takeover the journal's commit offset is unknown. Then it is retired, and its trace comes late."""
    journal = min(path.stem for path in Path(node.data, "journals").glob("*.journal"))
    write_file(node.stage, "faults", f"delay {node.data}/ledger 0 1 600000\n")
    with preloading(node.stage, "faults"):
        node.launch()
    until(lambda: node.get("/api/v1/mail?limit=1")[0] == 200, "the node answers")
    check("completeUpTo" in query(node, "report"), "before the takeover the report claims to be complete")
    write_file(node.stage, "faults", f"delay history/{journal} 0 1 600000\n")
    until(lambda: journal not in str(node.status()["journals"]), "the journal is retired")
    report = query(node, "report")
    check("completeUpTo" in report or report["total"]["accepted"] == accepted, "a report lacks the retired journal")
    write_file(node.stage, "faults", "")
    node.await_ready()
    settle(node)


def ticks(task):
    return sum(map(int, (task / "stat").read_text().rpartition(")")[2].split()[11:13]))


def launch_with_rival(node):
    """Also starts a program that is busy during `starved_history`. The kernel compares priorities within a session."""
    script = """taskset -c "$1" sh -c 'while [ -d "${0%/*}" ]; do [ -e "$0" ] || sleep 0.05; done' "$2" &
                exec "$0" serve --config "$3" """
    node.process = node.stage.spawn(
        ["sh", "-c", script, BATON, str(CORE), f"{node.path}.busy", node.path], node.log_path)


@contextmanager
def starved_history(node):
    """Only the history's thread shares a core with the busy program."""
    task = int(thread(node, "history").name)
    os.sched_setaffinity(task, {CORE})
    os.sched_setscheduler(task, os.SCHED_IDLE, os.sched_param(0))
    flag = Path(f"{node.path}.busy")
    flag.touch()
    try:
        yield
    finally:
        flag.unlink()


def newsletter(node, messages):
    recipients = [word for index in range(50) for word in ("--to", f"reader{index}.%n@example.net")]
    equal(send(node.port, "--count", messages, "--size", "1KiB", *recipients)["accepted"], messages, "the newsletter")
    node.await_empty()


def unused_id(seconds_ago):
    milliseconds = int((time.time() - seconds_ago) * 1000)
    return "".join(ALPHABET[milliseconds >> shift & 31] for shift in range(45, -1, -5)) + "7" * 16


def behind():
    """a history that is behind says so, does not delay a stop, and then records every row and complaint"""
    with Stage() as stage:
        service = Service(stage, feedback=True, tracking=False, upstream=stage.sink(), **SETTINGS)
        node = service.node
        launch_with_rival(node)
        node.await_ready()
        service.prepare()

        def status(message):
            return service.call("GET", f"/api/v1/messages/{message}")

        until(lambda: status(unused_id(0)).status == 404, "a current history knows that an id is unused")
        with starved_history(node):
            newsletter(node, 600)
            order = service.send("order")
            node.await_empty()
            answer = status(order["id"])
            equal((answer.status, answer.getheader("Retry-After")), (503, "1"), "a message in the gap")
            for age in 600, -86_400:
                equal(status(unused_id(age)).status, 404, "an id outside the gap")
            for words in ["find", "--to", ANN], ["report"], ["report", "--by", "domain"], ["trace", order["id"][:20]]:
                done = command(node, *words)
                check("complete only up to" in done.stdout + done.stderr, f"{words}: {done.stdout}{done.stderr}")
            check(complain(service.feedback[0], order["messageId"], ANN), "the complaint is not matched")
            begin_stop(node)
        equal(node.process.wait(35), 0, "the exit status")
        with closing(sqlite3.connect(f"{node.data}/history/mail-{date(0)}.db")) as file:
            check(not file.execute("SELECT 1 FROM mail WHERE local = 'ann'").fetchall(), "the stop waited")
        restart_with_slow_takeover(node, 30_001)
        equal(totals(node), {"accepted": 30_001, "delivered": 30_001, "complained": 1}, "the totals")
        equal(query(node, "report", "--by", "domain")["total"]["delivered"], 30_001, "the rows")
        equal(status(order["id"]).status, 200, "the message after the start")
        until(lambda: "completeUpTo" not in query(node, "find", "--to", ANN), "a current history adds no warning")


def complaint_before_crash():
    """a complaint that was acknowledged while the history was behind is counted once after a crash"""
    with Stage() as stage:
        service = Service(stage, feedback=True, tracking=False, upstream=stage.sink(), **SETTINGS)
        node = service.node
        with preloading(stage, "faults"):
            service.start()
        service.send("first")
        node.await_empty()
        settle(node)
        write_file(stage, "faults", f"delay-write {node.data}/history/mail- 0 1 600000\n")
        order = service.send("order")
        node.await_empty()
        check(complain(service.feedback[0], order["messageId"], ANN), "the complaint is not matched")
        check("completeUpTo" in query(node, "find", "--to", ANN), "the history is not behind")
        node.kill()
        restart_with_slow_takeover(node, 2)
        equal(totals(node), {"accepted": 2, "delivered": 2, "complained": 1}, "the totals")
        node.stop()
        settle(node.start())
        equal(totals(node)["complained"], 1, "the complaints after another start")


@declare("all")
def ownerless_after_start():
    """a journal without an owner puts the history in doubt until it has one, if it has unread frames"""
    with Stage() as stage:
        cluster = stage.cluster([stage.sink().port], **SETTINGS)
        with preloading(stage, "faults"):
            current, late, third = cluster.start().nodes
        newsletter(current, 1)
        settle(*cluster.nodes)
        write_file(stage, "faults", f"delay-write {late.data}/history/ 0 1 600000\n")
        newsletter(current, 1)
        settle(current)
        for node in cluster.nodes:
            node.kill()

        def start_alone(node):
            node.launch()
            until(lambda: node.get("/api/v1/mail?limit=1")[0] == 200, "the node answers")

        start_alone(current)
        until(lambda: "completeUpTo" not in query(current, "report"), "a history without unread frames is complete", 15)
        current.kill()
        start_alone(late)
        check("completeUpTo" in query(late, "report"), "a history with unread frames claims to be complete")
        # A lag becomes a problem after a minute.
        end = time.monotonic() + 65
        until(lambda: "completeUpTo" not in query(late, "report") or time.monotonic() > end, "a minute has passed", 90)
        check("completeUpTo" in query(late, "report"), "the doubt has ended before its cause")
        check("history-behind" not in late.problems(), "a lack of owners is reported as a slow history")
        for node in current, third:
            node.launch()
        until(lambda: "completeUpTo" not in query(late, "report"), "the doubt ends with the takeover", 60)
        equal(totals(late)["delivered"], 100, "the deliveries")


@declare("all")
def lasting_lag():
    """a lasting lag is a problem until it ends, and a node is not removed before its history has caught up"""
    with Stage() as stage:
        cluster = stage.cluster([stage.sink().port], 4, **SETTINGS)
        first, leaving = cluster.nodes[0], cluster.nodes[3]
        launch_with_rival(leaving)
        for node in cluster.nodes[:3]:
            node.launch()
        for node in cluster.nodes:
            node.await_ready()
        settle(*cluster.nodes)
        check("history-behind" not in first.problems(), "an idle history is behind")
        with starved_history(leaving):
            newsletter(leaving, 2000)
            removal = subprocess.Popen([BATON, "node", "remove", leaving.name, "--yes", "--data", first.data])
            stage.cleanups.append(removal.kill)
            until(lambda: "history-behind" in first.problems(), "the lag is a problem", 90)
            equal(removal.poll(), None, "the exit status of the removal during the lag")
        equal(removal.wait(120), 0, "the exit status of the removal")
        leaving.kill()
        check("history-behind" not in first.problems(), "the problem has stayed")
        equal(query(first, "report", "--by", "domain")["total"]["delivered"], 100_000, "the rows after the removal")


def add_large_days(node, days, rows, domains):
    """Links one file under several dates. Row N is for the domain N modulo `domains`."""
    add_day([node], 2, 0, "a")
    path = Path(node.data, "history", f"mail-{date(2)}.db")
    with closing(sqlite3.connect(path)) as file, file:
        file.executemany("INSERT INTO names VALUES (?, ?)", ((10 + n, f"firm{n}.example") for n in range(domains)))
        file.executemany(
            "INSERT INTO mail (key, id, journal, domain, local, sender, size, state, delay, tries)"
            " VALUES (?, x'00', 1, ?, 'office', 2, 1000, 1, 5, 1)", ((n << 36, 10 + n % domains) for n in range(rows)))
    for age in range(3, days + 2):
        path.with_name(f"mail-{date(age)}.db").symlink_to(path)


def long_report():
    """a long report shows progress, delays no lookup, and ends with its client or the node"""
    with Stage() as stage:
        service = Service(stage, tracking=False, history={"retention": "397d"}, node=SETTINGS["node"]).start()
        node = service.node
        order = service.send("order")
        node.await_empty()
        settle(node)
        add_large_days(node, 390, 60_000, 20_000)
        worker = thread(node, "reports")
        terminal, child = pty.openpty()
        words = [BATON, "report", "--by", "domain", "--since", "397d", "--data", node.data]
        report = subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=child)
        stage.cleanups.append(report.kill)
        os.close(child)
        with open(terminal, "rb", buffering=0) as screen:
            check(b"counting: " in screen.read(100), "no progress is shown")
            for _ in range(10):
                equal(service.call("GET", f"/api/v1/messages/{order['id']}").status, 200, "a lookup")
            equal(report.poll(), None, "the report's exit status after the lookups")
            report.kill()

        def is_idle():
            before = ticks(worker)
            time.sleep(0.5)
            return ticks(worker) == before

        until(is_idle, "the abandoned report has ended", 10)
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(f"{node.data}/admin.sock")
            client.sendall(b"GET /api/v1/report?by=domain&since=397d HTTP/1.1\r\nHost: node\r\n\r\n")
            until(lambda: not is_idle(), "the report has begun")
            node.stop()


def many_groups():
    """a report that another node counts has exact totals, with all rows or the largest"""
    with Stage() as stage:
        cluster = stage.cluster([Upstream(stage).port], **SETTINGS).start()
        holder, asked = cluster.nodes[:2]
        settle(*cluster.nodes)
        add_large_days(holder, 2, 55_001, 2_500)
        report = query(asked, "report", "--by", "domain")
        equal((report["total"]["delivered"], len(report["rows"]), report["silent"]), (110_002, 2_500, []), "the totals")
        equal([row["accepted"] for row in report["rows"]], [46] + [44] * 2_499, "the rows")
        equal(report["rows"][0]["key"], "firm0.example", "the largest row")
        check("and 2,480 more" in command(asked, "report", "--by", "domain").stdout, "the table's last line")


def event_limit(is_released):
    with Stage() as stage:
        service = Service(stage, tracking=False, upstream=stage.sink(), **SETTINGS)
        node = service.node
        if is_released:
            StoredData(stage, "events-8260b65")
        else:
            service.start()
            while file_size(node) < 4 << 20:
                service.send("news", labels={f"key{n}": os.urandom(100).hex() for n in range(20)})
            node.stop()
        node.start()
        check("history-trimmed" not in node.problems(), "a problem before anything is deleted")

        def set_limit(size):
            node.configuration["events"] = {"maximumSize": size}
            node.write()
            service.run("reload")

        set_limit("1MiB")
        until(lambda: file_size(node) < 5 << 19, "the files have shrunk")
        check("events.maximumSize" in node.problems()["history-trimmed"]["summary"], "the problem's summary")
        with closing(sqlite3.connect(f"file:{node.data}/events/store.db?mode=ro", uri=True)) as file:
            equal(file.execute("PRAGMA auto_vacuum").fetchone(), (2,), "the mode of the file")
        check(json.loads(service.call("GET", "/api/v1/events").body), "the feed is unreadable")
        set_limit("1GiB")
        until(lambda: "history-trimmed" not in node.problems(), "a higher limit clears the problem")


def events_shrink():
    """a lower limit on events is reported, and returns the disk space"""
    event_limit(is_released=False)


@declare("all")
def released_events_shrink():
    """the same for a file of 0.4.0"""
    event_limit(is_released=True)


def history_limit():
    """history.maximumSize is reported when it drops messages, and history.retention is not"""
    with Stage() as stage:
        node = stage.node([Upstream(stage).port], **SETTINGS)
        add_day([node], 40, 5, "a")
        add_day([node], 3, 5, "a")
        node.start()
        until(lambda: "retention" in node.log(), "the old day has expired")
        check("history-trimmed" not in node.problems(), "expiry is a problem")
        with closing(sqlite3.connect(f"{node.data}/history/mail-{date(3)}.db")) as file, file:
            file.execute("UPDATE mail SET reply = zeroblob(14 << 20)")
        node.configuration["history"]["maximumSize"] = "64MiB"
        node.write()
        equal(command(node, "reload").returncode, 0, "the exit status of reload")
        problem = until(lambda: node.problems().get("history-trimmed"), "the trimming is reported")
        check("history.maximumSize" in problem["summary"] and date(3) in problem["summary"], problem["summary"])


if __name__ == "__main__":
    main(behind, complaint_before_crash, ownerless_after_start, lasting_lag, long_report, many_groups, events_shrink,
         released_events_shrink, history_limit)
