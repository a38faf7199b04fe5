#!/usr/bin/env python3
"""How a webhook's requests are sent: how many at once, in which order, and which authorities HTTPS trusts."""

import os
import shutil
import subprocess
import threading
import time
from pathlib import Path
from unittest import mock

from helpers import small_disks
from helpers.service import ANN, BOB, Endpoint, EndpointHandler, Service
from support import Skipped, Stage, certificate, check, command, equal, main, until
from tiers import declare


def readers(count):
    return [f"reader{number}@example.net" for number in range(count)]


def recipients(endpoint):
    return [event["data"]["recipient"] for event in endpoint.events()]


def listed(service):
    return service.json("webhook", "list")["webhooks"][0]


@declare("basic")
def slow_request():
    """while one request hangs, later events are sent and stored as delivered"""
    with Stage() as stage:
        service, hanging, release = Service(stage, tracking=False).start(), threading.Event(), threading.Event()
        stage.cleanups.append(release.set)

        def respond(post):
            if BOB.encode() in post.body:
                hanging.set()
                release.wait()
            return 200

        endpoint = Endpoint(stage, respond)
        service.add_webhook("app", endpoint.url, "--events", "accepted")
        service.send("slow", BOB)
        until(hanging.is_set, "the slow request begins")
        service.send("other")
        row = until(lambda: (row := listed(service))["delivered"] and row, "the other event is delivered")
        equal((row["waiting"], row.get("lastError")), (1, None), "waiting events, and the slow request's error")
        release.set()
        until(lambda: not listed(service)["waiting"], "the backlog is empty")
        equal(recipients(endpoint)[:2], [ANN, BOB], "the events")


def concurrency():
    """a backlog widens the window up to --concurrency, and each event is sent once"""
    with Stage() as stage:
        service, active, counts = Service(stage, tracking=False).start(), [], []

        def respond(post):
            active.append(post)
            counts.append(len(active))
            time.sleep(1)
            active.pop()
            return 200

        endpoint = Endpoint(stage, respond)
        service.add_webhook("app", endpoint.url, "--events", "accepted", "--concurrency", "12")
        service.send("news", readers(50))
        until(lambda: len(endpoint.posts) >= 50 and not listed(service)["waiting"], "all events are sent", 60)
        equal(sorted(recipients(endpoint)), sorted(readers(50)), "the events")
        check(8 < max(counts) <= 12, f"{max(counts)} requests at once")
        for wrong in "0", "257":
            done = command(service.node, "webhook", "add", "app", "--replace", "--concurrency", wrong)
            check(done.returncode == 2 and "256" in done.stderr, done.stderr)
        service.add_webhook("app", endpoint.url, "--replace")
        equal(listed(service)["concurrency"], 12, "the setting after --replace")


def order_and_erasure():
    """a new event overtakes a backlog, and an erasure reaches the events that wait in memory"""
    with Stage() as stage:
        service, hurry = Service(stage, tracking=False).start(), threading.Event()

        def respond(_):
            hurry.wait(1)
            return 200

        endpoint, (*kept, erased) = Endpoint(stage, respond), readers(100)
        service.add_webhook("app", endpoint.url, "--events", "accepted", "--concurrency", "1")
        service.send("news", [*kept, erased])
        until(lambda: endpoint.posts, "the backlog is being sent")
        service.send("reset")
        until(lambda: ANN in recipients(endpoint), "the new event arrives", 40)
        service.node.await_empty()
        service.run("erase", erased, "--yes")
        hurry.set()
        until(lambda: not listed(service)["waiting"], "the backlog is empty", 60)
        equal([to for to in recipients(endpoint) if to != ANN], kept, "the backlog's events")


class ClosingHandler(EndpointHandler):
    protocol_version = "HTTP/1.0"


@declare(needs="root")
def authorities():
    """connections share the parsed bundle, and an authority that is only in /etc/ssl/certs is trusted too"""
    if small_disks.ISOLATED not in os.environ:
        raise Skipped("it needs root, and a machine that allows mount namespaces")
    with Stage() as stage:
        bundle, directory = Path(stage.directory, "bundle.pem"), Path(stage.directory, "certs")
        directory.mkdir()
        endpoints = []
        for place in bundle, directory:
            endpoints.append(Endpoint(stage, tls=True, subject=place.name))
            endpoints[-1].RequestHandlerClass = ClosingHandler
            shutil.copy(f"{stage.directory}/tls.pem", place)
        subprocess.run(["openssl", "rehash", directory], check=True)
        subprocess.run(["mount", "--bind", directory, "/etc/ssl/certs"], check=True)
        stage.cleanups.append(lambda: subprocess.run(["umount", "/etc/ssl/certs"], check=True))
        with mock.patch.dict(os.environ, SSL_CERT_FILE=str(bundle)):
            service = Service(stage, tracking=False).start()
        for number, endpoint in enumerate(endpoints):
            service.add_webhook(f"app{number}", endpoint.url, "--events", "accepted")
        service.send("first")
        until(lambda: all(endpoint.posts for endpoint in endpoints), "both endpoints are trusted")
        shutil.copy(certificate(stage)[0], bundle)
        service.send("second")
        until(lambda: all(len(endpoint.posts) == 2 for endpoint in endpoints), "the bundle is not read again")
        done = command(service.node, "webhook", "test", "app0")
        check(done.returncode == 1 and "certificate" in done.stdout, f"a removed authority is trusted: {done.stdout}")


if __name__ == "__main__":
    small_disks.isolate()
    main(slow_request, concurrency, order_and_erasure, authorities)
