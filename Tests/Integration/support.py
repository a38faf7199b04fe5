"""Shared by the integration tests: the fixture of stage.py, a scripted upstream, and client helpers."""

import base64
import email
import email.policy
import json
import os
import re
import smtplib
import socketserver
import sqlite3
import ssl
import subprocess
import threading
import time
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from unittest import mock

from stage import BATON, ROOT, Skipped, Stage, check, free_port, main, until

__all__ = ["BATON", "ROOT", "Skipped", "Stage", "check", "free_port", "main", "until"]


def equal(actual, expected, what):
    check(actual == expected, f"{what}: expected {expected!r:.400}, got {actual!r:.400}")


def settle(*nodes, patience=120):
    """Waits for the background work that these running nodes can report on. Afterwards each of them

    - reports its stores as current, and the copying of history as complete;
    - has finished every erasure that one of them knew of, in the event log too;
    - has in its history what their journals had committed, if it holds a copy, and the notes in its own event log.

    It does not wait for deliveries, so call `await_empty` first. No node reports whether a recent event has been
    collected, replicated or sent to a webhook, or whether a peer has a write that it has not announced yet. Wait for
    those with `until`.
    """
    ends = {journal["id"]: journal["committed"] for node in nodes
            for journal in local_answer(node, "status")["journals"] if journal.get("owner") == node.name}
    erasures = {erasure for node in nodes for erasure in known_erasures(node)}
    for node in nodes:
        settle_node(node, ends, erasures, patience)


def settle_node(node, ends, erasures, patience):
    until(lambda: has_copied(node, ends), f"{node.name} has copied journals, stores and history", patience)
    until(lambda: not any(local_answer(node, f"mail/erasures/{erasure}")["waitingFor"] for erasure in erasures),
          f"{node.name} has finished its erasures", patience)
    until(lambda: is_history_current(node), f"{node.name} has written its history", patience)


def local_answer(node, route):
    code, body = node.get(f"/api/v1/{route}?scope=local")
    equal(code, 200, f"the response of {node.name} to {route}")
    return json.loads(body)


def known_erasures(node):
    """Their ids, which no route lists."""
    path = Path(node.data, "history/erasures.db")
    if not path.exists() or not path.stat().st_size:
        return []
    with closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as file:
        return [erasure for erasure, in file.execute("SELECT hash || '-' || time FROM erasures")]


def has_copied(node, ends):
    status = local_answer(node, "status")
    own = next(entry for entry in status["nodes"] if entry["name"] == node.name)
    return (all(journal["committed"] >= ends.get(journal["id"], 0) for journal in status["journals"])
            and own.get("storeCurrent")
            and ("history" not in own or own["history"]["state"] == "complete"))


def is_history_current(node):
    """`completeUpTo` covers the journals. For notes a search waits up to 0.5 s, so an earlier response has them all."""
    began = time.monotonic()
    code, body = node.get("/api/v1/mail?scope=local&limit=1")
    return code and time.monotonic() - began < 0.5 and "completeUpTo" not in json.loads(body)


def preloading(stage, name, **variables):
    """A context in which nodes start with faults.c, clock.c or no_ipv6.c."""
    library, source = f"{stage.directory}/{name}.so", f"{ROOT}/Tests/Integration/{name}.c"
    if not os.path.exists(library):
        subprocess.run(["clang", "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True)
    libraries = f"{os.environ.get('LD_PRELOAD', '')} {library}".strip()
    return mock.patch.dict(os.environ, LD_PRELOAD=libraries, FAULTS=f"{stage.directory}/faults", **variables)


def write_file(stage, name, text, mode=0o600):
    path = Path(stage.directory, name)
    path.write_text(text)
    os.chmod(path, mode)
    return str(path)


def certificate(stage, subject="localhost"):
    """Returns the paths of a self-signed certificate for localhost and of its key."""
    pem, key = f"{stage.directory}/tls.pem", f"{stage.directory}/tls.key"
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj", f"/CN={subject}",
         "-addext", "subjectAltName=DNS:localhost", "-out", pem, "-keyout", key], check=True, capture_output=True)
    return pem, key


def command(node, *words, stdin=""):
    """Runs an admin command against the node and returns the completed process."""
    return subprocess.run(
        [BATON, *words, "--config", node.path], input=stdin, capture_output=True, text=True, timeout=60, check=False)


def succeed(node, *words, stdin=""):
    """Runs an admin command that must exit with 0, and returns its output."""
    done = command(node, *words, stdin=stdin)
    equal(done.returncode, 0, f"exit status of {' '.join(words)} ({done.stdout}{done.stderr})")
    return done.stdout


def connect(node, port=None):
    return smtplib.SMTP("127.0.0.1", port or node.port, local_hostname="app.example.com", timeout=60)


def submit(node, content, sender="app@example.com", to=("ann@example.net",), options=()):
    """Sends one message; raises unless every recipient is accepted."""
    with connect(node) as client:
        equal(client.sendmail(sender, list(to), content, options), {}, "rejected recipients")


def failing_name_server(stage):
    """Returns the port of a DNS server that replies SERVFAIL. With a closed port, each lookup would take seconds."""
    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            query, listener = self.request
            listener.sendto(query[:2] + b"\x81\x82" + query[4:], self.client_address)

    server = socketserver.UDPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    stage.cleanups += [server.server_close, server.shutdown]
    return server.server_address[1]


@dataclass
class Mail:
    sender: str
    parameters: list
    recipients: list
    content: bytes
    source: str

    def parsed(self):
        return email.message_from_bytes(self.content, policy=email.policy.default)


class Upstream(socketserver.ThreadingTCPServer):
    """An SMTP server that accepts everything, unless `script(session, step, argument)` returns a reply.

    A step is "connect", the first four letters of a command, or "." for the end of the content.
    """

    allow_reuse_address = daemon_threads = True
    request_queue_size = 128

    def __init__(self, stage, script=lambda *_: None, offers=("PIPELINING", "8BITMIME", "SMTPUTF8"), tls=None,
                 at=None):
        address = at or ("127.0.0.1", free_port())
        self.port, self.script, self.offers, self.tls = address[1], script, offers, tls
        self.mail, self.sessions = [], []
        super().__init__(address, UpstreamSession)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        stage.cleanups += [self.server_close, self.shutdown]

    def find(self, text, bounce=False):
        """Waits for the first message (or bounce) that contains these bytes."""
        return until(
            lambda: next((mail for mail in self.mail if text in mail.content and bounce != bool(mail.sender)), None),
            f"{'a bounce' if bounce else 'a message'} with {text!r} arrives")


class UpstreamSession(socketserver.StreamRequestHandler):
    disable_nagle_algorithm = True
    sender = login = None
    parameters = recipients = ()
    content = b""

    def handle(self):
        self.source = self.client_address[0]
        self.server.sessions.append(self)
        try:
            self.reply("connect", "", "220 up.example.net ESMTP")
            while line := self.rfile.readline().decode(errors="replace"):
                self.execute(line[:4].upper(), line)
        except OSError:
            return  # Either side may close the connection at any step.
        finally:
            self.server.sessions.remove(self)
            self.connection.close()

    def reply(self, step, argument, default):
        reply = self.server.script(self, step, argument) or default
        if step == "." and reply[0] == "2":
            self.server.mail.append(Mail(self.sender, self.parameters, self.recipients, self.content, self.source))
        self.connection.sendall(reply.encode() + b"\r\n")
        if reply[:3] in ("221", "421"):
            raise ConnectionAbortedError
        return reply[0] in "23"

    def execute(self, verb, line):
        path = re.search(r"<(.*?)>(.*)", line)
        if verb == "EHLO":
            starttls = ["STARTTLS"] if self.server.tls and not isinstance(self.connection, ssl.SSLSocket) else []
            lines = ["up.example.net", *self.server.offers, *starttls]
            self.reply(verb, line, "".join(f"250-{text}\r\n" for text in lines) + "250 ENHANCEDSTATUSCODES")
        elif verb == "STAR":
            if self.reply(verb, line, "220 ready"):
                self.connection = self.server.tls.wrap_socket(self.connection, server_side=True)
                self.rfile = self.connection.makefile("rb")
        elif verb == "AUTH":
            if len(line.split()) == 2:
                self.connection.sendall(b"334 \r\n")
                line += self.rfile.readline().decode()
            self.login = base64.b64decode(line.split()[2]).decode()
            self.reply(verb, line, "235 2.7.0 authenticated")
        elif verb == "MAIL":
            self.sender, self.parameters, self.recipients = path[1], path[2].split(), []
            if not self.reply(verb, line, "250 ok"):
                self.sender = None
        elif verb == "RCPT":
            if self.reply(verb, path[1], "503 5.5.1 MAIL first" if self.sender is None else "250 ok"):
                self.recipients.append(path[1])
        elif verb == "DATA":
            if self.reply(verb, line, "354 go ahead" if self.recipients else "554 5.5.1 no valid recipients"):
                self.content = b"".join(self.content_lines())
                self.reply(".", "", "250 2.0.0 accepted")
        else:
            self.reply(verb, line, "221 bye" if verb == "QUIT" else "250 ok")

    def content_lines(self):
        while (line := self.rfile.readline()) != b".\r\n":
            if not line:
                raise ConnectionAbortedError
            yield line.removeprefix(b".")


def unverified():
    """A client's TLS context that accepts any certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context
