#!/usr/bin/env python3
"""Nodes that are alive but impaired: they keep mail moving, and every health signal reports the problem."""

import json
import os
import resource
import runpy
import signal
import smtplib
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from clusters import Scripts
from stage import send
from support import BATON, ROOT, Stage, Upstream, check, command, equal, main, preloading, submit, succeed, until
from tiers import declare

FOREVER_MS = 2_000_000_000


def delay_syncs(stage, nodes, milliseconds):
    Path(stage.directory, "faults").write_text("".join(f"delay {node.data} 0 1 {milliseconds}\n" for node in nodes))


def message(text, size=0):
    return f"Subject: {text}\r\n\r\n".encode() + (b"x" * 70 + b"\r\n") * (size // 72)


def await_healthy(node):
    until(lambda: node.status()["verdict"] == "healthy", f"{node.name} reports a healthy cluster")


def check_signals(node, name, verdict, state):
    """Checks that status, the metrics and `baton check` all report this problem."""
    until(lambda: name in node.problems(), f"status names {name}")
    equal(node.status()["verdict"], verdict, "the verdict")
    metrics = node.get("/metrics")[1].decode()
    check(f'baton_problem{{name="{name}"}} 1' in metrics, f"the metrics lack {name}")
    check(f"baton_degraded {int(verdict == 'degraded')}" in metrics, "baton_degraded differs from the verdict")
    result = json.loads(command(node, "check", "problems", "--json").stdout)
    check(result["state"] == state and name in result["checks"][0]["text"], f"baton check says {result}")


@declare("all")
def stalled_disk():
    """a node with a stalled disk hands over its mail, reports it, and rejoins"""
    with Stage() as stage:
        upstream = Upstream(stage)
        with preloading(stage, "faults"):
            a, b, _ = stage.cluster([upstream.port], lease="2s").start().nodes
        await_healthy(b)
        delay_syncs(stage, [a], FOREVER_MS)
        began = time.monotonic()
        # Delivery reads a large message from the disk, so only another node can send it.
        submit(a, message("large", 400_000))
        upstream.find(b"Subject: large")
        moved = time.monotonic() - began
        equal((a.get("/readyz")[0], a.get("/healthz")[0]), (503, 200), "/readyz and /healthz")
        check_signals(a, "disk-stalled", "degraded", "critical")
        check_signals(b, "none-may-fail", "degraded", "critical")
        try:
            submit(a, message("refused"))
            check(False, "the stalled node accepted mail")
        except smtplib.SMTPResponseException as refusal:
            equal(refusal.smtp_code, 421, "the stalled node's reply")
        submit(b, message("meanwhile"))
        upstream.find(b"Subject: meanwhile")
        equal(command(a, "reload").returncode, 0, "the exit status of a reload on the stalled node")

        delay_syncs(stage, [], 0)
        a.await_ready()
        await_healthy(b)
        submit(a, message("rejoined"))
        upstream.find(b"Subject: rejoined")
        equal(len(upstream.mail), 3, "deliveries")
        return f"delivered after {moved:.1f} s"


def newly_stalled_copy():
    """`wait --for can-lose-one` notices a copy that stalled a moment ago, and succeeds once it has caught up"""
    with Stage() as stage:
        upstream = Upstream(stage)
        with preloading(stage, "faults"):
            a, b, c = stage.cluster([upstream.port]).start().nodes
        wait = ("wait", "--for", "can-lose-one")
        equal(command(a, *wait).returncode, 0, "the exit status with healthy disks")
        # First a replica's disk, then the owner's.
        for stalled in (c, a):
            delay_syncs(stage, [stalled], FOREVER_MS)
            submit(a, message("on two disks"))
            done = command(b, *wait, "--timeout", "1s")
            equal(done.returncode, 1, f"the exit status with a stalled disk on {stalled.name} ({done.stdout})")
            delay_syncs(stage, [], 0)
            equal(command(b, *wait).returncode, 0, "the exit status after the stall")
        b.kill()
        submit(a, message("without b"))
        upstream.find(b"Subject: without b")


@declare("basic")
def rejected_reload():
    """status, metrics and baton check agree after a rejected reload"""
    with Stage() as stage:
        node = stage.node([Upstream(stage).port]).start()
        Path(node.path).write_text("{ broken")
        node.process.send_signal(signal.SIGHUP)
        until(lambda: "reload-refused" in node.problems(), "the reload is rejected")
        node.write()
        check_signals(node, "reload-refused", "healthy", "warning")


def wrong_clock():
    """a wall clock that is an hour ahead is reported, and the node's deferred mail is retried on time elsewhere"""
    with Stage() as stage:
        is_deferring = True
        upstream = Upstream(stage, lambda _, step, __: "451 4.3.0 later" if is_deferring and step == "RCPT" else None)
        a, b, c = stage.cluster([upstream.port], delivery={"retry": ["2s", "2h"]}).nodes
        with preloading(stage, "clock", CLOCK_START=str(int(time.time()) + 3600)):
            a.launch()
        for node in (b.launch(), c.launch(), a):
            node.await_ready()
        await_healthy(b)
        check_signals(b, "clock", "healthy", "warning")
        submit(a, message("deferred"))
        until(lambda: "status=deferred" in a.log(), "the message is deferred")
        a.kill()
        is_deferring = False
        upstream.find(b"Subject: deferred")


@declare("all")
def slow_disks():
    """a cluster whose disks all take 1 s per sync reports them, and survives the death of a node"""
    with Stage() as stage:
        sink = stage.sink()
        with preloading(stage, "faults"):
            cluster = stage.cluster([sink.port], lease="2s").start()
        a, b, _ = cluster.nodes
        delay_syncs(stage, cluster.nodes, 1000)
        equal(send(cluster.ports, "--count", 12, "--sessions", 3)["accepted"], 12, "accepted messages")
        check_signals(b, "disk-slow", "healthy", "warning")
        submit(a, message("last"))
        a.kill()
        began = time.monotonic()
        until(lambda: len(sink.rows()) >= 13 and b.queued() == 0, "all mail is delivered", 90)
        return f"taken over and delivered after {time.monotonic() - began:.1f} s"


@declare("all")
def exhausted_descriptors():
    """a node without free file descriptors is reported, stays up when it must create a file, and recovers"""
    with Stage() as stage:
        upstream = Upstream(stage)
        a, b, c = stage.cluster([upstream.port], lease="2s").start().nodes
        await_healthy(b)
        limits = resource.prlimit(a.process.pid, resource.RLIMIT_NOFILE)
        resource.prlimit(a.process.pid, resource.RLIMIT_NOFILE, (3, limits[1]))
        # These queries keep node a's tasks busy, which once made the Swift runtime abort.
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda _: b.status(), range(1000)))
        until(lambda: "descriptors-exhausted" in a.log(), "the log names descriptors-exhausted")
        equal(b.problems().get("descriptors-exhausted", {}).get("severity"), "degraded", "the problem's severity")
        submit(b, message("meanwhile"))
        upstream.find(b"Subject: meanwhile")
        # The takeover makes a store a promise, which needs a new file.
        c.kill()
        until(lambda: "disk-stalled" in a.log(), "the promise waits for a descriptor")
        resource.prlimit(a.process.pid, resource.RLIMIT_NOFILE, limits)
        a.await_ready()
        submit(a, message("recovered"))
        upstream.find(b"Subject: recovered")
        until(lambda: "descriptors-exhausted" not in b.problems(), "the problem ends")


@declare("all", needs="root")
def packet_loss():
    """20 % packet loss between two nodes is reported until it ends"""
    set_rules = runpy.run_path(f"{ROOT}/cluster/wire.py")["set_rules"]
    with Stage() as stage:
        cluster = Scripts(stage, "--network", "namespaces")
        cluster.await_whole()
        set_rules(cluster.directory, [{"from": a, "to": b, "loss": 0.2} for a, b in ("ab", "ba")])
        problem = until(lambda: cluster.problems().get("packet-loss"), "status names packet-loss", 60)
        check("c" not in problem["nodes"], f"the problem names the wrong node: {problem}")
        set_rules(cluster.directory, [])
        until(lambda: not cluster.problems(), "the problem ends", 60)


@declare("all", needs="root")
def large_packets_lost():
    """while a node gets only small packets, no node may fail, although that one keeps reconnecting"""
    set_rules = runpy.run_path(f"{ROOT}/cluster/wire.py")["set_rules"]
    with Stage() as stage:
        cluster = Scripts(stage, "--network", "namespaces")
        cluster.await_whole()
        set_rules(cluster.directory, [{"from": name, "to": "c", "loss": 1, "longer": 1400} for name in "ab"])
        subprocess.run(["ip", "netns", "exec", f"baton-{cluster.port}-out", BATON, "send", "--count", "1", "--size",
                        "8KiB", "--server", f"10.77.0.1:{cluster.port + 1}"], check=True, capture_output=True)

        def status():
            return json.loads(cluster.run("baton", "status", "--json", status=None))

        until(lambda: any(copy.get("behind") for one in status()["journals"] for copy in one["copies"]), "c is behind")
        for _ in range(20):
            check(status()["copies"]["mayFail"] == 0, "a node may fail")
            cluster.run("baton", "drain", "--check", "b", status=1)
        set_rules(cluster.directory, [])
        cluster.await_whole()


@declare("all")
def silent_nodes():
    """nodes that are frozen but not yet down: nothing is called safe or healthy on their behalf, and nobody is paged"""
    with Stage() as stage:
        a, b, c = stage.cluster([Upstream(stage).port], lease="30s").start().nodes
        succeed(a, "wait", "--for", "can-lose-one")
        c.pause()
        equal(a.status()["copies"]["mayFail"], 0, "the nodes that may fail")
        check("c did not respond" in command(a, "drain", "--check", "b").stdout, "b may be drained while c is frozen")
        until(lambda: a.status()["summary"] == "healthy, 1 warning: accepting and delivering · no response from c",
              "the headline names c")
        b.pause()
        status = command(a, "status")
        check(status.returncode == 1 and "the state of most mail is unknown" in status.stdout, status.stdout)
        equal(json.loads(succeed(a, "check", "delivery", "problems", "--json"))["state"], "warning", "baton check")
        equal(command(a, "wait", "--for", "ready", "--timeout", "1s").returncode, 1, "the exit status of wait")
        b.resume()
        c.resume()
        until(lambda: command(a, "drain", "--check", "b").returncode == 0, "b may be drained again")
        await_healthy(a)


@declare("all")
def blocked_log():
    """a log reader that stops reading is reported and delays no mail"""
    with Stage() as stage:
        sink = stage.sink()
        node = stage.node([sink.port])
        node.process = subprocess.Popen([BATON, "serve", "--config", node.path], stdout=subprocess.PIPE)
        stage.cleanups += [node.process.wait, node.process.kill]
        until(lambda: node.get("/readyz")[0] == 200, "the node is ready")
        send(node.port, "--count", 500)
        until(lambda: len(sink.rows()) == 500, "all mail is delivered")
        check_signals(node, "log-blocked", "healthy", "warning")
        os.set_blocking(node.process.stdout.fileno(), False)
        until(lambda: not node.process.stdout.read() and not node.problems(), "the problem ends")


if __name__ == "__main__":
    main(stalled_disk, rejected_reload, wrong_clock, slow_disks, exhausted_descriptors, packet_loss,
         large_packets_lost, silent_nodes, blocked_log, newly_stalled_copy)
