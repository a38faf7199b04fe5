#!/usr/bin/python3
"""Broadcasts: the checks before sending, corrections, header fields, and what must not hold them up."""

import csv
import json
import subprocess
from collections import Counter

import dkim
from helpers.broadcasting import SEND, await_broadcast, await_sent, prepare, recipients, start
from helpers.contact_lists import load, matched
from helpers.dsn_upstream import Mailboxes
from helpers.service import ANN, BOB, GONE, HTML, REPLIES, Service, fails, links
from helpers.stored_templates import save
from support import BATON, Stage, Upstream, check, equal, main, settle, until, write_file
from tiers import declare

NEEDS = "dkimpy"


def exported(service, identifier):
    return list(csv.DictReader(service.run("broadcast", "export", identifier).splitlines()))


def checks():
    """Mistakes are found before sending, even if they affect one contact in thousands"""
    with Stage() as stage:
        service = Service(stage).start()
        load(service, "email,coupon,plan\n" + "".join(f"c{n}@example.net,{n or ''},p{n % 9}\n" for n in range(2000)))

        def warnings(html, *options):
            save(service.node, "issue", "--subject", "Issue", html=html)
            *found, unsigned = service.json(*SEND, "--dry-run", *options)["warnings"]
            check("DKIM" in unsigned, unsigned)
            return "\n".join(found)

        long = '<a href="https://example.com/">x</a>' * 900
        for html in (long, '<img src="https://example.com/a.png">', "Hi {{#if coupon}}{{coupon}}{{/if}}",
                     '10% or 20% [new] <a href="https://example.com/%C3%BCbung%20">a</a> {{unsubscribe_url}}'):
            equal(warnings(html), "", f"warnings for {html[:80]}")
        check("Gmail clips" in warnings(long, "--track", "clicks"), "no warning of clipping")
        for html, text in {"Use {{coupon}}": "for 1 of 2000 contacts, such as c0@example.net, the message has no value",
                           'Hi {{#equals plan "p8"}}{{gift}}{{/equals}}': "for 222 of 2000", "{{coupon}}": "empty body",
                           "Hi {$name}": "{$name}", "Hi %FIRSTNAME%": "%FIRSTNAME%", "{% if a %}": "{% if a %}",
                           "[firstname,fallback=x]": "fallback=x]", "<unsubscribe>a</unsubscribe>": "<unsubscribe>",
                           '<a href="www.example.com">a</a>': "not a complete URL"}.items():
            check(text in warnings(html), f"no warning for {html}")
        for html, text in {"<style>p {}</style><p>&nbsp;</p>": "empty", '<a href="[Unsubscribe]">a</a>': "would not",
                           '<a href="{{ unsubscribe_link }}">a</a>': "would not",
                           '<a href="%7B%7Bunsubscribe_url%7D%7D">a</a>': "would not"}.items():
            save(service.node, "issue", html=html)
            fails(service, text, *SEND, "--yes")


def corrections():
    """A corrected template keeps its settings, is not scheduled twice, and reaches exactly the rest of an audience"""
    with Stage() as stage:
        service = Service(stage).start()
        prepare(service, 180)
        save(service.node, "issue", "--dialect", "sendgrid")
        first = start(service, "--at", "2h")
        lost, outdated = save(service.node, "issue", html="Wrong")["warnings"]
        check("--text" in lost and first in outdated, f"the warnings: {lost}; {outdated}")
        content = service.json("template", "show", "issue")["content"]
        equal(content, {"subject": "Issue", "dialect": "sendgrid", "html": "Wrong"}, "the content")
        fails(service, f"broadcast cancel {first}", *SEND, "--at", "2h", "--yes")
        fails(service, "only a cancelled one", *SEND, "--rest-of", first, "--yes")
        service.run("broadcast", "cancel", first)

        # One domain's messages stay in the queue, and another's are never made.
        service.upstream.script = lambda _, step, to: "450 4.2.1 busy" if step == "RCPT" and "@d1." in to else None
        service.run("queue", "suspend", "--to-domain", "d2.example", "--hold", "--reason", "test", "--yes")
        second = start(service)
        await_broadcast(service, second, lambda found: (found["progress"]["queued"], found["inQueue"]) == (160, 20), "")
        service.run("broadcast", "cancel", second)
        service.node.await_empty()
        service.upstream.script = lambda *_: None
        service.run("queue", "resume", "--to-domain", "d2.example")
        service.run("list", "add", "news", "late@example.net")
        save(service.node, "issue", html="Right")
        check(f"--rest-of {second}" in service.json(*SEND, "--dry-run")["warnings"][-1], "no hint at the rest")
        body = {"list": "news", "template": "issue", "restOf": second, "dryRun": True}
        until(lambda: service.call("POST", "/api/v1/broadcasts", body).status == 200, "the cancellation is complete")
        equal(await_sent(service, start(service, "--rest-of", second))["contacts"], 40, "the rest")
        service.node.await_empty()
        equal(Counter(recipients(service).values()), {1: 180}, "messages per recipient")
        fails(service, "already has the rest", *SEND, "--rest-of", second, "--yes")
        settle(service.node)
        equal(Counter(row["state"] for row in exported(service, second)), {"delivered": 140, "cancelled": 20}, "states")


def list_mail():
    """Messages are marked as list mail and have a text; bounces and clicks appear in the export"""
    with Stage() as stage:
        key = f"{stage.directory}/dkim.key"
        made = subprocess.check_output(
            [BATON, "dkim", "keygen", "--domain", "example.com", "--selector", "s", "--out", key, "--json"])
        upstream = Upstream(stage, lambda _, step, to: REPLIES.get(to) if step == "RCPT" else None, offers=["DSN"])
        service = Service(stage, upstream=upstream, dkim=[{"domain": "example.com", "selector": "s", "keyFile": key}])
        load(service.start(), f"email\n{ANN}\n{BOB}\n{GONE}\n")
        save(service.node, "issue", "--subject", "Issue", html=HTML)
        equal(service.json(*SEND, "--dry-run")["warnings"], [], "warnings")
        identifier = await_sent(service, start(service, "--track", "opens,clicks"))["id"]
        service.node.await_empty()
        equal(sorted(mail.recipients[0] for mail in upstream.mail), [ANN, BOB], "messages and bounces")
        mail = service.copies("Issue")[ANN]
        parsed = mail.parsed()
        campaign, name, sender = parsed["Feedback-ID"].split(":")
        equal((campaign, name, parsed["Precedence"], parsed["List-Id"]),
              (f"broadcast-{identifier}", "news", "bulk", f"<news.{sender}.example.com>"), "the header")
        check("Offer ( https://example.com/offer?a=1&b=2 )" in parsed.get_body(("plain",)).get_content(), "the text")
        variants = mail.content, b"Feedback-ID: upstream\r\n" + mail.content, mail.content.replace(b":news:", b":x:")
        valid = [dkim.verify(one, dnsfunc=lambda *_, **__: json.loads(made)["text"].encode()) for one in variants]
        equal(valid, [True, True, False], "the signatures")
        service.visit(links(mail)["c"])
        until(lambda: matched(service, "opened") == 1, "the click counts as an open")
        rows = {(ANN, "delivered", "true"), (BOB, "delivered", "false"), (GONE, "bounced", "false")}
        until(lambda: {(r["email"], r["state"], r["opened"]) for r in exported(service, identifier)} == rows, "export")


def tagged_sender():
    """An upstream that mails its bounces to Baton is still asked for them"""
    with Stage() as stage:
        service = Service(stage, upstream=Mailboxes(stage))
        secret = write_file(stage, "secret", "s" * 32)
        service.node.configuration["feedback"] = {"domain": "b.example.com", "secretFile": secret}
        service.node.configuration["upstreams"][0]["envelopeSender"] = "b+{id}@b.example.com"
        service.node.write()
        prepare(service.start(), 1)
        await_sent(service, start(service))
        check("RCPT TO:<c0@d0.example> NOTIFY=FAILURE" in service.upstream.commands, service.upstream.commands)


@declare("all")
def suspended_domains():
    """Contacts at suspended domains wait without the others, and get one message each after a takeover"""
    with Stage() as stage:
        service = Service(stage, 3).start()
        service.run("wait", "--timeout", "55s")
        prepare(service, 270)
        for domain, option in ("d1.example", "--until=2d"), ("d2.example", "--hold"):
            service.run("queue", "suspend", "--to-domain", domain, option, "--reason", "test", "--yes")
        identifier = start(service)
        await_broadcast(service, identifier, lambda found: "d1.example, d2" in found.get("waitingFor", ""), "it waits")
        service.node.await_empty()
        equal(len(recipients(service)), 210, "recipients")
        service.run("list", "remove", "news", "c0@d0.example", "c1@d1.example")
        service.node.kill()
        service.node = service.nodes[1]
        service.run("queue", "resume", "--to-domain", "d2.example")
        until(lambda: len(recipients(service)) == 240, "the resumed domain gets it", 60)
        service.run("queue", "resume", "--to-domain", "d1.example")
        progress = await_sent(service, identifier)["progress"]
        equal(progress, {"queued": 269, "unsubscribed": 0, "suppressed": 0, "removed": 1, "failed": 0}, "the progress")
        equal(Counter(recipients(service).values()), {1: 269}, "messages per recipient")


def costly_template():
    """A broadcast does not wait for a batch of another key's costly template"""
    with Stage() as stage:
        service = Service(stage).start()
        prepare(service, 1)
        service.run("key", "add", "slow", "--sender", "example.com")
        rows = ["email" + "".join(f",a{n}" for n in range(40))] + [f"s{n}@example.net" + ",x" * 40 for n in range(500)]
        load(service, "\n".join(rows), "--key", "slow", name="slow")
        loops = "{{#each @root.contact}}" * 3 + "{{/each}}" * 3
        save(service.node, "slow", "--subject", "Slow", text="Hi" + loops)
        slow = service.json("broadcast", "send", "--list=slow", "--template=slow", "--from=a@example.com", "--yes")
        await_sent(service, start(service))
        check(service.json("broadcast", "cancel", slow["id"])["progress"]["queued"] < 200, "it waited for batches")


if __name__ == "__main__":
    main(checks, corrections, list_mail, tagged_sender, suspended_domains, costly_template)
