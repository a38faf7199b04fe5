"""The fixture of dashboard.py: three nodes with some mail, and a browser on the dashboard of node a."""

import base64
import json
import os
from pathlib import Path

from helpers.browser import Browser
from helpers.service import request
from nameserver import NameServer
from support import Upstream, check, command, equal, free_port, settle, submit, until, write_file

MARKUP = "<img src=x onerror=alert(1)>"
FORMULA = '=HYPERLINK("x";"y")'
ANN, GONE, BUSY, QUOTED = "ann@example.net", "gone@example.net", "busy@example.org", f'"{MARKUP}"@example.net'
REPLIES = {GONE: f"550 5.1.1 no such user {MARKUP}", BUSY: f"450 4.2.1 mailbox busy {MARKUP}"}
BLOCK = f"550 5.7.1 Unsolicited mail from your IP address, it was blocked {MARKUP}"
ROLES = {"rita": "read", "olga": "operate", "admin": "administer"}
TOKENS = {name: f"the-token-of-{name}-0123456789abcdefghij" for name in ROLES}

# Returns what is wrong with the visible page. Words longer than a message ID may break.
DEFECTS = """
const found = [];
const visible = selector => [...document.querySelectorAll(selector)].filter(e => e.checkVisibility());
for (const e of visible("html, section, dialog, .table, td, dd, .figures div")) {
  if (e.scrollWidth > e.clientWidth + 1) found.push(`overflow of ${e.tagName}: ${e.innerText.slice(0, 60)}`);
}
const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT), range = new Range();
while (walker.nextNode()) {
  const node = walker.currentNode;
  if (node.parentElement.closest(".copyable, .source")) continue;
  for (const word of node.data.matchAll(/\\b[a-z0-9]{2,26}\\b/gi)) {
    range.setStart(node, word.index);
    range.setEnd(node, word.index + word[0].length);
    if (new Set([...range.getClientRects()].map(box => box.top)).size > 1) found.push(`broken word: ${word[0]}`);
  }
}
for (const e of visible("input, select, textarea, button, a")) {
  const label = e.ariaLabel || e.labels?.[0]?.textContent || e.matches("button, a") && e.textContent;
  if (!label) found.push(`no label: ${e.outerHTML}`);
}
for (const e of document.images) found.push(`markup from untrusted text: ${e.outerHTML}`);
const text = visible("aside, header, main, dialog").map(e => e.textContent).join(" ");
return [...found, ...text.match(/\\b(undefined|null|NaN|Infinity)\\b|\\[object/g) ?? []];
"""


def first_upstream(_, step, to):
    return REPLIES.get(to, "451 4.2.1 mailbox busy" if to.startswith("slow") else None) if step == "RCPT" else None


def second_upstream(session, step, to):
    return BLOCK if step == "RCPT" and to.endswith("@gmail.com") else first_upstream(session, step, to)


class Dashboard(Browser):
    def __init__(self, stage):
        super().__init__(stage)
        self.stage, self.dns = stage, NameServer(stage, {"example.com": ""})
        self.upstreams = [Upstream(stage, first_upstream), Upstream(stage, second_upstream)]
        upstreams = [upstream.port for upstream in self.upstreams]
        resolver = {"servers": [f"127.0.0.1:{self.dns.port}"]}
        self.cluster = stage.cluster(upstreams, history={"subjects": True}, dns=resolver)
        self.node, self.port = self.cluster.nodes[0], free_port()
        self.api_port = free_port()
        self.node.configuration["api"] = {"listen": f"127.0.0.1:{self.api_port}"}
        files = {name: write_file(stage, name, token) for name, token in TOKENS.items()}
        users = [{"name": name, "role": ROLES[name], "tokenFile": files[name]} for name in ("rita", "olga")]
        for node in self.cluster.nodes:
            listen = f"127.0.0.1:{self.port if node is self.node else free_port()}"
            node.configuration["admin"] = {"listen": listen, "tokenFile": files["admin"], "users": users}
            node.configuration["tracking"] = {"listen": f"127.0.0.1:{free_port()}", "url": "https://t.example.com"}
            node.write()
        self.url, self.user = f"http://127.0.0.1:{self.port}/", None
        self.cluster.start()
        self.send(ANN, "Invoice")
        self.send(GONE, FORMULA, sender="")
        self.send(BUSY, "Reminder")
        self.send(QUOTED, MARKUP)
        states = ["delivered", "deferred", "bounced", "delivered"]
        until(lambda: [row["state"] for row in self.api("mail")["mail"]] == states, "the history is complete")
        settle(*self.cluster.nodes)
        self.ids = {row["recipient"]: row["id"] for row in self.api("mail")["mail"]}

    def send(self, recipient, subject="Hello", sender="app@example.com", node=None):
        content = f"From: app@example.com\r\nSubject: {subject}\r\n\r\n{os.urandom(8).hex()}\r\n"
        submit(node or self.node, content.encode(), sender, [recipient])

    def queue(self, content, recipient):
        """Schedules a message on another node than the dashboard's, and returns its id."""
        submit(self.cluster.nodes[1], content, to=[recipient], options=["HOLDFOR=86400"])
        return until(lambda: self.api(f"queue?to={recipient}")["messages"], "the message is listed")[0]["id"]

    def call(self, path, body=None, user="admin"):
        headers = {"Authorization": f"Bearer {TOKENS[user]}"}
        return request(self.port, "POST" if body else "GET", f"/api/v1/{path}", body and json.dumps(body), headers)

    def api(self, path):
        response = self.call(path)
        equal(response.status, 200, f"GET {path} ({response.body!r})")
        return json.loads(response.body)

    def run(self, *words):
        done = command(self.node, *words)
        equal(done.returncode, 0, f"{words}: {done.stderr}")

    def open(self, fragment, user="olga"):
        """Opens a page as a user who has signed in before."""
        if not user or user != self.user:
            self.get(f"{self.url}healthz")
            self.execute_script("sessionStorage.setItem('token', arguments[0])", TOKENS.get(user, ""))
            self.get_log("browser")
            self.get(f"{self.url}#{fragment}")
            self.user = user
        else:
            self.execute_async_script(
                "const [hash, done] = arguments; history.replaceState(null, '', '#previous');"
                "addEventListener('hashchange', () => done(), {once: true}); location.hash = hash", fragment)
        self.await_loaded()

    def await_loaded(self):
        script = "return document.querySelector('h1') && !document.querySelector('[aria-busy=true]')"
        until(lambda: self.execute_script(script), f"{self.current_url} is loaded")

    def column(self, table, title):
        return self.texts(f'#{table} td[data-label="{title}"]')

    def values(self, selector):
        """The terms and values of a description list."""
        pairs = self.texts(f"{selector} :is(dt, dd)")
        return dict(zip(pairs[::2], pairs[1::2], strict=True))

    def act(self, label, **fields):
        """Clicks an action's button, fills in the dialog and confirms it."""
        self.click(".action", label)
        self.confirm(**fields)

    def confirm(self, **fields):
        for name, value in fields.items():
            self.type(f"dialog [name={name}]", value)
        self.click("#confirm")

    def preview(self, expression):
        """Evaluates an expression in which `mail` is the preview's document."""
        until(lambda: self.execute_script("return frames[0]?.document.body?.innerText.trim()"), "the preview is filled")
        return self.execute_script(f"const mail = frames[0].document; return {expression}")

    def inspect_layouts(self, name, failed_requests=()):
        try:
            for layout, width, scheme in ("light", 1280, "light"), ("dark", 1280, "dark"), ("phone", 360, "light"):
                self.emulate(width, scheme)
                self.inspect(f"{layout}-{name}", failed_requests)
        finally:
            self.emulate()

    def inspect(self, name, failed_requests=()):
        """Checks the layout, the labels and the console, where only these failures of requests are expected."""
        defects = self.execute_script(DEFECTS)
        if directory := os.environ.get("BATON_SCREENSHOTS"):
            self.execute_script("scrollTo(0, 0)")
            width, height = self.execute_script("return [innerWidth, document.documentElement.scrollHeight]")
            clip = {"x": 0, "y": 0, "width": width, "height": height, "scale": 1}
            image = self.devtools("Page.captureScreenshot", captureBeyondViewport=True, clip=clip)["data"]
            Path(directory, f"{name}.png").write_bytes(base64.b64decode(image))
        equal(defects, [], name)
        errors = [entry["message"] for entry in self.get_log("browser") if entry["level"] == "SEVERE"]
        unexpected = [error for error in errors if not any(str(failure) in error for failure in failed_requests)]
        check(not unexpected, f"{name}: console errors: {unexpected}")
