"""Applications, a provider and a webhook endpoint, which send one signed 30 kB message along three paths."""

import asyncio
import importlib
import json
import os
import subprocess
import sys
import threading
import uuid
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing
from typing import Any

sys.path.insert(0, os.path.abspath(f"{__file__}/../../../Tests/Integration"))
support = importlib.import_module("support")
events = importlib.import_module("event_support")

PATHS = ("smtp", "http", "service")
SENDER = "shop@example.com"
PARAGRAPH = '<p style="margin:0">Thank you for your order. It leaves our warehouse today.</p>\r\n'
TEMPLATE = "<html><body><p>Hello {{name}}</p>\r\n" + "".join(
    f'{PARAGRAPH * 17}<a href="https://example.com/products/{number}?utm_source=mail">Product {number}</a>\r\n'
    for number in range(20)) + "</body></html>\r\n"

Reader = asyncio.StreamReader
Writer = asyncio.StreamWriter


async def read_http(reader: Reader) -> tuple[bytes, bytes]:
    head = await reader.readuntil(b"\r\n\r\n")
    return head, await reader.readexactly(int(head.lower().partition(b"content-length:")[2].split()[0]))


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

    def __init__(self, stage: Any, path: str, node_count: int, sessions: int) -> None:
        self.stage, self.path, self.sessions = stage, path, sessions
        self.sent = self.arrived = self.posted = 0
        self.reports: asyncio.Queue[dict[str, str]] = asyncio.Queue()
        self.loop = asyncio.new_event_loop()
        self.port, self.webhook_port = self.listen(self.provide), self.listen(self.receive_events)
        threading.Thread(target=self.loop.run_forever, daemon=True).start()
        key = f"{stage.directory}/dkim.key"
        subprocess.run(["openssl", "genrsa", "-out", key, "2048"], check=True, capture_output=True)
        self.service = events.Service(
            stage, node_count, feedback=path == "service", tracking={"clicks": ["*"]} if path == "service" else False,
            upstream=self, dkim=[{"domain": "example.com", "selector": "bench", "keyFile": key}])
        self.nodes: list[Any] = self.service.nodes

    def prepare(self) -> None:
        for node in self.nodes:
            node.await_ready(180)
        self.service.prepare()
        if self.path == "service":
            html = support.write_file(self.stage, "order.html", TEMPLATE)
            self.service.run("template", "add", "order", "--subject", "Your order, {{name}}", "--html", html)
            self.service.add_webhook("app", f"http://127.0.0.1:{self.webhook_port}")

    def run(self, count: int) -> None:
        """Returns when the provider has all messages, and the endpoint their accepted and delivered events."""
        asyncio.run_coroutine_threadsafe(self.send_all(count), self.loop).result(900)
        support.until(lambda: self.arrived >= self.sent, "all messages arrive", 300)
        support.until(lambda: self.path != "service" or self.posted >= 2 * self.sent, "all events arrive", 300)

    async def send_all(self, count: int) -> None:
        numbers, reports = iter(range(self.sent, self.sent + count)), iter(range(count))
        self.sent += count
        send = self.send_smtp if self.path == "smtp" else self.send_http
        async with asyncio.TaskGroup() as tasks:
            for session in range(self.sessions):
                index = session % len(self.nodes)
                tasks.create_task(send(self.nodes[index], numbers))
                if self.path == "service":
                    tasks.create_task(self.report(self.service.feedback[index], reports))

    async def send_smtp(self, node: Any, numbers: Iterator[int]) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", node.port)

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
                to = f"customer{number}@example.net"
                await say(f"MAIL FROM:<{SENDER}>\r\nRCPT TO:<{to}>\r\nDATA\r\n", b"250", b"250", b"354")
                header = f"From: {SENDER}\r\nTo: {to}\r\nSubject: Your order, {number}\r\nContent-Type: text/html\r\n"
                await say(f"{header}MIME-Version: 1.0\r\n\r\n{TEMPLATE}.\r\n", b"250")

    async def send_http(self, node: Any, numbers: Iterator[int]) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", node.api)
        with closing(writer):
            for number in numbers:
                message: dict[str, object] = {"from": SENDER, "to": f"customer{number}@example.net"}
                headers = ""
                if self.path == "service":
                    message |= {"template": "order", "data": {"name": f"Customer {number}"}}
                    headers = f"Idempotency-Key: {uuid.uuid4()}\r\n"
                else:
                    message |= {"subject": f"Your order, {number}", "html": TEMPLATE}
                await post(reader, writer, "/api/v1/messages", events.KEY, message, headers)

    async def report(self, port: int, turns: Iterator[int]) -> None:
        for _ in turns:
            report = await self.reports.get()
            # Providers post from many hosts, and so seldom reuse a connection.
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            with closing(writer):
                response = await post(reader, writer, "/feedback/up1", "a-secret-for-feedback", report)
            support.equal(json.loads(response)["unmatched"], 0, "unmatched reports")

    def listen(self, handle: Callable[[Reader, Writer], Awaitable[None]]) -> int:
        async def serve(reader: Reader, writer: Writer) -> None:
            with closing(writer):
                try:
                    await handle(reader, writer)
                except (asyncio.IncompleteReadError, ConnectionError):
                    return  # Nodes close idle connections, and are killed at the end.

        port: int = support.free_port()
        self.loop.run_until_complete(asyncio.start_server(serve, "127.0.0.1", port, limit=1 << 20))
        return port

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
        if self.path == "service":
            support.equal(content.replace(b"=\r\n", b"").count(b"http://127.0.0.1:"), 20, "tracked links")
            report = {"event": "delivered", "remoteId": remote_id, "recipient": recipient}
            self.loop.call_later(1, self.reports.put_nowait, report)
        self.arrived += 1
        return f"250 Ok: queued as {remote_id}"

    async def receive_events(self, reader: Reader, writer: Writer) -> None:
        while True:
            await read_http(reader)
            self.posted += 1
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
