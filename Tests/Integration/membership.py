#!/usr/bin/env python3
"""Hosts and zones come and go, and what Baton says about it is true."""

import json
import shutil
import threading
from collections import Counter

from helpers.service import ANN, Service, links
from support import Stage, Upstream, check, command, connect, equal, free_port, main, submit, until, write_file
from tiers import declare

ZONES = {"a": "east", "b": "east", "c": "west", "d": "west", "e": "north"}


def run(node, line, status=0):
    done = command(node, *line.split())
    equal(done.returncode, status, f"{line} ({done.stdout}{done.stderr})")
    return done.stdout + done.stderr


def send(node, name):
    header = f"From: app@example.com\r\nMessage-ID: <{name}@example.com>\r\nDate: Tue, 1 Dec 2026 12:00:00 +0000"
    submit(node, f"{header}\r\n\r\nHello\r\n", to=[f"{name}@example.net"])


def arrivals(upstream):
    return Counter(mail.recipients[0].partition("@")[0] for mail in upstream.mail)


def grown_cluster(stage, upstream, zones):
    """Three nodes queue a message each, and two more are ready to start."""
    nodes = stage.cluster([upstream.port], 5).nodes
    for node in nodes:
        if zones:
            node.configuration["node"]["zone"] = zones[node.name]
        if node in nodes[:3]:
            node.configuration["cluster"]["peers"] = node.configuration["cluster"]["peers"][:3]
        node.write()
    for node in nodes[:3]:
        node.launch()
    run(nodes[0], "wait --for can-lose-one")
    run(nodes[0], "upstreams disable up1")
    for node in nodes[:3]:
        until(lambda node=node: b'"disabledUpstreams":["up1"]' in node.get("/api/v1/status?scope=local")[1],
              f"{node.name} has stopped delivering")
        node.await_ready()
        send(node, node.name)
    return nodes


def deliver(node, upstream):
    run(node, "upstreams enable up1")
    until(lambda: len(arrivals(upstream)) == 3, "the queue is delivered", 60)
    equal(arrivals(upstream), Counter("abc"), "arrivals")


def await_down(node, count):
    until(lambda: (status := node.status()) and sum(not one["alive"] for one in status["nodes"]) == count,
          f"{count} nodes are down")


def removal():
    """`node remove` moves the mail of two hosts away; the ways that would strand it are refused"""
    with Stage() as stage:
        upstream = Upstream(stage)
        a, b, c, d, e = grown_cluster(stage, upstream, None)
        check("add a host" in run(c, "node remove a --yes", 1), "three nodes shrink to two")
        d.start()
        e.start()
        run(c, "wait --for can-lose-one")
        for names in ("a b d", "c", "a nobody"):
            run(c, f"node remove {names} --yes", 1)
        equal(c.status()["drainedNodes"], [], "what refused commands have drained")
        a.kill()
        b.kill()
        await_down(c, 2)
        check("--accept-loss" in run(c, "node forget a --yes", 1), "a node is forgotten although mail needs it")
        a.start()
        b.start()
        run(c, "wait --for can-lose-one")
        run(c, "node remove a b --yes")
        check("already removed" in run(c, "node remove a b --yes"), "the command cannot be repeated")
        a.kill()
        b.kill()
        run(d, "wait --for can-lose-one")
        equal([node["name"] for node in d.status()["nodes"]], list("cde"), "the members")
        c.kill()
        deliver(d, upstream)


@declare("basic")
def forgetting():
    """`forget` without a majority has no later effect, and two nodes work on after forgetting the third"""
    with Stage() as stage:
        upstream = Upstream(stage)
        a, b, c = stage.cluster([upstream.port]).start().nodes
        b.kill()
        c.kill()
        await_down(a, 2)
        check("nothing was done" in run(a, "node forget b --yes", 1), "the refusal")
        b.start()
        until(lambda: (status := a.status()) and not any(not one.get("owner") for one in status["journals"]),
              "all journals have owners", 60)
        run(a, "node forget c --yes")
        b.kill()
        send(b.start(), "later")
        upstream.find(b"later")
        b.kill()
        await_down(a, 1)
        run(a, "node forget b --yes --accept-loss")


def zones():
    """copies move to a third zone when it appears, and then the first zone may really fail"""
    with Stage() as stage:
        upstream = Upstream(stage)
        a, b, c, d, e = grown_cluster(stage, upstream, ZONES)
        check("east has 2 of the 3 nodes" in str(c.problems().get("zone-at-risk")), "no warning of the majority")
        run(c, "wait --for can-lose-zone --timeout 1s", 1)
        d.start()
        e.start()
        run(c, "wait --for can-lose-zone")
        check("1 of 3 zones may fail" in command(c, "status").stdout, "status does not say so")
        a.kill()
        b.kill()
        deliver(c, upstream)
        check(not c.status()["zones"]["mayFail"], "a second zone may fail")


def minority():
    """two of five nodes stop accepting, and begin again when a third returns"""
    with Stage() as stage:
        nodes = stage.cluster([Upstream(stage).port], 5, lease="2s").start().nodes
        a = nodes[0]
        journal = until(lambda: next((one for one in a.status()["journals"]
                                      if (one.get("owner"), one["state"]) == ("a", "open")), None), "a has a journal")
        partner = next(copy["node"] for copy in journal["copies"] if copy["node"] != "a")
        others = [node for node in nodes[1:] if node.name != partner]
        for node in others:
            node.pause()
        until(lambda: a.get("/readyz")[0] == 503 and "no-majority" in a.problems(), "a stops accepting")
        check("of any age" in " ".join(command(a, "journal", "salvage").stdout.split()), "salvage hides a loss")
        others[0].resume()
        a.await_ready()


@declare("basic", guarantees=["Duplicates are rare, and listed", "One node may fail"])
def duplicates():
    """`find --uncertain` and the report list what arrived twice after it has left, and nothing else"""
    with Stage() as stage:
        at_dot, killed = threading.Event(), threading.Event()

        def script(session, step, _):
            if step == "." and b"<dot@" in session.content:
                at_dot.set()
                killed.wait(60)

        def listed():
            mail = json.loads(run(a, "find --uncertain --json"))["mail"]
            return sorted(row["recipient"].partition("@")[0] for row in mail)

        upstream = Upstream(stage, script)
        a, b, c = stage.cluster([upstream.port]).start().nodes
        for name in ("once", "twin"):
            send(c, name)
        send(c, "twin")
        for _ in range(2):
            submit(c, "Subject: the same alert\r\n\r\n", to=["alert@example.net"])
        send(b, "dot")
        check(at_dot.wait(60), "no final dot")
        b.kill()
        killed.set()
        expected = {"once": 1, "twin": 2, "alert": 2, "dot": 2}
        until(lambda: arrivals(upstream) == expected, "all copies arrive", 60)
        a.await_empty()
        until(lambda: listed() == ["dot", "twin"], "the duplicates are listed")
        a.stop()
        a.start()
        equal(listed(), ["dot", "twin"], "the list after a restart")
        until(lambda: json.loads(run(a, "report --json"))["total"].get("uncertain") == 2, "the report counts them")


@declare("all")
def new_secret():
    """bounces are accepted after the cluster's secret has changed, also by a new machine; forged ones are not"""
    with Stage() as stage:
        upstream = Upstream(stage)
        cluster = stage.cluster([upstream.port], feedback={"domain": "b.example.net"})
        a, _, c = cluster.nodes
        for node in cluster.nodes:
            node.configuration["upstreams"][0]["envelopeSender"] = "b+{id}@b.example.net"
            node.write()
        cluster.start()
        send(a, "early")
        tagged = upstream.find(b"early").sender
        old, new = a.configuration["cluster"]["secretFiles"][0], write_file(stage, "new.secret", "y" * 32)
        for files in ([old, new], [new, old], [new]):
            for node in cluster.nodes:
                node.configuration["cluster"]["secretFiles"] = files
                node.write()
                run(node, "reload")
        run(a, "wait --for can-lose-one")
        c.kill()
        shutil.rmtree(c.data)
        c.start(60)
        forged = tagged[:8] + ("a" if tagged[8] != "a" else "b") + tagged[9:]
        for node in (c, a):
            with connect(node) as client:
                client.ehlo()
                client.mail("")
                equal([client.rcpt(to)[0] for to in (forged, tagged)], [550, 250], f"the replies of {node.name}")


@declare("all")
def missed_password():
    """a node with another password for an upstream is reported until it has the same"""
    with Stage() as stage:
        cluster = stage.cluster([Upstream(stage, offers=["AUTH PLAIN"]).port])
        for node, password in zip(cluster.nodes, ("new", "new\n", "old"), strict=True):
            node.configuration["upstreams"][0] |= {
                "user": "me", "passwordFile": write_file(stage, f"{node.name}.password", password),
                "authenticationWithoutTls": True}
            node.write()
        a = cluster.start().nodes[0]
        until(lambda: "passwordFile" in str(a.problems().get("configuration-skew")), "the difference is reported")
        write_file(stage, "c.password", "new")
        until(lambda: a.status() and "configuration-skew" not in a.problems(), "the problem ends")


@declare("all")
def links_on_new_machine():
    """a new machine never calls a valid link invalid, even if its key is the last entry of a large store"""
    with Stage() as stage:
        service = Service(stage, 3).start()
        addresses = "".join(f"old{number}@example.com\n" for number in range(10_000))
        service.run("suppressions", "import", write_file(stage, "old.csv", addresses), "--yes")
        service.run("tracking", "rotate")
        service.run("wait", "--for", "can-lose-one")
        service.send("news", trackClicks=True)
        link, c = links(service.copies("news")[ANN])["c"], service.nodes[2]
        c.kill()
        shutil.rmtree(c.data)
        c.start(60)

        def is_redirected():
            is_healthy = service.visit("/healthz", node=c).status == 200
            status = service.visit(link, node=c).status
            check(status == 302 or status == 503 and not is_healthy, f"a click gets {status}")
            return is_healthy

        until(is_redirected, "the link works", 120)
        until(lambda: service.visit("/c/AAAAAAAA" + link[11:], node=c).status == 404, "a wrong link is invalid")


@declare("all")
def names():
    """A restarted node accepts a peer whose disk was replaced, and refuses a second node of that name"""
    with Stage() as stage:
        a, b, c = stage.cluster([Upstream(stage).port]).start().nodes
        c.kill()
        shutil.rmtree(c.data)
        c.start()
        run(a, "wait --for can-lose-one")
        a.stop()
        c.stop()
        earlier = len(a.log())
        a.start()
        until(lambda: a.log()[earlier:].count("peer-up peer=c") == 2, "b has told a about both disks of c")
        c.start()
        until(lambda: "peer-connected peer=c" in a.log()[earlier:], "a has accepted c")
        check("are named c" not in a.log()[earlier:], "the former disk counts as a second node")

        cluster = c.configuration["cluster"] | {"listen": f"127.0.0.1:{free_port()}"}
        stage.node([free_port()], "double", node={"name": "c"}, cluster=cluster).launch()
        until(lambda: "are named c" in a.log()[earlier:], "a refuses the second c")


main(removal, forgetting, zones, minority, duplicates, new_secret, missed_password, links_on_new_machine, names)
