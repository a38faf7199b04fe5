"""Sends the same messages through a real Postfix and through Baton with the converted configuration."""

import os
import re
import smtplib
import ssl
import subprocess
from dataclasses import dataclass
from email.utils import parseaddr
from pathlib import Path
from typing import NamedTuple

from postfix import Postfix
from support import BATON, Upstream, equal, free_port, until

OFFERS = ("PIPELINING", "8BITMIME", "DSN", "AUTH PLAIN")


@dataclass
class Letter:
    sender: str
    recipients: str
    client: str = "127.0.0.1"
    author: str = ""
    port: str = "port"
    header: str = ""
    # Submitted through the sendmail command instead of SMTP.
    is_local: bool = False


class Delivery(NamedTuple):
    letter: int
    upstream: str
    login: str | None
    sender: str
    recipient: str
    author: str
    source: str
    helo: str
    has_tls: bool


def convert(stage, directory, *options, status=0):
    done = subprocess.run(
        [BATON, "setup", "--from-postfix", directory, "--directory", stage.directory, "--data",
         f"{stage.directory}/a", *options], stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    equal(done.returncode, status, f"setup ({done.stderr})")
    return done


class Comparison:
    """In settings and tables, @NAME@ is a mock upstream's port, @dir@ the configuration directory, and @port@ and
    @second@ are ports to listen on. The upstreams reject recipients named gone@, which causes a bounce."""

    def __init__(self, stage, settings, tables=None, services="", tls=None):
        self.stage, self.tls, self.seen = stage, tls, set()
        # For each letter, its copies: first those from Postfix, and then those from Baton.
        self.copies = {}
        self.values = {"second": free_port(), "closed": free_port()}
        self.postfix = Postfix(stage, relay_to=self.values["closed"], starts=False)
        self.configure(settings, tables or {}, services)
        self.postfix.start()

    def fill(self, text):
        def value(match):
            if match[1] not in self.values:
                self.values[match[1]] = self.upstream(match[1]).port
            return str(self.values[match[1]])

        return re.sub(r"@(\w+)@", value, text)

    def upstream(self, name):
        def record(session, step, argument):
            if step == "EHLO":
                session.helo = argument.split()[1]
            if step == ".":
                number = int(re.search(rb"Subject: (\d+)", session.content)[1])
                self.copies.setdefault(number, []).append(session.content)
                author = re.search(rb"^From: (.*)\r", session.content, re.MULTILINE)[1].decode()
                if b"multipart/report" in session.content:
                    author = parseaddr(author)[1]
                login = session.login and session.login.split("\0", 1)[1]
                self.seen.update(Delivery(number, name, login, session.sender, to, author, session.source, session.helo,
                                          isinstance(session.connection, ssl.SSLSocket)) for to in session.recipients)
            return "550 5.1.1 No such user" if step == "RCPT" and argument.startswith("gone@") else None

        return Upstream(self.stage, record, OFFERS, self.tls)

    def configure(self, settings, tables, services):
        postfix = self.postfix
        self.values |= {"dir": f"{postfix.directory}/etc", "port": postfix.port}
        lines = ["smtpd_peername_lookup = no", *self.fill(settings).strip().split("\n")]
        postfix.command("postconf", "-e", *(line.strip() for line in lines))
        with open(f"{postfix.directory}/etc/master.cf", "a") as file:
            file.write(self.fill(services))
        # Postfix waits for a main.cf that has just been written.
        os.utime(f"{postfix.directory}/etc/main.cf", (1e9, 1e9))
        for name, text in tables.items():
            postfix.write(f"etc/{name}", "".join(line.strip() + "\n" for line in self.fill(text).strip().split("\n")))
            if f"hash:@dir@/{name}" in settings + services:
                postfix.command("postalias" if name == "aliases" else "postmap", f"hash:{self.values['dir']}/{name}")

    def send(self, letters, sendmail):
        """Returns the (letter, recipient) pairs that were accepted."""
        accepted = set()
        for number, letter in enumerate(letters):
            content = f"{letter.header}From: Someone <{letter.author or letter.sender or 'daemon@example.com'}>\r\n"
            content += f"Subject: {number}\r\n\r\nHello\r\n"
            recipients = letter.recipients.split()
            if letter.is_local:
                done = subprocess.run([*sendmail, "-f", letter.sender, *recipients], input=content.replace("\r", ""),
                                      capture_output=True, text=True, check=False)
                equal((done.returncode, done.stderr), (0, ""), "sendmail")
                continue
            try:
                with smtplib.SMTP("127.0.0.1", self.values[letter.port], "app.example.com", 30,
                                  (letter.client, 0)) as client:
                    refused = client.sendmail(letter.sender, recipients, content)
            except (smtplib.SMTPException, ConnectionRefusedError):
                continue
            accepted |= {(number, "accepted", to) for to in recipients if to not in refused}
        return accepted

    def run(self, letters, *options):
        """Returns what happened in Postfix, what happened in Baton, and what setup listed."""
        before = self.send(letters, ["/usr/sbin/sendmail", "-C", self.values["dir"]])
        self.postfix.await_empty()
        before, self.seen = before | self.seen, set()
        report = convert(self.stage, self.values["dir"], *options).stdout
        self.postfix.remove()
        node = self.stage.node([])
        node.path = f"{self.stage.directory}/baton.json5"
        self.configuration = Path(node.path).read_text()
        node.start()
        settings = Path(self.stage.directory, "sendmail.conf")
        settings.write_text(f"{settings.read_text()}spool {self.stage.directory}/spool\n")
        after = self.send(letters, [BATON, "sendmail", "-C", settings])
        until(lambda: node.queued() == 0, "Baton's queue is empty")
        return before, after | self.seen, report
