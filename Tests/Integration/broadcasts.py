#!/usr/bin/env python3
"""Broadcasts: the guide, personal messages, pacing, the commands, and failures of nodes."""

import glob
import os
import re
import shutil
import sqlite3
from collections import Counter
from contextlib import closing
from types import SimpleNamespace

from helpers import small_disks
from helpers.broadcasting import SEND, await_broadcast, await_sent, prepare, recipients, start
from helpers.contact_lists import load, matched
from helpers.service import ANN, BOB, GONE, Service, fails, links, restore
from helpers.stored_templates import save
from pages import Page, converse
from support import BATON, Stage, Upstream, check, command, equal, main, settle, until, write_file
from tiers import IS_THOROUGH, declare


@declare("basic")
def guide():
    """The commands of the guide lead from a CSV file to a report"""
    with Stage() as stage:
        service = Service(stage).start()
        service.run("key", "remove", "shop")
        os.mkdir(f"{stage.directory}/bin")
        write_file(stage, "bin/baton", f'#!/bin/sh\nexec "{BATON}" "$@" --config "{service.node.path}"\n', 0o700)
        environment = {**os.environ, "PATH": f"{stage.directory}/bin:{os.environ['PATH']}"}
        site = SimpleNamespace(execute=lambda _, line: converse(["sh", "-ec", line], environment, cwd=stage.directory))
        Page("guides/campaign.md", site).follow()


def messages():
    """Each contact gets a personal message, and opens, clicks and unsubscribes reach the report and the segments"""
    with Stage() as stage:
        service = Service(stage).start()
        rows = [f"{ANN},<Ann>,TRUE", f'{BOB},"Bob\nBcc: x@example.org",false', f"{GONE},,"]
        rows += [f"{name}@example.net,{name}," for name in ("left", "blocked", "removed", "erased")]
        load(service, "email,First Name,vip\n" + "\n".join(rows))
        html = '<p>{{first_name}}{{#if vip}}!{{/if}} <a href="https://example.com/?a">A</a></p>'
        save(service.node, "issue", "--subject", "For {{first_name}}", html=html)
        service.run("unsubscribes", "add", "left@example.net", "--user", "shop", "--list", "*")
        service.run("suppressions", "add", "blocked@example.net")
        fails(service, "to 6 contacts of news (1 more unsubscribed)", *SEND)
        fails(service, "may not send as", *SEND, "--from", "a@example.org", "--yes")
        fails(service, "nobody to send to", *SEND, "--segment", 'vip = "x"', "--yes")
        equal(service.json(*SEND, "--dry-run")["missing"], ["first_name"], "names without a value")
        # Padded only now, because the checks before sending have a time limit.
        save(service.node, "issue", html=html + " " * 300_000)
        identifier = start(service, "--track", "opens,clicks", "--at", "1h")
        equal(service.json("broadcast", "cancel", identifier)["state"], "cancelled", "the scheduled broadcast")

        identifier = start(service, "--track", "opens,clicks", "--at", "15s")
        equal(service.json("broadcast", "pause", identifier)["state"], "paused", "the state")
        fails(service, "--again", *SEND, "--yes")
        fails(service, f"broadcast cancel {identifier}", "list", "delete", "news", "--yes")
        save(service.node, "issue", "--subject", "Changed", text="changed")
        service.run("list", "add", "news", "late@example.net")
        service.run("list", "remove", "news", "removed@example.net")
        service.run("erase", "erased@example.net", "--yes")
        service.run("broadcast", "resume", identifier)
        progress = await_sent(service, identifier)["progress"]
        equal(progress, {"queued": 3, "unsubscribed": 1, "suppressed": 1, "removed": 2, "failed": 0}, "the progress")
        equal(recipients(service), {ANN: 1, BOB: 1}, "the recipients")
        ann, bob = service.copies("For <Ann>")[ANN], service.copies("For Bob Bcc: x@example.org")[BOB]
        check("&lt;Ann&gt;!" in ann.parsed().get_body().get_content(), "Ann's message is not personal")
        check("!" not in bob.parsed().get_body().get_content() and bob.parsed()["Bcc"] is None, "Bob's message")
        equal(ann.parsed()["List-Unsubscribe-Post"], "List-Unsubscribe=One-Click", "one-click unsubscribe")
        check(links(ann)["u"] in ann.parsed().get_body().get_content(), "the body has no unsubscribe link")

        service.visit(links(ann)["o"])
        service.visit(links(ann)["c"])
        service.visit(links(bob)["c"], headers={"User-Agent": "python-requests/2.31"})
        equal(service.visit(links(bob)["u"], "POST", "List-Unsubscribe=One-Click").status, 200, "unsubscribing")
        until(lambda: matched(service, "clicked within 1h and opened") == 1, "the segment has the click")
        equal(matched(service, "clicked"), 1, "contacts with a click, without the scanner's")
        until(lambda: service.json("broadcast", "report")["total"]["engagement"]["unsubscribed"] == 1, "the report")
        settle(service.node)
        report = service.json("broadcast", "report", identifier)
        equal([report["total"][key] for key in ("accepted", "delivered", "bounced")], [3, 2, 1], "the report")
        equal(
            (report["total"]["rates"]["open"], report["links"][0]["url"]), (1, "https://example.com/?a"), "engagement"
        )
        # The sender is that of the last broadcast, and the hard bounce has suppressed its address.
        second = service.json("broadcast", "send", "--list", "news", "--template", "issue", "--yes", "--wait")
        equal((second["progress"]["suppressed"], second["progress"]["unsubscribed"]), (2, 2), "skipped contacts")
        equal(sorted(service.copies("Changed", 2)), [ANN, "late@example.net"], "the recipients of the second broadcast")


def dialects():
    """Templates from other services get the attributes and the unsubscribe link, or are rejected"""
    with Stage() as stage:
        service = Service(stage).start()
        load(service, f"email,First Name,unsubscribe_url\n{ANN},Ann,http://old.example/u\n")
        for dialect, name in [("resend", "{{{FIRST_NAME|you}}}"), ("resend", "{{{contact.first_name}}}"),
                              ("sendgrid", "{{First_Name}}"), ("baton", "{{first_name}}")]:
            subject = f"{dialect} {len(name)}"
            save(service.node, "issue", "--dialect", dialect, "--subject", subject, text=name + " {{unsubscribe_url}}")
            await_sent(service, start(service, "--segment", "first_name = 'Ann'"))
            mail = service.copies(subject)[ANN]
            greeting, link = mail.parsed().get_content().split()
            check(greeting == "Ann" and link.endswith(links(mail)["u"]), f"{name} became {greeting} {link}")
        fails(service, "--again", *SEND, "--segment", 'FIRST_NAME="ann"', "--yes")
        for tag in ("*|FNAME|*", "%recipient.name%"):
            save(service.node, "issue", "--subject", "Hello", text=tag)
            fails(service, f"contains {tag}", *SEND, "--yes")


def failures():
    """A contact that cannot be rendered is named, and a missing key or its limit only delays the others"""
    with Stage() as stage:
        service = Service(stage).start()
        load(service, f"email,name\n{ANN},Ann\n{BOB},\n" + "".join(f"c{n}@example.net,C\n" for n in range(30)))
        save(service.node, "issue", "--dialect", "ses", "--subject", "Issue", text="{{name}}")
        identifier = start(service, "--at", "3s")
        service.run("broadcast", "pause", identifier)
        service.run("key", "remove", "shop")
        service.run("broadcast", "resume", identifier)
        until(lambda: "shop" in service.node.problems().get("broadcast-stalled", {}).get("summary", ""), "the problem")
        service.run("key", "add", "shop", "--sender", "example.com", "--messages-per-hour", "10")
        found = await_broadcast(service, identifier, lambda found: found["progress"]["queued"] == 10, "the limit")
        check("10 messages per hour" in found["waitingFor"], f"what it waits for: {found}")
        service.run("broadcast", "pause", identifier)
        # No route shows what a paused broadcast last waited for.
        with closing(sqlite3.connect(f"file:{service.node.data}/store/store.db?mode=ro", uri=True)) as store:
            query = "SELECT key FROM entries WHERE collection = 'broadcast-parts' AND instr(value, ?)"
            until(lambda: not store.execute(query, [b"per hour"]).fetchall(), "it no longer waits for the limit")
        service.run("key", "remove", "shop")
        service.run("key", "add", "shop", "--sender", "example.com")
        equal(service.json("broadcast", "resume", identifier).get("waitingFor"), None, "the obstacle after the pause")
        found = await_sent(service, identifier)
        equal(found["failures"], [{"email": BOB, "reason": "template: the template issue needs a value for name"}], "")
        equal(set(recipients(service).values()), {1}, "messages per recipient")
        equal(len(recipients(service)), 31, "recipients")


@declare(needs="optimised")
def pacing():
    """The queue stays short, a pause holds across a restart while other mail flows, and cancelling empties the queue"""
    with Stage() as stage:
        refusals = {"connect": "421 4.3.2 down"}

        def script(_, step, argument):
            return refusals.get(step) if step == "connect" or str(argument).startswith("c") else None

        service = Service(stage, upstream=Upstream(stage, script)).start()
        prepare(service, 5000)
        identifier = start(service)
        await_broadcast(service, identifier, lambda found: found.get("waitingFor") == "upstreams", "it waits")
        check(400 < service.node.queued() <= 500, f"{service.node.queued()} are queued while the upstream is down")
        service.run("broadcast", "pause", identifier)
        until(lambda: b"paused" in service.node.get(f"/api/v1/broadcasts/{identifier}")[1], "it is paused")
        service.node.stop()
        refusals.clear()
        service.node.start()
        service.send("reset")
        service.copies("reset")
        equal(recipients(service), {ANN: 1}, "recipients while the broadcast is paused")

        refusals["RCPT"] = "450 4.2.1 mailbox busy"
        service.run("broadcast", "resume", identifier)
        await_broadcast(service, identifier, lambda found: "deferred" in found.get("waitingFor", ""), "it waits again")
        check(service.node.queued() <= 1100, f"{service.node.queued()} messages are queued while all are deferred")
        service.run("broadcast", "cancel", identifier)
        service.node.await_empty()
        await_broadcast(service, identifier, lambda found: "finished" in found, "it is finished")
        fails(service, "already cancelled", "broadcast", "resume", identifier)
        until(lambda: len(service.json("journals")["journals"]) == 1, "its journal is retired")


@declare("all", needs="optimised")
def long_export():
    """The export has each recipient once, across its pages and on every node"""
    with Stage() as stage:
        service = Service(stage, 3, upstream=stage.sink()).start()
        prepare(service, 2500)
        await_sent(service, start(service), 300)
        for node in service.nodes:
            until(lambda node=node: service.run("broadcast", "export", node=node).count(",delivered,") == 2500, "rows")
        equal(len({row.split(",")[0] for row in service.run("broadcast", "export").splitlines()[1:]}), 2500, "emails")


@declare("all", needs="optimised", minutes=20)
def failover():
    """Many contacts, with each node killed in turn: nobody is missed, and only uncertain messages are repeated"""
    count = 100_000 if IS_THOROUGH else 40_000
    with Stage() as stage:
        # With a longer lease, the broadcast could end while a restarted node waits for one.
        service = Service(stage, 3, upstream=stage.sink(), lease="2s").start()
        prepare(service, count)
        identifier = start(service)
        killed = []
        for turn in range(1, 7):
            await_broadcast(
                service, identifier, lambda found, turn=turn: found["progress"]["queued"] >= turn * count // 9, "", 300
            )
            owner = next(entry["owner"] for entry in service.json("journals")["journals"] if entry["id"] == identifier)
            # The owner three times, and then each node that has been spared.
            spared = [node for node in service.nodes if node.name not in killed] if turn > 3 else []
            victim = (spared + [node for node in service.nodes if node.name == owner] + service.nodes)[0]
            killed.append(victim.name)
            victim.kill()
            if turn == 2:
                shutil.rmtree(victim.data)
            victim.start()
            if turn == 2:
                until(lambda: "copy-lacking" not in service.node.problems(), "the copies are replaced", 120)
        equal(await_sent(service, identifier, 600)["progress"]["queued"], count, "queued messages")
        service.node.await_empty()
        service.upstream.end()
        received = Counter(row["recipients"] for row in service.upstream.rows())
        equal(len(received), count, "recipients")
        logs = "".join(node.log() for node in service.nodes)
        uncertain = set(re.findall(r"to=<?(c\d+@d\d\.example).* status=uncertain", logs))
        repeated = {address for address, times in received.items() if times > 1}
        equal(repeated - uncertain, set(), "repeated messages that were not uncertain")
        settle(*service.nodes)
        equal(service.json("broadcast", "report")["total"]["accepted"], count, "messages in the event log")
        return f"killed {' '.join(killed)}; {len(uncertain)} uncertain, {len(repeated)} repeated"


def stored_history(node):
    """The keys of the node's own rows, and how many recipients its totals count."""
    keys, counted = set(), 0
    for path in glob.glob(f"{node.data}/history/mail-*.db"):
        with closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as database:
            database.execute("BEGIN")
            keys.update(database.execute("SELECT id FROM mail"))
            counted += database.execute("SELECT total(accepted) FROM sums").fetchone()[0]
            surplus = "SELECT total(notes) - (SELECT count(*) FROM notes WHERE kind <> 'tag') FROM note_sums"
            check(database.execute(surplus).fetchone()[0] <= 0, f"{node.name} counts notes that it does not have")
    return keys, counted


@declare("all", needs="optimised", minutes=10)
def history():
    """During a broadcast, can-lose-one waits for a new disk's history, and nodes that missed nothing copy nothing"""
    with Stage() as stage:
        service = Service(stage, 3, upstream=stage.sink(), lease="2s")
        for node in service.nodes:
            node.configuration["upstreams"][0]["rate"] = "50/s"
            node.write()
        service.start()
        prepare(service, 30_000)
        identifier = start(service)
        parts = f"{service.node.data}/history/{identifier}.*.journal"
        until(lambda: len(glob.glob(parts)) >= 2, "the broadcast's journal is compacted twice", 120)

        def replace(node):
            earlier, _ = stored_history(node)
            others = {other: other.log().count("history-copied") for other in service.nodes if other is not node}
            node.kill()
            shutil.rmtree(node.data)
            node.start()
            service.run("wait", "--for", "can-lose-one", "--timeout", "50s", node=node)
            keys, counted = stored_history(node)
            equal(len(earlier - keys), 0, f"rows that {node.name} lacks")
            equal(counted, len(keys), f"recipients in the totals of {node.name}")
            for other, copies in others.items():
                equal(other.log().count("history-copied"), copies, f"copies by {other.name}")

        for node in service.nodes:
            replace(node)
        equal(service.json("broadcast", "show", identifier)["state"], "sending", "the state")
        service.run("broadcast", "pause", identifier)
        replace(service.nodes[1])
        queued = service.json("broadcast", "show", identifier)["progress"]["queued"]
        equal(service.json("report")["total"]["accepted"], queued, "accepted recipients")
        return f"{queued} messages"


@declare("all")
def reports():
    """Every node reports the same figures, and warns while another does not respond"""
    with Stage() as stage:
        service = Service(stage, 3).start()
        prepare(service, 5)
        await_sent(service, start(service))
        for node in service.nodes:
            until(lambda n=node: service.json("broadcast", "report", node=n)["total"]["delivered"] == 5, node.name)
            equal(command(node, "broadcast", "report").stderr, "", f"the warnings of {node.name}")
        service.nodes[2].kill()
        check("a node did not respond" in command(service.node, "broadcast", "report").stderr, "there is no warning")


@declare("all", needs="root e2fsprogs optimised")
def machines():
    """A broadcast survives a full disk and the replacement of every machine, and a restore does not repeat it"""
    with Stage() as stage:
        service = Service(stage, 3)
        last = service.nodes[2]
        disk = small_disks.SmallDisk(stage, last.data, 256 << 20)
        service.start()
        prepare(service, 2000)
        identifier = start(service, "--at", "5s")
        service.run("broadcast", "pause", identifier)

        def wipe(node):
            disk.replace() if node is last else shutil.rmtree(node.data)

        for node in service.nodes:
            node.kill()
            wipe(node)
            node.start()
            service.run("wait", "--for", "can-lose-one", "--timeout", "55s", node=node)
        equal(recipients(service), {}, "recipients while it is paused")
        disk.fill()
        service.run("broadcast", "resume", identifier)
        check(
            command(service.node, "broadcast", "show", identifier).returncode == 0,
            "it cannot be shown with a full disk",
        )
        until(lambda: recipients(service) or "disk-low" in last.problems(), "the full disk is noticed")
        os.remove(f"{last.data}/ballast")
        await_sent(service, identifier, 120)
        equal(Counter(recipients(service).values()), {1: 2000}, "messages per recipient")

        scheduled = start(service, "--at", "1h", "--again")
        restore(stage, service, wipe)
        equal(service.json("broadcast", "show", identifier)["progress"]["queued"], 2000, "the restored broadcast")
        await_broadcast(service, scheduled, lambda found: found["state"] == "interrupted", "it is interrupted", 90)
        until(lambda: "broadcast-stalled" in service.node.problems(), "status names it")
        service.run("broadcast", "cancel", scheduled)
        await_broadcast(service, scheduled, lambda found: "finished" in found, "it is finished")


if __name__ == "__main__":
    small_disks.isolate()
    main(guide, messages, dialects, failures, pacing, long_export, failover, history, reports, machines)
