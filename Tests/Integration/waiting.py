#!/usr/bin/env python3
"""Clients wait through a short outage instead of being refused, and are sent away when it lasts."""

import http.client
import json
import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

from helpers.service import KEY, Service
from support import Stage, check, connect, equal, main, submit, succeed, until
from tiers import declare

LARGE = "".join(f"Grüße, line {number}\r\n" for number in range(150_000))


def message(subject, text="Hello\r\n"):
    header = f"From: shop@example.com\r\nBcc: hidden@example.net\r\nSubject: {subject}\r\n"
    return (header + "Content-Type: text/plain; charset=utf-8\r\n\r\n" + text).encode()


def begin_request(node, subject):
    client = http.client.HTTPConnection("127.0.0.1", node.api, timeout=60)
    body = {"from": "shop@example.com", "to": "ann@example.net", "subject": subject, "text": "Hello"}
    client.request("POST", "/api/v1/messages", json.dumps(body),
                   {"Authorization": f"Bearer {KEY}", "Content-Type": "application/json"})
    return client


def subjects(service):
    return sorted(mail.parsed()["Subject"] for mail in service.upstream.mail)


@declare("full", guarantees=["One node may fail"])
def short_outage():
    """Small and large messages, in flight or new, arrive once and whole; a request whose client left is dropped"""
    with Stage() as stage, ThreadPoolExecutor(8) as pool:
        service = Service(stage, 3, lease="2s").start()
        a, *peers = service.nodes
        for peer in peers:
            peer.pause()
        sends = [pool.submit(submit, a, message("in flight")),
                 pool.submit(submit, a, message("large", LARGE), options=["BODY=8BITMIME"]),
                 pool.submit(service.send, "large request", text=LARGE)]
        until(lambda: "no-majority" in a.problems(), "a has lost its majority")
        equal(a.get("/readyz")[0], 503, "/readyz")
        begin_request(a, "abandoned").close()
        sends += [pool.submit(submit, a, message("new")), pool.submit(service.send, "new request"),
                  pool.submit(service.send, "tracked", trackOpens=True)]
        for peer in peers:
            peer.resume()
        for send in sends:
            send.result()
        expected = ["in flight", "large", "large request", "new", "new request", "tracked"]
        until(lambda: len(service.upstream.mail) >= len(expected), "the mail arrives")
        for node in service.nodes:
            node.await_empty()
        equal(subjects(service), expected, "the subjects")
        large = service.upstream.find(b"Subject: large\r\n").content
        check(large.endswith(b"\r\n\r\n" + LARGE.encode()) and b"Bcc" not in large, "the large message was changed")


@declare("full", guarantees=["A confirmed change holds on every node"])
def revoked_while_waiting():
    """Mail that waits at its final dot is rejected if its key is removed meanwhile, and another key's is accepted"""
    with Stage() as stage, ExitStack() as sessions:
        service = Service(stage, 3, lease="2s")
        for node in service.nodes:
            node.configuration["smtp"]["listeners"][0].update(authentication="optional", authenticationWithoutTls=True)
            node.write()
        a, b, c = service.start().nodes
        clients = {}
        for name in "kept", "stolen":
            added = succeed(a, "key", "add", name, "--sender", "example.com", "--smtp", "on", "--json")
            for kind, fields in ("plain", b""), ("tagged", b"X-Baton-Tag: reset\r\n"):
                client = sessions.enter_context(closing(connect(c)))
                client.login(name, json.loads(added)["key"])
                client.mail("shop@example.com")
                client.rcpt("ann@example.net")
                equal(client.docmd("DATA")[0], 354, "the reply to DATA")
                clients[f"{name} {kind}"] = client, fields
        c.pause()
        until(lambda: "node-down" in a.problems(), "c counts as down")
        succeed(a, "key", "remove", "stolen")
        for subject, (client, fields) in clients.items():
            client.send(fields + message(subject) + b".\r\n")
        # Node c reads the dots before it can hear of the removal.
        for peer in a, b:
            peer.pause()
        c.resume()
        until(lambda: c.get("/readyz")[0] == 503, "c is not ready")
        for peer in a, b:
            peer.resume()
        equal([client.getreply()[0] for client, _ in clients.values()], [250, 250, 530, 530], "the replies")
        for node in service.nodes:
            node.await_empty()
        equal(subjects(service), ["kept plain", "kept tagged"], "the subjects")


@declare("full")
def long_outage():
    """Clients wait for about 8 s, and later ones are refused at once and disconnected"""
    with Stage() as stage:
        service = Service(stage, 3, lease="2s").start()
        a, *peers = service.nodes
        with connect(a) as client:
            client.ehlo()
            client.mail("shop@example.com")
            client.rcpt("ann@example.net")
            for peer in peers:
                peer.pause()
            began = time.monotonic()
            equal(client.data(message("unknown"))[0], 451, "the reply to a message in flight")
            check(time.monotonic() - began >= 8, "the message did not wait")
            equal(client.getreply()[0], 421, "the reply after it")
        with connect(a) as client:
            client.ehlo()
            equal(client.mail("shop@example.com")[0], 421, "the reply to MAIL")
        response = begin_request(a, "refused").getresponse()
        equal((response.status, response.getheader("Connection")), (503, "close"), "the response")


@declare("full")
def low_disk():
    """A node with a low disk is not ready, still accepts mail, and lets pools move on"""
    with Stage() as stage:
        service = Service(stage).start()
        node = service.node
        equal(begin_request(node, "before").getresponse().getheader("Connection"), None, "Connection with space")
        space = os.statvfs(node.data)
        node.configuration["node"]["minimumFree"] = f"{space.f_bavail * space.f_frsize * 3 // 2 >> 20}MiB"
        node.write()
        service.run("reload")
        until(lambda: node.get("/readyz")[0] == 503, "the node is not ready")
        response = begin_request(node, "request").getresponse()
        equal((response.status, response.getheader("Connection")), (202, "close"), "the response")
        with connect(node) as client:
            client.sendmail("shop@example.com", "ann@example.net", message("smtp"))
            equal(client.noop()[0], 421, "the reply to a pool's check")
            client.close()
        until(lambda: subjects(service) == ["before", "request", "smtp"], "the mail arrives")


main(short_outage, revoked_while_waiting, long_outage, low_disk)
