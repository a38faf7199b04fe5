#!/usr/bin/env python3
"""What one node confirms is true at every node, and no node concludes absence from a partial view."""

import json
import os
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from helpers.service import ANN, BOB, Service, request
from helpers.suppression_list import rcpt
from support import Stage, Upstream, check, command, equal, local_answer, main, submit, succeed, until
from tiers import declare

UNKNOWN_ID = "01JD8Z1KAAAAAAAAAAAAAAAAAA"


def post_message(service, node, key, to=ANN):
    message = {"from": "shop@example.com", "to": to, "subject": "Hello", "text": "Hello"}
    return service.call("POST", "/api/v1/messages", message, node, {"Authorization": f"Bearer {key}"}).status


def report(service, node, sent, to, event):
    body = json.dumps({"event": event, "messageId": sent["messageId"], "recipient": to})
    port = service.feedback[service.nodes.index(node)]
    return request(port, "POST", "/feedback/up1", body, {"Authorization": "Bearer a-secret-for-feedback"}).status


@declare("basic", guarantees=["A confirmed change holds on every node"])
def change_then_send():
    """A key or suppression is in force at the next request to any node, also to one that was frozen meanwhile"""
    with Stage() as stage, ThreadPoolExecutor() as pool:
        service = Service(stage, 3).start()
        a, b, c = service.nodes
        for number in range(5):
            key, address = f"a-key-that-is-added-as-{number}", f"gone{number}@example.net"
            service.run("key", "add", f"key{number}", "--sender", "example.com", "--take-over", stdin=key)
            equal(post_message(service, b, key), 202, "status with a new key")
            service.run("suppressions", "add", address)
            equal(rcpt(c, address), [550], "reply for a suppressed address")
        addresses = [f"imported{number:05}@example.net" for number in range(12_000)]
        service.run("suppressions", "import", "-", "--yes", stdin="\n".join(addresses))
        equal(rcpt(c, addresses[-1]), [550], "reply for the last address of an import in several requests")
        c.pause()
        service.run("key", "remove", "key4", "--yes")
        requests = [pool.submit(post_message, service, c, key) for _ in range(4)]
        equal(post_message(service, b, key), 401, "status with a removed key")
        c.resume()
        check({done.result() for done in requests} <= {401, 503}, "the frozen node took a removed key")
        until(lambda: post_message(service, c, key) == 401, "the node has caught up")
        equal(post_message(service, a, "a-key-that-is-added-as-0"), 202, "status with another key")


def failed_store():
    """A node with a failed store leaves mail to the others, but takes it when no other can"""
    with Stage() as stage:
        nodes = stage.cluster([Upstream(stage).port]).start().nodes

        def break_store(node):
            node.stop()
            shutil.rmtree(Path(node.data, "store"))
            Path(node.data, "store").touch()
            node.launch()
            until(lambda: b"database-failed" in node.get("/readyz")[1], f"{node.name} reports its store")

        break_store(nodes[2])
        until(lambda: all(one["alive"] for one in nodes[2].status()["nodes"]), "the node has its peers")
        status, text = nodes[2].get("/readyz")
        equal((status, b"leaves new mail to the other nodes" in text), (503, True), "readiness with a failed store")
        for node in nodes[:2]:
            break_store(node)
        for node in nodes:
            node.await_ready()
            submit(node, b"Subject: still\r\n\r\nHello\r\n")


def complaints():
    """A complaint that got 200 survives its node's crash, and a node without a majority asks for a repetition"""
    with Stage() as stage:
        service = Service(stage, 3, feedback=True).start()
        a, b, c = service.nodes
        sent = {to: service.send(to, to, c) for to in (ANN, BOB)}
        c.await_empty()
        equal(report(service, c, sent[ANN], ANN, "complained"), 200, "status of the complaint")
        c.kill()
        check(ANN in service.run("suppressions", "export"), "the suppression was lost with its node")
        until(lambda: ANN in command(a, "find", "--complained").stdout, "the history has the complaint")
        c.start()
        until(lambda: report(service, c, sent[BOB], BOB, "delivered") == 200, "the node takes reports")
        for node in (a, b):
            node.pause()
        equal([report(service, c, sent[BOB], BOB, "complained") for _ in range(2)], [503, 503], "status when cut off")
        for node in (a, b):
            node.resume()
        until(lambda: BOB in command(a, "suppressions", "export").stdout, "the node has kept the complaint")
        until(lambda: report(service, c, sent[BOB], BOB, "complained") == 200, "the repetition is acknowledged")


def delivery_during_takeover():
    """A delivery whose commit its node never sees is logged once, and its bounce is taken"""
    with Stage() as stage:
        has_dot, may_reply = threading.Event(), threading.Event()

        def script(_, step, __):
            if step == ".":
                has_dot.set()
                may_reply.wait(60)

        service = Service(stage, 3, feedback=True, upstream=Upstream(stage, script)).start()
        a, b, c = service.nodes
        sent = service.send("late", ANN, a)
        check(has_dot.wait(60), "the message does not arrive")
        for node in (b, c):
            node.pause()
        may_reply.set()
        until(lambda: "status=sent" in a.log(), "the delivery is logged without a majority")
        for node in (b, c):
            node.resume()
        a.await_empty()
        until(lambda: report(service, a, sent, ANN, "bounced") == 200, "the bounce is taken")
        logged = [line for node in service.nodes for line in node.log().splitlines() if "status=sent" in line]
        equal(sum(f"to={ANN}" in line for line in logged), len(service.upstream.mail), "logged deliveries")


def absence():
    """An unknown message gets 503 at a node that has lost its peers, and 404 after the takeover of a dead node"""
    with Stage() as stage:
        service = Service(stage, 3).start()
        a, b, c = service.nodes

        def statuses():
            path = f"/api/v1/messages/{UNKNOWN_ID}"
            requests = ("GET", path, None), ("POST", f"{path}/cancel", {})
            with ThreadPoolExecutor() as pool:
                calls = [pool.submit(service.call, *one, c) for one in requests]
            return [call.result().status for call in calls] + [c.get(f"/api/v1/queue/{UNKNOWN_ID}")[0]]

        equal(statuses(), [404] * 3, "statuses in a whole cluster")
        for node in (a, b):
            node.pause()
        equal(statuses(), [503] * 3, "statuses without peers")
        equal(c.get(f"/api/v1/suppressions/{ANN}")[0], 503, "status of an unknown suppression without peers")
        a.kill()
        b.resume()
        until(lambda: statuses() == [404] * 3, "the dead node's journals are taken over")


@declare("full", guarantees=["Accepted mail is not lost"])
def shortened_files():
    """Journal files that come back empty do not outvote the intact copy"""
    with Stage() as stage:
        upstream = Upstream(stage)
        a, b, c = stage.cluster([upstream.port]).start().nodes
        succeed(a, "upstreams", "disable", "up1")
        c.stop()
        addresses = [f"order{number}@example.net" for number in range(10)]
        for number, address in enumerate(addresses):
            submit((a, b)[number % 2], b"Subject: order\r\n\r\nHello\r\n", to=[address])
        progress = Path(a.data, "progress")
        for _ in range(2):
            # The first of two marks may have been taken before the last commit.
            stored = progress.read_bytes()
            submit(a, b"Subject: more\r\n\r\nHello\r\n")
            until(lambda stored=stored: progress.read_bytes() != stored, "the node stores its progress")
        for node in (a, b):
            node.kill()
        for path in Path(a.data, "journals").glob("*.journal"):
            os.truncate(path, 0)
        for node in (a, c):
            node.launch()
        a.await_ready()
        check("journal-damaged" in a.problems(), "the damage is not reported")
        b.start()
        succeed(a, "upstreams", "enable", "up1")
        until(lambda: set(addresses) <= {mail.recipients[0] for mail in upstream.mail}, "all mail arrives", 60)


def is_rebuilt(node):
    """Whether each journal has three copies, and the running nodes have said that they share none with another."""
    running = [peer for peer in local_answer(node, "status")["peers"] if peer["alive"]]
    partners = {name for peer in running for name in peer["says"]["partners"].split()}
    return {len(journal["copies"]) for journal in node.status()["journals"]} == {3} and len(partners) == 3


def replaced_hosts():
    """After all hosts were replaced under new names, status agrees with the nodes, and forget works"""
    with Stage() as stage:
        nodes = stage.cluster([Upstream(stage).port], 6, "2s").nodes
        addresses = [node.configuration["cluster"]["listen"] for node in nodes]
        for index, node in enumerate(nodes):
            node.configuration["cluster"] |= {"peers": addresses[max(0, index - 2):][:3], "healAfter": "10s"}
            node.write()
        for node in nodes[:3]:
            node.launch()
        for node in nodes[:3]:
            node.await_ready()
        for old, new in zip(nodes[:3], nodes[3:], strict=True):
            old.stop()
            new.start()

            def is_advised(old=old, new=new):
                problems = (new.status() or {}).get("problems", [])
                down = [one for problem in problems for one in [problem, *problem.get("includes", [])]]
                steps = [one["steps"][0] for one in down if one["name"] == "node-down"]
                return any(step.get("command") == f"baton node forget {old.name}" for step in steps)

            until(is_advised, f"status advises to forget {old.name}", 60)
            until(lambda new=new: is_rebuilt(new), "the copies are rebuilt")
        last = nodes[-1]
        submit(last, b"Subject: replaced\r\n\r\nHello\r\n")
        check("no-majority" not in last.problems(), f"status says: {last.status()['summary']}")
        for name in "cb":
            succeed(last, "node", "forget", name, "--yes")
            until(lambda name=name: name not in [node["name"] for node in last.status()["nodes"]], f"{name} is gone")
        until(lambda: last.status()["verdict"] == "healthy", "the cluster is healthy")


if __name__ == "__main__":
    main(change_then_send, failed_store, complaints, delivery_during_takeover, absence, shortened_files, replaced_hosts)
