"""Applications, a provider and a webhook endpoint, which send one signed 30 kB message along several paths.

Each path adds a stage to the one before: an idempotency `key`, a `template`, tracked `links`, the provider's `report`,
and in `service` the webhook.
`https` is `service` as users meet it: HTTPS in both directions, clients 30 ms away, and an endpoint that takes 100 ms.
"""

import asyncio
import importlib
import json
import os
import subprocess
import sys
import uuid
from collections.abc import Iterator
from contextlib import closing
from typing import Any

from service_network import Endpoint, Network, Reader, Writer, read_http

sys.path.insert(0, os.path.abspath(f"{__file__}/../../../Tests/Integration"))
support = importlib.import_module("support")
events = importlib.import_module("helpers.service")

PATHS = ("smtp", "http", "key", "template", "links", "report", "service", "https")
SENDER = "shop@example.com"
PARAGRAPH = '<p style="margin:0">Thank you for your order. It leaves our warehouse today.</p>\r\n'
TEMPLATE = "<html><body><p>Hello {{name}}</p>\r\n" + "".join(
    f'{PARAGRAPH * 17}<a href="https://example.com/products/{number}?utm_source=mail">Product {number}</a>\r\n'
    for number in range(20)) + "</body></html>\r\n"


async def post(reader: Reader, writer: Writer, path: str, token: str, value: object, headers: str = "") -> bytes:
    """Repeats the request after a 503, as providers and SDKs do."""
    body = json.dumps(value)
    request = (
        f"POST {path} HTTP/1.1\r\nHost: relay\r\nAuthorization: Bearer {token}\r\n{headers}"
        f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n{body}").encode()
    while True:
        writer.write(request)
        head, response = await read_http(reader)
        if not head.startswith(b"HTTP/1.1 503"):
            support.check(head.startswith(b"HTTP/1.1 2"), f"{path}: {head + response!r}")
            return response
        await asyncio.sleep(0.1)


class Load:
    """Configures the nodes. The caller launches them, and then calls `prepare`."""

    def __init__(self, stage: Any, path: str, node_count: int, sessions: int, lease: str | None = None) -> None:
        self.stage, self.path, self.sessions = stage, path, sessions
        self.sent = self.arrived = 0
        self.stages = PATHS[:PATHS.index(path) + 1]
        self.reports: asyncio.Queue[dict[str, str]] = asyncio.Queue()
        self.network = Network(stage)
        self.loop, self.port = self.network.loop, self.network.listen(self.provide)
        self.endpoint = Endpoint(self.network, tls=path == "https", delay=0.1 if path == "https" else 0)
        self.tls = self.network.client_tls if path == "https" else None
        self.interval = self.next_start = 0.0
        key = f"{stage.directory}/dkim.key"
        subprocess.run(["openssl", "genrsa", "-out", key, "2048"], check=True, capture_output=True)
        self.service = events.Service(
            stage, node_count, lease=lease, feedback="report" in self.stages,
            tracking={"clicks": ["*"]} if "links" in self.stages else False,
            upstream=self, dkim=[{"domain": "example.com", "selector": "bench", "keyFile": key}])
        self.nodes: list[Any] = self.service.nodes
        self.api_ports = [node.api for node in self.nodes]
        self.feedback_ports = self.service.feedback

    def prepare(self) -> None:
        for node in self.nodes:
            node.await_ready(180)
        self.service.prepare()
        if "template" in self.stages:
            html = support.write_file(self.stage, "order.html", TEMPLATE)
            self.service.run("template", "add", "order", "--subject", "Your order, {{name}}", "--html", html)
        if "service" in self.stages:
            self.service.add_webhook("app", self.endpoint.url)
        if self.tls:
            self.switch_to_https()

    def switch_to_https(self) -> None:
        """The fixture prepares the nodes over plain HTTP."""
        for node in self.nodes:
            for section in "api", "feedback":
                node.configuration[section] |= self.network.certificate
            node.write()
            self.service.run("reload", node=node)
        self.api_ports = [self.network.distant(port, 0.03) for port in self.api_ports]
        self.feedback_ports = [self.network.distant(port, 0.03) for port in self.feedback_ports]

    def run(self, count: int, rate: float | None = None) -> None:
        """Returns when the provider has all messages, and the endpoint their accepted and delivered events."""
        self.interval = 1 / rate if rate else 0
        asyncio.run_coroutine_threadsafe(self.send_all(count), self.loop).result(900)
        support.until(lambda: self.arrived >= self.sent, "all messages arrive", 300)
        if "service" in self.stages:
            self.endpoint.await_count(2 * self.sent)

    async def await_turn(self) -> None:
        self.next_start = max(self.next_start + self.interval, self.loop.time())
        await asyncio.sleep(self.next_start - self.loop.time())

    async def send_all(self, count: int) -> None:
        numbers, reports = iter(range(self.sent, self.sent + count)), iter(range(count))
        self.sent += count
        send = self.send_smtp if self.path == "smtp" else self.send_http
        ports = [node.port for node in self.nodes] if self.path == "smtp" else self.api_ports
        # At a low rate, many sessions would each connect for a message or two.
        sessions = min(self.sessions, 6) if self.interval else self.sessions
        async with asyncio.TaskGroup() as tasks:
            for session in range(sessions):
                index = session % len(self.nodes)
                tasks.create_task(send(ports[index], numbers))
                if "report" in self.stages:
                    tasks.create_task(self.report(self.feedback_ports[index], reports))

    async def send_smtp(self, port: int, numbers: Iterator[int]) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)

        async def say(text: str, *codes: bytes) -> None:
            writer.write(text.encode())
            for code in codes:
                while (line := await reader.readline())[3:4] == b"-":
                    pass
                support.check(line.startswith(code), repr(line))

        with closing(writer):
            await say("", b"220")
            await say("EHLO app.example.com\r\n", b"250")
            for number in numbers:
                await self.await_turn()
                to = f"customer{number}@example.net"
                await say(f"MAIL FROM:<{SENDER}>\r\nRCPT TO:<{to}>\r\nDATA\r\n", b"250", b"250", b"354")
                header = f"From: {SENDER}\r\nTo: {to}\r\nSubject: Your order, {number}\r\nContent-Type: text/html\r\n"
                await say(f"{header}MIME-Version: 1.0\r\n\r\n{TEMPLATE}.\r\n", b"250")

    async def send_http(self, port: int, numbers: Iterator[int]) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=self.tls)
        with closing(writer):
            for number in numbers:
                await self.await_turn()
                message: dict[str, object] = {"from": SENDER, "to": f"customer{number}@example.net"}
                headers = f"Idempotency-Key: {uuid.uuid4()}\r\n" if "key" in self.stages else ""
                if "template" in self.stages:
                    message |= {"template": "order", "data": {"name": f"Customer {number}"}}
                else:
                    message |= {"subject": f"Your order, {number}", "html": TEMPLATE}
                await post(reader, writer, "/api/v1/messages", events.KEY, message, headers)

    async def report(self, port: int, turns: Iterator[int]) -> None:
        for _ in turns:
            report = await self.reports.get()
            # Providers post from many hosts, and so seldom reuse a connection.
            reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=self.tls)
            with closing(writer):
                response = await post(reader, writer, "/feedback/up1", "a-secret-for-feedback", report)
            support.equal(json.loads(response)["unmatched"], 0, "unmatched reports")

    async def provide(self, reader: Reader, writer: Writer) -> None:
        writer.write(b"220 up.example.net ESMTP\r\n")
        recipient = ""
        while line := (await reader.readline()).decode():
            reply = {"EHLO": "250-up.example.net\r\n250-8BITMIME\r\n250 PIPELINING", "QUIT": "221 Bye"}.get(line[:4])
            if line.startswith("RCPT"):
                recipient = line.partition("<")[2].partition(">")[0]
            elif line.startswith("DATA"):
                writer.write(b"354 Go ahead\r\n")
                reply = self.accept(await reader.readuntil(b"\r\n.\r\n"), recipient)
            writer.write(f"{reply or '250 Ok'}\r\n".encode())

    def accept(self, content: bytes, recipient: str) -> str:
        support.check(b"DKIM-Signature" in content, "the message is not signed")
        remote_id = os.urandom(11).hex().upper()
        if "links" in self.stages:
            support.equal(content.replace(b"=\r\n", b"").count(b"http://127.0.0.1:"), 20, "tracked links")
        if "report" in self.stages:
            report = {"event": "delivered", "remoteId": remote_id, "recipient": recipient}
            self.loop.call_later(1, self.reports.put_nowait, report)
        self.arrived += 1
        return f"250 Ok: queued as {remote_id}"
