#!/usr/bin/env python3
"""The template engine, compared with Debian's handlebars on seeded random templates, and its dialects and limits.

With HANDLEBARS_SPEC set to a checkout of handlebars-spec, its cases that need no JavaScript functions are compared
too, with the default options.
"""

import json
import os
import random
import subprocess
from pathlib import Path

from helpers.service import Service, request
from support import Skipped, Stage, check, equal, free_port, main, write_file
from tiers import IS_THOROUGH, declare

HANDLEBARS = "/usr/share/nodejs/handlebars"
ORACLE = """
const Handlebars = require(process.argv[1]);
const cases = JSON.parse(require("fs").readFileSync(0, "utf8"));
console.log(JSON.stringify(cases.map(([source, data]) => {
    try { return Handlebars.compile(source)(data); } catch (error) { return null; }
})));
"""
NAMES = ["a", "b", "items", "user"]


class Engine:
    def __init__(self, stage):
        self.port = free_port()
        admin = {"listen": f"127.0.0.1:{self.port}", "tokenFile": write_file(stage, "token", "t" * 32)}
        self.service = Service(stage, tracking=False, admin=admin).start()

    def preview(self, data, **content):
        body = json.dumps({"content": {"dialect": "baton", **content}, "data": json.dumps(data)})
        response = request(
            self.port, "POST", "/api/v1/templates/preview", body, {"Authorization": "Bearer " + "t" * 32}
        )
        check(response.status in (200, 400), f"{content}: status {response.status}")
        return json.loads(response.body)

    def differences(self, cases):
        oracle = subprocess.run(
            ["node", "-e", ORACLE, HANDLEBARS],
            input=json.dumps(cases),
            capture_output=True,
            text=True,
            check=True,
            env={**os.environ, "NODE_PATH": "/usr/share/nodejs"},
        )
        results = [
            (source, data, expected, self.preview(data, html=source))
            for (source, data), expected in zip(cases, json.loads(oracle.stdout), strict=True)
        ]
        return [result for result in results if result[2] != result[3].get("html")]


class Generator:
    """Avoids three accidents of handlebars.js: it adds up adjacent raw numbers, compares contexts with a loose
    `!=`, and trims the wrong end of an {{else if}} chain."""

    def __init__(self, seed):
        self.random = random.Random(seed)

    def value(self, depth=0):
        kind = self.random.randrange(3 if depth < 3 else 1)
        if depth == 0 or kind == 1:
            return {name: self.value(depth + 1) for name in self.random.sample(NAMES, self.random.randint(2, 4))}
        if kind == 2:
            return [self.value(depth + 1) for _ in range(self.random.randrange(4))]
        return self.random.choice([None, True, False, 0, -7, 2.5, "", "x", "<a href='?a=\"&`'>", "é\u0338\nü"])

    def path(self):
        start = self.random.choice(["", "", "", "", "this.", "./", "item."])
        names = self.random.choices([*NAMES, "[a]", "length"], [4, 4, 4, 4, 1, 1], k=self.random.choice([1, 1, 1, 2]))
        special = ["this", "@index", "@key", "@first", "@last", "@root.a", "item", "position"]
        return self.random.choice(special) if self.random.random() < 0.25 else start + ".".join(names)

    def tag(self, text):
        before, after = self.random.choices(["", "~"], [9, 1], k=2)
        return "{{" + before + text + self.random.choice(["", " "]) + after + "}}"

    def node(self, depth, has_partial):
        def body():
            return self.program(depth + 1, has_partial)

        path, kind = self.path(), self.random.randrange(12 if depth < 3 else 7)
        if kind < 3:
            return self.random.choice(["\n", "  ", "\r\n", "\n  ", "text", " <b> ", "\\{{a}} ", " } {", "\t\n"])
        if kind < 5:
            return self.tag(path)
        if kind == 5:
            return self.random.choice(
                [f"[{{{{{{{path}}}}}}}]", self.tag("! note"), "{{!-- }} --}}", "{{lookup user 'a'}}"]
            )
        if kind == 6:
            return self.tag(self.random.choice(["> row", f"> row {path}", "> row user a=b"])) if has_partial else "."
        if kind == 7:
            tags = [f"#if {path}", f"else unless {self.path()}", "else"]
            return "".join(f"{{{{{tag}}}}}<{body()}>" for tag in tags) + "{{/if}}"
        if kind == 8:
            return self.tag(f"^{path}") + body() + self.tag(f"/{path}")
        helper = self.random.choice(["if", "unless", "each", "each", "with", None])
        parameters = self.random.choice(["", " as |item position|"]) if helper == "each" else ""
        head = f"{helper} {path}{parameters}" if helper else path
        inverse = self.tag("else") + body() if self.random.random() < 0.5 else ""
        return self.tag(f"#{head}") + body() + inverse + self.tag(f"/{helper or path}")

    def program(self, depth=0, has_partial=False):
        return "".join(self.node(depth, has_partial) for _ in range(self.random.randint(1, 5)))

    def case(self):
        partial = f'{{{{#*inline "row"}}}}{self.program(2)}{{{{/inline}}}}\n' if self.random.random() < 0.4 else ""
        outer = "{{#each items}}{{#with user}}{{../a}}{{../../b}}{{@../index}}{{/with}}{{/each}}"
        return partial + self.program(0, bool(partial)) + outer * (self.random.random() < 0.2), self.value()


@declare("all", needs="handlebars")
def random_templates():
    """Random templates render as in Debian's handlebars"""
    count = 20_000 if IS_THOROUGH else 1000
    with Stage() as stage:
        null_context = ("{{#each rows}}{{#if 1}}{{../name}}{{/if}}{{/each}}", {"name": "Ann", "rows": [None]})
        text_context = ('{{#*inline "p"}}{{#each this}}{{@key}}={{.}} {{/each}}{{/inline}}{{> p a b=1}}', {"a": "xé"})
        cases = [null_context, text_context, *(Generator(seed).case() for seed in range(count))]
        differences = Engine(stage).differences(cases)
        shortest = sorted(differences, key=lambda result: len(result[0]))[:3]
        check(not differences, f"{len(differences)} differ, such as (template, data, expected, got): {shortest}")
        return f"{count} templates"


@declare(needs="handlebars")
def specification():
    """The cases of handlebars-spec without functions render as in Debian's handlebars"""
    if "HANDLEBARS_SPEC" not in os.environ:
        raise Skipped("HANDLEBARS_SPEC is not set")
    cases, expected = [], {}
    for path in sorted(Path(os.environ["HANDLEBARS_SPEC"], "spec").glob("*.json")):
        for case in json.loads(path.read_text()):
            if "data" not in case or "!code" in json.dumps(case):
                continue
            # Baton's partials are defined in the template, and its data is an object.
            partials = "".join(
                f'{{{{#*inline "{name}"}}}}{text}{{{{/inline}}}}' for name, text in (case.get("partials") or {}).items()
            )
            if isinstance(case["data"], dict):
                cases.append((partials + case["template"], case["data"]))
            else:
                cases.append((partials + "{{#each items}}" + case["template"] + "{{/each}}", {"items": [case["data"]]}))
            expected[json.dumps(cases[-1])] = case.get("expected", False)
    with Stage() as stage:
        # handlebars.js fails on some partials once they are inline; the specification's result counts then.
        differences = [
            result
            for result in Engine(stage).differences(cases)
            if result[2] is not None or result[3].get("html") != expected[json.dumps(result[:2])]
        ]
        check(cases and not differences, "".join(f"\n      {result}" for result in differences))
        return f"{len(cases)} cases"


DATA = {
    "name": "A&B",
    "zero": 0,
    "yes": True,
    "items": [{"n": 1}, {"n": 2}],
    "user": {"city": "Köln"},
    "code": "007",
    "time": "2020-01-01T23:00:00.000Z",
    "order": 12345678901234567890,
    "lines": "a\r\nBcc: eve@example.net",
}
DIALECTS = [
    ("baton", "{{name}}", ("A&B", "A&B", "A&amp;B")),
    ("sendgrid", "{{name}}", ("A&amp;B",) * 3),
    ("ses", "{{name}}", ("A&B",) * 3),
    ("mailgun", "{{name}}", ("A&B", "A&B", "A&amp;B")),
    ("baton", "{{{lines}}}", ("a Bcc: eve@example.net", DATA["lines"], DATA["lines"])),
    ("baton", "{{order}}", "12345678901234567890"),
    ("sendgrid", '{{insert none "default=you"}} {{insert none "me"}} {{insert zero "x"}}', "you me 0"),
    ("sendgrid", "{{#greaterThan (length items) 1}}a{{/greaterThan}}{{#lessThan 1 length items}}b{{/lessThan}}", "ab"),
    ("sendgrid", "{{#equals code 7}}a{{/equals}}{{#notEquals code '7'}}b{{/notEquals}}", "ab"),
    ("sendgrid", "{{#and yes zero}}a{{else or none yes}}b{{/and}}", "b"),
    (
        "sendgrid",
        '{{formatDate time "dddd, MMMM DD, YYYY h:mm:ss A Z" "-0800"}}',
        "Wednesday, January 01, 2020 3:00:00 PM -08:00",
    ),
    ("sendgrid", '{{formatDate 1577919600 "D/M/YY HH"}} {{formatDate 1577919600000 "ddd MMM"}}', "1/1/20 23 Wed Jan"),
    ("sendgrid", "{{{unsubscribe}}}", "%asm_group_unsubscribe_raw_url%"),
    ("mailgun", '{{#equal zero "0"}}a{{/equal}}{{#equal code 7}}b{{/equal}}', "a"),
    ("postmark", "{{#zero}}a{{/zero}}{{^zero}}b{{/zero}}{{#user}}{{city}}{{code}}{{../code}}{{/user}}", "bKöln007"),
    ("postmark", "{{#each items}}{{n}}{{../../code}} {{/each}}{{#items}}once{{/items}}", "1007 2007 once"),
    ("postmark", "{{#user.city}}{{.}}{{../city}}{{/user.city}} {{yes}}", "KölnKöln True"),
    ("postmark", "{{{ pm:unsubscribe }}}", "{{{pm:unsubscribe}}}"),
    ("resend", "{{{code}}} {{{none|a b}}} {{code}}", "007 a b {{code}}"),
]


@declare("basic")
def dialects():
    """Each dialect escapes, looks up and formats as its provider documents"""
    with Stage() as stage:
        engine = Engine(stage)
        for dialect, source, expected in DIALECTS:
            result = engine.preview(DATA, dialect=dialect, subject=source, text=source, html=source)
            equal(
                tuple(result.get(part, result) for part in ("subject", "text", "html")),
                expected if isinstance(expected, tuple) else (expected,) * 3,
                f"{dialect}: {source}",
            )
        for dialect, rejected in ("baton", False), ("ses", True), ("resend", True):
            result = engine.preview({}, dialect=dialect, text="{{{first}}}")
            equal((result["missing"], result["rejected"]), (["first"], rejected), f"a missing value in {dialect}")


def errors_and_limits():
    """Syntax errors name their line and column, and no template or data takes unbounded time or memory"""
    loops = "{{#each @root.items}}" * 8, "{{/each}}" * 8
    data = {"items": list(range(300, 400)), "big": "x" * 500_000}
    cases = [
        ("a\nüü {{#if x}}", "line 2, column 4: the block has no {{/if}}"),
        ("{{#each a}}\n{{/if}}", "line 2, column 1: expected {{/each}}"),
        ("{{first name}}", "line 1, column 1: expected a helper"),
        ("{{a}", "line 1, column 4: expected }}"),
        ("{{else}}", "no block is open"),
        ("{{> none}}", 'no partial named "none"'),
        ("{{formatDate 'soon' 'D'}}", "expected Unix time"),
        ("{{#if a}}" * 10_000, "more than 32 nested blocks"),
        ("{{and " + "(and a " * 10_000, "more than 32 nested parentheses"),
        ("{{#*inline 'p'}}{{> p}}{{/inline}}{{> p}}", "nested more than 64 deep"),
        ("".join(loops), "more than 2000000 steps"),
        ("{{@root.big}}".join(loops), "larger than 16777216 bytes"),
        ("{{#equals @root.big @root.big}}{{/equals}}".join(loops), "more than 2000000 steps"),
        ("x" * 512_001, "the limit is 512000"),
    ]
    with Stage() as stage:
        engine = Engine(stage)
        for source, expected in cases:
            result = engine.preview(data, text=source)
            check(expected in result.get("error", ""), f"{source[:60]!r}: expected {expected!r}, got {result!s:.300}")


if __name__ == "__main__":
    main(random_templates, specification, dialects, errors_and_limits)
