#!/usr/bin/env python3
"""Crash records and quarantine, with the traps that test builds inject for addresses such as trap-at-delivery@."""

import json
import os
import re
import signal
import subprocess
import threading
import time
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

from helpers import small_disks
from helpers.broadcasting import SEND, await_broadcast, await_sent
from helpers.contact_lists import load
from helpers.crashing_mail import SECRET, smtp
from helpers.service import ANN, Endpoint, Service
from helpers.stored_templates import save
from support import BATON, Stage, Upstream, check, command, equal, main, until
from tiers import declare


class Supervisor:
    """Restarts nodes as systemd does, and counts their crashes."""

    def __init__(self, stage, nodes):
        self.nodes, self.crashes, self.first_crash = nodes, Counter(), None
        self.lock, self.stopped = threading.Lock(), threading.Event()
        thread = threading.Thread(target=self.run, daemon=True)
        thread.start()
        # Before the nodes are killed, however often they have been started since.
        self.stop = lambda: (self.stopped.set(), thread.join())

    def run(self):
        while not self.stopped.wait(0.1):
            with self.lock:
                for node in self.nodes:
                    if node.process.poll() is not None:
                        self.first_crash = self.first_crash or time.monotonic()
                        self.crashes[node.name] += 1
                        node.launch()

    def fix_the_bug(self):
        with self.lock:
            del os.environ["BATON_INJECT_TRAPS"]
            for node in self.nodes:
                node.kill()
                node.start(60)


@contextmanager
def supervised(stage, nodes):
    supervisor = Supervisor(stage, nodes)
    try:
        yield supervisor
    finally:
        supervisor.stop()


def inject_traps():
    os.environ["BATON_INJECT_TRAPS"] = "1"


@contextmanager
def cluster(count=3):
    inject_traps()
    with Stage() as stage:
        upstream = Upstream(stage, lambda _, step, to: "550 5.2.1 no" if step == "RCPT" and "bounce" in to else None)
        service = Service(stage, count, upstream=upstream).start()
        service.stage = stage
        with supervised(stage, service.nodes) as supervisor:
            yield service, supervisor


def items(node):
    status, body = node.get("/api/v1/quarantine")
    return json.loads(body)["items"] if status == 200 else []


def await_quarantine(nodes, upstream, supervisor, kind, stage):
    """Returns the item and a note, once other mail has passed through every node."""
    until(lambda: supervisor.crashes, "a node crashes", 60)
    for node in nodes:
        until(lambda node=node: items(node), f"{node.name} knows the item", 60)
    for node in nodes:
        until(lambda node=node: smtp(node, f"after-{node.name}@example.net") == 250, f"{node.name} accepts mail", 60)
    for node in nodes:
        upstream.find(f"after-{node.name}@example.net".encode())
    outage = time.monotonic() - supervisor.first_crash
    [item] = items(nodes[0])
    equal((item["kind"], item["crashes"][0]["stage"]), (kind, stage), "the item")
    for node in nodes:
        until(lambda node=node: node.problems().get("quarantined", {}).get("subject") == item["id"], "the problem")
    return item, f"mail flowed through every node {outage:.1f} s after the first crash"


def check_crashes(supervisor):
    equal(max(supervisor.crashes.values()), 1, f"the most crashes of one node, in {dict(supervisor.crashes)}")


def queued(service, identifier):
    status, body = service.node.get(f"/api/v1/queue/{identifier}")
    return json.loads(body)["state"] if status == 200 else None


def await_no_problem(service):
    until(lambda: all("quarantined" not in node.problems() for node in service.nodes), "the problem ends")


@declare(needs="assertions")
def delivery():
    """A message that crashes its delivery is held on all nodes, can be exported, and is delivered after its release"""
    with cluster() as (service, supervisor):
        to = "trap-at-delivery@example.net"
        smtp(service.node, to)
        item, note = await_quarantine(service.nodes, service.upstream, supervisor, "message", "delivery")
        identifier = item["id"]
        until(lambda: queued(service, identifier) == "held", "the message is held")
        for verb in ("release", "bounce"):
            done = command(service.node, "queue", verb, identifier, "--yes")
            check(done.returncode == 1 and "quarantined" in done.stdout, f"queue {verb}: {done.stdout}{done.stderr}")
        check(f"quarantine release {identifier}" in service.run("queue", "show", identifier), "no remedy is shown")
        check(identifier in service.run("quarantine", "list"), "the list lacks the item")
        check(item["crashes"][0]["stack"][0] in service.run("quarantine", "show", identifier[:20]), "no stack is shown")
        directory = Path(service.stage.directory, "export")
        service.run("quarantine", "export", identifier, str(directory))
        check(SECRET in (directory / f"{identifier}.eml").read_text(), "the export lacks the content")
        record = (directory / f"{identifier}.crash.json").read_text()
        check(SECRET not in record and to not in record, f"the crash record has content: {record}")
        check_crashes(supervisor)

        supervisor.fix_the_bug()
        until(lambda: queued(service, identifier) == "held", "the message is still held")
        check("is due now" in service.run("quarantine", "release", identifier, node=service.nodes[2]), "the release")
        service.upstream.find(to.encode())
        await_no_problem(service)
        check("quarantine release" in service.run("audit"), "the release is not audited")
        return note


@declare("all", needs="assertions")
def bounce():
    """A message whose bounce crashes a node is held, and can be cancelled"""
    with cluster() as (service, supervisor):
        smtp(service.node, "trap-at-bounce@example.net")
        item, note = await_quarantine(service.nodes, service.upstream, supervisor, "message", "bounce")
        until(lambda: queued(service, item["id"]) == "held", "the message is held")
        service.run("quarantine", "cancel", item["id"], node=service.nodes[1])
        equal(queued(service, item["id"]), "cancelled", "its state")
        await_no_problem(service)
        check_crashes(supervisor)
        return note


@declare(needs="assertions")
def restored():
    """A restored message is still quarantined"""
    with cluster(1) as (service, supervisor), Stage() as other:
        smtp(service.node, "trap-at-delivery@example.net")
        item, _ = await_quarantine(service.nodes, service.upstream, supervisor, "message", "delivery")
        service.run("backup", f"{other.directory}/backup", "--queue")
        node = other.node([service.upstream.port]).start()
        until(lambda: command(node, "restore", f"{other.directory}/backup").returncode == 0, "it is restored")
        # A restored message has a new id.
        [restored] = items(node)
        equal(restored["crashes"], item["crashes"], "the crash records")
        check("quarantined" in command(node, "queue", "release", restored["id"], "--yes").stdout, "it was released")


@declare("all", needs="assertions")
def acceptance():
    """A submission that crashed a node is refused by all nodes, and other mail from its client is accepted"""
    with cluster() as (service, supervisor):
        to = "trap-at-acceptance@example.net"
        equal(smtp(service.node, to), 0, "the reply of the crashing node")
        item, note = await_quarantine(service.nodes, service.upstream, supervisor, "submission", "acceptance")
        equal((item["client"], bool(item["until"])), ("127.0.0.1", True), "its client, and whether it expires")
        equal([smtp(node, to) for node in service.nodes], [451] * 3, "the replies to retries")
        equal(dict(supervisor.crashes), {"a": 1}, "crashes")
        supervisor.fix_the_bug()
        equal(smtp(service.node, to), 451, "the reply after a restart")
        service.run("quarantine", "release", item["id"])
        until(lambda: smtp(service.nodes[1], to) == 250, "it is accepted after its release")
        return note


@declare("all", needs="assertions")
def request():
    """An HTTP request that an SDK retries at once crashes each node at most once, and is then refused"""
    with cluster() as (service, supervisor):
        message = {"from": "shop@example.com", "to": "trap-at-acceptance@example.net", "subject": "s", "text": SECRET}

        def post(node):
            try:
                return service.call("POST", "/emails", message, node)
            except OSError:
                return None

        for node in service.nodes * 2:
            post(node)
        item, note = await_quarantine(service.nodes, service.upstream, supervisor, "request", "api")
        equal(item["client"], "shop", "its client")
        for node in service.nodes:
            response = post(node)
            check(response.status == 503 and item["id"].encode() in response.body, f"a retry got {response.body}")
            service.send("another", node=node)
        service.run("quarantine", "cancel", item["id"])
        await_no_problem(service)
        equal(post(service.node).status, 503, "the status after the cancellation")
        check_crashes(supervisor)
        return note


@declare("all", needs="assertions")
def rendering():
    """A broadcast that crashes a node is paused, and reaches everyone once after its release"""
    with cluster() as (service, supervisor):
        contacts = [f"c{number}@example.net" for number in range(150)] + ["trap-at-rendering@example.net"]
        load(service, "email\n" + "".join(f"{address}\n" for address in contacts))
        save(service.node, "issue", "--subject", "Issue", text="Hello")
        # The node may crash before it has responded.
        command(service.node, *SEND, "--yes")
        item, note = await_quarantine(service.nodes, service.upstream, supervisor, "broadcast", "rendering")
        identifier = item["id"]
        await_broadcast(service, identifier, lambda found: found["state"] == "paused", "it is paused")
        done = command(service.node, "broadcast", "resume", identifier)
        check(done.returncode == 1 and "quarantined" in done.stderr, f"broadcast resume: {done.stderr}")
        check("quarantine release" in service.run("broadcast", "show", identifier), "broadcast show gives no remedy")
        check_crashes(supervisor)
        supervisor.fix_the_bug()
        service.run("quarantine", "release", identifier)
        equal(await_sent(service, identifier)["progress"]["queued"], len(contacts), "queued messages")
        equal({mail.recipients[0] for mail in service.upstream.mail} & set(contacts), set(contacts), "recipients")
        return note


def reader(stage):
    with cluster() as (service, supervisor):
        endpoint = Endpoint(service.stage)
        service.add_webhook("shop", endpoint.url)
        until(lambda: service.send("first") and endpoint.events(), "the webhook is in effect")
        service.send("poison", to=f"trap-at-{stage}@example.net")
        item, note = await_quarantine(service.nodes, service.upstream, supervisor, "message", stage)
        service.upstream.find(b"Subject: poison")
        last = "last@example.net"
        service.send("last", to=last)
        until(lambda: any(last in json.dumps(event) for event in endpoint.events()), "later events are posted", 60)
        for node in service.nodes:
            until(lambda node=node: b"last@" in node.get("/api/v1/mail?scope=local")[1], "the history moves on", 60)
        check("no longer queued" in service.run("quarantine", "cancel", item["id"]), "the cancellation")
        await_no_problem(service)
        check_crashes(supervisor)
        return note


@declare("all", needs="assertions")
def history():
    """The history skips a message that crashes it"""
    return reader("history")


@declare("all", needs="assertions")
def events():
    """The event collector skips a message that crashes it"""
    return reader("events")


@declare("all", needs="assertions")
def webhook():
    """Webhooks skip a message whose events crash a node"""
    return reader("webhook")


@declare(needs="assertions binutils")
def record():
    """A stack overflow on a single node is logged after the restart, with a stack that addr2line resolves"""
    with cluster(1) as (service, supervisor):
        smtp(service.node, "overflow-at-delivery@example.net")
        item, _ = await_quarantine(service.nodes, service.upstream, supervisor, "message", "delivery")
        [crash] = item["crashes"]
        version = subprocess.run([BATON, "version"], capture_output=True, text=True, check=True).stdout.split()[1]
        equal((crash["signal"], crash["version"]), ("SIGSEGV", version.rstrip(",")), "the crash")
        for line in (r"^baton: crashed: ", r"Z crashed "):
            check(re.search(rf"{line}.* id={item['id']} .*stack=", service.node.log(), re.M), f"the log lacks {line}")
        offsets = [frame.removeprefix("baton+") for frame in crash["stack"] if frame.startswith("baton+")]
        # The package's program has its symbol table, but no debugging information.
        stripped = f"{service.stage.directory}/stripped"
        subprocess.run(["strip", "--strip-debug", "-o", stripped, BATON], check=True)
        names = subprocess.run(["addr2line", "-fe", stripped, *offsets], capture_output=True, text=True, check=True)
        check("overflowStack" in names.stdout, f"the stack is {names.stdout}")
        until(lambda: os.path.getsize(f"{service.node.data}/crashes") == 0, "the crash file is cleared")
        check_crashes(supervisor)


@declare("basic")
def signals():
    """SIGKILL quarantines nothing, and a watchdog's SIGABRT is reported without an item"""
    with Stage() as stage:
        upstream = Upstream(stage, lambda _, step, __: time.sleep(0.5) if step == "RCPT" else None)
        node = stage.node([upstream.port]).start()
        for number, expected in ((signal.SIGKILL, []), (signal.SIGABRT, ["none"]), (signal.SIGABRT, ["none"])):
            equal(smtp(node, ANN), 250, "the reply")
            node.process.send_signal(number)
            equal(node.process.wait(30), -number, "the exit status")
            equal([item["kind"] for item in items(node.start())], expected, f"items after {number.name}")
            node.await_empty()
        equal(sorted(node.problems()), ["node-crashed"], "problems")
        equal(command(node, "quarantine", "release", items(node)[0]["id"]).returncode, 0, "the exit status")
        equal(node.problems(), {}, "problems after the release")
        for words, status in ((["show", "01JD3X"], 1), (["release", "../x"], 2), (["cancel", ""], 2), (["export"], 2)):
            equal(command(node, "quarantine", *words).returncode, status, f"the exit status of {words}")


@declare(needs="root e2fsprogs")
def full_disk():
    """A crash is recorded on a full disk"""
    with Stage() as stage:
        disk = small_disks.SmallDisk(stage, f"{stage.directory}/a", 64 << 20)
        node = stage.node([Upstream(stage).port], node={"minimumFree": "1MiB"}).start()
        disk.fill()
        node.process.send_signal(signal.SIGSEGV)
        node.process.wait(30)
        check(b" stack=" in Path(node.data, "crashes").read_bytes(), "the record is incomplete")


if __name__ == "__main__":
    small_disks.isolate()
    main(
        delivery, bounce, acceptance, request, rendering, history, events, webhook,
        record, restored, signals, full_disk,
    )
