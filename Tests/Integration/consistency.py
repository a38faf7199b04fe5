#!/usr/bin/env python3
"""Confirmed changes hold on nodes that are new or behind, and in restored or imported mail."""

import json
import random
import shutil
import subprocess
import threading
from pathlib import Path

from helpers.service import ANN, BOB, GONE, Service
from helpers.suppression_list import addresses, import_list, rcpt
from releases import released_program, start_released
from support import BATON, Stage, Upstream, command, equal, main, submit, until
from tiers import IS_THOROUGH, declare

CONTACTS = "/api/v1/lists/news/contacts"


def post(service, node, path, body):
    def succeeds():
        response = service.call("POST", path, body, node)
        equal(response.status in (200, 503), True, response.body)
        return response.status == 200

    until(succeeds, f"{node.name} confirms the change", 60)


def sequential_changes():
    """Changes to contacts through nodes that missed the previous one give the result of a single node"""
    with Stage() as stage:
        service, chance, model = Service(stage, 3).start(), random.Random(1), {}
        post(service, service.node, CONTACTS, {"contacts": [{"email": ANN}]})
        model[ANN], node = {}, service.node
        for number in range(120 if IS_THOROUGH else 30):
            # The next change goes to a node that is paused during this one, and resumes with both waiting.
            following = chance.choice([other for other in service.nodes if other is not node])
            following.pause()
            resumption = threading.Timer(0.01, node.resume)
            resumption.start()
            address = f"contact{number // 3}@example.net"
            if chance.random() < 0.3:
                post(service, node, f"{CONTACTS}/remove", {"emails": [address]})
                model.pop(address, None)
            else:
                attributes = {f"field{number % 3}": str(number)}
                post(service, node, CONTACTS, {"contacts": [{"email": address, "attributes": attributes}]})
                model.setdefault(address, {}).update(attributes)
            resumption.join()
            last, node = node, following
        node.resume()
        contacts = json.loads(service.call("GET", f"{CONTACTS}?limit=1000", node=last).body)["contacts"]
        equal({contact["email"]: contact["attributes"] for contact in contacts}, model, "contacts")


@declare("all")
def node_behind():
    """A returning node and a new one honour suppressions and unsubscribes while they copy the store"""
    with Stage() as stage:
        service = Service(stage, 3).start()
        node = service.nodes[2]
        node.stop()
        import_list(service.node, addresses(30_000))
        service.run("unsubscribes", "add", BOB, "--user", "shop", "--list", "news")
        service.run("suppressions", "add", GONE)
        for subject in ("returning", "new"):
            node.start()
            until(lambda: service.call("GET", "/api/v1/events", node=node).status == 200, "the key is known")
            equal(rcpt(node, GONE, ANN), [550, 250], f"replies of the {subject} node")
            service.await_links(node)
            for recipient in (BOB, ANN):
                service.send(subject, recipient, node, list="news")
            service.copies(subject)
            service.node.await_empty()
            equal(list(service.copies(subject)), [ANN], f"recipients of the {subject} node")
            node.kill()
            shutil.rmtree(node.data)


@declare("all", needs="released")
def beside_release():
    """A node catches up with nodes of the latest release before a lookup or a change"""
    with Stage() as stage:
        program, nodes = released_program(stage), stage.cluster([Upstream(stage).port]).nodes
        start_released(nodes, program)
        nodes[2].stop()
        import_list(nodes[0], [*addresses(10_000), "zoe@example.net"], program)
        nodes[2].start()
        equal(rcpt(nodes[2], "zoe@example.net", ANN), [550, 250], "replies")
        equal(command(nodes[2], "suppressions", "remove", "zoe@example.net").returncode, 0, "status of the removal")
        equal(rcpt(nodes[2], "zoe@example.net"), [250], "reply after the removal")


def new_cluster():
    """A new cluster accepts its first user as soon as baton wait has returned"""
    with Stage() as stage:
        nodes = [node.launch() for node in stage.cluster([Upstream(stage).port]).nodes]
        for words in (["wait"], ["user", "add", "first", "--sender", "example.com"]):
            done = command(nodes[0], *words)
            equal(done.returncode, 0, done.stdout + done.stderr)


def stored_fields():
    """Mail keeps its list, tags and labels through a backup, a queue export and a journal export"""
    with Stage() as stage:
        service = Service(stage).start()
        node, copy = service.node, f"{stage.directory}/copy"
        service.run("upstreams", "disable", "up1")
        sizes = {ANN: 10, BOB: 10, "large@example.net": 2_000_000}
        for to, size in sizes.items():
            service.send("issue", to, list="news", tags=["größe"], labels={"order": "42"}, text="x" * size)
        service.run("backup", f"{copy}.backup", "--queue")
        node.stop()
        subprocess.check_output([BATON, "journal", "export", f"{copy}.journal", "--data", node.data])
        node.start()
        service.run("queue", "export", f"{copy}.queue", "--all")
        for kind in ("backup", "journal", "queue"):
            node.kill()
            shutil.rmtree(node.data)
            service.upstream.mail.clear()
            service.start().run("unsubscribes", "add", BOB, "--user", "shop", "--list", "news")
            if kind == "backup":
                service.run("restore", f"{copy}.backup", "--merge")
                service.run("upstreams", "enable", "up1")
                service.run("queue", "release", "--uncertain", "--yes")
            else:
                service.run("journal", "import", f"{copy}.{kind}")
            node.await_empty()
            equal(sorted(service.copies("issue")), [ANN, "large@example.net"], f"recipients after the {kind}")
            for event in service.await_events("delivered", 2):
                equal((event["tags"], event["metadata"]), (["größe"], {"order": "42"}), f"event after the {kind}")


@declare("basic")
def scheduled_import():
    """Imported mail keeps its send time, and is held if the export lacks it"""
    with Stage() as stage:
        service, folder = Service(stage).start(), Path(stage.directory, "export")
        for recipient in (ANN, BOB):
            submit(service.node, b"Subject: later\r\n\r\nHello\r\n", to=[recipient], options=["HOLDFOR=3600"])
        service.run("queue", "export", str(folder), "--all")
        service.run("queue", "cancel", "--all", "--now", "--yes")
        service.node.await_empty()
        path = min(folder.glob("*.json"))
        path.write_text(json.dumps(json.loads(path.read_text()) | {"stored": None}))
        done = command(service.node, "journal", "import", str(folder))
        equal((done.returncode, done.stderr.count("unsubscribes do not apply")), (0, 1), "status and warnings")
        states = [message["state"] for message in service.json("queue", "list")["messages"]]
        equal(sorted(states), ["held", "scheduled"], "states")


if __name__ == "__main__":
    main(sequential_changes, node_behind, beside_release, new_cluster, stored_fields, scheduled_import)
