#!/usr/bin/env python3
"""Canaries at IMAP servers with the quirks of Exchange, Courier and Gmail."""

import re
import socketserver
import ssl
import threading
import time

from helpers.canary_rounds import SEED, SENDER, tested
from support import Stage, Upstream, certificate, check, equal, free_port, main, until, write_file
from tiers import declare


class Session(socketserver.BaseRequestHandler):
    def handle(self):
        stream = self.server.tls.wrap_socket(self.request, server_side=True)
        stream.sendall(b"* OK IMAP4rev1 ready\r\n")
        for line in stream.makefile("rb"):
            tag, command = line.decode().rstrip().split(" ", 1)
            self.server.logins += command.startswith("LOGIN")
            response = self.server.quirk(command, "".join(f"* {item}\r\n" for item in self.answer(command)) + "TAG OK")
            stream.sendall(re.sub("(?m)^TAG ", f"{tag} ", response).encode() + b"\r\n")

    def uids(self, ranges):
        bounds = [[int(end) for end in part.split(":")] for part in ranges.replace("*", "999").split(",")]
        return [uid for uid in range(1, len(self.folder) + 1) if any(ends[0] <= uid <= ends[-1] for ends in bounds)]

    def answer(self, command):
        match command.split():
            case ["LIST", *_]:
                return [f'LIST () "/" "{name}"' for name in self.server.folders]
            case ["EXAMINE", *_]:
                self.folder = self.server.folders[command.split(" ", 1)[1].strip('"')]
                return ["OK [UIDVALIDITY 14] Ok", f"OK [UIDNEXT {len(self.folder) + 1}] Ok"]
            case ["UID", "SEARCH", key, ranges]:
                return [" ".join(["SEARCH", *map(str, self.uids(ranges if key == "UID" else "1:*"))])]
            case ["UID", "FETCH", ranges, *_]:
                date = time.strftime("%d-%b-%Y %H:%M:%S +0000", time.gmtime())
                return [f'{uid} FETCH (INTERNALDATE "{date}" BODY[HEADER]<0> {{{len(self.folder[uid - 1])}}}\r\n'
                        f"{self.folder[uid - 1]} UID {uid})" for uid in self.uids(ranges)]
        return []


class Mailbox(socketserver.ThreadingTCPServer):
    """`quirk(command, usual response)` gives the response. Canaries go to the folder `target`; None drops them."""

    daemon_threads = True

    def __init__(self, stage):
        super().__init__(("127.0.0.1", free_port()), Session)
        self.folders, self.target, self.logins, self.quirk = {"INBOX": []}, "INBOX", 0, lambda _, usual: usual
        identity, self.tls = certificate(stage), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(*identity)
        threading.Thread(target=self.serve_forever, daemon=True).start()
        imap = {"address": f"localhost:{self.server_address[1]}", "caFile": identity[0],
                "passwordFile": write_file(stage, "imap.password", "secret")}
        canary = {"from": SENDER, "seeds": [{"address": SEED, "imap": imap}], "timeout": "8s"}
        self.node = stage.node([Upstream(stage, self.deliver).port], canary=canary).start()

    def handle_error(self, *_):
        """The node closes its connections without a LOGOUT."""

    def deliver(self, session, step, _):
        if step == "." and self.target:
            header = session.content.split(b"\r\n\r\n")[0].decode() + "\r\n\r\n"
            self.folders.setdefault(self.target, []).append(header)

    def result(self):
        return tested(self.node, "up1")["result"]


@declare("all")
def folders():
    """a missing spam folder is empty, both of two are read, and an unknown one makes a lost canary unknown"""
    with Stage() as stage:
        mailbox = Mailbox(stage)
        for mailbox.target, result in ("INBOX", "inbox"), (None, "missing"), ("Junk", "spam"), ("Junk Email", "spam"):
            equal(mailbox.result(), result, f"a canary in {mailbox.target}")
        check("mailbox-unreadable" not in mailbox.node.problems(), mailbox.node.problems())
        mailbox.folders, mailbox.target = {"INBOX": mailbox.folders["INBOX"]}, "Indesirables"
        equal(mailbox.result(), "unknown", "a canary in an unknown folder")


@declare("all")
def quirks():
    """failed sessions, late and unfetchable messages and a missing UIDNEXT change no result"""
    with Stage() as stage:
        mailbox, fetched = Mailbox(stage), set()

        def late(command, usual):
            is_first = "FETCH" in command and command not in fetched
            fetched.add(command)
            return "TAG OK" if is_first else usual

        def empty(command, usual):
            return usual if late(command, usual) == usual else re.sub(r"(?s)\{\d+\}.*? UID", '"" UID', usual)

        def hiccup(command, usual):
            return "TAG BAD Not connected" if "EXAMINE" in command and mailbox.logins % 3 == 0 else usual

        def busy(command, usual):
            refuses = "LOGIN" in command and mailbox.logins % 2
            return "TAG NO [ALERT] Too many simultaneous connections. (Failure)" if refuses else usual

        def damaged(_, usual):
            return "TAG NO Cannot open the message" if "X-Damaged" in usual else usual

        def courier(_, usual):
            return re.sub(r".*UIDNEXT.*\n", "", usual)

        until(lambda: mailbox.logins, "the mailbox has been read")
        mailbox.folders["INBOX"].append("X-Damaged: yes\r\n\r\n")
        for mailbox.quirk in damaged, late, empty, courier, busy, hiccup:
            equal(mailbox.result(), "inbox", f"the result with {mailbox.quirk.__name__}")
        mailbox.target = None
        equal(mailbox.result(), "missing", "a lost canary despite failed sessions")


main(folders, quirks)
