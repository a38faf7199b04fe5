#!/usr/bin/env python3
"""Cluster-wide limits hold across starts, reloads and partitions, as counted by the upstream."""

import bisect
import os
import re
import select
import socket
import socketserver
import threading
import time
from pathlib import Path

from stage import send
from support import BATON, Stage, Upstream, check, command, equal, free_port, main, until
from tiers import declare

# For upstreams that take every session or MAIL command for a message.
ONLY_MAIL = {"checkInterval": "off"}


class Counting(Upstream):
    """Records the number of open sessions and the time at each MAIL. A transaction takes at least `delay` seconds."""

    def __init__(self, stage, delay=0):
        self.delay, self.open, self.samples = delay, set(), []
        super().__init__(stage, self.count)

    def count(self, session, step, _):
        if step == "connect":
            self.open.add(session)
        elif step == "QUIT":
            self.open.discard(session)
        elif step == "MAIL":
            self.samples.append((time.monotonic(), len(self.open.intersection(self.sessions))))
        elif step == ".":
            threading.Event().wait(self.delay)

    def most_open(self, first=0):
        return max((count for _, count in self.samples[first:]), default=0)

    def most_within(self, seconds):
        times = sorted(at for at, _ in self.samples)
        return max(bisect.bisect(times, at + seconds) - index for index, at in enumerate(times))

    def await_more(self, count):
        wanted = len(self.mail) + count
        until(lambda: len(self.mail) >= wanted, f"{count} more messages arrive", 60)


def limited_cluster(stage, upstream, replicas=3, **limits):
    # Nodes exchange their shares of a limit eight times per lease.
    cluster = stage.cluster([upstream.port], lease="2s", delivery=ONLY_MAIL)
    for node in cluster.nodes:
        node.configuration["cluster"]["replicas"] = replicas
    configure(cluster, maximumMessagesPerConnection=10_000, **limits)
    return cluster


def configure(cluster, **limits):
    for node in cluster.nodes:
        node.configuration["upstreams"][0].update(limits)
        node.write()


def fill(ports, count):
    equal(send(ports, "--count", count, "--sessions", 30, "--size", "512B", "--retry")["accepted"], count, "accepted")


def connections():
    """Three new nodes keep to maximumConnections, and to a lower value after a reload"""
    with Stage() as stage:
        # The upstream is slow except while the test counts, so that the backlog outlasts a slow fill or reload.
        upstream = Counting(stage, delay=2)

        def deliver(count):
            upstream.delay = 0.2
            upstream.await_more(count)
            upstream.delay = 2

        cluster = limited_cluster(stage, upstream, maximumConnections=20)
        for node in cluster.nodes:
            node.launch()
        # The senders retry, so the mail arrives as soon as the nodes accept any.
        fill(cluster.ports, 600)
        until(lambda: upstream.most_open() >= 18, "the nodes use their connections")
        deliver(100)
        check(upstream.most_open() <= 20, f"{upstream.most_open()} connections were open")
        configure(cluster, maximumConnections=9)
        command(cluster.nodes[0], "reload").check_returncode()
        deliver(100)
        # A slow transaction from before the reload keeps its connection until it ends.
        until(lambda: len(upstream.open.intersection(upstream.sessions)) <= 9, "the surplus connections close", 5)
        first = len(upstream.samples)
        deliver(40)
        check(upstream.most_open(first) <= 9, f"{upstream.most_open(first)} connections were open after the reload")


@declare("all")
def budget():
    """Three new nodes with a backlog spend exactly their budget"""
    with Stage() as stage:
        upstream = Counting(stage)
        cluster = limited_cluster(stage, upstream, price="1/10", budget={"day": 1.5})
        fill(cluster.start().ports, 150)
        until(lambda: "upstream-budget-spent" in cluster.nodes[0].problems(), "status reports the budget")
        equal(len(upstream.mail), 15, "messages")


@declare("all")
def rate():
    """A rate holds across a start, a restart and a reload"""
    with Stage() as stage:
        upstream = Counting(stage)
        cluster = limited_cluster(stage, upstream, rate="30/s")
        fill(cluster.start().ports, 600)
        upstream.await_more(60)
        cluster.nodes[0].kill()
        cluster.nodes[0].start()
        upstream.await_more(90)
        configure(cluster, idleTimeout="6s")
        command(cluster.nodes[0], "reload").check_returncode()
        upstream.await_more(120)
        # A node may save up a quarter of a second.
        check(upstream.most_within(5) <= 160, f"{upstream.most_within(5)} messages within 5 s")
        return f"at most {upstream.most_within(5)} in 5 s"


@declare("all")
def daily_quota():
    """A daily limit holds when all nodes are killed and restarted"""
    with Stage() as stage:
        upstream, spare = Counting(stage), Counting(stage)
        routes = [{"upstreams": ["up1"], "fallback": ["up2"]}]
        cluster = stage.cluster([upstream.port, spare.port], lease="2s", routes=routes)
        configure(cluster, rate="90/d")
        fill(cluster.start().ports, 200)
        upstream.await_more(1)
        for node in cluster.nodes:
            node.kill()
        cluster.start().await_empty(180)
        check(40 <= len(upstream.mail) <= 90, f"{len(upstream.mail)} messages")
        return f"{len(upstream.mail)} of 90"


@declare("all")
def saturation():
    """Status names maximumConnections when it makes the queue grow, and the value that it advises drains the queue"""
    with Stage() as stage:
        cluster = stage.cluster([Counting(stage, delay=0.4).port])

        def set_limit(limit):
            for node in cluster.nodes:
                node.configuration["upstreams"][0]["maximumConnections"] = limit
                node.write()

        set_limit(6)
        node = cluster.start().nodes[0]
        for port in cluster.ports:
            stage.spawn([BATON, "send", "--server", f"127.0.0.1:{port}", "--rate", "8/s", "--count", "100000"],
                        f"{stage.directory}/send{port}.log")
        problem = until(lambda: node.problems().get("upstream-saturated"), "status names upstream-saturated", 120)
        advised, backlog = int(re.search(r"maximumConnections of up1 to (\d+)", problem["you"])[1]), node.queued()
        set_limit(advised)
        for one in cluster.nodes:
            equal(command(one, "reload").returncode, 0, "exit status of reload")
        equal(node.problems().get("upstream-saturated"), None, "the advice before the new limit was measured")
        until(lambda: "upstream-saturated" not in node.problems() and node.queued() < backlog, "the queue shrinks", 120)
        return f"{advised} connections for 24 messages a second"


@declare("all", needs="optimised")
def valid_advice():
    """Even for a flood of mail, status advises a maximumConnections that the configuration accepts"""
    with Stage() as stage:
        node = stage.node([Counting(stage, delay=4).port]).start()
        stage.spawn([BATON, "send", "--server", f"127.0.0.1:{node.port}", "--rate", "3000/s", "--count", "300000",
                     "--size", "1KiB", "--sessions", "50"], f"{stage.directory}/send.log")
        problem = until(lambda: node.problems().get("upstream-saturated"), "status names upstream-saturated", 120)
        advised = int(re.search(r"maximumConnections of up1 to (\d+)", problem["you"])[1])
        node.configuration["upstreams"][0]["maximumConnections"] = advised
        node.write()
        equal(command(node, "reload").returncode, 0, f"exit status of reload with {advised} connections")


@declare("all")
def slow_and_saturated():
    """An upstream that is slower than its rate-limited partner is also reported as saturated"""
    with Stage() as stage:
        node = stage.node([Counting(stage, delay=1).port, Counting(stage).port])
        node.configuration["upstreams"][0]["maximumConnections"] = 2
        node.configuration["upstreams"][1]["rate"] = "3/s"
        node.write()
        stage.spawn([BATON, "send", "--server", f"127.0.0.1:{node.start().port}", "--rate", "8/s", "--count", "100000"],
                    f"{stage.directory}/send.log")
        problem = until(lambda: node.problems().get("upstream-saturated"), "status names upstream-saturated", 120)
        check("raise maximumConnections of up1" in problem["you"], problem["you"])


@declare("all")
def provider_connections():
    """A node that gets none of the provider's connections does not blame its network"""
    with Stage() as stage:
        def greet(session, step, _):
            if step == "connect" and session is not upstream.sessions[0]:
                return "421 4.7.0 Too many concurrent connections"

        upstream = Upstream(stage, greet)
        cluster = stage.cluster([upstream.port], delivery=ONLY_MAIL).start()
        stage.spawn([BATON, "send", "--server", f"127.0.0.1:{cluster.ports[0]}", "--rate", "1/s", "--count", "90"],
                    f"{stage.directory}/send.log")
        until(lambda: upstream.mail, "the first node has the connection")
        stage.spawn([BATON, "send", "--server", f"127.0.0.1:{cluster.ports[1]}", "--rate", "1/s", "--count", "90"],
                    f"{stage.directory}/send2.log")
        problem = until(lambda: cluster.nodes[1].problems().get("upstream-unreachable-here"), "status names it", 60)
        check("lower maximumConnections" in problem["you"], problem["you"])


def daily_burst():
    """A daily limit does not throttle mail, and status reports when it is reached"""
    with Stage() as stage:
        upstream = Upstream(stage)
        node = stage.node([upstream.port])
        node.configuration["upstreams"][0]["rate"] = "200/d"
        node.write()
        fill(node.start().port, 210)
        # Each reservation covers 10 messages. With the usual 3 s between reservations, this would take a minute.
        until(lambda: len(upstream.mail) == 200, "the day's mail arrives", 40)
        problem = until(lambda: node.problems().get("upstream-quota-spent"), "status names upstream-quota-spent")
        equal((problem["severity"], len(upstream.mail)), ("degraded", 200), "the severity and the deliveries")


@declare("basic")
def rolling_quota():
    """A limit for 24 hours holds across a restart, and status describes it"""
    with Stage() as stage:
        upstream = Upstream(stage)
        node = stage.node([upstream.port])
        node.configuration["upstreams"][0]["rate"] = "20/24h"
        node.write()
        fill(node.start().port, 25)
        until(lambda: len(upstream.mail) == 20, "the permitted mail arrives", 40)
        node.kill()
        fill(node.start().port, 1)
        problem = until(lambda: node.problems().get("upstream-quota-spent"), "status names upstream-quota-spent")
        check("24 to 25 hours" in problem["effect"], f"the problem is {problem}")
        check("recipients/24h" in str(node.get("/api/v1/status")[1]), "status does not name the limit")
        equal(len(upstream.mail), 20, "the deliveries")


def quota_reserve():
    """Three nodes that send low-priority mail at once leave the reserve unused"""
    with Stage() as stage:
        upstream, spare = Upstream(stage), Upstream(stage)
        routes = [{"upstreams": ["up1"], "fallback": ["up2"], "assignPriority": "low"}]
        cluster = stage.cluster([upstream.port, spare.port], routes=routes)
        configure(cluster, rate="100/d", quotaReserve=0.3)
        fill(cluster.start().ports, 150)
        cluster.await_empty()
        check(0 < len(upstream.mail) <= 70, f"{len(upstream.mail)} low-priority messages")
        return f"{len(upstream.mail)} of 70"


class PeerProxy(socketserver.ThreadingTCPServer):
    """Carries the connections to one node, and stops forwarding those between `isolated` nodes and the others."""

    allow_reuse_address = daemon_threads = True

    def __init__(self, stage, node, nodes, isolated):
        self.node, self.nodes, self.isolated = node, nodes, isolated
        self.address = f"127.0.0.1:{free_port()}"
        super().__init__(("127.0.0.1", int(self.address.split(":")[1])), None)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        stage.cleanups += [self.server_close, self.shutdown]

    def owner(self, port):
        """The node whose socket has this local port."""
        rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()]
        sockets = {f"socket:[{row[9]}]" for row in rows if row[1].endswith(f":{port:04X}")}
        for node in self.nodes:
            links = Path(f"/proc/{node.process.pid}/fd").iterdir() if node.process else ()
            if any(os.path.basename(os.path.realpath(link)) in sockets for link in links):
                return node
        return None

    def finish_request(self, client, address):
        try:
            source = self.owner(address[1])
            host, port = self.node.configuration["cluster"]["listen"].split(":")
            with socket.create_connection((host, port)) as server:
                while data := (ready := select.select([client, server], [], [])[0][0]).recv(65536):
                    if (source in self.isolated) == (self.node in self.isolated):
                        (server if ready is client else client).sendall(data)
        except OSError:
            return  # The nodes reconnect.


@declare("all")
def partition():
    """A rate holds while both sides of a partition deliver"""
    with Stage() as stage:
        upstream, isolated = Counting(stage), []
        cluster = limited_cluster(stage, upstream, replicas=1, rate="30/s")
        proxies = [PeerProxy(stage, node, cluster.nodes, isolated) for node in cluster.nodes]
        for proxy in proxies:
            proxy.node.configuration["cluster"].update(advertise=proxy.address, peers=[p.address for p in proxies])
            proxy.node.write()
        fill(cluster.start().ports, 900)
        upstream.await_more(60)
        isolated.append(cluster.nodes[2])
        upstream.await_more(150)
        before = cluster.nodes[2].log().count("status=sent")
        upstream.await_more(180)
        check("peer-down" in cluster.nodes[2].log(), "the node was not cut off")
        check(cluster.nodes[2].log().count("status=sent") > before, "the isolated node delivered nothing")
        check(upstream.most_within(5) <= 160, f"{upstream.most_within(5)} messages within 5 s")
        return f"at most {upstream.most_within(5)} in 5 s"


if __name__ == "__main__":
    main(connections, saturation, slow_and_saturated, provider_connections, daily_burst, rolling_quota, quota_reserve,
         valid_advice, budget, rate, daily_quota, partition)
