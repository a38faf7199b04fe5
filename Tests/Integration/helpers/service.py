"""Nodes with the sending API, feedback and tracking, and an endpoint that records webhook requests."""

import http.client
import json
import re
import ssl
import threading
from contextlib import closing
from dataclasses import dataclass
from html import unescape
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from helpers.complaints import enable_feedback
from support import Upstream, certificate, check, command, equal, free_port, until

KEY = "a-key-for-the-sending-api"
ANN, BOB, GONE, BUSY = "ann@example.net", "bob@example.net", "gone@example.net", "busy@example.org"
BROWSER = {"User-Agent": "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0"}
HTML = '<html><body><a href="https://example.com/offer?a=1&amp;b=2">Offer</a></body></html>'
REPLIES = {GONE: "550 5.1.1 no such user", BUSY: "450 4.2.1 mailbox busy"}


def request(port, method, path, body=None, headers=None):
    """Returns the response, with its content in `body`."""
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request(method, path, body, headers or {})
        response = connection.getresponse()
        response.body = response.read()
        return response


def links(mail):
    """The paths of the tracking links in a message's HTML body and header, by their kind: o, c or u."""
    parsed = mail.parsed()
    body = parsed.get_body(("html", "plain")).get_content()
    return links_in(f"{unescape(body)} {parsed['List-Unsubscribe']}")


def links_in(text):
    return {kind: path for path, kind in re.findall(r"http://127\.0\.0\.1:\d+(/([ocu])/[\w-]+)", text)}


class Service:
    """One node or a cluster, with the API key `shop`."""

    def __init__(self, stage, count=1, feedback=False, tracking=None, upstream=None, lease=None, **settings):
        self.upstream = upstream or Upstream(stage, lambda _, step, to: REPLIES.get(to) if step == "RCPT" else None)
        ports = [self.upstream.port]
        self.nodes = (
            stage.cluster(ports, count, lease, **settings).nodes if count > 1 else [stage.node(ports, **settings)])
        self.node = self.nodes[0]
        self.feedback = enable_feedback(stage, self.nodes) if feedback else None
        for node in self.nodes:
            node.api, node.tracking = free_port(), free_port()
        for node in self.nodes:
            node.configuration["api"] = {"listen": f"127.0.0.1:{node.api}"}
            if tracking is not False:
                url = f"http://127.0.0.1:{self.nodes[-1].tracking}"
                listener = {"listen": f"127.0.0.1:{node.tracking}", "url": url}
                node.configuration["tracking"] = listener | (tracking or {})
            node.write()

    def start(self):
        for node in self.nodes:
            node.launch()
        for node in self.nodes:
            node.await_ready()
        # With one copy, a node is ready before it has met the majority that a new key needs.
        if len(self.nodes) > 1 and self.node.configuration["cluster"]["replicas"] == 1:
            for node in self.nodes:
                until(lambda node=node: node.log().count(" peer-up ") >= len(self.nodes) - 1, "the nodes have met")
        return self.prepare()

    def prepare(self):
        self.run("key", "add", "shop", "--sender", "example.com", "--take-over", stdin=KEY)
        for node in self.nodes:
            until(lambda node=node: self.call("GET", "/api/v1/events", node=node).status == 200, "the key works", 60)
            if "tracking" in node.configuration:
                self.await_links(node)
        return self

    @staticmethod
    def await_links(node):
        until(lambda: request(node.tracking, "GET", "/healthz").status == 200, f"{node.name} has the link keys", 60)

    def run(self, *words, stdin="", node=None):
        done = command(node or self.node, *words, stdin=stdin)
        check(done.returncode == 0, f"{' '.join(words)}: {done.stdout}{done.stderr}")
        return done.stdout

    def json(self, *words, node=None):
        return json.loads(self.run(*words, "--json", node=node))

    def call(self, method, path, body=None, node=None, headers=None):
        """Sends a string as a form and anything else as JSON."""
        kind = "x-www-form-urlencoded" if isinstance(body, str) else "json"
        text = body if body is None or isinstance(body, str) else json.dumps(body)
        headers = {"Authorization": f"Bearer {KEY}", "Content-Type": f"application/{kind}", **(headers or {})}
        return request((node or self.node).api, method, path, text, headers)

    def send(self, subject, to=ANN, node=None, **fields):
        """Returns the response's JSON."""
        message = {"from": "shop@example.com", "to": to, "subject": subject, "html": HTML, **fields}
        response = self.call("POST", "/api/v1/messages", message, node)
        equal(response.status, 202, response.body)
        return json.loads(response.body)

    def copies(self, subject, count=1):
        """Waits for this many messages, and returns them by their first recipient."""

        def arrived():
            found = [mail for mail in self.upstream.mail if mail.sender and mail.parsed()["Subject"] == subject]
            return found if len(found) >= count else None

        return {mail.recipients[0]: mail for mail in until(arrived, f"{count} copies of {subject} arrive", 60)}

    def visit(self, path, method="GET", body=None, node=None, headers=BROWSER):
        return request((node or self.node).tracking, method, path, body, headers)

    def feed(self, node=None):
        """Without the repeats that a failover may cause."""
        events, after = [], ""
        while True:
            page = json.loads(self.call("GET", f"/api/v1/events?limit=1000&after={after}", node=node).body)
            if not page["events"]:
                return list({event["data"]["eventId"]: event for event in events}.values())
            events, after = events + page["events"], page["next"]

    def await_events(self, kind, count=1, node=None):
        """Returns the data of the feed's events of one kind."""

        def found():
            events = [event["data"] for event in self.feed(node) if event["type"] == f"email.{kind}"]
            return events if len(events) >= count else None

        return until(found, f"{count} events of the type {kind} are in the feed", 60)

    def add_webhook(self, name, url, *options):
        return self.run("webhook", "add", name, "--url", url, "--allow-private", *options).strip()


@dataclass
class Post:
    path: str
    headers: dict
    body: bytes
    status: int = 0

    def events(self):
        """In the standard format."""
        payload = json.loads(self.body)
        return payload["data"] if payload["type"] == "email.batch" else [payload]


class Endpoint(ThreadingHTTPServer):
    """Answers each POST with the status that `respond(post)` returns, and each GET with `page`."""

    page = b""
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, stage, respond=lambda _: 200, tls=False, port=None, host="127.0.0.1", subject="localhost"):
        self.respond, self.posts, port = respond, [], port or free_port()
        self.url = f"http://{host}:{port}"
        super().__init__((host, port), EndpointHandler)
        if tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*certificate(stage, subject))
            self.socket, self.url = context.wrap_socket(self.socket, server_side=True), f"https://localhost:{port}"
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        stage.cleanups += [self.server_close, self.shutdown]

    def events(self, path=None):
        """The accepted events, in the standard format."""
        posts = [post for post in list(self.posts) if post.status == 200 and path in (None, post.path)]
        return [event for post in posts for event in post.events()]

    def handle_error(self, request, client_address):
        """Nodes are killed in the middle of requests."""


class EndpointHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/html; charset=utf-8")
        self.send_header("Content-Length", str(len(self.server.page)))
        self.end_headers()
        self.wfile.write(self.server.page)

    def do_POST(self):
        length = int(self.headers["Content-Length"])
        post = Post(self.path, dict(self.headers), self.rfile.read(length))
        if len(post.body) < length:
            raise ConnectionAbortedError
        post.status = self.server.respond(post)
        self.server.posts.append(post)
        self.send_response(post.status)
        self.send_header("Content-Length", "0")
        self.send_header("Location", "/elsewhere")
        self.end_headers()

    def log_message(self, *_):
        """The tests read `posts` instead."""


def notices(endpoint, name):
    posts = [json.loads(post.body) for post in list(endpoint.posts) if post.path == "/" and post.status == 200]
    alerts = [alert for post in posts for alert in post["alerts"]]
    return [f"{alert.get('subject')} {alert['status']}" for alert in alerts if alert["name"] == name]


def fails(service, text, *words, stdin=""):
    done = command(service.node, *words, stdin=stdin)
    check(done.returncode in (1, 2) and text in done.stderr, f"{words}: {done.returncode} {done.stdout}{done.stderr}")


def restore(stage, service, wipe):
    """Replaces the whole cluster by its backup."""
    until(lambda: command(service.node, "backup", f"{stage.directory}/backup").returncode == 0, "the backup", 60)
    for node in service.nodes:
        node.kill()
        wipe(node)
    for node in service.nodes:
        node.launch()
    until(lambda: command(service.node, "restore", f"{stage.directory}/backup").returncode == 0, "the restore", 90)
