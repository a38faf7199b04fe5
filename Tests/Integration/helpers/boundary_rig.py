"""The fixture of boundaries.py: nodes with every listener, their upstreams, and the bounds on memory and CPU time."""

import gzip
import http.client
import json
import random
import socket
import socketserver
import ssl
import subprocess
import threading
import time
from contextlib import closing, contextmanager, nullcontext, suppress
from pathlib import Path

from helpers.service import Endpoint
from helpers.signed_client import Client, Response
from stage import Failed
from support import BATON, Upstream, certificate, check, free_port, until, write_file
from tiers import IS_MEASURING

KiB, MiB = 1 << 10, 1 << 20
MESSAGE_SIZE = 24 * MiB
SECRET = "a-secret-for-feedback"
TOPIC = "arn:aws:sns:eu-west-1:123456789012:events"
# Seeded anew for each case, so that a case can be repeated alone.
RANDOM = random.Random()


class Rejected(Exception):
    """Baton refused the input permanently, and said why."""

    def __init__(self, reason):
        check(
            0 < len(reason) <= 8 * KiB,
            f"a rejection of {len(reason)} characters is not clear: {reason:.200}",
        )
        super().__init__(reason)


def exchange(connection, method, target, body, headers):
    with closing(connection):
        # A server may respond and close before it has read the whole request.
        with suppress(BrokenPipeError, ConnectionResetError):
            connection.request(method, target, body, headers)
        response = connection.getresponse()
        text = response.read().decode()
    if 400 <= response.status < 500 and response.status != 429:
        raise Rejected(f"{response.status} {text}" if text else "")
    check(response.status < 400, f"{method} {target:.100}: {response.status} {text:.300}")
    return Response(response.status, response.headers, text)


class Application(Client):
    """Sends each body as it is, compressed or in chunks, and raises `Rejected` for a client error."""

    def __init__(self, rig):
        self.rig, self.port = rig, rig.ports["api"]
        # Without bounceMail, the rig's webhook would replace the bounce messages that the cases check.
        key = {"name": "shop", "senders": ["example.com", "signed.example.com"], "ses": True, "bounceMail": "on"}
        added = json.loads(rig.admin("keys", key).text)
        self.key, self.key_id = added["key"], added["accessKeyId"]

    def request(self, method, target, body, headers):
        return self.rig.http("api", method, target, body, headers)

    def post(self, path, body, kind="application/json", headers=None):
        body = body if isinstance(body, bytes) else json.dumps(body, ensure_ascii=RANDOM.random() < 0.3).encode()
        headers = {"Content-Type": kind, **(headers or {})}
        if RANDOM.random() < 0.25:
            self.rig.bytes += len(body)
            body, headers["Content-Encoding"] = gzip.compress(body, 1), "gzip"
        if path == "/" or path.startswith("/v2/"):
            return self.ses("POST", path, body, headers=headers)
        return self.request("POST", path, body, self.credentials(path) | headers)

    def credentials(self, path):
        is_postmark = path.split("/")[1] in ("email", "messages", "message-streams")
        return {"X-Postmark-Server-Token": self.key} if is_postmark else {"Authorization": f"Bearer {self.key}"}


class NoSuchName(socketserver.BaseRequestHandler):
    """Answers every DNS query with NXDOMAIN."""

    def handle(self):
        query, server = self.request
        server.sendto(query[:2] + b"\x81\x83" + query[4:], self.client_address)


def name_server(stage):
    """Returns its address."""
    server = socketserver.UDPServer(("127.0.0.1", 0), NoSuchName)
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    stage.cleanups += [server.server_close, server.shutdown]
    return f"127.0.0.1:{server.server_address[1]}"


def openssl(*words, stdin=b""):
    return subprocess.run(["openssl", *words], input=stdin, capture_output=True, check=True).stdout


class Rig:
    """Mail to NAME.example.net goes to the upstream NAME. Clients use the first node."""

    def __init__(self, stage, count, slowdown):
        self.slowdown, self.patience = slowdown, 60 * slowdown
        self.serial = self.bytes = self.items = 0
        self.replies, self.cost = {}, "not measured"
        self.upstream = Upstream(stage, self.reply, ("PIPELINING", "8BITMIME", "SMTPUTF8", "DSN"))
        seven_bit = Upstream(stage, offers=())
        self.make_keys(stage)
        encrypted = Upstream(stage, tls=self.server_tls)
        seven_bit.mail = encrypted.mail = self.mail = self.upstream.mail
        self.endpoint = Endpoint(stage)
        self.ports = {name: free_port() for name in ("api", "tracking", "feedback", "strict", "tls", "remote")}
        settings = self.settings(stage, seven_bit, encrypted)
        self.nodes = stage.cluster([], count, **settings).nodes if count > 1 else [stage.node([], **settings)]
        self.node = self.nodes[0]
        self.listen(stage)
        for node in self.nodes:
            node.launch()
        for node in self.nodes:
            node.await_ready(self.patience)
        self.until(self.has_link_keys, "the node has the key for links")
        self.application = Application(self)
        self.admin("users", {"name": "app", "senders": ["*"], "password": SECRET, "providerHeaders": True})
        hook = {"name": "all", "url": f"{self.endpoint.url}/all", "allowPrivate": True, "batch": 1000}
        self.admin("webhooks", hook | {"events": ["accepted", "bounced", "complained", "clicked"]})

    def make_keys(self, stage):
        """One certificate serves for TLS and for SNS, so that the node fetches none."""
        self.certificate, self.rsa_key = certificate(stage)
        self.server_tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.server_tls.load_cert_chain(self.certificate, self.rsa_key)
        self.client_tls = ssl.create_default_context(cafile=self.certificate)
        self.client_tls.check_hostname = False
        self.ec_key = write_file(stage, "ec.key", openssl("ecparam", "-name", "prime256v1", "-genkey").decode())
        self.ec_public_key = write_file(stage, "ec.pem", openssl("pkey", "-in", self.ec_key, "-pubout").decode())

    def settings(self, stage, seven_bit, encrypted):
        secret = write_file(stage, "feedback.secret", f"{SECRET}\n")
        upstreams = {
            "main": {},
            "seven": {"address": [f"127.0.0.1:{seven_bit.port}"]},
            "tls": {"address": [f"127.0.0.1:{encrypted.port}"], "tls": "required"},
            "ses": {"feedback": {"type": "ses", "topic": TOPIC, "certificateFile": self.certificate}},
            "sendgrid": {"feedback": {"type": "sendgrid", "publicKeyFile": self.ec_public_key}},
            "verp": {"envelopeSender": "b+{id}@b.example.net"},
            "spare": {},
            **{kind: {"feedback": {"type": kind, "secretFile": secret}} for kind in ("plain", "postmark", "mailgun")},
        }
        common = {"address": [f"127.0.0.1:{self.upstream.port}"], "tls": "off", "maximumRecipients": 50_000}
        aliases = {
            f"team{team}@example.net": [f"firstname.lastname{team}-{n}@main.example.net" for n in range(1000)]
            for team in range(20)
        }
        return {
            "node": {"minimumFree": "1MiB"},
            "smtp": {"maximumMessageSize": f"{MESSAGE_SIZE}B", "maximumRecipients": 50_000, "tarpit": "0s"},
            "upstreams": [common | {"name": name} | changes for name, changes in upstreams.items()],
            "routes": [{"recipientDomain": [f"{name}.example.net"], "upstreams": [name]} for name in upstreams]
            + [{"upstreams": ["main"]}],
            "recipients": {"aliases": aliases},
            "delivery": {"retry": ["1s"]},
            "history": {"subjects": True},
            "dns": {"servers": [name_server(stage)]},
        }

    def listen(self, stage):
        address = {name: f"127.0.0.1:{port}" for name, port in self.ports.items()}
        key = f"{stage.directory}/dkim.key"
        keygen = [BATON, "dkim", "keygen", "--domain", "signed.example.com", "--selector", "s", "--out", key, "--json"]
        self.dkim_record = json.loads(subprocess.check_output(keygen))["text"].encode()
        self.dkim_key = Path(key).read_text()
        for node in self.nodes:
            node.configuration["feedback"] = {
                "listen": f"127.0.0.1:{free_port()}",
                "domain": "b.example.net",
                "secretFile": f"{stage.directory}/feedback.secret",
            }
            node.configuration["dkim"] = [{"domain": "signed.example.com", "selector": "s", "keyFile": key}]
            node.configuration["tracking"] = {
                "listen": f"127.0.0.1:{free_port()}",
                "url": f"http://{address['tracking']}",
            }
        settings = self.node.configuration
        settings["api"] = {}
        settings["admin"] = {"listen": address["remote"], "tokenFile": write_file(stage, "admin.token", f"{SECRET}\n")}
        for name in ("api", "tracking", "feedback"):
            settings[name] = settings[name] | {"listen": address[name]}
        settings["smtp"]["listeners"][0] |= {"authentication": "optional", "authenticationWithoutTls": True}
        settings["smtp"]["listeners"].append({"address": address["strict"], "malformed": "reject"})
        settings["smtp"]["listeners"].append({"address": address["tls"], "tls": "required"})
        settings["smtp"] |= {"certificateFile": self.certificate, "privateKeyFile": self.rsa_key}
        for node in self.nodes:
            node.write()
        self.spool = Path(stage.directory, "spool")
        self.spool.mkdir()
        self.sendmail_settings = write_file(
            stage, "sendmail.conf", f"server 127.0.0.1:{self.node.port}\nspool {self.spool}\ndomain example.com\n"
        )

    def has_link_keys(self):
        with closing(http.client.HTTPConnection("127.0.0.1", self.ports["tracking"])) as connection:
            connection.request("GET", "/healthz")
            return connection.getresponse().status == 200

    def reply(self, _, step, argument):
        """A rejection applies to all recipients of the case. Any other reply is used once, so that a retry succeeds."""
        reply = self.replies.get(step)
        if reply and reply[0] == "5" and len(reply) < 512 * KiB:
            return reply if argument.startswith("r") else None
        return self.replies.pop(step, None)

    def http(self, listener, method, target, body=None, headers=None):
        self.bytes += len(target) + len(body or "")
        self.items += 5
        if listener == "admin":
            connection = http.client.HTTPConnection("node")
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(self.patience)
            connection.sock.connect(f"{self.node.data}/admin.sock")
        else:
            connection = http.client.HTTPConnection("127.0.0.1", self.ports[listener], timeout=self.patience)
        if listener == "feedback":  # After 30 rejections in a minute, an address gets 429 instead of the reason.
            connection.source_address = (f"127.0.1.{self.serial % 250 + 1}", 0)
        # http.client sends an iterator with the chunked transfer coding.
        return exchange(
            connection, method, target, chunks(body) if body and RANDOM.random() < 0.3 else body, headers or {}
        )

    def admin(self, path, body=None):
        content = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        return self.http("admin", "GET" if body is None else "POST", f"/api/v1/{path}", content)

    def check_alive(self):
        for node in self.nodes:
            check(node.process.poll() is None, f"node {node.name} died with status {node.process.returncode}")

    def until(self, condition, what):
        """Polls quickly at first, because most of the hundreds of cases take milliseconds."""
        for pause in (0.001, 0.002, 0.002, 0.005, 0.01):
            if result := condition():
                return result
            time.sleep(pause)
        return until(lambda: self.check_alive() or condition(), what, self.patience)

    def await_empty(self):
        self.until(lambda: self.node.queued() == 0, "the queue is empty")

    def recover(self):
        """After a failure: whether the nodes can serve the next case."""
        try:
            self.replies.clear()
            self.admin("queue/actions", {"verb": "cancel", "all": True, "now": True})
            self.await_readers()
        except (Failed, Rejected, OSError, http.client.HTTPException):
            return False
        return True

    def await_readers(self):
        """Waits until the history and the webhook have caught up, which proves that nothing has stopped them."""
        self.serial += 1
        address = f"last{self.serial}@example.net"
        self.application.post("/api/v1/messages", {"from": "shop@example.com", "to": address, "text": "last"})
        self.until(lambda: any(address.encode() in post.body for post in self.endpoint.posts), "the webhook catches up")
        self.until(lambda: address.encode() in self.node.get(f"/api/v1/mail?to={address}")[1], "the history catches up")
        self.await_empty()
        self.endpoint.posts.clear()

    @contextmanager
    def case(self, memory_per_byte):
        """Forgets the previous case, and afterwards waits for the work that this one has caused."""
        self.serial += 1
        self.bytes = self.items = 0
        self.replies.clear()
        self.mail.clear()
        with self.bounded(memory_per_byte) if IS_MEASURING else nullcontext():
            yield
            self.await_empty()
            if self.items > 2000:
                self.await_readers()

    @contextmanager
    def bounded(self, memory_per_byte):
        """Checks each node's memory and CPU time against the bytes and items (such as recipients) of a case."""
        for node in self.nodes:
            Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")  # Resets VmHWM.
        before = [(node.memory(), node.cpu_seconds()) for node in self.nodes]
        began = time.monotonic()
        yield
        memory = max(node.memory("VmHWM") - start for node, (start, _) in zip(self.nodes, before, strict=True))
        seconds = max(node.cpu_seconds() - start for node, (_, start) in zip(self.nodes, before, strict=True))
        self.cost = (
            f"{self.bytes:,} bytes and {self.items:,} items took {memory // MiB} MiB and {seconds:.2f} s of CPU time"
        )
        most_memory = 64 * MiB + memory_per_byte * self.bytes + 4 * KiB * self.items
        idle_seconds = 0.05 * (time.monotonic() - began)
        most_seconds = idle_seconds + self.slowdown * (1.5 + 0.5 * self.bytes / MiB + 0.001 * self.items)
        check(memory <= most_memory, f"{self.cost}; the bound is {most_memory / MiB:.0f} MiB")
        check(seconds <= most_seconds, f"{self.cost}; the bound is {most_seconds:.2f} s")


def chunks(data):
    """Cuts at random places, with some tiny pieces among the large ones."""
    start = 0
    while start < len(data):
        size = RANDOM.choice((1, 2, 3, RANDOM.randint(1, 4 * KiB), 16 * KiB, 64 * KiB + 1, RANDOM.randint(1, MiB)))
        yield data[start : start + size]
        start += size
