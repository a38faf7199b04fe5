#!/usr/bin/env python3
"""Alerts reach Alertmanager, webhooks and mailboxes, also from a cluster that accepts no mail."""

import json
import ssl

from helpers import small_disks
from helpers.sender_holds import HOLD, invoice, send_all
from helpers.service import ANN, Endpoint, notices, request
from stage import can_connect
from support import Stage, Upstream, certificate, check, command, equal, free_port, main, succeed, until, write_file
from tiers import declare


def add(node, kind, url):
    succeed(node, "alert", "add", kind, "--url", url, "--format", kind, "--allow-private")


class Alertmanager:
    def __init__(self, stage):
        self.port = free_port()
        settings = write_file(stage, "alertmanager.yml", "{route: {receiver: none}, receivers: [{name: none}]}")
        options = [f"--config.file={settings}", f"--storage.path={stage.directory}/alertmanager"]
        options += [f"--web.listen-address=127.0.0.1:{self.port}", "--cluster.listen-address="]
        stage.spawn(["prometheus-alertmanager", *options], f"{stage.directory}/alertmanager.log")
        until(lambda: can_connect(self.port), "Alertmanager listens")

    def remedies(self):
        alerts = json.loads(request(self.port, "GET", "/api/v2/alerts").body)
        return {alert["labels"]["alertname"]: alert["annotations"].get("remedy") for alert in alerts}


@declare("all", needs="alertmanager")
def alertmanager():
    """Alertmanager gets and resolves an expired password, a held sender, a dead node and two dead nodes"""
    with Stage() as stage:
        manager, endpoint, replies = Alertmanager(stage), Endpoint(stage), {"AUTH": "535 5.7.8 Password expired"}
        context, (pem, key) = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), certificate(stage)
        context.load_cert_chain(pem, key)
        upstream = Upstream(stage, lambda _, step, __: replies.get(step), offers=["AUTH PLAIN"], tls=context)
        login = {"tls": "verify", "caFile": pem, "user": "relay", "passwordFile": write_file(stage, "password", "x")}
        upstreams = [{"name": "up", "address": [f"localhost:{upstream.port}"], **login}]
        a, b, c = stage.cluster([], lease="2s", upstreams=upstreams, **HOLD).start().nodes
        add(c, "alertmanager", f"http://127.0.0.1:{manager.port}/api/v2/alerts")
        add(c, "json", endpoint.url)
        send_all(c, ANN, (invoice() for _ in range(60)))
        a.kill()
        names = {"upstream-login-failed", "sender-held", "node-down"}
        until(lambda: names <= set(manager.remedies()), "three alerts fire", 60)
        check("baton reputation release" in manager.remedies()["sender-held"], "the remedy is missing")

        add(c, "heartbeat", f"{endpoint.url}/beat")
        # A new channel starts in the second round, by which time node c has learned what b has sent.
        until(lambda: any(post.path == "/beat" for post in endpoint.posts), "a heartbeat")
        b.kill()
        names |= {"no-majority", "delivery-stalled"}
        until(lambda: names <= set(manager.remedies()), "the last node reports", 60)
        equal(notices(endpoint, "node-down"), ["a firing"], "notices of what is now part of no-majority")

        replies.clear()
        a.launch()
        b.start()
        a.await_ready()
        succeed(c, "upstreams", "reset", "up")
        release = ("reputation", "release", "--client", "127.0.0.1", "--yes")
        until(lambda: command(c, *release) and "sender-held" not in c.problems(), "the release")
        until(lambda: not names & set(manager.remedies()), "all are resolved", 90)
        until(lambda: "a resolved" in notices(endpoint, "node-down"), "the webhook is told too")
        equal([one for one in notices(endpoint, "node-down") if one[0] == "a"], ["a firing", "a resolved"], "notices")


@declare("basic")
def channels():
    """Mail and Slack get the remedy, a failing channel is reported, and wrong settings are explained"""
    with Stage() as stage:
        upstream, endpoint = Upstream(stage), Endpoint(stage, lambda post: 503 if post.path == "/beat" else 200)
        node = stage.node([upstream.port]).start()
        add(node, "slack", f"{endpoint.url}/secret")
        add(node, "heartbeat", f"{endpoint.url}/beat")
        succeed(node, "alert", "add", "team", "--to", "ops@example.com", "--from", "baton@example.com")
        check("secret" not in succeed(node, "alert", "list", "--json"), "a URL's path is shown")
        for options, text in [
            (["--url", endpoint.url], "--allow-private"),
            (["--url", endpoint.url, "--allow-private", "--format", "alertmanager"], "/api/v2/alerts"),
            (["--to", ANN], "needs from"),
            (["--to", f"{ANN}\r\nBcc: {ANN}", "--from", ANN], "to: "),
        ]:
            check(text in command(node, "alert", "add", "wrong", *options).stderr, f"{options} is not explained")
        equal(command(node, "alert", "test", "heartbeat").returncode, 1, "the test of a failing channel")
        remedy = "baton alert test heartbeat"
        until(lambda: any(remedy in mail.parsed().get_content() for mail in upstream.mail), "the mail", 60)
        until(lambda: any(remedy in json.loads(post.body).get("text", "") for post in endpoint.posts), "the post")
        succeed(node, "alert", "remove", "heartbeat")
        until(lambda: "alert-failing" not in node.problems(), "the problem ends")


@declare("all", needs="root e2fsprogs")
def full_disk():
    """A node without disk space posts"""
    with Stage() as stage:
        endpoint, disk = Endpoint(stage), small_disks.SmallDisk(stage, f"{stage.directory}/a", 400 << 20)
        node = stage.node([Upstream(stage).port], node={"minimumFree": "100MiB"}).start()
        add(node, "json", endpoint.url)
        disk.fill()
        until(lambda: notices(endpoint, "disk-low"), "the alert", 60)


@declare("all")
def maintenance():
    """A clean stop is quiet, a peer posts for a node that cannot, and an alert ends after all nodes have restarted"""
    with Stage() as stage:
        endpoint = Endpoint(stage, lambda post: 503 if json.loads(post.body)["node"] == "a" else 200)
        cluster = stage.cluster([Upstream(stage).port], lease="2s").start()
        a, b, c = cluster.nodes
        add(a, "json", endpoint.url)
        c.stop()
        until(lambda: "node-down" in a.problems(), "the node is down")
        succeed(a, "reputation", "hold", "--user", "shop")
        until(lambda: notices(endpoint, "sender-held"), "a later problem is sent", 60)
        equal(notices(endpoint, "node-down"), [], "notices of the stop")
        succeed(a, "reputation", "release", "--user", "shop", "--yes")
        a.kill()
        b.kill()
        cluster.start()
        until(lambda: notices(endpoint, "sender-held")[1:] == ["user/shop resolved"], "the end is sent", 60)


if __name__ == "__main__":
    small_disks.isolate()
    main(alertmanager, channels, full_disk, maintenance)
