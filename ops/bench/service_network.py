"""Servers on loopback for the service benchmark: HTTPS, distance, and a webhook endpoint."""

import asyncio
import importlib
import json
import os
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Awaitable, Callable
from contextlib import closing
from pathlib import Path
from typing import Any

sys.path.insert(0, os.path.abspath(f"{__file__}/../../../Tests/Integration"))
support = importlib.import_module("support")

Reader = asyncio.StreamReader
Writer = asyncio.StreamWriter


async def read_http(reader: Reader) -> tuple[bytes, bytes]:
    head = await reader.readuntil(b"\r\n\r\n")
    return head, await reader.readexactly(int(head.lower().partition(b"content-length:")[2].split()[0]))


class Network:
    """An event loop on its own thread, and a P-256 certificate. Nodes that start later trust it beside the system's."""

    def __init__(self, stage: Any) -> None:
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()
        pem, key = f"{stage.directory}/https.pem", f"{stage.directory}/https.key"
        subprocess.run(
            ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
             "-subj", "/CN=bench", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", pem],
            check=True, capture_output=True)
        self.certificate = {"certificateFile": pem, "privateKeyFile": key}
        self.client_tls = ssl.create_default_context(cafile=pem)
        self.server_tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.server_tls.load_cert_chain(pem, key)
        bundle = Path(ssl.get_default_verify_paths().openssl_cafile).read_text() + Path(pem).read_text()
        os.environ["SSL_CERT_FILE"] = support.write_file(stage, "authorities.pem", bundle)

    def listen(self, handle: Callable[[Reader, Writer], Awaitable[None]], tls: bool = False) -> int:
        async def serve(reader: Reader, writer: Writer) -> None:
            with closing(writer):
                try:
                    await handle(reader, writer)
                except (asyncio.IncompleteReadError, ConnectionError):
                    return  # Nodes close idle connections, and are killed at the end.

        port: int = support.free_port()
        start = asyncio.start_server(serve, "127.0.0.1", port, limit=1 << 20, ssl=self.server_tls if tls else None)
        asyncio.run_coroutine_threadsafe(start, self.loop).result()
        return port

    def distant(self, port: int, round_trip: float) -> int:
        """Returns the port of a proxy that adds this many seconds to each round trip."""

        async def forward(reader: Reader, writer: Writer) -> None:
            try:
                while data := await reader.read(1 << 16):
                    self.loop.call_later(round_trip / 2, writer.write, data)
            finally:
                await asyncio.sleep(round_trip / 2)
                writer.close()

        async def relay(reader: Reader, writer: Writer) -> None:
            far_reader, far_writer = await asyncio.open_connection("127.0.0.1", port)
            await asyncio.gather(forward(reader, far_writer), forward(far_reader, writer))

        return self.listen(relay)


class Endpoint:
    """Responds to each unbatched event after `delay` seconds, or after those in `delays` for its recipient."""

    def __init__(self, network: Network, tls: bool = True, delay: float = 0, closes: bool = False) -> None:
        self.delay, self.closes = delay, closes
        self.delays: dict[str, float] = {}
        # When each event first arrived, by its recipient and type.
        self.arrivals: dict[tuple[str, str], float] = {}
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{network.listen(self.receive, tls)}"

    async def receive(self, reader: Reader, writer: Writer) -> None:
        while True:
            event = json.loads((await read_http(reader))[1])
            recipient = event["data"]["recipient"]
            self.arrivals.setdefault((recipient, event["type"]), time.monotonic())
            await asyncio.sleep(self.delays.get(recipient, self.delay))
            writer.write(b"HTTP/1.1 204 No Content\r\n" + b"Connection: close\r\n" * self.closes + b"\r\n")
            if self.closes:
                return

    def await_count(self, count: int) -> None:
        support.until(lambda: len(self.arrivals) >= count, f"{count} events arrive", 600)
