"""Three nodes with mail in every state, rules, bans, suppressions, a death and a drain: what they then answer, count and log.

`Tests/Integration/interface.py` makes its list of it.
"""

from __future__ import annotations

import http.client
import json
import os
import runpy
import signal
import smtplib
import ssl
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import stage as stages
from interface_features import Features
from stage import Failed, Stage, check, free_port, until
from support import failing_name_server, settle

TOKEN, SECRET, PASSWORD = "correct-horse", "the secret of the test upstream", "battery staple"

# A recipient's domain says what becomes of the message; each has an upstream of its own.
FATES = {
    "good.example": ["--keep", "{kept}"],
    "later.example": ["--reply", "rcpt=450 4.2.1 later"],
    "bad.example": ["--reply", "rcpt=550 5.1.1 no such user"],
    "lost.example": ["--reply", "dot=lose"],
    "closed.example": None,
}

GOSSIP = {"health/up5", "limits/demand", "limits/grants", "reputation/up1", "webhooks"}

# Placeholders: {waiting}, {sent}, {lost} are ids, {directory} is the stage's.
QUESTIONS = [
    "status", "nodes", "leases", "journals", "events --limit 1000", "check", "doctor", "wait --for ready --timeout 30s", "bans",
    "queue list", "queue show {waiting}", "queue summary --by to", "trace {sent}", "trace {lost}", "trace {sent} --dialogue",
    "upstreams", "upstreams list", "upstreams show up1", "upstreams show up1 --at google", "upstreams explain --to x@good.example",
    "suppressions list", "suppressions list never@good.example", "suppressions export", "queue suspend --list",
    "drain b --check", "queue export {directory}/exported --all", "domain check good.example --dns 127.0.0.1:{dns}",
    "config check {directory}/a.json5", "version", "explain node-down", "dkim keygen --domain good.example --selector s --out {directory}/d.key",
    "classify {directory}/replies.tsv",
]
ORDERS = [
    "queue retry --to later.example --yes", "queue hold {waiting} --yes", "queue release {waiting} --yes",
    "queue hold --to-domain later.example --reason x --yes", "queue release --to-domain later.example --yes",
    "queue redirect {waiting} --upstream up1 --yes", "queue bounce --to two@closed.example --yes",
    "queue cancel --to three@closed.example --yes", "queue suspend --from one@bad.example --reason x --yes",
    "queue resume --from one@bad.example", "suppressions add a@never.example", "suppressions remove a@never.example",
    "suppressions import {directory}/list.csv --yes", "upstreams disable up5", "upstreams enable up5", "upstreams reset up1",
    "upstreams reset --all", "bans lift --all", "drain b --no-wait", "resume b", "cluster finalize 1 --yes",
]

GETS = [
    "/healthz", "/readyz", "/metrics", "/", "/api/v1/time", "/api/v1/status", "/api/v1/status?scope=local", "/api/v1/nodes",
    "/api/v1/nodes/b/drain", "/api/v1/leases", "/api/v1/journals", "/api/v1/upstreams", "/api/v1/upstreams/up1",
    "/api/v1/upstreams/explain?to=x@good.example&from=a@b.example&user=ann&client=127.0.0.1&size=1000&header=X-A:%20b",
    "/api/v1/upstreams/up1/trust", "/api/v1/upstreams/up1/trust?at=google", "/api/v1/events?limit=5", "/api/v1/events?after=",
    "/api/v1/rules", "/api/v1/bans", "/api/v1/suppressions", "/api/v1/suppressions/never@good.example", "/api/v1/sending?domain=good.example",
    "/api/v1/examination", "/api/v1/trace/{sent}", "/api/v1/trace/{sent}/dialogue", "/api/v1/queue",
    "/api/v1/queue?to=closed&from=a&upstream=up5&state=waiting&olderThan=0s&limit=5",
    "/api/v1/queue?user=ann&messageId=x&uncertain=1", "/api/v1/queue/summary?by=to", "/api/v1/queue/{waiting}",
    "/api/v1/queue/{waiting}/raw",
]
ACT: dict[str, Any] = {"by": "me", "reason": "why"}
RULE = {"mail": "from", "value": "two@bad.example", "action": "reject"}
POSTS: list[tuple[str, Any]] = [
    ("/api/v1/queue/actions", {**ACT, "verb": "hold", "ids": ["{waiting}"]}),
    ("/api/v1/queue/actions", {**ACT, "verb": "release", "filter": {"to": "closed.example", "state": "held"}}),
    ("/api/v1/queue/actions", {**ACT, "verb": "retry", "all": True, "dryRun": True}),
    ("/api/v1/queue/actions", {**ACT, "verb": "redirect", "ids": ["{waiting}"], "upstream": "up5"}),
    ("/api/v1/rules", {**ACT, **RULE, "until": "1h"}), ("/api/v1/rules/remove", {**ACT, **RULE}),
    ("/api/v1/suppressions", {**ACT, "suppressions": [{"address": "c@never.example", "reason": "x", "until": "1d"}]}),
    ("/api/v1/suppressions/remove", {**ACT, "suppressions": [{"address": "c@never.example"}]}),
    ("/api/v1/bans/lift", {"by": "me", "addresses": ["127.0.0.9"]}),
    ("/api/v1/upstreams/up5/disable", ACT), ("/api/v1/upstreams/up5/enable", ACT),
    ("/api/v1/upstreams/up1/reset", None), ("/api/v1/upstreams/reset", None), ("/api/v1/nodes/b/drain", ACT),
    ("/api/v1/nodes/b/resume", ACT), ("/api/v1/cluster/finalize", {"version": 4}),
]

# History, the audit log, API keys and the sending API, which the first release lacks.
HISTORY_COMMANDS = [
    "key add crm --sender example.com --ses --messages-per-hour 9 --recipients-per-hour 9", "key list", "key remove crm",
    "queue restore --to three@closed.example --yes", "queue cancel --to three@closed.example --now --yes",
    "find --since 1d", "report --by provider --compare", "report --by cause", "audit", "erase user@good.example --yes",
    "reload", "upgrade --check",
]
HISTORY_GETS = [
    "/api/v1/me", "/api/v1/keys", "/api/v1/history", "/api/v1/salvage", "/api/v1/mail", "/api/v1/mail?id={sent}",
    "/api/v1/mail?to=@bad.example&from=a@example.com&upstream=up3&state=bounced&reply=user&since=1d&limit=5",
    "/api/v1/mail?messageId=x&user=ann&complained=1&late=1h&until=1d", "/api/v1/report?by=upstream&since=1d&compare=1",
    "/api/v1/report?by=day&provider=google&upstream=up1&user=ann", "/api/v1/audit?since=1d&by=me&text=queue&limit=5",
]
HISTORY_POSTS: list[tuple[str, Any]] = [
    ("/api/v1/keys", {"by": "me", "name": "crm", "senders": ["*"], "ses": True}), ("/api/v1/keys/remove", {"name": "crm"}),
    ("/api/v1/mail/erase", {**ACT, "address": "one@bad.example"}), ("/api/v1/reload", None),
    ("/api/v1/queue/import", {"id": "01JD9Q4X7M2T00000000000000", "sender": "a@example.com", "recipients": ["x@good.example"],
                              "content": "U3ViamVjdDogeA0KDQp4DQo=", "hold": "why"}),
]
# One SDK request for each provider route, from Tests/MailAPITests/Samples.
SDK_REQUESTS = [
    "sendgrid.python", "mailgun.python", "mailgun-mime.python", "postmark.python", "postmark-batch.python", "resend.python",
    "resend-batch.python", "ses-v1-simple.boto3", "ses-v1-raw.boto3", "ses-v2-simple.boto3", "ses-v2-bulk.boto3",
]


class Scenario:
    def __init__(self, stage: Any, commands: str) -> None:
        self.stage, self.commands = stage, commands
        self.kept = f"{stage.directory}/kept"
        os.mkdir(self.kept)
        sinks = [options and stage.sink(*(word.format(kept=self.kept) for word in options)) for options in FATES.values()]
        self.sink = sinks[0]
        ports = [sink.port if sink else free_port() for sink in sinks]
        self.closed = ports[list(FATES).index("closed.example")]
        self.feedback, self.api, self.tracking, dns = free_port(), free_port(), free_port(), failing_name_server(stage)
        certificate, key = f"{stage.directory}/tls.pem", f"{stage.directory}/tls.key"
        subprocess.run(
            ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "9",
             "-keyout", key, "-out", certificate, "-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"],
            check=True, capture_output=True)
        os.chmod(key, 0o600)
        user = subprocess.run([stages.BATON, "user", "hash", "ann", "--sender", "example.com"], input=PASSWORD + "\n",
                              capture_output=True, text=True, check=True).stdout
        self.cluster = stage.cluster(
            ports, routes=[{"recipientDomain": [domain], "upstreams": [f"up{number + 1}"]}
                           for number, domain in enumerate(FATES)] + [{"upstreams": ["up1"]}],
            smtp={"certificateFile": certificate, "privateKeyFile": key, "usersFile": self.secret("users.json5", "{" + user + "}")},
            delivery={"retry": ["1s", "5s", "1h"]})
        token, secret = self.secret("token", TOKEN), self.secret("feedback", SECRET)
        self.admin: dict[str, int] = {}
        for node in self.cluster.nodes:
            self.admin[node.name] = free_port()
            changes = node.configuration
            changes["admin"] = {"listen": f"127.0.0.1:{self.admin[node.name]}", "tokenFile": token}
            changes["smtp"]["listeners"][0].update(tls="optional", authentication="optional", authenticationWithoutTls=True)
            changes["upstreams"][0].update(
                feedback={"type": "plain", "secretFile": secret}, rate=["100000/h"], price="1/1000", budget={"day": 1000000},
                perProvider={"*": {"rate": "90000/h"}})
            changes["log"] = {"format": "json" if node.name == "b" else "text"}
            changes["feedback"] = {"listen": f"127.0.0.1:{self.feedback if node.name == 'a' else free_port()}"}
            if node.name == "a":
                changes["api"] = {"listen": f"127.0.0.1:{self.api}"}
            listen = f"127.0.0.1:{self.tracking if node.name == 'a' else free_port()}"
            changes["tracking"] = {"listen": listen, "url": f"http://127.0.0.1:{self.tracking}"}
            # Otherwise they depend on whether the machine has a default route.
            changes["node"]["publicAddresses"] = ["127.0.0.1"]
            changes["dns"] = {"servers": [f"127.0.0.1:{dns}"]}
            node.write()
        self.cluster.start()
        self.names: dict[str, str] = {"directory": stage.directory, "dns": str(dns)}

    def secret(self, name: str, text: str) -> str:
        path = f"{self.stage.directory}/{name}"
        with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
            file.write(text + "\n")
        return path

    # What goes in

    def send(self, recipient: str, node: int = 0, sender: str = "a@example.com", options: str = "", login: str = "") -> str:
        """The id that it got; the reply where it is refused."""
        with smtplib.SMTP("127.0.0.1", self.cluster.nodes[node].port, local_hostname="client.test", timeout=60) as client:
            client.ehlo()
            if login:
                client.starttls(context=ssl._create_unverified_context())
                client.ehlo()
                try:
                    client.login("ann", login)
                except smtplib.SMTPAuthenticationError as error:
                    return str(error.smtp_error)
            for command in (f"MAIL FROM:<{sender}>{options}", f"RCPT TO:<{recipient}>"):
                code, text = client.docmd(command)
                if code >= 400:
                    return text.decode()
            code, text = client.data(f"Message-ID: <{recipient}>\r\nSubject: x\r\n\r\nwords\r\n")
            check(code == 250, f"{recipient} is refused: {code} {text.decode()}")
            return text.decode().split()[-1]

    def fill(self) -> None:
        """Mail of each fate, held and scheduled mail, a login, a ban, rules, suppressions, and words after the 250."""
        names = self.names
        with open(f"{self.stage.directory}/list.csv", "w") as file:
            file.write("address,reason\nb@never.example,old\nnonsense,\n")
        with open(f"{self.stage.directory}/replies.tsv", "w") as file:
            file.write("code\ttext\n550\tNo such user\n")
        for domain in FATES:
            for node in range(3):
                names[domain] = self.send(f"one@{domain}", node)
        names.update(sent=names["good.example"], lost=names["lost.example"])
        self.send("two@closed.example")
        self.send("three@closed.example")
        self.send("user@good.example", login=PASSWORD)
        names["scheduled"] = self.send("scheduled@good.example", options=" HOLDFOR=86400")
        self.run(f"queue hold {self.send('held@closed.example')} --reason x --yes")
        self.run("suppressions add never@good.example --reason x --until 9d")
        self.run("queue suspend --from stolen@example.com --reason x --until 1d --yes")
        self.run("queue hold --to-domain held.example --reason x --yes")
        self.run("queue redirect --to-domain elsewhere.example --upstream up1 --reason x --yes")
        # Each wrong password costs a longer wait.
        with ThreadPoolExecutor(10) as pool:
            list(pool.map(lambda number: self.send("x@good.example", login=f"wrong {number}"), range(10)))
        until(self.bans, "the address is banned")
        self.send("x@good.example", sender="stolen@example.com")
        self.send("never@good.example")
        until(lambda: "delivered" in self.run(f"trace {names['sent']}"), "a message is delivered")
        until(lambda: "uncertain" in self.run(f"trace {names['lost']}"), "a message is uncertain")
        until(lambda: "node-down" not in self.run("status"), "all nodes are up")
        self.await_optional_keys()

    def await_optional_keys(self) -> None:
        """Answers omit what is not known yet, so this waits for the background work that provides it."""
        def tried(recipient: str, key: str) -> list[str]:
            messages = self.get(f"queue?to={recipient}")["messages"]
            return [one["id"] for one in messages if {"lastReply", key} <= one["recipients"][0].keys()]

        def gossip() -> set[str]:
            answers = (self.ask("GET", "/api/v1/status?scope=local", port=self.admin[name])[2] for name in "ab")
            return {key for answer in answers for peer in json.loads(answer)["peers"] for key in peer["says"]}

        # A node makes no attempt once another has reported the upstream as down.
        self.names["waiting"] = until(lambda: tried("one@closed.example", "upstream"), "the closed upstream is tried")[0]
        until(lambda: tried("one@later.example", "due"), "a message is deferred")
        until(lambda: GOSSIP <= gossip(), "the nodes have gossiped", 60)
        until(lambda: any("recipient" in one for one in self.get("mail").get("refused", [])), "the refusals are stored")
        until(lambda: "lastUsed" in str(self.get("users")), "the login is stored")
        settle(*self.cluster.nodes)

    def get(self, route: str) -> Any:
        return json.loads(self.cluster.nodes[0].get(f"/api/v1/{route}")[1])

    def bans(self) -> bool:
        return bool(json.loads(self.run("bans --json") or "{}").get("bans"))

    # What comes out

    def run(self, words: str, node: int = 0) -> str:
        filled = [word.format(**self.names) for word in words.split()]
        asks = "--data" in subprocess.run([self.commands, *filled, "--help"], capture_output=True, text=True, check=False).stdout
        where = ["--data", self.cluster.nodes[node].data] if asks else []
        done = subprocess.run([self.commands, *filled, *where], capture_output=True, text=True, timeout=120, check=False)
        check(done.returncode == 0 or done.returncode == 1 and done.stdout, f"baton {words}: {done.returncode} {done.stdout}{done.stderr}")
        return done.stdout

    def ask(self, method: str, path: str, body: Any = None, port: int | None = None, token: str = TOKEN) -> tuple[int, str, bytes]:
        """Status, type and body of an HTTP answer."""
        connection = http.client.HTTPConnection("127.0.0.1", port or self.admin["a"], timeout=60)
        try:
            text = None if body is None else json.dumps(body).replace("{waiting}", self.names["waiting"])
            connection.request(method, path.format(**self.names), text, {"Authorization": f"Bearer {token}"})
            answer = connection.getresponse()
            return answer.status, answer.getheader("Content-Type", "").partition(";")[0], answer.read()
        finally:
            connection.close()

    def answers(self, words: list[str]) -> Iterator[tuple[str, Any]]:
        """What each command answers with --json, under its words without what is data."""
        for line in words:
            # A drain asks for confirmation while the history of the latest mail is being copied.
            said = self.run(f"{line} --json" + " --yes" * (line == "drain b --no-wait"))
            if line == "drain b --no-wait":
                until(lambda: "handed-over" in self.logs(), "b hands its journal over", 60)
            name = " ".join(word for word in line.split() if "{" not in word)
            try:
                yield name, json.loads(said)
            except ValueError:
                raise Failed(f"baton {line} --json says {said[:200]}") from None

    def pages(self) -> Iterator[tuple[str, int, str, bytes]]:
        """Every path that commands and dashboards use."""
        for path in GETS:
            yield f"GET {path}", *self.ask("GET", path)
        # Any node may coordinate the limits, and only the others list its grants among their peers.
        local = "/api/v1/status?scope=local"
        yield f"GET {local}", *self.ask("GET", local, port=self.admin["b"])
        for path, body in POSTS:
            what = f" {body['verb']}" if body and "verb" in body else ""
            yield f"POST {path}{what}", *self.ask("POST", path, body)
        event = {"event": "complained", "messageId": "one@good.example", "recipient": "one@good.example", "id": "1", "reason": "x"}
        yield "POST /feedback/up1", *self.ask("POST", "/feedback/up1", [event], port=self.feedback, token=SECRET)

    def sending_pages(self) -> Iterator[tuple[str, int, str, bytes]]:
        """Every route of the sending API."""
        key = json.loads(self.run("key add shop --sender example.com --ses --json"))
        mail = {"from": "shop@example.com", "to": "api@good.example", "subject": "x", "text": "x"}

        def ask(method: str, path: str, body: Any = None) -> tuple[str, int, str, bytes]:
            return f"{method} {path}", *self.ask(method, path, body, port=self.api, token=key["key"])

        yield (sent := ask("POST", "/api/v1/messages", mail))
        self.names["posted"] = json.loads(sent[3])["id"]
        until(lambda: "delivered" in self.run("find --to api@good.example"), "the history has the delivery")
        yield ask("GET", "/api/v1/messages/{posted}")
        yield ask("POST", "/api/v1/messages/batch", {"messages": [mail]})
        # The layout of this document is not part of the interface.
        yield *ask("GET", "/api/v1/openapi.json")[:3], b"{}"
        replay = runpy.run_path(f"{stages.ROOT}/Tests/Integration/sending")["replay"]
        for name in SDK_REQUESTS:
            sample = f"{stages.ROOT}/Tests/MailAPITests/Samples/{name}.http"
            with open(sample, "rb") as file:
                path = file.readline().split()[1].decode()
            status, headers, body = replay(sample, self.api, key["accessKeyId"], key["key"])
            yield f"POST {path} {name}", status, headers.get("Content-Type", "-").partition(";")[0], body or b"{}"

    def history(self) -> Iterator[tuple[str, Any]]:
        yield from (("http", page) for page in self.sending_pages())
        until(lambda: self.get("mail?complained=1")["mail"], "the history has the complaint")
        until(lambda: "lastUsed" in str(self.get("keys")), "the key's use is stored")
        until(lambda: any(one.get("tags") for one in self.get("mail")["mail"]), "the history has the tags")
        settle(*self.cluster.nodes)
        for path in HISTORY_GETS:
            yield "http", (f"GET {path}", *self.ask("GET", path))
        yield from (("json", answer) for answer in self.answers(HISTORY_COMMANDS))
        for path, body in HISTORY_POSTS:
            yield "http", (f"POST {path}", *self.ask("POST", path, body))

    def lose_one(self) -> None:
        """Kills c, whose mail the others take over."""
        self.cluster.nodes[2].kill()
        until(lambda: "node-down" in self.cluster.nodes[0].problems(), "c is down")
        until(lambda: self.cluster.nodes[0].status().get("takeovers"), "c is taken over")

    def open_closed(self) -> None:
        """The upstream that was closed takes mail, also what was taken over."""
        self.stage.sink(port=self.closed)
        left = self.cluster.nodes[:2]
        for node in left:
            node.process.send_signal(signal.SIGHUP)
        until(lambda: all("upstream-up" in node.log() for node in left), "the upstream is up", 60)
        until(lambda: any("reclaimed" in node.log() for node in left), "what was taken over is sent", 60)

    def crash(self) -> Iterator[tuple[str, Any]]:
        """Leaves a crash record on b."""
        node = self.cluster.nodes[1]
        node.process.send_signal(signal.SIGILL)
        node.process.wait()
        node.launch()
        until(lambda: json.loads(self.run("quarantine list --json"))["items"], "the crash is listed", 60)
        yield from (("json", answer) for answer in self.answers(["quarantine list"]))
        yield "http", ("GET /api/v1/quarantine", *self.ask("GET", "/api/v1/quarantine"))

    def logs(self) -> str:
        return "\n".join(node.log() for node in self.cluster.nodes)


def run(commands: str | None = None) -> Iterator[tuple[str, Any]]:
    """All that the scenario shows, in kinds: `json`, `http`, `metrics`, `log`. `commands`: another baton to ask with."""
    with Stage() as stage:
        scenario = Scenario(stage, commands or stages.BATON)
        scenario.fill()
        for answer in scenario.answers(QUESTIONS):
            yield "json", answer
        for page in scenario.pages():
            yield "http", page
        for answer in scenario.answers(ORDERS):
            yield "json", answer
        until(lambda: scenario.cluster.nodes[1].get("/readyz")[0] == 200, "b has resumed")
        yield from scenario.history()
        yield from Features(scenario, TOKEN, SECRET).run()
        scenario.lose_one()
        for answer in scenario.answers(["status", "nodes", "leases", "journals", "events --limit 1000"]):
            yield "json", answer
        yield "http", ("GET /api/v1/status", *scenario.ask("GET", "/api/v1/status"))
        scenario.open_closed()
        yield "http", ("POST /api/v1/nodes/c/forget", *scenario.ask("POST", "/api/v1/nodes/c/forget", ACT))
        for node in scenario.cluster.nodes[:2]:
            yield "metrics", node.get("/metrics")[1].decode()
        yield from scenario.crash()
        for node in scenario.cluster.nodes[:2]:
            node.stop()
        yield "json", ("journal export", json.loads(subprocess.run(
            [scenario.commands, "journal", "export", f"{stage.directory}/offline", "--data", scenario.cluster.nodes[0].data, "--json"],
            capture_output=True, text=True, check=False).stdout))
        sink = stage.sink("--json")
        yield "json", ("send", stages.send(sink.port, "--count", 3))
        sink.end()
        with open(f"{sink.base}.log") as file:
            yield "json", ("sink", json.loads("{" + file.read().partition("{")[2]))
        yield "log", scenario.logs()
