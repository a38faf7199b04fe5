"""The clients of cluster/drill --clients: they send at a steady rate through the balancer, and never retry."""

import http.client
import itertools
import json
import smtplib
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass

USER = "shop"
KEY = "key-of-the-drill-0123456789"
SENDER = "shop@example.com"
TEXT = "One line of a short message.\r\n" * 60
# Seconds that a client waits for each reply.
TIMEOUT = 20
# Sends a second, of each kind of client that connects for each message.
RATE = 5
POOL_SIZE = 3

Address = tuple[str, int]


class Refused(Exception):
    pass


@dataclass(frozen=True)
class Send:
    kind: str
    number: str
    began: float
    seconds: float
    # Empty if the message was accepted.
    error: str


@dataclass(frozen=True)
class Mail:
    """Numbered as `baton send` numbers its mail, so that the drill's books apply."""

    number: str
    recipient: str

    def send_by_smtp(self, client: smtplib.SMTP) -> None:
        header = f"From: {SENDER}\r\nTo: {self.recipient}\r\nMessage-ID: <{self.number}@example.com>\r\n"
        client.sendmail(SENDER, self.recipient, f"{header}X-Baton-Number: {self.number}\r\n\r\n{TEXT}")

    def send_by_http(self, server: Address, key: str = KEY, is_idempotent: bool = False) -> tuple[int, str]:
        """Returns the status and body of the response."""
        body = {"from": SENDER, "to": self.recipient, "subject": self.number, "text": TEXT,
                "headers": {"X-Baton-Number": self.number}}
        headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
        if is_idempotent:
            headers["Idempotency-Key"] = self.number
        with closing(http.client.HTTPConnection(*server, timeout=TIMEOUT)) as connection:
            connection.request("POST", "/api/v1/messages", json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, response.read().decode()


def connect(server: Address) -> smtplib.SMTP:
    return smtplib.SMTP(*server, local_hostname="client.example.com", timeout=TIMEOUT)


class PooledConnection:
    """Stays open between messages. As in common pools, it is replaced if a NOOP before its use fails."""

    def __init__(self, server: Address) -> None:
        self._server = server
        self._client: smtplib.SMTP | None = None
        # How often it was closed without a 421.
        self.cuts = 0

    def send(self, mail: Mail) -> None:
        if not self._client or not self._passes_check(self._client):
            self.close()
            self._client = connect(self._server)
        mail.send_by_smtp(self._client)

    def close(self) -> None:
        if self._client:
            self._client.close()
            self._client = None

    def _passes_check(self, client: smtplib.SMTP) -> bool:
        try:
            return client.noop()[0] == 250
        except OSError:
            self.cuts += 1
            return False


class Clients:
    """As a context, it sends. Leaving the context waits for the last replies."""

    def __init__(self, smtp: Address, api: Address, run: str) -> None:
        self._smtp, self._api, self._run = smtp, api, run
        self._numbers = itertools.count(1)
        self._is_over = threading.Event()
        self._pool = [PooledConnection(smtp) for _ in range(POOL_SIZE)]
        self._sources = [threading.Thread(target=self._connect_for_each_message)]
        self._sources += [threading.Thread(target=self._reuse, args=(connection,)) for connection in self._pool]
        self.sends: list[Send] = []

    def __enter__(self) -> "Clients":
        for source in self._sources:
            source.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over.set()
        for source in self._sources:
            source.join()

    @property
    def cut_connections(self) -> int:
        return sum(connection.cuts for connection in self._pool)

    def _connect_for_each_message(self) -> None:
        kinds: dict[str, Callable[[Mail], None]] = {
            "smtp": lambda mail: self._submit(mail, logs_in=False),
            "login": lambda mail: self._submit(mail, logs_in=True),
            "http": lambda mail: self._post(mail, is_idempotent=False),
            "idempotent": lambda mail: self._post(mail, is_idempotent=True),
        }
        threads = []
        for kind in itertools.cycle(kinds.items()):
            if self._is_over.wait(1 / RATE / len(kinds)):
                break
            threads.append(threading.Thread(target=self._record, args=kind))
            threads[-1].start()
        for thread in threads:
            thread.join()

    def _reuse(self, connection: PooledConnection) -> None:
        with closing(connection):
            while not self._is_over.wait(1):
                self._record("pooled", connection.send)

    def _submit(self, mail: Mail, logs_in: bool) -> None:
        with closing(connect(self._smtp)) as client:
            if logs_in:
                client.ehlo()
                # `login` would try a second mechanism, which is a retry.
                client.user, client.password = USER, KEY
                client.auth("PLAIN", client.auth_plain)
            mail.send_by_smtp(client)
            # The message is accepted, whatever becomes of the connection.
            with suppress(OSError):
                client.putcmd("QUIT")

    def _post(self, mail: Mail, is_idempotent: bool) -> None:
        status, body = mail.send_by_http(self._api, is_idempotent=is_idempotent)
        if status != 202:
            raise Refused(f"{status} {body.strip()}")

    def _record(self, kind: str, send: Callable[[Mail], None]) -> None:
        count = next(self._numbers)
        mail = Mail(f"{self._run}-{count}", f"recipient{count}@example.net")
        began, error = time.time(), ""
        try:
            send(mail)
        except (OSError, http.client.HTTPException, Refused) as failure:
            error = repr(failure)
        self.sends.append(Send(kind, mail.number, began, time.time() - began, error))
