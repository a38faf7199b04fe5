#!/usr/bin/env python3
"""Reports that add up, searches that show all there is to know, the audit of bulk actions, international addresses."""

import csv
import io
import json
import re
import socket
import sqlite3
import unicodedata
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from xml.etree import ElementTree

from helpers.complaints import complain
from helpers.data_files import occurrences
from helpers.history_files import add_day, date
from helpers.mail_history import SETTINGS, await_rows, query
from helpers.provider_replies import MESSAGE, REPLIES, deliver, providers
from helpers.service import ANN, BOB, GONE, KEY, Service, request
from releases import released_program, start_released
from stage import send
from stored_nodes import StoredData
from support import Stage, Upstream, check, command, connect, equal, free_port, main, settle, submit, until
from tiers import declare

PARTS = ["delivered", "bounced", "suppressed", "cancelled", "waiting"]


def output(node, *words):
    done = command(node, *words)
    equal(done.returncode, 0, f"exit status of {words} ({done.stdout}{done.stderr})")
    return done.stdout


def table(node, *words):
    return list(csv.DictReader(io.StringIO(output(node, *words, "--csv"))))


def counts(row):
    return [int(row[key]) for key in ["accepted", *PARTS]]


@declare("basic")
def totals():
    """every row of every grouping adds up, in JSON, CSV, the table and the chart"""
    with Stage() as stage:
        service = Service(stage, tracking=False, suppressions={"check": "routing"},
                          delivery={"bounces": {"send": False}}).start()
        node = service.node
        service.run("suppressions", "add", "blocked@example.net")
        for to in ["ann@gmail.com", "gone@example.net", "blocked@example.net", *["busy@example.org"] * 3]:
            submit(node, b"X-Baton-Tag: news\r\n" + MESSAGE, to=[to])
        await_rows(node, 6)
        service.run("queue", "cancel", "--to", "busy@example.org", "--yes")
        settle(node)
        service.run("queue", "restore", query(node, "find", "--state", "cancelled")["mail"][0]["id"])
        expected = [6, 1, 1, 1, 2, 1]
        for by in "provider upstream domain sender user tag node month day hour minute".split():
            words = ["report", "--by", by, "--since", "1h"]
            until(lambda words=words: counts(query(node, *words)["total"]) == expected, f"the total by {by}")
            for rows in query(node, *words)["rows"], table(node, *words):
                rows = [counts(row) for row in rows]
                equal([sum(column) for column in zip(*rows, strict=True)], expected, f"the sum of the rows by {by}")
                check(all(row[0] == sum(row[1:]) for row in rows), f"a row by {by} does not add up: {rows}")
            for options in [], ["--compare"] * (by != "tag"):
                head, *lines = output(node, *words, *options).split("\n\n")[1].splitlines()
                cells = dict(zip(head.split(), lines[min(len(rows), len(lines) - 1) if rows[1:] else 0].split(),
                                 strict=False))
                heads = "ACCEPTED DELIVERED BOUNCED SUPPR. CANCELLED QUEUED".split()
                equal([int(cells[head]) for head in heads], expected, f"the table by {by}")
        equal(counts(query(node, "report", "--upstream", "up1")["total"]), [4, 1, 1, 0, 2, 0], "one upstream")
        output(node, "report", "--by", "user", "--picture", f"{stage.directory}/chart.svg")
        bars = ElementTree.parse(f"{stage.directory}/chart.svg").findall("{*}rect[@height='16']")
        widths = {bar.get("class"): float(bar.get("width")) for bar in bars}
        equal(round(widths["c"] / widths["d"]), 2, "the chart's bar for cancelled mail")

        for at in "google", "gmail.com", "@GMail.com":
            for by in "provider", "domain", "minute":
                report = query(node, "report", "--at", at, "--by", by, "--since", "1h")
                equal((report["provider"], report["total"]["delivered"]), ("google", 1), f"--at {at} --by {by}")
        for at in "gogle", "example.net":
            done = command(node, "report", "--at", at)
            check(done.returncode == 2 and at in done.stderr, f"--at {at}: {done.stdout}{done.stderr}")
        check("no rejections" in output(node, "report", "--by", "cause", "--at", "google"), "no causes is not no mail")


def series():
    """a series has a row for each minute, hour, day or month, and counts each recipient once in a cluster"""
    with Stage() as stage:
        cluster = stage.cluster([Upstream(stage).port], **SETTINGS)
        add_day(cluster.nodes, 70, 5)
        nodes = cluster.start().nodes
        for node in nodes:
            submit(node, MESSAGE)
        for by, since, lengths, total in (
            ("minute", "1h", {60, 61}, 3), ("hour", "24h", {24, 25}, 3), ("day", "30d", {31}, 3),
            ("month", date(70), {3, 4}, 8),
        ):
            def report(by=by, since=since):
                return json.loads(nodes[1].get(f"/api/v1/report?by={by}&since={since}&fill=1")[1])

            until(lambda report=report, total=total: report()["total"]["delivered"] == total, f"the total by {by}")
            rows = report()["rows"]
            keys = [row["key"] for row in rows]
            check(len(keys) in lengths and keys == sorted(set(keys)), f"the keys by {by}: {keys}")
            equal(sum(row["accepted"] for row in rows), total, f"the rows by {by}")
            check(any("p95Seconds" in row for row in rows), f"no delivery times by {by}")
        equal((rows[0]["key"], rows[0]["delivered"]), (date(70)[:7], 5), "the first month")
        for by, total in ("month", 8), ("minute", 3):
            equal(query(nodes[0], "report", "--by", by)["total"]["delivered"], total, f"the default period by {by}")
        for parameters in "by=minute&since=2d", "by=hour&since=2000d&fill=1", "by=user&fill=1":
            equal(nodes[0].get(f"/api/v1/report?{parameters}")[0], 400, parameters)


def found(node, queue_id):
    return [row["recipient"].split("@")[0] for row in query(node, "find", "--queue-id", queue_id)["mail"]]


def queue_ids():
    """find --queue-id matches whole ids in each upstream's reply, --csv has the JSON's values, erase removes both"""
    with Stage() as stage:
        node = stage.node([providers(stage).port], **SETTINGS).start()
        deliver(node, *REPLIES)
        await_rows(node, len(REPLIES))
        for name, (_, queue_id) in REPLIES.items():
            equal((found(node, queue_id), found(node, queue_id[:-1])), ([name], []), f"the id of {name}, and a part")
        equal(found(node, "<mailgun@example.com>"), ["mailgun"], "an id in brackets")
        for row, line in zip(query(node, "find")["mail"], table(node, "find"), strict=True):
            equal({key: line[key] for key in row if key != "delaySeconds"},
                  {key: json.dumps(value) if isinstance(value, int) else value
                   for key, value in row.items() if key != "delaySeconds"}, "CSV")
        check("--all" in command(node, "find", "--csv", "--limit", "2").stderr, "a cut-off export is not flagged")

        output(node, "erase", "postfix@example.net", "--yes", "--wait")
        equal(found(node, REPLIES["postfix"][1]), [], "the erased id")
        equal(occurrences(node, REPLIES["postfix"][1].lower()), [], "files with the erased id")
        equal(found(node, REPLIES["exim"][1]), ["exim"], "another id in the rewritten file")
        hashes = []
        for path in Path(node.data, "history").glob("mail-*.db"):
            with closing(sqlite3.connect(path)) as file:
                hashes += file.execute("SELECT queue_hash FROM mail WHERE queue_hash").fetchall()
        equal(len(hashes), len(REPLIES) - 1, "indexed ids")


@declare(needs="released")
def released_nodes():
    """queue ids, months and minutes are right beside the latest release"""
    with Stage() as stage:
        nodes = a, b, c = stage.cluster([providers(stage).port], **SETTINGS).nodes
        a.launch()
        start_released([b, c], released_program(stage))
        a.await_ready()
        deliver(a, "postfix")
        deliver(b, "exim")
        for node in nodes:
            await_rows(node, 2)
        check_answers(a, ["postfix", "exim"])


@declare("all")
def released_files():
    """the same in the files of earlier releases"""
    for commit in "eaf190e", "35bd6ba":
        with Stage() as stage:
            StoredData(stage, f"replies-{commit}")
            node = stage.node([providers(stage).port], **SETTINGS).start()
            check_answers(node, ["exim", "gmail"])
            deliver(node, "ses")
            await_rows(node, 3)
            check_answers(node, ["exim", "gmail", "ses"])


def check_answers(node, names):
    for name in names:
        equal(found(node, REPLIES[name][1]), [name], f"the id of {name} among {names}")
    for by in "month", "minute":
        equal(query(node, "report", "--by", by, "--since", "1h")["total"]["delivered"], len(names), f"by {by}")


def actions(node, text, scope=""):
    return [entry["action"] for entry in json.loads(node.get(f"/api/v1/audit?text={text}{scope}")[1])["entries"]]


@declare("all")
def bulk_audit():
    """audit ID finds actions by filter on every node, also after an outage and in a restored backup"""
    with Stage() as stage:
        a, b, c = stage.cluster([free_port()], **SETTINGS).start().nodes
        settle(a, b, c)
        # More than a response lists one by one.
        equal(send(b.port, "--count", 1100, "--sessions", 20, "--to", "many@example.net")["accepted"], 1100, "accepted")
        submit(a, MESSAGE, to=["other@example.net"])
        ids = [message["id"] for message in query(a, "queue", "list", "--to", "many@example.net", "--limit", "2000")[
            "messages"]]
        (other,) = [message["id"] for message in query(a, "queue", "list", "--to", "other@example.net")["messages"]]
        c.stop()
        answer = query(a, "queue", "cancel", "--to", "many@example.net", "--yes")
        equal((answer["outcomes"], "affected" in answer), ({"done": 1100}, False), "the response")
        query(b, "queue", "restore", *ids[:5])
        c.start()
        for text in min(ids[5:]), max(ids[5:]), max(ids[5:])[:20].lower():
            equal(actions(b, text, "&scope=local"), ["queue cancel"], f"audit {text}")
        equal(actions(a, ids[4]), ["queue restore", "queue cancel"], "the fifth id of a command")
        equal(actions(a, other), [], "a message that the filter did not match")
        until(lambda: actions(c, ids[-1], "&scope=local") == ["queue cancel"], "c fetches what it missed", 60)

        output(a, "backup", f"{stage.directory}/backup")
        restored = stage.node([free_port()], "new", **SETTINGS).start()
        until(lambda: command(restored, "restore", f"{stage.directory}/backup").returncode == 0, "the restore")
        equal(actions(restored, ids[-1]), ["queue cancel"], "after a restore")


@declare("all")
def international():
    """find and erase treat the Unicode and punycode spellings of a domain alike, also on a node that was down"""
    domains = ["bücher.example", "xn--bcher-kva.example", unicodedata.normalize("NFD", "bücher.example")]
    with Stage() as stage:
        nodes = a, _, c = stage.cluster([Upstream(stage).port], **SETTINGS).start().nodes
        settle(*nodes)
        for domain in domains:
            for name in "annabelle", "catherine", "kept":
                submit(a, MESSAGE, to=[f"{name}@{domain}"], options=["SMTPUTF8"])
            submit(a, MESSAGE, sender=f"annabelle@{domain}", options=["SMTPUTF8"])
        for node in nodes:
            await_rows(node, 12)
        for domain in domains[:2]:
            for option, text in ("--to", "kept@"), ("--from", "annabelle@"), ("--from", "@"):
                check(len(query(a, "find", option, text + domain)["mail"]) >= 2, f"find {option} {text}{domain}")
        c.stop()
        command(a, "erase", f"annabelle@{domains[0]}", "--yes")
        command(a, "erase", f"catherine@{domains[1]}", "--yes")
        equal([row["recipient"][:4] for row in query(a, "find")["mail"]], ["kept"] * 3, "the remaining history")
        c.start()
        for node in nodes:
            until(lambda node=node: not occurrences(node, "annabelle", "catherine"), f"{node.name} has no trace", 120)


def tell(service, message, recipient, event, reason):
    body = json.dumps({"event": event, "messageId": message["messageId"], "recipient": recipient, "reason": reason})
    headers = {"Authorization": "Bearer a-secret-for-feedback", "Content-Type": "application/json"}
    equal(request(service.feedback[0], "POST", "/feedback/up1", body, headers).status, 200, "the report's status")


def reported_delay():
    """a delay that the upstream reports is shown with its latest reason, until the delivery is confirmed"""
    with Stage() as stage:
        service = Service(stage, feedback=True, tracking=False).start()
        node, message, full = service.node, service.send("order", to=[ANN, BOB]), "452 4.2.2 The mailbox is full"
        await_rows(node, 2)
        for reason in "450 4.2.0 Greylisted", full:
            tell(service, message, ANN, "deferred", reason)
            until(lambda reason=reason: reason in output(node, "find", ANN), f"find shows {reason}")
        equal(output(node, "find", ANN).splitlines()[1].split()[3], "delayed", "the state in the table")
        for words in ["--state", "delayed"], ["--reply", "mailbox is full"]:
            equal([(row["recipient"], row["state"], row["delayedReply"]) for row in table(node, "find", *words)],
                  [(ANN, "delivered", full)], f"find {words}")
        check("1 delayed at the upstream" in output(node, "trace", message["id"]), "the trace's summary")
        status = json.loads(service.call("GET", f"/api/v1/messages/{message['id']}").body)
        equal([one.get("delayedReply") for one in status["recipients"]], [full, None], "the sending API")
        equal(json.loads(service.call("GET", f"/emails/{message['id']}").body)["last_event"], "delivery_delayed",
              "Resend's API")
        equal(len(service.await_events("deferred")), 1, "the published deferrals")
        tell(service, message, ANN, "delivered", "")
        until(lambda: "delivered, confirmed" in output(node, "find", ANN), "the confirmation ends the delay")
        equal(table(node, "find", "--state", "delayed"), [], "delayed mail after the confirmation")
        check("delayed" not in query(node, "trace", message["id"]), "the trace still counts a delay")


def without_trace():
    """a message whose trace is gone opens from the history"""
    with Stage() as stage:
        service = Service(stage, feedback=True, tracking=False).start()
        node, plain, reported = service.node, service.send("plain"), service.send("order", to=[ANN, BOB, GONE])
        node.await_empty()
        tell(service, reported, BOB, "bounced", "550 5.2.1 mailbox disabled")
        until(lambda: query(node, "find", "--to", BOB)["mail"][0]["state"] == "bounced", "the bounce is recorded")
        whole = [query(node, "trace", message["id"]) for message in (plain, reported)]
        journals = list(Path(node.data, "journals").glob("*.journal"))
        node.stop()
        node.start()
        until(lambda: not any(path.exists() for path in journals), "the journals are retired")
        settle(node)
        node.stop()
        for path in Path(node.data, "history").glob("*.journal"):
            path.unlink()
        settle(node.start())
        for before in whole:
            after = query(node, "trace", before["id"])
            equal((before.get("fromHistory"), after.get("fromHistory")), (None, True), "the sources")
            for key in "sender", "recipients", "bytes", "messageId", "delivered", "finished":
                equal(after[key], before[key], key)
        text = output(node, "trace", reported["id"][:-2])
        equal([text.count(reply) for reply in ("no such user", "mailbox disabled")], [1, 1], f"the replies in {text}")
        unknown = command(node, "trace", plain["id"][:10] + "0" * 16)
        check(unknown.returncode == 1 and "not found" in unknown.stderr, f"an unknown id: {unknown.stderr}")


def pages():
    """find, audit and events say when there is more, and their pages add up to all rows"""
    with Stage() as stage:
        nodes = stage.cluster([Upstream(stage).port], **SETTINGS).start().nodes
        node, barred = nodes[0], [f"barred{number}@example.net" for number in range(3)]
        for sender, address in zip(nodes, barred, strict=True):
            submit(sender, MESSAGE, to=[f"{name}.{sender.name}@example.net" for name in ("ann", "bob", "cat")])
            output(sender, "suppressions", "add", address)
        with connect(node) as client:
            client.ehlo()
            client.mail("app@example.com")
            equal([client.rcpt(address)[0] for address in barred], [550] * 3, "the replies to suppressed addresses")
        await_rows(node, 9)
        until(lambda: len(table(node, "find", "--state", "refused")) == 3, "the refusals are stored")
        for words, key, count in (["find"], "mail", 9), (["find", "--state", "refused"], "refused", 3), \
                (["audit"], "entries", 3):
            whole = query(node, *words, "--all")
            equal((len(whole[key]), whole.get("next")), (count, None), f"all of {words}")
            equal(command(node, *words, "--limit", str(count)).stderr, "", f"the note after all of {words}")
            equal(len(table(node, *words, "--all")), count, f"the CSV of {words}")
            rows, more = [], []
            for _ in range(0, count, 2):
                done = command(node, *words, "--limit", "2", *more)
                page = query(node, *words, "--limit", "2", *more)
                rows, more = rows + page[key], re.findall(r"(--before) (\S+)", done.stderr)
                more = list(more[0]) if more else []
                equal(more[1:], [page["next"]] if len(rows) < count else [], f"the note of {words}")
                check("--before" not in done.stdout, "the note is among the rows")
            equal(rows, whole[key], f"the pages of {words}")
        check("more refused mail" in command(node, "find", "--limit", "2").stderr, "refusals are cut silently")
        check("not shown" in command(node, "events", "--limit", "1").stderr, "events are cut silently")
        equal(command(node, "find", "--before", "x").returncode, 2, "the exit status for a wrong cursor")


def interrupted_batch():
    """each recipient of a batch whose client has left counts as either accepted or refused"""
    with Stage() as stage:
        service = Service(stage, tracking=False).start()
        node, people = service.node, {f"p{number}@example.net" for number in range(1000)}
        body = json.dumps({
            "personalizations": [{"to": [{"email": address}]} for address in sorted(people)], "subject": "Invoice",
            "from": {"email": "shop@example.com"}, "content": [{"type": "text/plain", "value": "x\n" * 1000}]})
        with socket.create_connection(("127.0.0.1", node.api)) as link:
            link.sendall(f"POST /v3/mail/send HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {KEY}\r\n"
                         f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
            until(lambda: service.upstream.mail, "the first message arrives")

        def counted():
            report = query(node, "report")
            return report["total"]["accepted"] + sum(total["count"] for total in report.get("refused", []))

        until(lambda: counted() >= len(people), "all recipients are counted")
        node.await_empty()
        delivered = {mail.recipients[0] for mail in service.upstream.mail}
        equal(counted(), len(people), "the accepted and refused recipients")
        equal({row["recipient"] for row in table(node, "find", "--state", "refused", "--all")} & delivered, set(),
              "delivered mail that is listed as refused")


def report_period():
    """a report names the end of the period that it counts"""
    with Stage() as stage:
        node = stage.node([Upstream(stage).port], **SETTINGS).start()
        end = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%f")[:-3] + "Z"
        submit(node, MESSAGE)
        await_rows(node, 1)
        accepted = query(node, "find")["mail"][0]["accepted"]
        for by in "provider", "domain", "minute":
            report = query(node, "report", "--by", by, "--until", end)
            equal(report["total"]["accepted"], int(accepted < report["until"]), f"mail before {report['until']}")
        check(output(node, "report").split()[2] > accepted[:16] + "Z", "the title ends before the last message")
        equal(query(node, "report", "--until", f"{date(1)}T10:20Z")["until"], f"{date(1)}T11:00:00.000Z", "a past end")


def complain_at_each(service):
    """Each node sends a message, and gets the complaint about it."""
    for node, port in zip(service.nodes, service.feedback, strict=True):
        to = f"reader.{node.name}@example.net"
        message = service.send(node.name, to, node)["messageId"]
        service.copies(node.name)
        until(lambda port=port, message=message, to=to: complain(port, message, to), "the complaint is matched")


def complaints(node):
    return [query(node, "report", "--by", by)["total"]["complained"] for by in ("provider", "domain")]


def complaint_of_lost_node():
    """a complaint is still counted if the node that acknowledged it dies at once"""
    with Stage() as stage:
        service = Service(stage, 3, feedback=True, tracking=False, **SETTINGS).start()
        complain_at_each(service)
        service.nodes[2].kill()
        until(lambda: complaints(service.node) == [3, 3], "all complaints are counted", 60)


@declare("all", needs="released")
def complaints_beside_release():
    """a complaint counts once beside the latest release, which also counts those that a newer node has received"""
    with Stage() as stage:
        service = Service(stage, 3, feedback=True, tracking=False, **SETTINGS)
        a, b, c = service.nodes
        for node in a, b:
            node.launch()
        start_released([c], released_program(stage))
        for node in a, b:
            node.await_ready()
        complain_at_each(service.prepare())
        for node in service.nodes:
            until(lambda node=node: complaints(node) == [3, 3], f"{node.name} counts each complaint once", 60)
        check("upgrade it first" in command(a, "find", "--state", "delayed").stderr, "a search omits the older node")
        a.stop()
        b.stop()
        start_released([a, b], released_program(stage))
        until(lambda: complaints(a) == [3, 3], "the complaints are counted after going back", 60)


if __name__ == "__main__":
    main(totals, series, queue_ids, released_nodes, released_files, bulk_audit, international, reported_delay,
         without_trace, pages, interrupted_batch, report_period, complaint_of_lost_node, complaints_beside_release)
