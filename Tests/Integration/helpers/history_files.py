"""Writes and damages the files in which a node keeps earlier days and requests."""

import datetime
import json
import sqlite3
import time
from contextlib import closing
from pathlib import Path

from helpers.mail_history import ANN
from support import ROOT

DAY = 86_400


def add_released_request(node):
    """Release eaf190e stored the recipients of a request."""
    answer = json.dumps([{"taken": {"id": "x", "messageID": "<x@example.com>", "to": f"Ann <{ANN}>"}}])
    with closing(sqlite3.connect(f"{node.data}/requests.db")) as file, file:
        file.execute(
            "CREATE TABLE IF NOT EXISTS requests (name TEXT PRIMARY KEY, digest TEXT NOT NULL, answer TEXT NOT NULL,"
            " at INTEGER NOT NULL) WITHOUT ROWID"
        )
        file.execute("INSERT INTO requests VALUES ('old', '', ?, ?)", (answer, int(time.time() * 1000) - 1000))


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


def damage(node, days_ago):
    """Overwrites everything after the first page, so that the file still opens."""
    path = Path(node.data, "history", f"mail-{date(days_ago)}.db")
    with path.open("r+b") as file:
        file.seek(4096)
        file.write(b"\xff" * (path.stat().st_size - 4096))
