#!/usr/bin/env python3
"""Imports of unfamiliar files: their questions, workbooks and archives, and people who left another list."""

import gzip
import json
import re
import shlex
import subprocess
import zipfile
from pathlib import Path

from helpers.contact_lists import IMPORTS, exported, load, matched, origins
from helpers.service import ANN, BOB, Service, fails
from helpers.terminal import Running
from support import Stage, check, command, equal, main, write_file
from tiers import declare

FORM = f"Email;Joined;Spent;Stay in touch?\n{ANN};3/4/2026;1.200;Yes, please\n{BOB};5/6/2026;80;No thanks\n"
TABLE = (
    "Email,Name,Born,Seen,Zip,Spent,Note,Unsubscribed\n"
    f'{ANN},Zoë & <Co>,1965-03-04,2026-12-01 08:30:15,01234,0.3,"a, ""b""\nc",\n{BOB},,,,98765,1200,,TRUE\n')
WRITER = """
import datetime, sys, openpyxl
book = openpyxl.Workbook()
book.active.append(["How to use this workbook"])
if "1904" in sys.argv[1]:
    book.epoch = openpyxl.utils.datetime.CALENDAR_MAC_1904
sheet = book.create_sheet("People")
sheet.append("Email,Name,Born,Seen,Zip,Spent,Note,Unsubscribed".split(","))
dates = [datetime.date(1965, 3, 4), datetime.datetime(2026, 12, 1, 8, 30, 15)]
sheet.append(["ann@example.net", "Zoë & <Co>", *dates, 1234, 0.1 + 0.2, 'a, "b"\\nc'])
sheet.append(["bob@example.net", None, None, None, 98765, 1200, None, "=1=1" if "formula" in sys.argv[1] else True])
sheet["E2"].number_format = "00000"
book.save(sys.argv[1])
"""


def contacts(service, path, *options):
    name = Path(path).name
    service.run("list", "import", name, path, *options)
    return [row | {"unsubscribed": bool(row["unsubscribed"])} for row in exported(service, name)]


def write_workbook(path):
    subprocess.run(["/usr/bin/python3", "-c", WRITER, path], check=True)
    return path


def questions():
    """One run shows all questions, and its line of options or the answers on a terminal settle them"""
    with Stage() as stage:
        service, path = Service(stage, tracking=False).start(), write_file(stage, "form.csv", FORM)
        said = command(service.node, *IMPORTS[0], path).stderr
        check(all(part in said for part in ('"No thanks" 1', "3/4/2026", "1.200")), said)
        declared, everybody = re.findall("add (--.*)", said)
        fails(service, "the values of those", *IMPORTS[0], path, *shlex.split(declared))
        fails(service, "no cell", *IMPORTS[0], path, *shlex.split(declared.replace("VALUES", "Yes")))
        equal(load(service, FORM, "--dry-run", *shlex.split(everybody))["unsubscribed"], 0, "if everybody agreed")
        load(service, FORM, *shlex.split(declared.replace("VALUES", "Yes, please")), "--keep", "Spent", name="script")
        equal((origins(service, "script"), "Joined" in exported(service, "script")[0]),
              ({BOB: "never-subscribed"}, False), "from a script")
        equal(len(service.json("segment", "preview", "script", "Spent > 1000")["warnings"]), 1, "warnings about 1.200")
        known = load(service, f"Email,Opt out\n{ANN},yes\n{BOB},by phone\n", "--all-agreed", "--dry-run")
        equal(known["unsubscribed"], 2, "opt-outs despite --all-agreed")

        terminal = Running(stage, *IMPORTS[0], path, "--config", service.node.path)
        for prompt, answer in ("choices:", "9"), ("choices:", "1"), ("Which?", "2"), ("Which?", "3"):
            terminal.answer(prompt, answer)
        terminal.finish(0)
        equal(origins(service), {BOB: "never-subscribed"}, "on a terminal")
        equal(matched(service, 'Spent > 1000 and Joined = "2026-04-03"'), 1, "the number and the date")
        path = write_file(stage, "all.csv", f"Email,Name\n{ANN},Ann\n")
        terminal = Running(stage, *IMPORTS[1], path, "--config", service.node.path)
        terminal.answer("unsubscribe all", "n")
        terminal.finish(1)
        equal(origins(service, "old"), {}, "unsubscribes from a file of contacts")
        fails(service, "as @example.org", "suppressions", "add", "*@example.org")
        fails(service, "a pattern", *IMPORTS[1], "-", stdin="*@example.org\n")


def misleading_columns():
    """An order's status, a heading in two rows, a note and a menu of numbers do not reverse anybody's consent"""
    with Stage() as stage:
        service = Service(stage, tracking=False).start()
        orders = f"Email,Status,Newsletter\n{ANN},cancelled,yes\n{BOB},completed,no\n"
        notes = f"Email,Notes\n{ANN},prefers the weekly email\n{BOB},no emails please\n"
        for text in orders, notes, f"Email,How may we contact you?\n{ANN},Email\n{BOB},Post\n":
            fails(service, "questions are open", *IMPORTS[0], "-", stdin=text)
        for name, text, *options in (
            ("agreed", orders, "--all-agreed"), ("named", orders, "--consent", "Newsletter=yes"),
            ("notes", notes, "--consent", "Notes=!no emails please"),
            ("merged", f"Contact,Opted out of\nEmail,Newsletter\n{ANN},\n{BOB},x\n"),
        ):
            load(service, text, *options, name=name)
            equal(list(origins(service, name)), [BOB], name)
        equal(load(service, notes.replace("no emails", "by email"), "--dry-run")["added"], 2, "with harmless notes")

        path = write_file(stage, "bookings.csv", orders.replace("completed,no", "confirmed,yes"))
        terminal = Running(stage, *IMPORTS[0], path, "--config", service.node.path)
        terminal.answer("despite their opt-in?", "n")
        terminal.finish(1)
        path = write_file(stage, "bits.csv", f"Email,Stay in touch?\n{BOB},0\n{ANN},1\n")
        terminal = Running(stage, *IMPORTS[0], path, "--config", service.node.path)
        terminal.answer("choices:", "1")
        terminal.answer("choices:", "b")
        terminal.finish(0)
        equal(list(origins(service)), [BOB], "on a terminal")


def suspected_opt_outs():
    """A suspected opt-out stops a script, even with --yes, until the named option answers it; ordinary files pass"""
    with Stage() as stage:
        service, carl = Service(stage, tracking=False).start(), "carl@example.net"

        def form(name, headings, yes, no):
            return write_file(stage, name, f"Email,{headings}\n{ANN},{yes}\n{BOB},{no}\n{carl},{yes}\n")

        archive = f"{stage.directory}/export.zip"
        with zipfile.ZipFile(archive, "w") as files:
            files.writestr("contacts.csv", f"Email\n{ANN}\n{BOB}\n{carl}\n")
            files.writestr("unsubscribed.csv", f"Email\n{BOB}\n")
        often = "How often would you like to hear from us?"
        for name, words, cause, option, values in (
            ("file", [archive, "--sheet", "contacts.csv"], "unsubscribed.csv", "--other-sheets opt-out", ""),
            ("box", [form("box.csv", "Checkboxes", "Join the mailing list", "")], "empty 1",
             "--consent 'Checkboxes=VALUES'", "*"),
            ("often", [form("often.csv", often, "Monthly", "Not at all")], '"Not at all" 1',
             f"--consent '{often}=VALUES'", "Monthly"),
            ("dates", [form("dates.csv", "Tarehe", "", "2026-01-02")], "2026-01-02", "--consent 'Tarehe=VALUES'", ""),
            ("second", [form("second.csv", "Updates,DNC", "yes,", "yes,manual"), "--consent", "Updates=yes"],
             '"manual" 1', "--consent 'DNC=VALUES'", ""),
        ):
            for blanket in [], ["--yes"], ["--json"]:
                done = command(service.node, "list", "import", name, *words, *blanket)
                said = done.stdout + done.stderr
                check(done.returncode == 1 and cause in said and f"add {option}" in said, f"{name} {blanket}: {said}")
            check(name not in [one["name"] for one in service.json("list", "show")["lists"]], f"{name} was created")
            service.run("list", "import", name, *words, *shlex.split(option.replace("VALUES", values)))
            equal([row["email"] for row in exported(service, name) if not row["unsubscribed"]], [ANN, carl], name)
        for comment, status in ("# Unsubscribed", 1), ("# Customers", 0), (f"# {carl} unsubscribed", 0):
            path = write_file(stage, "lines.txt", f"{ANN}\n{comment}\n{BOB}\n")
            equal(command(service.node, "list", "import", "lines", path, "--yes").returncode, status, comment)
        plain = form("plain.csv", "Country,Company,Last login", "DE,Acme Corp,2026-01-02", "FR,,")
        equal([row["unsubscribed"] for row in contacts(service, plain)], [False] * 3, "an ordinary file")


@declare(needs="openpyxl")
def containers():
    """Workbooks, archives and JSON give the same result as their CSV, in all imports"""
    with Stage() as stage:
        service, folder = Service(stage, tracking=False).start(), Path(stage.directory)
        expected = contacts(service, write_file(stage, "plain.csv", TABLE))
        (folder / "a.gz").write_bytes(gzip.compress(TABLE[:80].encode()) + gzip.compress(TABLE[80:].encode()))
        (folder / "a.json").write_text(json.dumps({"members": [
            {name: value for name, value in row.items() if "origin" not in name} for row in expected]}))
        with zipfile.ZipFile(folder / "a.zip", "w", zipfile.ZIP_DEFLATED) as archive:
            archive.write(write_workbook(folder / "1904.xlsx"), "export/people.xlsx")
            archive.writestr("__MACOSX/._people.csv", "@")
        write_workbook(folder / "a.xlsx")
        for path in (str(folder / name) for name in ("a.gz", "a.json", "a.zip", "a.xlsx")):
            equal(contacts(service, path), expected, path)
            for words in IMPORTS[1:]:
                equal(service.json(*words, path, "--dry-run")["leftOut"], 1, f"{words} {path}")
            (folder / "cut").write_bytes(Path(path).read_bytes()[:-30])
            fails(service, "Nothing was imported", *IMPORTS[0], str(folder / "cut"))
        fails(service, "People!H3 has no result", *IMPORTS[0], write_workbook(f"{folder}/formula.xlsx"))

        path = f"{folder}/several.zip"
        with zipfile.ZipFile(path, "w") as archive:
            for name, text in ("table.csv", TABLE), ("form.csv", FORM), ("unsubscribed.csv", f"{ANN}\n"):
                archive.writestr(name, text)
        fails(service, "--all-agreed --sheet form.csv --column", *IMPORTS[0], path)
        fails(service, "do not want mail", *IMPORTS[0], path, "--sheet", "unsubscribed.csv")
        equal(contacts(service, path, "--sheet", "table.csv", "--other-sheets", "ignore"), expected, "the chosen file")
        for encoding in "utf-8", "cp1252":
            with zipfile.ZipFile(path, "w") as archive:
                archive.writestr("members.csv", f"Email\n{ANN}\njo@bücher.example\n".encode("cp1252"))
                archive.writestr("unsubscribed.csv", "Email\njo@bücher.example\n".encode(encoding))
            words = *IMPORTS[0], path, "--sheet", "members.csv", "--encoding", "cp1252"
            fails(service, "in one encoding" if encoding == "utf-8" else "1 contact would get mail", *words)
        for size, error in (2 << 30, "more than 1024 MiB"), (10, "damaged"):
            with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as archive:
                archive.writestr("a.csv", TABLE)
                archive.getinfo("a.csv").file_size = size
            # The file's own header has the size too.
            with open(path, "r+b") as file:
                file.seek(22)
                file.write(size.to_bytes(4, "little"))
            fails(service, error, *IMPORTS[0], path)


@declare("all", needs="openpyxl libreoffice")
def libreoffice():
    """A workbook that LibreOffice has calculated and saved gives the same result as its CSV"""
    with Stage() as stage:
        service, folder = Service(stage, tracking=False).start(), stage.directory
        subprocess.run(
            ["soffice", f"-env:UserInstallation=file://{folder}/profile", "--headless", "--convert-to", "xlsx",
             "--outdir", f"{folder}/saved", write_workbook(f"{folder}/formula.xlsx")], check=True, capture_output=True)
        expected = contacts(service, write_file(stage, "plain.csv", TABLE))
        equal(contacts(service, f"{folder}/saved/formula.xlsx"), expected, "the contacts")


def other_lists():
    """An import and a broadcast warn of people who left another list of the same key, and can leave them out"""
    with Stage() as stage:
        service, text = Service(stage).start(), f"{ANN}\n{BOB}\n"
        service.run("unsubscribes", "add", BOB, "--user", "shop", "--list", "january")
        service.run("unsubscribes", "add", ANN, "--user", "shop2", "--list", "january")
        load(service, f"Email,Newsletter\n{ANN},no\n", name="offers")
        said = command(service.node, *IMPORTS[0], "-", stdin=text).stderr
        check("warning: 1 of the contacts unsubscribed" in said, said)
        said = command(service.node, *IMPORTS[0], "-", "--exclude-unsubscribed", stdin=text).stderr
        check("already has 1 of those left out" in said, said)
        load(service, text, "--exclude-unsubscribed", name="march")
        equal([row["email"] for row in exported(service, "march")], [ANN], "the contacts without them")
        service.run("template", "add", "t", "--subject", "News", "--text", "-", stdin="News")
        send = ["broadcast", "send", "--list", "news", "--template", "t", "--from", "shop@example.com"]
        equal(service.json(*send, "--dry-run")["unsubscribedElsewhere"], 1, "in the audience")
        terminal = Running(stage, *send, "--wait", "--config", service.node.path)
        terminal.answer("who left another list? [y/N]", "y")
        terminal.answer("[y/N]", "y")
        terminal.finish(0)
        equal(list(service.copies("News")), [ANN], "who got mail")


if __name__ == "__main__":
    main(questions, misleading_columns, suspected_opt_outs, containers, libreoffice, other_lists)
