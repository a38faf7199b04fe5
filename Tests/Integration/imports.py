#!/usr/bin/env python3
"""Imports of contacts, unsubscribes and suppressions: consent and its origin, dates and encodings."""

from pathlib import Path

from helpers.contact_lists import IMPORTS, accepting, exported, load, matched, origins
from helpers.service import ANN, BOB, Service, fails, links
from stored_nodes import StoredData
from support import Stage, check, command, equal, main
from tiers import declare

# The columns after the address, a row that may be mailed, and rows that may not.
LAYOUTS = {
    "beehiiv": ("status,Free Tier,unsubscribed_at", "active,Yes,", "inactive,Yes,", "active,No,2024-03-13 11:33 UTC"),
    "brevo": ("_SUBSCRIBED,_BLOCKLISTED", "['email_marketing'],['sms_marketing']", ",['email_marketing']"),
    "buttondown": ("subscriber_type,subscription_date", "regular,2024-03-13", "unsubscribed,", "unactivated,"),
    "civicrm": ("Do Not Email,Do Not Mail", ",1", "1,"),
    "ghost": ("subscribed_to_emails,complimentary_plan,deleted_at", "true,false,", "false,true,"),
    "hubspot": (
        "Lead Status,Marketing contact status,Opted out of email: Marketing Information,Unsubscribed from all email",
        "New,Marketing contact,,", "Open,Marketing contact,true,", ",,,true", ",Non-marketing contact,,"),
    "kit": ("status,state", "active,OR", "cancelled,NY", "complained,"),
    "klaviyo": (
        "Email Marketing Consent,Email Marketing Consent Timestamp,Email Suppressions,SMS Marketing Consent",
        "SUBSCRIBED,2026-01-02 03:04:05,[],UNSUBSCRIBED", "UNSUBSCRIBED,,,", "NEVER_SUBSCRIBED,,,",
        "SUBSCRIBED,,HARD_BOUNCE,"),
    "listmonk": ("attributes,status", "{},enabled", "{},blocklisted"),
    "mailchimp": (
        "MEMBER_RATING,OPTIN_TIME,OPTIN_IP,UNSUB_TIME,UNSUB_CAMPAIGN_TITLE,UNSUB_REASON",
        "2,,,,,", "1,2020-01-02 03:04:05,192.0.2.1,2026-01-02 03:04:05,Sale,SPAM"),
    "mailerlite": ("status,subscribed_at", "active,2026-01-01 12:00:00", "junk,", "unconfirmed,"),
    "omnisend": (
        "Email subscription status,Email opt-in date,Email opt-out date", "subscribed,2025-06-13,2024-03-13",
        "unsubscribed,2025-06-13,2024-03-13", "subscribed,2024-01-13,2024-03-13"),
    "salesforce": ("DoNotCall,HasOptedOutOfEmail,HasOptedOutOfFax", "true,false,true", "false,true,false"),
    "shopify": ("Accepts Email Marketing,Accepts SMS Marketing,Total Orders,Tax Exempt", "yes,no,0,no", "no,yes,1,no"),
    "substack": ("active_subscription,plan,email_disabled", "false,other,false", "true,paid,TRUE"),
    "wix": ("Email subscriber status,SMS subscriber status", "Subscribed,Never subscribed", "Unsubscribed,Subscribed"),
    "german": ("Status", "aktiv", "abgemeldet"),
    "ticks": ("Subscribed,Unsubscribed", "x,", ",", "x,✓"),
    "content": ("State", "Active", "Unsubscribed"),
}


@declare("all")
def layouts():
    """In other services' exports, exactly those without consent are unsubscribed, by both imports"""
    with Stage() as stage:
        service = Service(stage, tracking=False).start()
        for name, (headings, *rows) in LAYOUTS.items():
            text = f"Email,{headings}\n" + "".join(f"c{n}@example.net,{row}\n" for n, row in enumerate(rows))
            equal(load(service, text, name=name)["added"], len(rows), f"{name}: contacts")
            found = origins(service, name)
            equal(list(found), [f"c{n}@example.net" for n in range(1, len(rows))], f"{name}: unsubscribes")
            for copy, source in ((f"{name}-1", text), (f"{name}-2", service.run("list", "export", name))):
                service.run("unsubscribes", "import", "-", "--user", "shop", "--list", copy, stdin=source)
                equal(origins(service, copy), found, copy)


def doubts():
    """A column that may express consent stops each import, until an option says what it means"""
    with Stage() as stage:
        service = Service(stage, tracking=False).start()
        for heading, yes, no, options in [
            ("Zgoda marketingowa", "tak", "nie", ["--column", "Zgoda marketingowa=opt-in"]),
            ("Amejiondoa", "0", "1", ["--column", "Amejiondoa=opt-out"]),
            ("No newsletter", "", "x", ["--column", "no_newsletter=opt-out"]),
            ("Abmeldedatum", "", "13.01.2026", ["--column", "Abmeldedatum=opt-out"]),
            ("配信停止", "", "済", ["--column", "配信停止=opt-out-reason"]),
            ("Tags", "", "vip do-not-email", ["--column", "Tags=opt-out-reason"]),
            ("Global status", "subscribed", "unconfirmed", ["--column", "Global status=status"]),
            ("Opt-out source", "", "Contact", ["--column", "Opt-out source=opt-out-reason"]),
            ("Bulk Email", "Allow", "Do Not Allow", ["--column", "Bulk Email=status", "--value", "Allow=subscribed",
                                                     "--value", "Do Not Allow=unsubscribed"]),
            ("Promotions", "", "declined", ["--column", "Promotions=opt-out-reason"]),
            ("DNC", "", "manual", ["--column", "DNC=opt-out-reason"]),
            ("Status", "1", "2", ["--value", "1=subscribed", "--value", "2=unsubscribed"]),
            ("Newsletter", "", "no", ["--value", "=subscribed"]),
        ]:
            text = f"email,{heading}\n{ANN},{yes}\n{BOB},{no}\n"
            for words in IMPORTS:
                fails(service, f"{heading}=VALUES", *words, "-", stdin=text)
            equal(load(service, text, "--dry-run", *options)["unsubscribed"], 1, f"{heading} with {options}")
            equal(load(service, text, "--dry-run", "--column", f"{heading}=ignore")["unsubscribed"], 0, heading)
        late = "email,status\n" + "".join(f"c{n}@example.net,unsubscribed\n" for n in range(6000)) + f"{ANN},maybe\n"
        for words in IMPORTS:
            fails(service, "line 6002", *words, "-", stdin=late)
            fails(service, "no column is named nmae", *words, "-", "--column", "nmae=text", stdin=f"email\n{ANN}\n")
        equal((service.json("list", "show")["lists"], origins(service, "old")), ([], {}), "after the failures")
        equal(service.json("suppressions", "export"), [], "suppressions after the failures")

        text = f"Address,Who,List,Status,Reason\n1 Main St,{ANN},x,subscribed,\n2 Main St,{BOB},x,bounced,gone\n"
        said = command(service.node, *IMPORTS[1], "-", stdin=text).stderr
        check("1 subscribed · 1 unsubscribed" in said and "--list old applies to all rows" in said, said)
        equal(origins(service, "old"), {BOB: "import"}, "unsubscribes")
        said = command(service.node, *IMPORTS[2], "-", "--reason", "old", stdin=text).stderr
        check("--reason applies only" in said and "left out 1 row" in said, said)
        equal([entry["address"] for entry in service.json("suppressions", "export")], [BOB], "suppressions")


def hidden_opt_outs():
    """No option, heading, title or malformed row hides an opt-out"""
    with Stage() as stage:
        service = Service(stage, tracking=False).start()
        for code in "0", "2":
            text = f"Email,Status,Unsubscribed\n{ANN},1,0\n{BOB},1,1\nc@example.net,{code},0\n"
            load(service, text, "--value", "1=subscribed", "--value", f"{code}=unsubscribed", name=code)
            equal(list(origins(service, code)), [BOB, "c@example.net"], f"unsubscribes with the code {code}")
        dated = f"\n{ANN},\n{BOB},2024-01-01\n"
        for heading in ("DNC", "Removed on", "Stop Time", "Withdrawn", "Revoked at", "Date left", "Cancel date",
                        "Archived at", "Ausgetragen am", "Gekündigt am", "Werbeverbot seit", "退会日"):
            fails(service, f"{heading}=VALUES", *IMPORTS[0], "-", stdin=f"Email,{heading}{dated}")
        fails(service, "Tarehe=VALUES", *IMPORTS[0], "-", stdin=f"Email,Tarehe{dated}")
        load(service, f"Email,Birthday{dated}")
        for text in (f"Unsubscribed contacts\nEmail,Name\n{ANN},Ann\n", f"# Opt-outs\n{ANN}\n", f"Bounced\n{ANN}\n"):
            fails(service, "unsubscribes import", *IMPORTS[0], "-", stdin=text)
            service.run(*IMPORTS[1], "-", stdin=text)
        load(service, f"Subscribed contacts\nEmail,Name\n{ANN},Ann\n")
        said = command(service.node, *IMPORTS[2], "-", "--dry-run", stdin=f"# Opt-outs\n{ANN}\n").stderr
        check("also stops password resets" in said, said)
        for words in IMPORTS:
            sections = f"Email,Name\n{ANN},Ann\n\nUnsubscribed\nEmail,Name\n{BOB},Bob\n"
            fails(service, 'line 4: "Unsubscribed" suggests', *words, "-", stdin=sections)
        dates = f"Email,Email opt-in date,Email opt-out date\n{ANN},2024-01-02,\n{BOB},,\n"
        fails(service, "Email opt-in date=VALUES", *IMPORTS[0], "-", stdin=dates)
        export = service.run("unsubscribes", "export")
        for words in IMPORTS[0], IMPORTS[2]:
            fails(service, "this is an export of unsubscribes", *words, "-", stdin=export)
        forms = ["\u200e{}", "\u202a{}\u202c", "\u00ad{}", "'{}", "'{}'", "mailto:{}", "Ann <{}>"]
        text = "Email\n" + "".join(form.format(f"f{n}@example.net") + "\n" for n, form in enumerate(forms))
        service.run("unsubscribes", "import", "-", "--user", "shop", "--list", "forms", stdin=text)
        service.run("unsubscribes", "add", "\u200ef7@example.net", "--user", "shop", "--list", "forms")
        equal(list(origins(service, "forms")), [f"f{n}@example.net" for n in range(8)], "decorated addresses")
        for text in (f"Email,Status\n{ANN},subscribed\n{ANN},unsubscribed,extra\n",
                     f"Email,Name,Opt out\n{ANN},Doe, Ann,yes\n", f"Email,Name,Opt out\n{ANN},{'x' * 20000},yes\n"):
            fails(service, "opt-out was not recorded", *IMPORTS[0], "-", stdin=text)


@declare("basic")
def older_files():
    """Importing a list's export changes nothing, and an older file does not undo a withdrawal"""
    with Stage() as stage:
        service, carl = Service(stage, tracking=False).start(), "carl@example.net"
        load(service, f"Email,Status\n{ANN},pending\n{BOB},unsubscribed\n{carl},active\n")
        service.run("list", "add", "news", ANN, "subscribed=yes")
        service.run("unsubscribes", "remove", BOB, "--user", "shop", "--list", "news")
        service.run("unsubscribes", "add", carl, "--user", "shop", "--list", "*")
        equal(load(service, service.run("list", "export", "news"))["unchanged"], 3, "unchanged contacts")
        equal(origins(service), {}, "unsubscribes after the round trip")

        dora = "dora@example.net"
        load(service, f"{dora}\n", name="shop")
        load(service, accepting("yes", ANN, BOB), name="shop")
        load(service, accepting("no", ANN, dora), name="shop")
        service.run("list", "add", "shop", BOB, "newsletter=no")
        equal(load(service, accepting("yes", ANN, BOB, dora), name="shop")["optedIn"], 1, "opt-ins")
        equal(origins(service, "shop"), {ANN: "import", BOB: "operator"}, "withdrawals")
        service.run("unsubscribes", "import", "-", "--user", "shop", "--list", "shop", stdin=accepting("no", dora))
        equal(load(service, accepting("yes", dora), name="shop")["optedIn"], 0, "opt-ins after unsubscribes import")


def formats():
    """Dates are compared as dates, and text in a legacy encoding is converted or questioned"""
    with Stage() as stage:
        service = Service(stage, tracking=False).start()
        text = f"email,us,uk\n{ANN},12/20/2026 3:04 PM,20/12/2026\n{BOB},3/4/2019,3/4/2019\n"
        load(service, text)
        for segment in ('us >= "2026-01-01"', 'us = "2026-12-20"', 'us = "2019-03-04" and uk = "2019-04-03"'):
            equal(matched(service, segment), 1, segment)
        fails(service, "not in the order mdy", *IMPORTS[0], "-", "--date-order", "mdy", stdin=text)
        fails(service, "a date such as", "segment", "preview", "news", 'us > "3/4/2019"')
        load(service, text, "--column", "us=text")
        preview = service.json("segment", "preview", "news", 'us >= "2026-01-01"')
        equal((preview["matched"], len(preview["warnings"])), (0, 1), "dates that stayed text")
        path = f"{stage.directory}/legacy.csv"
        for name, encoding in (("Dvořák", "cp1250"), ("Иван", "cp1251"), ("山田", "cp932"), ("Jürgen", "macintosh")):
            Path(path).write_bytes(f"email,name\n{ANN},{name}\n".encode(encoding))
            fails(service, "--encoding windows-1252", *IMPORTS[0], path)
            for words in IMPORTS[1:]:
                done = command(service.node, *words, path, "--dry-run")
                check(done.returncode == 0 and "is not UTF-8" in done.stderr, f"{words}: {encoding}: {done.stderr}")
            service.run(*IMPORTS[0], path, "--encoding", encoding)
            equal(exported(service)[0]["name"], name, encoding)
        Path(path).write_bytes(f"email,list\n{ANN},Größe\n{BOB},old\n".encode("cp1252"))
        done = command(service.node, "unsubscribes", "import", path, "--user", "shop")
        check(done.returncode == 1 and "1 added" in done.stdout and "1 skipped" in done.stdout, f"garbled: {done}")
        fails(service, "is unknown", *IMPORTS[0], path, "--encoding", "klingon")
        for words in IMPORTS:
            fails(service, "--date-order", *words, "-", stdin=f"email,created\n{ANN},03/04/2026\n")


def opting_in():
    """An opt-in ends only "never subscribed", whichever nodes get the requests"""
    with Stage() as stage:
        service = Service(stage, 3).start()
        a, b, c = service.nodes
        carl, dora = "carl@example.net", "dora@example.net"
        service.send("first", list="news")
        link = links(service.copies("first")[ANN])["u"]
        equal(load(service, accepting("no", ANN, BOB, carl, dora), node=a)["neverSubscribed"], 4, "without consent")
        equal(service.visit(link, "POST", "List-Unsubscribe=One-Click").status, 200, "the unsubscribe")
        service.run("unsubscribes", "add", carl, "--user", "shop", "--list", "*", node=b)
        service.call("POST", "/api/v1/lists/news/contacts", {"contacts": [{"email": dora, "unsubscribed": True}]})
        equal(load(service, accepting("no", ANN, dora), node=b)["unsubscribed"], 0, "weakened unsubscribes")
        for text in (f"{BOB}\n", f"email,status\n{BOB},active\n", accepting("no", BOB) + f"{BOB},yes\n"):
            equal(load(service, text)["optedIn"], 0, text)
        result = load(service, accepting("yes", ANN, BOB, carl, dora), node=c)
        equal((result["optedIn"], result["stillUnsubscribed"]), (1, 3), "the later import")
        rows = exported(service, node=c)
        equal([row["unsubscribe origin"] for row in rows], ["recipient", "", "operator", "application"], "the export")
        load(service, service.run("list", "export", "news", node=c), name="copy")
        equal(exported(service, "copy"), rows, "the copy")
        service.send("second", [ANN, BOB], list="news")
        equal(service.await_events("suppressed")[0]["recipient"], ANN, "who was skipped")
        equal(list(service.copies("second")), [BOB], "who got mail")


def unseen_unsubscribe():
    """An unsubscribe that a node learns of only after an opt-in still holds"""
    with Stage() as stage, Stage() as other:
        old, new = Service(stage, tracking=False).start(), Service(other, tracking=False).start()
        old.run("unsubscribes", "add", ANN, "--user", "shop", "--list", "news")
        old.run("backup", f"{stage.directory}/backup")
        load(new, accepting("no", ANN, BOB))
        equal(load(new, accepting("yes", ANN, BOB))["optedIn"], 2, "opt-ins")
        new.run("restore", f"{stage.directory}/backup", "--merge")
        equal(origins(new), {ANN: "operator"}, "unsubscribes")


def stored_entries():
    """No opt-in ends the entries from before cluster version 3, which have no origin"""
    with Stage() as stage:
        StoredData(stage, "unsubscribes-35bd6ba")
        service = Service(stage, tracking=False)
        service.node.start()
        equal(load(service, accepting("yes", ANN, BOB))["stillUnsubscribed"], 2, "after an opt-in")
        equal(origins(service), {ANN: "unknown", BOB: "unknown"}, "the origins")


if __name__ == "__main__":
    main(layouts, doubts, hidden_opt_outs, older_files, formats, opting_in, unseen_unsubscribe, stored_entries)
