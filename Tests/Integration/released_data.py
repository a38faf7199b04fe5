"""Three nodes on the data that a release left behind, and checks that what is stored there still works."""

import base64
import email
import email.policy
import hashlib
import hmac
import json
import os
import re
import shutil
import smtplib
import subprocess
import time
from pathlib import Path
from urllib.parse import urlsplit

import dkim
from clusters import OFFSETS, is_free
from helpers.service import BROWSER, Endpoint, request
from releases import NEWEST
from stored_nodes import FORMAT, data_format, unmigrated
from support import BATON, ROOT, check, equal, failing_name_server, until
from tiers import IS_THOROUGH

NODES = "abc"
PATIENCE = 120


class ReleasedCluster:
    """The nodes listen on the ports that the data names. Their clocks start an hour after the data was written."""

    def __init__(self, stage, name, is_recording=False):
        self.stage, self.directory, self.processes = stage, Path(stage.directory), {}
        archive = Path(ROOT, "Tests/Released", f"data-{name}.tar.xz")
        # `reserve` is a quarter of a gigabyte of zeros, which a node creates again.
        subprocess.run(
            ["tar", "xJf", archive, "-C", stage.directory, "--strip-components", "1", "--exclude", "reserve"],
            check=True)
        self.names = [path.name for path in self.directory.iterdir()]
        self.expected = json.loads((self.directory / "expected.json").read_text())
        self.base = self.expected["base"]
        for port in (self.base + offset for offset in (*OFFSETS, 90, 91, 95, 96)):
            check(is_free(port), f"another program listens on port {port}, which the released data uses")
        self.sinks, self.dns = [], failing_name_server(stage)
        for offset in () if is_recording else (90, 91):
            kept = self.directory / f"kept{offset}"
            kept.mkdir()
            self.sinks.append((stage.sink("--keep", kept, port=self.base + offset), kept))
        self.clock = self.directory / "clock.so"
        subprocess.run(["clang", "-shared", "-fPIC", "-o", self.clock, f"{ROOT}/Tests/Integration/clock.c"], check=True)
        self.shift = os.path.getmtime(self.directory / "expected.json") + 3600 - time.time()
        for node in NODES:
            self.configure(node, is_recording)

    def configure(self, name, is_recording):
        path = self.directory / f"{name}.json5"
        text = path.read_text()
        text = text.replace(re.search(rf'dataDirectory: "(.*)/{name}"', text)[1], self.stage.directory)
        if is_recording:
            path.write_text(text)
            return
        # The mail has outlived this lifetime, and must still get its first try.
        text = text.replace("delivery: {", 'delivery: { lifetime: "10s",')
        text = text.replace('lease: "2s"', 'lease: "10s"')
        if "user" in self.expected:
            login = 'authentication: "optional", authenticationWithoutTls: true,'
            text = text.replace("proxyProtocol:", f"{login} proxyProtocol:")
            # Nodes look up the DNS records of their DKIM keys.
            text = text.replace("delivery: {", f'dns: {{ servers: ["127.0.0.1:{self.dns}"] }}, delivery: {{')
        path.write_text(text)

    # Running the nodes

    def with_clock(self, name, *words):
        clock = ["env", f"LD_PRELOAD={self.clock}", f"CLOCK_START={int(time.time() + self.shift)}"]
        return [*clock, *words, "--config", f"{self.directory}/{name}.json5"]

    def serve(self, name, program):
        return self.with_clock(name, program, "serve")

    def finalize_offline(self, name):
        words = self.with_clock(name, BATON, "cluster", "finalize", str(NEWEST), "--yes")
        return subprocess.run(words, capture_output=True, text=True, timeout=PATIENCE, check=False)

    def migrate(self, *names):
        for name in names:
            done = self.finalize_offline(name)
            equal(done.returncode, 0, f"exit status of the migration of {name} ({done.stdout}{done.stderr})")
            equal((self.formats()[name], unmigrated(self.directory / name)), (FORMAT, []), f"the files of {name}")

    def formats(self):
        folders = (path.parent for path in self.directory.glob("?/node.json"))
        return {folder.name: data_format(folder) for folder in folders}

    def files(self, name):
        """The time and content of each file of a stopped node."""
        def describe(path):
            with path.open("rb") as file:
                return path.stat().st_mtime_ns, hashlib.file_digest(file, "sha256").hexdigest()

        root = self.directory / name
        return {str(path.relative_to(root)): path.is_file() and describe(path) for path in root.rglob("*")}

    def launch(self, **programs):
        for name, program in programs.items():
            self.processes[name] = self.stage.spawn(self.serve(name, program), self.directory / f"{name}.log")

    def start(self, **programs):
        """Starts the named nodes with these programs, after killing those that run, and waits for the cluster."""
        self.kill(*programs)
        self.launch(**programs)

        def is_whole():
            for name, process in self.processes.items():
                check(process.poll() is None, f"{name} ended with {process.returncode}")
            waits = (self.run("wait", "--for", "can-lose-one", "--timeout", "5s", node=name) for name in NODES)
            return all(done.returncode == 0 for done in waits)

        until(is_whole, "the cluster can lose a node", PATIENCE)

    def kill(self, *names):
        for process in (self.processes.pop(name) for name in names if name in self.processes):
            process.kill()
            process.wait()

    def stop(self, name):
        process = self.processes.pop(name)
        process.terminate()
        equal(process.wait(PATIENCE), 0, f"the exit status of {name}")

    def wipe(self):
        self.kill(*NODES)
        for name in NODES:
            shutil.rmtree(self.directory / name)

    def run(self, *words, node="b"):
        return subprocess.run(
            [BATON, *words, "--data", self.directory / node], capture_output=True, text=True, check=False)

    def succeed(self, *words, node="b"):
        done = self.run(*words, node=node)
        check(done.returncode == 0, f"{' '.join(words)} on {node}: {done.stdout}{done.stderr}")
        return done.stdout

    def query(self, *words, node="b"):
        """The command's JSON, which is empty if the node does not respond."""
        return json.loads(self.run(*words, "--json", node=node).stdout or "{}")

    def await_version(self, version):
        until(lambda: self.query("cluster", "finalize").get("active") == version, f"version {version} is active")

    def finalize(self, version):
        # The command refuses until gossip has brought the versions of the node that was upgraded last.
        until(lambda: self.run("cluster", "finalize", str(version), "--yes").returncode == 0, "the finalization")
        self.await_version(version)

    # What the upstreams have received

    def mail(self):
        """The recipients and the content of each message, without bounces."""
        return [
            (row["recipients"].split(), (kept / f"{number}.eml").read_bytes())
            for sink, kept in self.sinks for number, row in enumerate(sink.rows(), 1) if row["from"]]

    def body_sizes(self):
        """For each recipient, the size of each body."""
        sizes = {}
        for recipients, content in self.mail():
            for recipient in recipients:
                sizes.setdefault(recipient, []).append(len(content.partition(b"\r\n\r\n")[2]))
        return sizes

    def check_delivered(self, names):
        """The stored messages with these names, and no others, have arrived whole and once."""
        sizes, messages = self.body_sizes(), self.expected["messages"]
        wanted = {to: [messages[name]["bytes"]] for name in names for to in messages[name]["recipients"]}
        wrong = {to: sizes.get(to) for to in wanted.keys() | sizes.keys() if sizes.get(to) != wanted.get(to)}
        equal(wrong, {}, "recipients who have not received their message whole and once")

    def await_queue(self, count, silent=()):
        def has_count():
            is_counted = self.query("queue", "list").get("matched") == count
            return is_counted and self.query("nodes").get("silent") == list(silent)

        until(has_count, f"{count} messages are left in the queue", PATIENCE)

    def await_mail(self, recipient):
        def find():
            return next((content for recipients, content in self.mail() if recipients == [recipient]), None)

        return until(find, f"mail for {recipient} arrives", PATIENCE)

    def submit(self, node, recipient):
        """Submits a message by SMTP, and describes it as `expected.json` does."""
        with smtplib.SMTP("127.0.0.1", self.base + 1 + NODES.index(node), timeout=60) as client:
            client.ehlo()
            client.mail("a@example.com")
            client.rcpt(recipient)
            code, reply = client.data("Subject: x\r\n\r\nx\r\n")
        equal(code, 250, "the reply")
        return {"recipients": [recipient], "id": reply.decode().split()[-1], "bytes": 3}

    def post(self, node, key, body, headers=()):
        """Submits a message to the node's sending API, and returns its id."""
        headers = {"Authorization": f"Bearer {key}", **dict(headers)}
        response = request(self.base + 41 + NODES.index(node), "POST", "/api/v1/messages", body, headers)
        equal(response.status, 202, response.body)
        return json.loads(response.body)["id"]

    def send(self, node, key, recipient):
        message = {"from": "a@example.com", "to": recipient, "subject": node, "text": "x"}
        return self.post(node, key, json.dumps(message))


def parse(content):
    return email.message_from_bytes(content, policy=email.policy.default)


class Features:
    """What the data since 0.2.0 holds besides mail: a user, a DKIM key, a template, a list, a webhook, links.

    Since 0.3.0 it also holds an alert channel, a rotated key and a held sender.
    """

    def __init__(self, cluster):
        self.cluster, self.expected, self.rounds = cluster, cluster.expected, 0
        self.is_endpoint_up = False
        # The messages that the key has sent since, which the webhook has to report.
        self.sent = []
        # The recipients of the held sender's mail.
        self.held = []
        self.endpoint = Endpoint(
            cluster.stage, lambda _: 200 if self.is_endpoint_up else 503, port=self.expected["webhook"]["port"])
        self.alerts = Endpoint(cluster.stage, port=self.expected["alert"]["port"]) if "alert" in self.expected else None

    def check(self):
        """Uses each of them through every node."""
        self.rounds += 1
        for number, node in enumerate(NODES, 1):
            port, name = self.cluster.base + number, f"{node}{self.rounds}"
            until(lambda port=port: request(port + 60, "GET", "/healthz").status == 200, f"{node} has the link keys")
            if IS_THOROUGH or node == "a":
                self.check_shown(node)
            self.check_login(port, f"login-{name}@example.net")
            self.check_signature(port, f"signed-{name}@example.net")
            self.check_template(node, f"template-{name}@example.net")
            self.check_links(port + 60, node)
            if self.alerts:
                self.check_alert(node)
                self.check_rotated_key(node, f"rotated-{name}@example.net")
                self.check_held_sender(node, f"held-{name}@example.net")
        self.check_broadcast(NODES[self.rounds % len(NODES)])

    def check_stored(self, node):
        """A shorter check, on one node."""
        port = self.cluster.base + 1 + NODES.index(node)
        self.check_shown(node)
        self.check_login(port, "login@example.net")
        self.check_signature(port, "signed@example.net")
        self.check_template(node, "template@example.net")

    def check_shown(self, node):
        # For some seconds, a restarted node can report a journal that was finished in its absence as ownerless.
        until(lambda: "journal-ownerless" not in self.cluster.run("status", node=node).stdout, "journals have owners")
        for words, text in self.expected["shown"]:
            check(text in self.cluster.succeed(*words, node=node), f"{' '.join(words)} on {node} lacks {text}")

    def check_login(self, port, recipient):
        user = self.expected["user"]
        with smtplib.SMTP("127.0.0.1", port, timeout=60) as client:
            client.login(user["name"], user["password"])
            equal(client.mail("a@example.org")[0], 553, "the reply to a sender outside the user's domains")
            client.sendmail("a@example.com", [recipient], "Subject: x\r\n\r\nx\r\n")
        self.cluster.await_mail(recipient)

    def check_signature(self, port, recipient):
        domain = self.expected["domain"]
        author = f"a@{domain['name']}"
        with smtplib.SMTP("127.0.0.1", port, timeout=60) as client:
            client.sendmail(author, [recipient], f"From: {author}\r\nSubject: x\r\n\r\nx\r\n")
        records = {f"{domain['selector']}._domainkey.{domain['name']}.".encode(): domain["record"].encode()}
        content = self.cluster.await_mail(recipient)
        check(dkim.verify(content, dnsfunc=lambda name, timeout: records[name]), f"no valid signature in {content}")

    def check_template(self, node, recipient):
        message = {"from": "a@example.com", "to": recipient, "template": "sale", "data": {"name": "Zoë"}}
        self.sent.append(self.cluster.post(node, self.expected["keys"]["shop"], json.dumps(message)))
        mail = parse(self.cluster.await_mail(recipient))
        equal(mail["Subject"], "For Zoë", "the subject")
        check("<p>Hello Zoë, " in mail.get_body().get_content(), f"the template is rendered as {mail}")

    def check_links(self, port, node):
        """The links are from a broadcast to Ann."""
        links = self.expected["links"]
        response = request(port, "GET", urlsplit(links["click"]).path, headers=BROWSER)
        equal((response.status, response.getheader("Location")), (302, links["target"]), "the redirect")
        response = request(port, "POST", urlsplit(links["unsubscribe"]).path, "List-Unsubscribe=One-Click", BROWSER)
        equal(response.status, 200, "the status of the unsubscribe")
        listed = self.cluster.query("unsubscribes", "list", node=node)["unsubscribes"]
        equal([entry["address"] for entry in listed], ["ann@example.net", "left@example.net"], "unsubscribes")
        self.cluster.succeed("unsubscribes", "remove", "ann@example.net", "--user", "shop", "--list", "news", node=node)
        for other in NODES:
            until(
                lambda other=other: "ann@" not in self.cluster.succeed("unsubscribes", "list", node=other),
                f"Ann is subscribed again on {other}")

    def check_alert(self, node):
        before = len(self.alerts.posts)
        self.cluster.succeed("alert", "test", self.expected["alert"]["name"], node=node)
        posts = {(post.path, *json.loads(post.body)) for post in self.alerts.posts[before:]}
        equal(posts, {("/alerts", "text")}, "the path and the keys of an alert in Slack's format")

    def check_rotated_key(self, node, recipient):
        for kind in "keys", "oldSecrets":
            self.cluster.send(node, self.expected[kind]["rotated"], f"{kind}-{recipient}")
            self.cluster.await_mail(f"{kind}-{recipient}")

    def check_held_sender(self, node, recipient):
        # The data lacks this key's secret.
        key = self.cluster.query("key", "rotate", self.expected["heldSender"], "--keep", "0", node=node)["key"]
        self.cluster.send(node, key, recipient)

        def states():
            return [one["state"] for one in self.cluster.query("queue", "list", "--to", recipient)["messages"]]

        until(lambda: states() == ["held"], f"the mail for {recipient} is held")
        self.held.append(recipient)

    def release_held_sender(self):
        self.cluster.succeed("reputation", "release", "--user", self.expected["heldSender"], "--yes")
        for recipient in self.held:
            self.cluster.await_mail(recipient)

    def check_broadcast(self, node):
        """The segment has Ann, and a contact who has unsubscribed."""
        self.cluster.succeed(
            "broadcast", "send", "--list", "news", "--segment", "germany", "--template", "sale", "--again", "--yes",
            "--wait", node=node)

        def copies():
            mail = [(to, content) for to, content in self.cluster.mail() if b"\r\nList-Unsubscribe:" in content]
            return [(to, parse(content)["Subject"]) for to, content in mail]

        until(lambda: len(copies()) >= self.rounds, "the broadcast arrives", PATIENCE)
        equal(copies(), [(["ann@example.net"], "For Änn")] * self.rounds, "the copies of all broadcasts")

    def check_webhook(self, backlog=True):
        """Brings the endpoint up. It gets the stored backlog and all later events, signed with the stored secret."""
        self.is_endpoint_up = True
        wanted = {("email.delivered", id) for id in self.sent}
        wanted |= {tuple(event) for event in self.expected["webhook"]["backlog"] if backlog}
        until(
            lambda: wanted <= {(event["type"], event["data"]["id"]) for event in self.endpoint.events()},
            "the webhook gets its events", PATIENCE)
        secret = base64.b64decode(self.expected["webhook"]["secret"].removeprefix("whsec_"))
        for post in list(self.endpoint.posts):
            signed = f"{post.headers['webhook-id']}.{post.headers['webhook-timestamp']}.".encode() + post.body
            signature = base64.b64encode(hmac.digest(secret, signed, "sha256")).decode()
            equal(post.headers["webhook-signature"], f"v1,{signature}", "the webhook's signature")
