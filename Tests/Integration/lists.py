#!/usr/bin/env python3
"""Lists and segments: the commands, the API, erasure, and failures of nodes."""

import json
import os
import random
import shutil
import sqlite3
from pathlib import Path

from helpers import small_disks
from helpers.contact_lists import exported, load, matched
from helpers.data_files import contains
from helpers.service import ANN, BOB, Service, fails, restore
from helpers.stored_templates import save
from support import Stage, check, command, equal, main, until, write_file
from tiers import declare


@declare("basic")
def importing():
    """An import merges duplicates, names bad rows, and reads its own export"""
    with Stage() as stage:
        service = Service(stage, tracking=False).start()
        text = (
            "\ufeffAddress;E-Mail;First Name;Status\r\n"
            f'"1 Main St;\nBonn";{ANN};Ann;active\r\n;ANN@Example.NET;=1+1;\r\n'
            f"x;{BOB};Bob;unsubscribed\r\ny;no-address;Eve;\r\n1;2@example.net;3;4;5\r\n"
        )
        equal(load(service, text, "--dry-run", status=1)["added"], 2, "contacts in the dry run")
        equal(service.json("list", "show")["lists"], [], "lists after the dry run")
        result = load(service, text, status=1)
        equal([result[key] for key in ("created", "added", "updated", "unsubscribed")], [True, 2, 1, 1], "the counts")
        equal([row["line"] for row in result["refused"]], [6, 7], "the bad lines")
        ann = service.json("list", "show", "news", ANN)["contacts"][0]["attributes"]
        equal(ann, {"Address": "1 Main St;\nBonn", "first_name": "=1+1", "Status": "active"}, "the merged contact")
        rows = exported(service)
        equal(
            [(row["first_name"], bool(row["unsubscribed"])) for row in rows], [("'=1+1", False), ("Bob", True)], "rows"
        )
        load(service, service.run("list", "export", "news"), name="copy")
        equal(exported(service, "copy"), rows, "the export of the copy")

        equal(load(service, f"email,unsubscribed\n{BOB},false\n")["unchanged"], 1, "importing Bob as subscribed")
        equal(service.json("list", "show", "news")["unsubscribed"], 1, "unsubscribed contacts")
        service.run("list", "add", "news", ANN, "first_name=", "test=yes")
        equal(matched(service, 'not first_name exists and test = "yes"'), 1, "contacts after list add")
        equal(service.json("list", "remove", "news", ANN, "nobody@example.net")["removed"], 1, "removed contacts")
        fails(service, "--email-column", "list", "import", "news", "-", stdin=f"work,home\n{ANN},{BOB}\n")
        said = service.run("list", "import", "news", "-", "--dry-run", stdin="email,a,A\na@example.net,1,2\n")
        check("attributes: a, A_2" in said, said)
        fails(service, "line 3", "list", "import", "news", "-", stdin='email,a\na@example.net,1\nb@example.net,"2\n')
        fails(service, "line 2", "list", "import", "news", "-", stdin=f'email,a\n{ANN},"Ann\n{BOB},"Bob"\n')
        fails(service, "as CSV", "list", "import", "news", "-", stdin="PK\x03\x04")
        fails(service, "--yes", "list", "delete", "news")
        service.run("list", "delete", "news", "--yes")
        load(service, "carl@example.net\n")
        equal([row["email"] for row in exported(service)], ["carl@example.net"], "the list that was created again")

        def stored():
            with sqlite3.connect(f"file:{service.node.data}/store/store.db?mode=ro", uri=True) as store:
                return store.execute("SELECT count(*) FROM entries WHERE collection LIKE 'contacts%news_1'").fetchone()[
                    0
                ]

        until(lambda: stored() == 0, "the contacts of the deleted list are gone from the file")


def consent():
    """Other services' opt-out columns are obeyed, and an unclear value neither subscribes nor unsubscribes"""
    with Stage() as stage:
        service = Service(stage, tracking=False).start()
        cases = [
            ("UNSUB_TIME", "2026-01-02 03:04:05", True), ("UNSUB_TIME", "", False), ("Opt Out", "yes", True),
            ("Accepts Email Marketing", "no", True), ("Subscribed", "f", True), ("Subscribed", "unsubscribed", True),
            ("Subscribed", "t", False), ("Status", "opted out", True), ("Status", "pending", True),
            *(("unsubscribed", no, False) for no in ("f", "FALSCH", "NULL", "0.0", "-")),
        ]
        for number, (heading, value, expected) in enumerate(cases):
            result = load(service, f"email,{heading}\nc{number}@example.net,{value}\n")
            counts = (result["added"], result["unsubscribed"])
            equal(counts, (1, expected), f"added and unsubscribed for {heading} = {value}")
        fails(service, "true or false", "list", "add", "news", ANN, "unsubscribed=maybe")
        equal(service.json("list", "add", "news", ANN, "status=unsubscribed")["unsubscribed"], 1, "list add")
        equal(load(service, f"\u200b{ANN}\n")["unchanged"], 1, "the same address after a zero-width space")
        fails(service, "one named news", "list", "add", "News", ANN)
        done = command(service.node, "unsubscribes", "add", BOB, "--user", "shop", "--list", "nwes")
        check("did you mean --user shop --list news" in done.stderr, f"no warning of the typo: {done.stderr}")
        done = command(service.node, "unsubscribes", "add", BOB, "--user", "Shop", "--list", "*")
        check("did you mean --user shop --list '*'" in done.stderr, f"the hint narrows the scope: {done.stderr}")


@declare("all")
def segments():
    """Segments select the same contacts as SQLite does for the same condition"""
    with Stage() as stage:
        service = Service(stage, tracking=False).start()
        chance = random.Random(1)
        rows = [
            (f"c{n}@d{n % 7}.example", chance.choice(["DE", "at", "FR"]), chance.randrange(30)) for n in range(6000)
        ]
        equal(
            load(service, "email,country,orders\n" + "".join("{},{},{}\n".format(*row) for row in rows))["added"],
            6000,
            "",
        )
        oracle = sqlite3.connect(":memory:")
        oracle.execute("CREATE TABLE contacts (email, country COLLATE NOCASE, orders)")
        oracle.executemany("INSERT INTO contacts VALUES (?, ?, ?)", rows)
        for condition in [
            "country = 'de' and orders >= 10",
            "not country in ('AT', 'fr') or orders < 3 and email > 'c5'",
            "country <> 'DE' and not (orders = 7 or orders > 20)",
            "email = 'x; DROP TABLE entries; --'",
        ]:
            expected = oracle.execute(f"SELECT count(*) FROM contacts WHERE {condition}").fetchone()[0]
            equal(matched(service, condition), expected, condition)
        load(service, "email,n\n" + "".join(f"{ANN},{number}\n" for number in range(16_000)), name="repeats")
        equal(exported(service, "repeats")[0]["n"], "15999", "the last of a contact's rows, which span four requests")
        service.run("segment", "add", "news", "germany", 'country = "DE"')
        equal(matched(service, "germany"), sum(row[1] == "DE" for row in rows), "the saved segment")
        equal(len(exported(service)), 6000, "exported rows")
        fails(service, "has the attribute contry", "segment", "preview", "news", 'contry != "DE"')
        fails(service, "column 11", "segment", "add", "news", "bad", "country = DE")
        service.run("segment", "remove", "news", "germany")
        fails(service, "no segment germany", "segment", "preview", "news", "germany")


@declare("basic")
def keys():
    """An API key manages its own lists, and cannot reach those of another key"""
    with Stage() as stage:
        service = Service(stage).start()
        service.run("key", "add", "blog", "--sender", "blog@example.org")
        fails(service, "--key", "list", "add", "private", BOB)
        service.run("list", "add", "private", BOB, "--key", "blog")
        save(service.node, "hello", "--subject", "Hello", text="Hello")
        other = service.json("broadcast", "send", "--list", "private", "--template", "hello", "--at", "1h", "--yes")[
            "id"
        ]

        def call(method, path, body=None):
            response = service.call(method, f"/api/v1/{path}", body)
            return response.status, json.loads(response.body)

        contacts = [{"email": ANN, "attributes": {"orders": 3, "test": True}}, {"email": "nobody"}]
        status, change = call("POST", "lists/news/contacts", {"contacts": contacts})
        equal((status, change["key"], change["added"], change["refused"][0]["index"]), (200, "shop", 1, 1), "adding")
        equal(call("GET", f"lists/news/contacts?email={ANN}")[1]["contacts"][0]["attributes"]["orders"], "3", "reading")
        equal([entry["name"] for entry in call("GET", "lists")[1]["lists"]], ["news"], "the key's lists")
        equal(call("GET", "broadcasts")[1]["broadcasts"], [], "the key's broadcasts")
        send = {"list": "news", "template": "hello", "from": "shop@example.com"}
        for method, path, body, expected in [
            ("GET", "lists/private/contacts", None, 404),
            ("GET", "lists/private/contacts?key=blog", None, 403),
            ("GET", "lists?key=blog", None, 403),
            ("GET", "lists/news/preview?segmnet=vip", None, 400),
            ("POST", "lists/private/remove", {"key": "blog"}, 403),
            ("POST", "lists/mine/contacts", {"key": "blog"}, 403),
            ("GET", f"broadcasts/{other}/report", None, 404),
            ("POST", f"broadcasts/{other}/cancel", {}, 404),
            ("POST", "broadcasts", {**send, "list": "private"}, 404),
            ("POST", "broadcasts", {**send, "from": "blog@example.org"}, 403),
            ("POST", "broadcasts", {**send, "segmnet": "orders > 5"}, 400),
            ("POST", "broadcasts", {**send, "segment": ""}, 400),
            ("POST", "broadcasts/test", {**send, "to": ANN, "dryRun": True}, 400),
            ("POST", "lists/news/contacts/remove", {"emails": [ANN], "dry_run": True}, 400),
            ("POST", "lists/news/contacts", {"contacts": [{"email": ANN}] * 5001}, 413),
            ("POST", "broadcasts", send, 200),
        ]:
            status, answer = call(method, path, body)
            equal(status, expected, f"{method} {path} {str(body)[:100]}: {answer}")
        equal(list(service.copies("Hello")), [ANN], "the recipients")


@declare("all")
def erasure():
    """Erasure removes a contact from every file, and its unsubscribe still holds after a restore and an import"""
    with Stage() as stage:
        service = Service(stage, 3).start()
        gone, text = "wilhelmina@example.net", f"email,street\nWilhelmina@example.net,Quintessenzweg\n{BOB},Main St\n"
        load(service, text)
        service.run("unsubscribes", "add", gone, "--user", "shop", "--list", "news")
        service.run("wait", "--for", "can-lose-one", "--timeout", "55s")
        service.nodes[2].stop()
        command(service.node, "erase", gone, "--yes")
        service.nodes[2].start()
        service.await_links(service.nodes[2])

        def traces():
            files = [path for node in service.nodes for path in Path(node.data, "store").iterdir()]
            return [path for path in files if contains(path, ("wilhelm", "quintess"))]

        until(lambda: not traces(), "no store has the address or the attributes", 90)
        equal([row["email"] for row in exported(service, node=service.nodes[2])], [BOB], "contacts after the erasure")
        restore(stage, service, lambda node: shutil.rmtree(node.data))
        service.await_links(service.node)
        until(lambda: service.call("GET", "/api/v1/lists").status == 200, "the restored key is in effect")
        service.send("single", to=gone, list="news")
        equal(service.await_events("suppressed")[0]["recipient"], gone, "who was suppressed")
        equal(load(service, text)["added"], 1, "contacts that were imported again")
        equal([bool(row["unsubscribed"]) for row in exported(service)], [True, False], "who is unsubscribed")
        service.run("unsubscribes", "remove", gone, "--user", "shop", "--list", "news")
        service.send("again", to=gone, list="news")
        equal(list(service.copies("again")), [gone], "mail after the unsubscribe was undone")


@declare("all", needs="root e2fsprogs")
def machines():
    """Lists survive a full disk, the replacement of every machine, and a restore"""
    with Stage() as stage:
        service = Service(stage, 3, tracking=False)
        last = service.nodes[2]
        disk = small_disks.SmallDisk(stage, last.data, 256 << 20)
        service.start()
        text = "email,note\n" + "".join(f"c{number}@example.net,{'x' * 200}\n" for number in range(3000))
        # The node frees parts of its reserve for its own writes, which can make room for an import.
        for attempt in range(10):
            disk.fill()
            done = command(last, "list", "import", f"try{attempt}", write_file(stage, "contacts.csv", text))
            if done.returncode:
                break
        check(done.returncode == 1 and "full" in done.stderr, f"an import on the full disk: {done.stdout}{done.stderr}")
        equal(load(service, text)["added"], 3000, "contacts that another node imported")
        service.run("segment", "add", "news", "ones", 'email starts with "c1"')
        os.remove(f"{last.data}/ballast")

        def check_complete(node):
            def count():
                done = command(node, "segment", "preview", "news", "ones", "--json")
                return done.returncode == 0 and json.loads(done.stdout)["matched"]

            until(lambda: count() == 1111, f"{node.name} has the list", 60)

        def wipe(node):
            disk.replace() if node is last else shutil.rmtree(node.data)

        check_complete(last)
        for node in service.nodes:
            node.kill()
            wipe(node)
            node.start()
            check_complete(node)
            service.run("wait", "--for", "can-lose-one", "--timeout", "55s", node=node)
        restore(stage, service, wipe)
        check_complete(service.nodes[1])


if __name__ == "__main__":
    small_disks.isolate()
    main(importing, consent, segments, keys, erasure, machines)
