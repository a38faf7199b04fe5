#!/usr/bin/env python3
"""Canaries, end to end: three nodes, two Postfix upstreams, and a receiver of Postfix, rspamd and Dovecot."""

import base64
import json
import shutil
from pathlib import Path

from helpers.canary_rounds import FALLBACK, SEED, SENDER, await_problem, await_rounds, carriers, tested
from helpers.dovecot import Dovecot
from helpers.hosted_provider import openssl
from nameserver import NameServer
from postfix import Postfix
from stage import can_connect
from support import Stage, check, command, equal, free_port, main, until, write_file
from tiers import declare

NEEDS = "root postfix dovecot rspamd knot"
RSPAMD = """\
options {{ filters = "dkim"; dns {{ nameserver = ["127.0.0.1:{dns}"]; }} disable_hyperscan = true;
  disable_monitoring = true; url_tld = "$DBDIR/suffixes"; }}
logging {{ type = "console"; level = "warning"; }}
actions {{ reject = 1000; }}
modules {{ path = "$PLUGINSDIR/spf.lua"; path = "$PLUGINSDIR/dmarc.lua"; path = "$PLUGINSDIR/milter_headers.lua"; }}
dkim {{ check_local = true; }}
spf {{ check_local = true; }}
dmarc {{ check_local = true; }}
milter_headers {{ use = ["authentication-results"]; skip_local = false; }}
worker "rspamd_proxy" {{ bind_socket = "127.0.0.1:{port}"; count = 1; milter = yes;
  upstream "local" {{ default = yes; self_scan = yes; }} }}
"""


def start_receiver(stage, mailbox, public_key):
    record = f'"v=DKIM1; p={public_key[:200]}" "{public_key[200:]}"'
    zone = f'@ TXT "v=spf1 ~all"\n_dmarc TXT "v=DMARC1; p=none"\ns._domainkey TXT {record}\n'
    dns, port, folder = NameServer(stage, {"example.com": zone}), free_port(), mailbox.directory / "rspamd"
    folder.mkdir()
    shutil.chown(folder, "nobody")
    # rspamd compiles this list at each start, which takes over 20 s of CPU time for the real one.
    (folder / "suffixes").write_text("com\nnet\n")
    (folder / "conf").write_text(RSPAMD.format(dns=dns.port, port=port))
    stage.spawn(["rspamd", "-f", "-u", "nobody", "-g", "nogroup", "-c", folder / "conf", f"--var=DBDIR={folder}"],
                f"{stage.directory}/rspamd.log")
    until(lambda: can_connect(port), "rspamd listens", 60)

    def add_lmtp(directory):
        with Path(directory, "etc/master.cf").open("a") as services:
            services.write("lmtp unix - - n - - lmtp\n")

    return Postfix(stage, prepare=add_lmtp, settings=(
        f"myhostname = mx.gmail.com\nsmtpd_milters = inet:127.0.0.1:{port}\n"
        f"default_transport = lmtp:inet:127.0.0.1:{mailbox.lmtp_port}"))


def start(stage):
    key = openssl("genrsa", "2048")
    mailbox = Dovecot(stage)
    public_key = base64.b64encode(openssl("rsa", "-pubout", "-outform", "DER", data=key)).decode()
    receiver = start_receiver(stage, mailbox, public_key)
    upstreams = [Postfix(stage, receiver.port, f"myhostname = {name}.example.org") for name in ("up1", "up2")]
    cluster = stage.cluster(
        [upstream.port for upstream in upstreams], routes=FALLBACK, delivery={"checkInterval": "off"},
        dkim=[{"domain": "example.com", "selector": "s", "keyFile": write_file(stage, "dkim.key", key.decode())}],
        canary={"from": SENDER, "seeds": [{"address": SEED, "imap": mailbox.settings()}],
                "interval": "2s", "timeout": "10s"})
    return cluster.start().nodes, upstreams[0], mailbox


def treat_bodies(upstream, action):
    upstream.command("postconf", "-e", f"body_checks = static:{{{action}}}")
    upstream.postfix("reload")


def await_return(node):
    await_rounds(node, "up1", "inbox", 1)
    until(lambda: "canary-failed" not in node.problems(), "the problem ends", 60)
    equal(carriers(node, "gmail.com"), [10, 0], "the mail after the recovery")


@declare("all")
def incidents():
    """spam, a DMARC failure and loss are reported and move one provider's mail until they end; the sender is killed"""
    with Stage() as stage:
        (a, b, c), first, mailbox = start(stage)
        await_rounds(c, "up1", "inbox", 1)
        canary = tested(c, "up2")
        equal([canary[key] for key in ("result", "spf", "dkim", "dmarc")], ["inbox", "softfail", "pass", "pass"], "up2")

        mailbox.file_as_spam('header :contains "Received" "up1.example.org"')
        check("spam folder" in await_problem(c, "moves 75 % of its mail for google to up2")["summary"], "no cause")
        kept, moved = carriers(c, "googlemail.com", 80)
        check(0 < kept < moved, f"up1 kept {kept} of 80")
        equal(carriers(c, "yahoo.com"), [10, 0], "another provider's mail")
        check("at google: spam" in command(c, "upstreams", "show", "up1").stdout, "upstreams show lacks the result")
        metrics = c.get("/metrics")[1].decode()
        for line in ('result{upstream="up1",provider="google",result="spam"} 1',
                     'kept_ratio{upstream="up1",provider="google"} 0.25'):
            check(f"baton_canary_{line}" in metrics, f"no metric {line}")
        mailbox.file_as_spam("false")
        await_return(c)

        treat_bodies(first, "REPLACE an advertisement")
        check("moves no mail now" in str(await_problem(c, "failed DMARC")), "the first failure was not reported")
        a.kill()
        await_problem(c, "moves all its mail from example.com for google to up2")
        equal(carriers(c, "gmail.com"), [0, 10], "mail that would fail DMARC")
        equal(carriers(c, "gmail.com", sender="app@example.org"), [10, 0], "another domain's mail")
        treat_bodies(first, "DUNNO")
        await_return(c)

        treat_bodies(first, "DISCARD")
        for node in (b, c):
            check("has not arrived" in await_problem(node, "moves all its mail for google")["summary"], "no cause")
            equal(carriers(node, "gmail.com", sender="app@example.org"), [0, 10], "mail that would be lost")
        treat_bodies(first, "DUNNO")
        await_return(c)

        recent = json.loads(c.get("/api/v1/upstreams/up1/canaries")[1])["canaries"][:5]
        equal({canary["node"] for canary in recent}, {"b"}, "the senders after the failover")
        equal(len(set(mailbox.counts(SEED))), 1, "different counts of all, recent and unseen messages")


@declare("all")
def shared_faults():
    """no mail moves while all upstreams land in spam, or while the mailbox is down and one of them drops mail"""
    with Stage() as stage:
        nodes, first, mailbox = start(stage)
        node = nodes[-1]
        mailbox.file_as_spam("true")
        await_rounds(node, "up1", "spam", 5)
        await_problem(node, "the fallback up2 is unproven")
        equal(carriers(node, "gmail.com"), [10, 0], "mail while all land in spam")
        mailbox.file_as_spam("false")
        await_return(node)

        mailbox.stop()
        treat_bodies(first, "DISCARD")
        await_rounds(node, "up1", "unknown", 4)
        equal({"canary-failed", "mailbox-unreadable"} & set(node.problems()), {"mailbox-unreadable"}, "problems")
        equal(carriers(node, "gmail.com"), [10, 0], "mail while the mailbox is down")
        treat_bodies(first, "DUNNO")
        mailbox.start()
        until(lambda: "mailbox-unreadable" not in node.problems(), "the mailbox is read again", 90)
        equal([one.name for one in nodes if "canary-share" in one.log()], [], "nodes that have moved mail")


main(incidents, shared_faults)
