#!/usr/bin/env python3
"""A client that stalls, at any step and on any listener, costs no CPU time."""

import select
import socket
import ssl
import time
from contextlib import suppress
from pathlib import Path

from helpers.service import KEY, Service
from support import Stage, certificate, check, free_port, main, until, unverified, write_file
from tiers import IS_MEASURING, declare

POST = f"POST /api/v1/messages HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {KEY}\r\n".encode()
GET = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n"
HTTP_STALLS = [
    b"", b"GET /hea", POST, POST + b"Content-Length: 9\r\n\r\n{", POST + b"Content-Length: 999999999999\r\n\r\n",
    POST + b"Content-Length: 9\r\nExpect: 100-continue\r\n\r\n", POST + b"Transfer-Encoding: chunked\r\n\r\n1",
    POST + b"Transfer-Encoding: chunked\r\n\r\n1\r\n{\r", GET, GET + b"GET",
]
ENVELOPE = b"MAIL FROM:<app@example.com>\r\nRCPT TO:<ann@example.net>\r\n"
SMTP_STALLS = [b"", b"EH", ENVELOPE, ENVELOPE + b"BDAT 900000\r\n" + b"Hello\r\n" * 9000]


class Client:
    def __init__(self, stage, port):
        self.socket = socket.socket()
        # Small buffers at both ends, so that a few unread responses fill them.
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1024)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 536)
        self.socket.settimeout(60)
        self.socket.connect(("127.0.0.1", port))
        stage.cleanups.append(lambda: self.socket.close())

    def secure(self):
        self.socket = unverified().wrap_socket(self.socket)
        return self

    def send(self, data):
        self.socket.sendall(data)
        return self

    def expect(self, code):
        with self.socket.makefile("rb") as replies:
            check(any(line.startswith(code + b" ") for line in replies), f"no reply {code}")
        return self

    def greet(self):
        return self.expect(b"220").send(b"EHLO app.example.com\r\n").expect(b"250")


def client_hello():
    output = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        unverified().wrap_bio(ssl.MemoryBIO(), output).do_handshake()
    return output.read()


def stall_tls(connect):
    """Stalls before, within and after the ClientHello, and within a later record."""
    connect()
    connect().send(client_hello()[:20])
    check(select.select([connect().send(client_hello()).socket], [], [], 60)[0], "no ServerHello")
    socket.socket.send(connect().secure().socket, b"\x17\x03\x03\x00\x40half")


def threads(node):
    """The fields of /proc/PID/task/ID/status, by thread."""
    found = {}
    for path in Path(f"/proc/{node.process.pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):
            found[path.name] = dict(line.partition(":\t")[::2] for line in (path / "status").read_text().splitlines())
    return found


def await_sleep(node):
    """A thread that spins is never asleep, and one that polls keeps waking. Only HTTP's threads have no timers."""
    running = set(threads(node))

    def has_each_slept():
        running.intersection_update(name for name, status in threads(node).items() if status["State"][0] == "R")
        return not running

    def wake_ups():
        return [one["voluntary_ctxt_switches"] for one in threads(node).values() if one["Name"][:4] in ("MHD-", "http")]

    def is_quiet():
        before = wake_ups()
        time.sleep(0.5)
        return before and wake_ups() == before

    # A spin would end after 30 s, when the connections time out.
    until(lambda: has_each_slept() and is_quiet(), "the node's threads sleep", 25)


def cpu_share(node):
    before = node.cpu_seconds()
    time.sleep(2)
    return (node.cpu_seconds() - before) / 2


def check_cost(node, stall):
    idle = cpu_share(node) if IS_MEASURING else 0
    began = time.monotonic()
    stall()
    await_sleep(node)
    if not IS_MEASURING:
        return None
    check(time.monotonic() - began < 10, "the node slept only when its clients had timed out")
    stalled = cpu_share(node)
    note = f"{stalled:.1%} of a core, and {idle:.1%} without clients"
    check(stalled < idle + 0.02, note)
    return note


def check_http(tls):
    with Stage() as stage:
        admin = {"listen": f"127.0.0.1:{free_port()}", "tokenFile": write_file(stage, "admin.token", "0123456789" * 4)}
        service = Service(stage, feedback=True, admin=admin, health={"listen": f"127.0.0.1:{free_port()}"}).start()
        names = ["api", "tracking", "feedback", "admin"] + ([] if tls else ["health"])
        sections = [service.node.configuration[name] for name in names]
        if tls:
            pem, key = certificate(stage)
            for section in sections:
                section.update(certificateFile=pem, privateKeyFile=key)
            service.node.write()
            service.node.kill()
            service.node.start()

        def stall():
            for name, section in zip(names, sections, strict=True):
                port = int(section["listen"].split(":")[1])
                # The dashboard's page is large enough to fill the buffers.
                for data in HTTP_STALLS + [GET * 150] * (name == "admin"):
                    client = Client(stage, port)
                    (client.secure() if tls else client).send(data)
                if tls:
                    stall_tls(lambda port=port: Client(stage, port))

        return check_cost(service.node, stall)


@declare("full", "resources")
def http():
    """HTTP: in a request's line, header or body, after an early response, and without reading"""
    return check_http(tls=False)


@declare("full", "resources")
def https():
    """HTTPS: the same, and in the handshake"""
    return check_http(tls=True)


@declare("full", "resources")
def smtp_and_peers():
    """SMTP: in a PROXY header, a handshake, a command or the content, and without reading; peers: in the handshake"""
    with Stage() as stage:
        node = stage.cluster([stage.sink().port], count=1).nodes[0]
        implicit, proxied, (pem, key) = free_port(), free_port(), certificate(stage)
        node.configuration["smtp"].update(certificateFile=pem, privateKeyFile=key, listeners=[
            {"address": f"127.0.0.1:{node.port}", "tls": "optional"},
            {"address": f"127.0.0.1:{implicit}", "tls": "implicit"},
            {"address": f"127.0.0.1:{proxied}", "tls": "off", "proxyProtocol": ["127.0.0.0/8"]}])
        node.write()
        node.start()

        def plain():
            return Client(stage, node.port).greet()

        def stall():
            for connect in plain, lambda: Client(stage, implicit).secure().greet():
                for data in SMTP_STALLS:
                    connect().send(data)
                connect().send(ENVELOPE + b"DATA\r\n").expect(b"354").send(b"Subject: x\r\n\r\nHel")
                connect().send(ENVELOPE + b"RCPT TO:<bob@example.net>\r\n" * 500)
            stall_tls(lambda: Client(stage, implicit))
            stall_tls(lambda: plain().send(b"STARTTLS\r\n").expect(b"220"))
            Client(stage, proxied).send(b"PROXY TCP4 ")
            for length in 0, 1, 20:
                Client(stage, int(node.configuration["cluster"]["listen"].split(":")[1])).send(client_hello()[:length])

        return check_cost(node, stall)


if __name__ == "__main__":
    main(http, https, smtp_and_peers)
