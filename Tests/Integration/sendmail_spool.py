#!/usr/bin/env python3
"""`baton sendmail` delivers, spools, returns or holds every message."""

import resource
import signal
import socket
import subprocess

from helpers.sendmail_command import Sendmail, recipients
from support import Stage, Upstream, check, equal, free_port, main
from tiers import declare


def repair():
    """Cron's output is repaired before a server sees it; -f takes a name and -F any text"""
    with Stage() as stage:
        server = Upstream(stage)
        sendmail = Sendmail(stage, server.port)
        body = b"x" * 5000 + b"\0y\n.\n"
        sendmail("-ti", "-f<app@example.com>", "-FJürgen", text=b"To: root\r\r\nBcc: bob@example.net\r\r\n\n" + body)
        sendmail("-f", "Shop, Inc. <app@example.com>", "ann@example.net")
        cron, shop = server.mail
        equal(cron.recipients, ["admin@example.net", "bob@example.net"], "recipients")
        equal([cron.sender, shop.sender], ["app@example.com"] * 2, "senders")
        equal([mail.parsed()["From"].addresses[0].display_name for mail in server.mail], ["Jürgen", "Shop, Inc."],
              "names")
        check(max(map(len, cron.content.splitlines())) <= 998 and b"bob@" not in cron.content, "a long line or Bcc")
        equal(cron.parsed().get_payload(decode=True).replace(b"\r\n", b"\n"), body, "body")


def origin():
    """origin completes names without making the company's addresses local; domain does both"""
    with Stage() as stage:
        server = Upstream(stage, lambda _, __, to: "550 5.1.1 no" if to == "gone@example.net" else None)
        host, aliases = socket.gethostname(), "webmaster: root\nroot: ops@example.com\n"
        addresses = ["webmaster", "ann", "webmaster@example.com", f"root@{host}", f"ann@{host}"]
        for setting, expected in (
            ("domain example.com", ["ops@example.com", "ann@example.com", "ops@example.com", "ops@example.com"]),
            (f"origin {host}", ["ops@example.com", f"ann@{host}", "webmaster@example.com", f"root@{host}"]),
            ("origin example.com", ["ops@example.com", "ann@example.com", "webmaster@example.com", "ops@example.com"]),
        ):
            sendmail = Sendmail(stage, server.port, aliases=aliases, domain=setting)
            equal([sendmail("-bv", to).strip() for to in addresses], [*expected, f"ann@{host}"], setting)
        sendmail("-t", text=b"To: root\n\nFrom cron\n")
        sendmail("-bs", text=b"HELO a\r\nMAIL FROM:<root>\r\nRCPT TO:<root>\r\nDATA\r\n\r\nFrom PHP\r\n.\r\nQUIT\r\n")
        sendmail("-f", "root", "gone@example.net", status=69)
        equal([(mail.sender, mail.recipients) for mail in server.mail[1:]],
              [("root@example.com", ["ops@example.com"]), ("", ["ops@example.com"])], "a session and a bounce")
        cron = server.mail[0]
        equal((cron.parsed()["To"], cron.recipients), ("root@example.com", ["ops@example.com"]), "with -t")


def many_recipients():
    """2,100 recipients get one copy each, and a malformed one comes back to the sender"""
    with Stage() as stage:
        upstream = Upstream(stage)
        node = stage.node([upstream.port]).start()
        sendmail = Sendmail(stage, node.port)
        addresses = sorted(f"user{number}@example.net" for number in range(2100))
        text = f"Bcc: typo@example..net,{','.join(addresses)}\n\nthe news\n".encode()
        check("typo@example..net" in sendmail("-t", "-froot", addresses[0], text=text), "no warning")
        node.await_empty()
        equal(recipients(upstream), addresses, "recipients")
        equal(upstream.find(b"the news", bounce=True).recipients, ["admin@example.net"], "recipients of the bounce")
        equal(sendmail.files(), [], "spool")

        sendmail("-Nnever", "-Va b+é", "typo@example..net", "ann@example.net")
        check("held: 553" in sendmail("-bp"), "a rejection that is not returned is not held")

        strict = Upstream(stage, lambda session, step, _: step == "RCPT" and len(session.recipients) >= 7 and "452 no")
        Sendmail(stage, strict.port)(*addresses[:150])
        equal(recipients(strict), addresses[:150], "recipients at a server with an unannounced limit")


def held():
    """A message that reaches nobody is held, listed with the reason, and can be resent"""
    with Stage() as stage:
        server = Upstream(stage)
        small = stage.node([server.port], "a", smtp={"maximumMessageSize": "64KiB"}).start()
        closed = stage.node([server.port], "b", smtp={"relayFrom": ["127.0.0.2/32"]}).start()
        text = b"Subject: log\n\n" + b"a line\n" * 20_000
        for port, words, status, reason, correction in (
                (small.port, ["root"], 69, "552", []),
                (closed.port, ["root"], 69, "5.7.1", []),
                (server.port, ["admin@example..net"], 65, "malformed address", ["root"]),
                (server.port, ["-fapp@@example.com", "root"], 65, "malformed sender", ["-fapp"]),
                (server.port, ["tickets"], 69, "|/bin/cat", []),
                ("none", ["tickets"], 78, "line 1", [])):
            aliases = "root: admin@example.net\ntickets: "
            Sendmail(stage, port, aliases=aliases + "|/bin/cat")(*words, text=text, status=status)
            sendmail = Sendmail(stage, server.port, aliases=aliases + "root")
            sendmail("-q")
            check(reason in sendmail("-bp"), f"{reason} is not in {sendmail('-bp')}")
            before = recipients(server)
            sendmail("-qI", *sendmail.files(), *correction)
            equal((recipients(server), sendmail.files()), ([*before, "admin@example.net"], []), f"after {reason}")
        equal({mail.content.count(b"a line") for mail in server.mail if mail.sender}, {20_000}, "lines")
        server.find(b"smtp; 552", bounce=True)


def relay_denied():
    """A server that denies relaying until it hangs up is not asked for every recipient"""
    tried = []

    def deny(_, step, argument):
        if step != "RCPT":
            return None
        tried.append(argument)
        return "550 5.7.1 relaying denied" if len(tried) % 20 else "421 4.7.0 too many errors"

    with Stage() as stage:
        sendmail = Sendmail(stage, Upstream(stage, deny, offers=()).port)
        sendmail("-f<>", *(f"user{number}@example.net" for number in range(300)), status=69)
        equal((len(tried), len(sendmail.files()), sendmail("-bp").count("@example.net")), (20, 1, 300),
              "recipients tried, files and recipients held")


def full_spool():
    """With a full spool, mail is sent or fails with 75, and a file of 0.1.0 is neither lost nor sent twice"""
    def limit_files():
        signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
        resource.setrlimit(resource.RLIMIT_FSIZE, (200, 200))

    with Stage() as stage:
        replies = {"bob@example.net": "450 later"}
        server = Upstream(stage, lambda _, __, argument: replies.get(argument))
        sendmail = Sendmail(stage, server.port)
        sendmail("root", preexec_fn=limit_files)
        check("cannot be spooled" in sendmail("bob@example.net", status=75, preexec_fn=limit_files), "no reason")
        equal(sendmail.files(), [], "spool")
        (sendmail.spool / "1700000000000-1f").write_bytes(
            b'{"sender":"app@example.com","recipients":["ann@example.net","bob@example.net"]}\n' + b"A: b\r\n" * 99)
        sendmail("-q", status=75, preexec_fn=limit_files)
        replies.clear()
        sendmail("-q")
        equal(recipients(server), ["admin@example.net", "ann@example.net", "bob@example.net"], "recipients")
        equal((server.mail[-1].content, sendmail.files()), (b"A: b\r\n" * 99, []), "content and spool")


def smtp_mode():
    """-bs spools while no node answers, applies aliases, and ends a message only at its final dot"""
    with Stage() as stage:
        start = b"MAIL FROM:<app@example.com>\r\nRCPT TO:<a@@b>\r\nRCPT TO:<root>\r\nDATA\r\nSubject: x\r\n\r\n"
        dialogue = (b"EHLO [127.0.0.1]\r\n" + start + b"..one\n.\r\nQUIT\r\n.\r\n"
                    + start.replace(b"\r", b"") + b"two\n.\n" + start + b"truncated\r\n")
        output = Sendmail(stage, free_port())("-bs", text=dialogue, status=76)
        equal("".join(line[0] for line in output.splitlines() if line[3] == " "), "22" + "25232" * 2 + "2523", output)
        server = Upstream(stage)
        Sendmail(stage, server.port)("-q")
        equal(recipients(server), ["admin@example.net"] * 2, "recipients")
        equal(sorted(mail.parsed().get_content().split() for mail in server.mail), [[".one", ".", "QUIT"], ["two"]],
              "bodies")


@declare("all")
def endless_input():
    """A program that writes without end is stopped at 1 GiB"""
    with Stage() as stage, subprocess.Popen(["yes", "x" * 100_000], stdout=subprocess.PIPE) as writer:
        sendmail = Sendmail(stage, free_port())
        output = sendmail("ann@example.net", text=None, stdin=writer.stdout, status=65)
        check("1 GiB" in output and not sendmail.files(), output)


if __name__ == "__main__":
    main(repair, origin, many_recipients, held, relay_denied, full_spool, smtp_mode, endless_input)
