#!/usr/bin/env python3
"""Canaries: what they report, which mail they move, and what they leave alone."""

import email
import json
import subprocess
import time
from pathlib import Path

from helpers import small_disks
from helpers.canary_rounds import FALLBACK, SEED, SENDER, await_problem, await_rounds, carriers, reload, results, tested
from helpers.dovecot import PASSWORD, Dovecot
from helpers.hosted_provider import FORMS, Provider
from helpers.machines import Clock
from helpers.service import Endpoint, Service
from nameserver import NameServer
from support import BATON, Stage, Upstream, check, command, equal, free_port, main, submit, until, write_file
from tiers import declare

FREQUENT = {"from": SENDER, "seeds": [SEED], "interval": "2s", "timeout": "5s"}
DELIVERIES = {"ses": "Delivery", "postmark": "Delivery", "resend": "email.delivered"}


@declare("basic")
def once():
    """the command needs no settings, and a refused canary neither fails over, suppresses nor leaves a trace"""
    with Stage() as stage:
        refusing = Upstream(stage, lambda _, step, to: f"550 5.1.1 <{to}>: no such user" if step == "RCPT" else None)
        other = Upstream(stage)
        node = stage.node([refusing.port, other.port, free_port()])
        node.configuration["upstreams"][1] |= {"rate": ["2/d"], "quotaReserve": 0.5}
        node.write()
        node.start()
        addresses = ("--from", SENDER, "--to", SEED)
        for words, text in ((["up1"], "--from and --to"), (["up9"], "up9"), (["up1", "--to", "a\r\nb@c.de"], "to: ")):
            check(text in command(node, "upstreams", "test", *words).stderr, f"no error for {words}")
        canary = tested(node, "up1", *addresses)
        equal((canary["result"], canary["reason"]), ("refused", "RCPT: 550 5.1.1 <…@gmail.com>: no such user"), "up1")
        equal(tested(node, "up3", *addresses)["result"], "unsent", "a closed port")
        equal(other.mail, [], "mail at another upstream")
        steps = command(node, "upstreams", "test", "up2", *addresses).stdout.splitlines()
        equal([line.split()[0] for line in steps], ["canary", "signed", "connected", "accepted", "result"], "steps")
        check("quota" in tested(node, "up2", *addresses)["reason"], "a canary used the reserve")
        equal([(mail.sender, mail.recipients) for mail in other.mail], [(SENDER, [SEED])], "mail")
        check("canary-failed" not in node.problems(), "a custom test raised a problem")
        check(SEED not in command(node, "suppressions", "list").stdout, "the seed is suppressed")
        equal(json.loads(node.get("/api/v1/mail")[1])["mail"], [], "the history")
        check(SEED.encode() not in Path(node.data, "records").read_bytes(), "the address is stored")


@declare("basic")
def settings():
    """config check states the quota, and names each mistake"""
    with Stage() as stage:
        node = stage.node([1])
        node.configuration["upstreams"][0]["rate"] = ["100/d"]
        for change, text in (
            ({}, "canaries use 24 a day of the quota of up1"), ({}, "24 of the 100 messages"),
            ({"from": "canary"}, "canary.from"), ({"seeds": [SEED, SEED.upper()]}, "listed twice"),
            ({"upstreams": ["up2"]}, "canary.upstreams[0]"), ({"upstreams": []}, "omit the key"),
            ({"seeds": [{"address": SEED, "provider": "gogle"}]}, "canary.seeds[0].provider"),
            ({"seeds": [{"address": SEED, "imap": {"address": "imap.example.net:143"}}]}, "does not begin with TLS"),
            ({"seeds": [{"address": SEED, "imap": {"address": "x:993", "passwordFile": "none"}}]}, "imap.passwordFile"),
        ):
            node.configuration["canary"] = {"from": SENDER, "seeds": [SEED]} | change
            node.write()
            output = subprocess.run([BATON, "config", "check", node.path], capture_output=True, text=True).stdout
            check(text in output, f"{text} is not in: {output}")


@declare("all")
def webhooks():
    """each provider's event is the result, at any node; applications and the suppression list hear only of real mail"""
    with Stage() as stage:
        providers = [Provider(stage, form, form) for form in FORMS]
        service = Service(stage, 3, tracking=False, upstreams=[provider.settings() for provider in providers],
                          routes=[{"upstreams": ["plain"]}], canary={"from": SENDER, "seeds": [SEED, "no@yahoo.com"]})
        for node in service.nodes:
            node.configuration["feedback"] = {"listen": f"127.0.0.1:{free_port()}"}
            node.write()
        a, b, c = service.start().nodes
        application = Endpoint(stage)
        service.add_webhook("all", application.url)
        for provider in providers:
            provider.report(b, SEED, DELIVERIES.get(provider.form, "delivered"))
            provider.report(c, "no@yahoo.com", "bounced", "550 5.1.1 no such user")
        for form in FORMS:
            until(lambda form=form: sorted(results(a, form)) == ["delivered", "refused"], f"{form} has its results")
        await_problem(a, "the fallback ses is unproven")
        equal([len(provider.mail) for provider in providers], [2] * len(FORMS), "canaries sent by three nodes")

        message = service.send("real", SEED)["id"]
        plain = providers[FORMS.index("plain")]
        plain.find(b"Subject: real")
        plain.report(b, SEED, "delivered")
        until(lambda: "email.delivered" in str(application.events()), "the application hears of the delivery")
        equal([event for event in application.events() if message not in str(event)], [], "events of other mail")
        check("yahoo" not in service.run("suppressions", "list"), "a seed is suppressed")


@declare("all", needs="knot")
def changes():
    """a change starts a round, but a restart does not; tagged senders and direct delivery work as for real mail"""
    with Stage() as stage:
        relay, receiver = Upstream(stage), Upstream(stage)
        dns = NameServer(stage, {"gmail.com": "@ MX 10 mx\nmx A 127.0.0.1\n"})
        node = stage.node([relay.port], canary={"from": SENDER, "seeds": [SEED]},
                          dns={"servers": [f"127.0.0.1:{dns.port}"], "trustAnchorFile": "off"},
                          feedback={"domain": "b.example.com", "secretFile": write_file(stage, "tags", "s" * 40)})
        node.configuration["upstreams"][0]["envelopeSender"] = "b+{id}@b.example.com"
        node.write()
        await_rounds(node.start(), "up1", "accepted", 1)
        node.kill()
        node.start()
        bounce = f"From: mailer-daemon@gmail.com\r\nX-Failed-Recipients: {SEED}\r\n\r\n550 5.1.1 no such user\r\n"
        submit(node, bounce, "", [relay.mail[0].sender])
        await_problem(node, "it bounced: 550 5.1.1")
        # Longer than the least time between rounds.
        time.sleep(12)
        equal(len(relay.mail), 1, "messages after a restart and a bounce")
        check(SEED not in command(node, "suppressions", "list").stdout, "the seed is suppressed")
        node.configuration["upstreams"].append({"name": "direct", "type": "mx", "port": receiver.port, "tls": "off"})
        reload(node)
        await_rounds(node, "direct", "accepted", 1)
        equal(receiver.mail[0].recipients, [SEED], "the recipients at the MX host")
        until(lambda: "canary-failed" not in node.problems(), "the problem ends")


def forwarder(stage, mailbox, name, replies=None):
    """An upstream that delivers canaries to the mailbox, under a field with its name."""
    def deliver(session, step, argument):
        if step == "." and session.sender == SENDER:
            mailbox.deliver(SENDER, session.recipients[0], f"X-Via: {name}\r\n".encode() + session.content)
        return (replies or {}).get(argument)

    return Upstream(stage, deliver)


@declare("all", needs="root dovecot")
def restraint():
    """spam moves no mail of other domains, with the policy warn, from an authoritative upstream, or off its route"""
    with Stage() as stage:
        mailbox = Dovecot(stage)
        mailbox.file_as_spam('header :is "X-Via" "up1"')
        canary = {"from": SENDER, "seeds": [{"address": "seed@example.net", "imap": mailbox.settings()}],
                  "interval": "1s", "policy": "warn"}
        routes = [{"sender": ["bank@example.com"], "upstreams": ["up1"]}, {"upstreams": ["up1", "up2"]}]
        ports = [forwarder(stage, mailbox, name).port for name in ("up1", "up2")]
        node = stage.node(ports, canary=canary, routes=routes).start()

        def check_share(low, high, domain="example.net", **options):
            taken = carriers(node, domain, 200, **options)[0]
            check(low <= taken <= high, f"up1 took {taken} of 200 for {domain}, not {low} to {high}")

        await_rounds(node, "up1", "spam", 4)
        await_problem(node, "canary.policy is warn")
        check_share(80, 120)
        canary["policy"], node.configuration["upstreams"][0]["authoritative"] = "move", True
        reload(node)
        await_problem(node, "up1 is authoritative")
        check_share(80, 120)
        canary["interval"], node.configuration["upstreams"][0]["authoritative"] = "1h", False
        reload(node)
        await_problem(node, "moves 75 % of its mail for example.net to up2")
        explained = json.loads(command(node, "upstreams", "explain", "--to", "x@example.net", "--json").stdout)
        equal([round(one["share"], 1) for one in explained["upstreams"]], [0.1, 0.9], "the explained shares")
        check_share(3, 55)
        check_share(80, 120, "example.org")
        check_share(200, 200, sender="bank@example.com")
        equal(command(node, "upstreams", "reset", "up1").returncode, 0, "the status of reset")
        check("moves 75" not in str(node.problems()), "the reset has no effect")
        check_share(80, 120)


@declare("all", needs="root dovecot")
def unreadable():
    """a wrong certificate, password or folder gives `unknown` and a problem; a refused password is not tried again"""
    with Stage() as stage:
        mailbox = Dovecot(stage)
        seed = {"address": SEED, "imap": mailbox.settings()}
        node = stage.node([forwarder(stage, mailbox, "up1").port],
                          canary={"from": SENDER, "seeds": [seed], "interval": "1s"}).start()
        password = write_file(stage, "wrong.password", 'é"wrong')
        for change, text in (({"address": f"127.0.0.1:{mailbox.port}"}, "certificate"),
                             ({"spamFolder": "Bulk"}, "no folder Bulk"),
                             ({"passwordFile": password}, "login was refused")):
            seed["imap"] = mailbox.settings() | change
            reload(node)
            await_problem(node, text, "mailbox-unreadable")
        until(lambda: results(node, "up1").count("unknown") >= 6, "further rounds have ended", 120)
        equal(mailbox.log.read_text().count("auth failed"), 1, "failed logins")
        check("canary-failed" not in node.problems(), "the upstream is blamed")
        Path(password).write_text(PASSWORD)
        equal(tested(node, "up1")["result"], "inbox", "the result with the right password")
        until(lambda: "mailbox-unreadable" not in node.problems(), "the problem ends")


@declare("all", needs="root dovecot")
def second_chance():
    """moved mail that the other upstream refuses returns to its usual one; none moves to an authoritative upstream"""
    with Stage() as stage:
        mailbox = Dovecot(stage)
        replies = {"ann@gmail.com": "550 5.1.1 User unknown in relay recipient table",
                   "bob@gmail.com": "450 4.2.0 Greylisted", "cy@gmail.com": "452 4.2.2 Mailbox full"}
        first, second = Upstream(stage), forwarder(stage, mailbox, "up2", replies)
        canary = {"from": SENDER, "seeds": [{"address": SEED, "imap": mailbox.settings()}],
                  "interval": "1s", "timeout": "5s"}
        routes = [{"sender": ["own@example.com"], "upstreams": ["up2"], "fallback": ["up1"]}, *FALLBACK]
        node = stage.node([first.port, second.port], canary=canary, routes=routes).start()
        await_problem(node, "moves all its mail")
        equal(carriers(node, "googlemail.com", 30), [0, 30], "mail that up2 accepts")
        for recipient in replies:
            submit(node, f"Subject: for {recipient}\r\n\r\n", to=[recipient])
            first.find(f"for {recipient}".encode())
        check("ann@" not in command(node, "suppressions", "list").stdout, "the address is suppressed")
        submit(node, "Subject: not moved\r\n\r\n", "own@example.com", ["ann@gmail.com"])
        first.find(b"not moved", bounce=True)
        node.configuration["upstreams"][1]["authoritative"] = True
        reload(node)
        await_problem(node, "moves no mail now")
        equal(carriers(node, "googlemail.com"), [10, 0], "mail with an authoritative fallback")


@declare("all", needs="root dovecot")
def lookalikes():
    """a rewritten canary is found, but a reply or a notice that repeats its subject is not taken for it"""
    with Stage() as stage:
        mailbox, headers = Dovecot(stage), [""]

        def deliver(session, step, _):
            if step == ".":
                subject = email.message_from_bytes(session.content)["Subject"]
                mailbox.deliver(SENDER, SEED, headers[-1].format(subject) + "\n\ntext\n")

        canary = {"from": SENDER, "seeds": [{"address": SEED, "imap": mailbox.settings()}], "timeout": "5s"}
        node = stage.node([Upstream(stage, deliver).port], canary=canary).start()
        for header, result in (
            (f"From: {SENDER}\nSubject: [EXTERNAL] {{}}", "inbox"), ("From: relay@example.org\nSubject: {}", "inbox"),
            ("From: filter@example.org\nSubject: Quarantined: {}", "unknown"),
            (f"From: {SENDER}\nSubject: Away: {{}}\nAuto-Submitted: auto-replied", "missing"),
        ):
            headers.append(header)
            equal(tested(node, "up1")["result"], result, header)
        headers.append("From: filter@example.org\nSubject: Quarantined: {}")
        for _ in range(3):
            equal(tested(node, "up1")["result"], "unknown", "a canary in quarantine")
        await_problem(node, "are unknown")


@declare("all")
def waiting_mail():
    """a canary does not overtake mail that waits for the upstream's rate"""
    with Stage() as stage:
        upstream = Upstream(stage)
        node = stage.node([upstream.port])
        node.configuration["upstreams"][0]["rate"] = ["1/s"]
        node.write()
        node.start()
        for number in range(10):
            submit(node, f"Subject: {number}\r\n\r\n")
        tested(node, "up1", "--from", SENDER, "--to", SEED)
        equal([mail.sender for mail in upstream.mail].index(SENDER), 10, "messages before the canary")


def await_sender(node, name):
    def senders():
        time.sleep(0.2)
        recent = json.loads(node.get("/api/v1/upstreams/up1/canaries")[1])["canaries"]
        return [one["node"] for one in recent if one["passed"]][:3]

    until(lambda: senders() == [name] * 3, f"{name} has sent three rounds", 90)


@declare("all", needs="root e2fsprogs")
def bad_machines():
    """the next node sends while the first has a full disk, even if its own clock is a year ahead"""
    with Stage() as stage:
        a, b, c = stage.cluster([Upstream(stage).port], canary=FREQUENT).nodes
        disk, clock = small_disks.SmallDisk(stage, a.data, 128 << 20), Clock(b)
        for node in (a.launch(), clock.launch(), c.launch()):
            node.await_ready()
        await_sender(c, "a")
        clock.set(365 * 86400)
        disk.fill()
        await_sender(c, "b")
        Path(a.data, "ballast").unlink()
        await_sender(c, "a")


small_disks.isolate()
main(once, settings, webhooks, changes, restraint, unreadable, second_chance, lookalikes, waiting_mail, bad_machines)
