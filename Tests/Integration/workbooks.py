#!/usr/bin/env python3
"""Workbooks are imported as people see them, as openpyxl and LibreOffice write them."""

import json
import subprocess

from helpers.contact_lists import exported
from helpers.service import Service
from helpers.terminal import Running
from support import Stage, check, command, equal, main
from tiers import declare

NEEDS = "openpyxl"
WRITER = """
import json, sys, openpyxl
for path, sheets in json.load(sys.stdin).items():
    book = openpyxl.Workbook()
    book.remove(book.active)
    for name, content in sheets.items():
        sheet = book.create_sheet(name)
        for row in content["rows"]:
            sheet.append(row)
        for place, value in content.get("cells", {}).items():
            sheet[place] = value
        for cells in content.get("merged", []):
            sheet.merge_cells(cells)
        for row in content.get("hidden", []):
            sheet.row_dimensions[row].hidden = True
    book.save(path)
"""
A, B, C, D = EVERYBODY = [f"{name}@example.net" for name in "abcd"]
NAMED = [["Email", "Name"], *([address, address[0]] for address in EVERYBODY)]
OPTED_OUT = [["Email", "Opted out"], [A, "yes"], [B], [C, "no"], [D]]
LOOKUP = [["Email", "Unsub_check"], [A, A], [B, "#N/A"], [C, C], [D, "#N/A"]]
LEFT = {"Contacts": {"rows": NAMED}, "Unsubscribed": {"rows": [["Email"], [B.upper()], ["other@example.net"]]}}
# The sheets, the options, who gets mail, and what the import must say. Without that, it must not warn.
CASES = {
    "merged": ({"rows": OPTED_OUT, "merged": ["B2:B3", "B4:B5"]}, "", [C, D], ""),
    "title": ({"rows": [["Our members"], ["Member", "Name"], *NAMED[1:]], "merged": ["A1:B1"]}, "", EVERYBODY, ""),
    "hidden": ({"rows": NAMED, "hidden": [2, 3]}, "--yes", [], "add --hidden-rows skip"),
    "hidden-imported": ({"rows": NAMED, "hidden": [2, 3]}, "--hidden-rows import", EVERYBODY, ""),
    "hidden-skipped": ({"rows": NAMED, "hidden": [2, 3]}, "--hidden-rows skip", [C, D], ""),
    "hidden-title": ({"rows": [["Members"], *NAMED], "hidden": [1, 9]}, "", EVERYBODY, ""),
    "other-sheet": (LEFT, "--sheet Contacts", [], "1 contact would get mail"),
    "other-sheet-obeyed": (LEFT, "--sheet Contacts --other-sheets opt-out", [A, C, D], ""),
    "other-sheet-apart": (LEFT | {"Contacts": {"rows": NAMED[:2]}}, "--sheet Contacts", [A], ""),
    "other-list": ({"Contacts": {"rows": NAMED}, "Board": {"rows": NAMED[:2]}}, "--sheet Contacts", EVERYBODY, ""),
    "error": ({"rows": NAMED, "cells": {"B3": "#N/A"}}, "", EVERYBODY, "an error is read as empty, first B3"),
    "consent-error": ({"rows": OPTED_OUT, "cells": {"B3": "#N/A"}}, "", [C, D], "line 3"),
    "only-errors": ({"rows": [["Email", "Newsletter"], [A, "#REF!"], [B, "#REF!"]]}, "", [], "is the error #REF!"),
    "remarks": ({"rows": NAMED, "cells": {"D2": "met at the fair", "D3": "STOP"}}, "", [], '"STOP" 1'),
    "harmless-remark": ({"rows": NAMED, "cells": {"D2": "met at the fair"}}, "", EVERYBODY, "has no heading"),
    "refusal": ({"rows": NAMED, "cells": {"D2": "no emails please"}}, "", [], "questions are open"),
    "stray": ({"rows": NAMED, "cells": {"XFD3": "q", "XFC1": "q"}}, "", EVERYBODY, "column_16384"),
    "lookup": ({"rows": LOOKUP}, "", [], "questions are open"),
    "lookup-named": ({"rows": LOOKUP}, "--consent Unsub_check=#N/A", [B, D], ""),
    "two-rows": ({"rows": [["Email", "Opt-out"], [None, "Date", "Reason"], [A, "2026-01-02", "moved"], [B]],
                  "merged": ["A1:A2", "B1:C1"]}, "", [B], ""),
    "hidden-opt-out": ({"rows": [["Email", "Opted out"], [A, "no"], [A, "yes"], [B, "no"]], "hidden": [3]},
                       "--hidden-rows skip", [B], ""),
    "numbers": ({"rows": [["Email", "Rate"], [A, 1.125], [B, 2.125]]}, "", [A, B], ""),
    "column-b": ({"rows": [[None, address] for address in EVERYBODY]}, "", EVERYBODY, ""),
    "no-header": ({"rows": [row[::-1] for row in NAMED[1:]]}, "", EVERYBODY, ""),
}
# Only openpyxl leaves formulas without a result.
UNCALCULATED = {
    "count": ({"rows": NAMED, "cells": {"E2": "=COUNTA(A:A)"}}, "", EVERYBODY, "first E2"),
    "total": ({"rows": OPTED_OUT, "cells": {"B7": "=COUNTA(B2:B5)"}}, "", [B, C, D], ""),
    "consent": ({"rows": OPTED_OUT, "cells": {"B3": "=B2"}}, "", [], "Contacts!B3 has no result"),
    "question": ({"rows": [["Email", "Stay in touch?"], [A, "=1=1"]]}, "", [], "Contacts!B2 has no result"),
}


def write(folder, cases):
    books = {f"{folder}/{name}.xlsx": {"Contacts": sheets} if "rows" in sheets else sheets
             for name, (sheets, *_) in cases.items()}
    subprocess.run(["/usr/bin/python3", "-c", WRITER], input=json.dumps(books), text=True, check=True)
    return list(books)


def mailed(service, name):
    if name not in service.run("lists").split():
        return []
    return sorted(row["email"] for row in exported(service, name) if not row["unsubscribed"])


def check_imports(service, folder, cases):
    for name, (_, options, expected, text) in cases.items():
        # With a shared key, an opt-out on one list would cause a warning on the next.
        service.run("key", "add", name, "--sender", "example.com")
        done = command(service.node, "list", "import", name, f"{folder}/{name}.xlsx", "--key", name, *options.split())
        said = done.stdout + done.stderr
        check(text in said if text else done.returncode == 0 and "warning" not in said, f"{name}: {said}")
        equal(mailed(service, name), expected, f"who gets mail after {name}")
    equal([row["Name"] for row in exported(service, "error") if row["email"] == B], [""], "an error as a name")


def openpyxl():
    """Merged cells, hidden rows, other sheets, errors, formulas and remarks; a suspicion stops a script"""
    with Stage() as stage:
        service = Service(stage, tracking=False).start()
        write(stage.directory, CASES | UNCALCULATED)
        check_imports(service, stage.directory, CASES | UNCALCULATED)
        remark, = write(stage.directory, {"left": [{"rows": NAMED, "cells": {"C3": "unsubscribed"}}]})
        done = service.json("unsubscribes", "import", remark, "--user", "shop", "--list", "old", "--dry-run")
        equal(done["leftOut"], 0, "unsubscribes that a remark cancels")
        terminal = Running(stage, "list", "import", "asked", f"{stage.directory}/hidden.xlsx", "--key", "shop",
                           "--config", service.node.path)
        terminal.answer("Which?", "1")
        terminal.finish(0)
        equal(mailed(service, "asked"), [C, D], "who gets mail after the answer")


@declare("all", needs="libreoffice")
def libreoffice():
    """The same workbooks, saved by LibreOffice"""
    with Stage() as stage:
        folder = stage.directory
        subprocess.run(["soffice", f"-env:UserInstallation=file://{folder}/profile", "--headless", "--convert-to",
                        "xlsx", "--outdir", f"{folder}/saved", *write(folder, CASES)], check=True, capture_output=True)
        check_imports(Service(stage, tracking=False).start(), f"{folder}/saved", CASES)


main(openpyxl, libreoffice)
