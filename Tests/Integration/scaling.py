#!/usr/bin/env python3
"""A node with eight I/O threads, and a cluster that is large enough to look up idempotency keys."""

import json
import os
import smtplib
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from helpers.api_client import MESSAGE, APIClient
from stage import send
from support import Stage, Upstream, certificate, check, command, equal, free_port, main, settle, submit, until
from tiers import declare

THREADS = 8


def start(stage, **smtp):
    """Returns a node with STARTTLS, its port for implicit TLS, its upstream (which uses TLS), and a client context."""
    pem, key = certificate(stage)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem, key)
    upstream, implicit = Upstream(stage, tls=context), free_port()
    node = stage.node([upstream.port], node={"ioThreads": THREADS})
    node.configuration["upstreams"][0].update(address=[f"localhost:{upstream.port}"], tls="verify", caFile=pem)
    node.configuration["smtp"].update(smtp, certificateFile=pem, privateKeyFile=key, listeners=[
        {"address": f"127.0.0.1:{node.port}", "tls": "optional"},
        {"address": f"127.0.0.1:{implicit}", "tls": "implicit"}])
    node.write()
    return node.start(), implicit, upstream, ssl.create_default_context(cafile=pem)


def io_thread_wakeups(node):
    tasks = [task for task in Path(f"/proc/{node.process.pid}/task").iterdir() if (task / "comm").read_text() == "io\n"]
    return [int((task / "status").read_text().split("\nvoluntary_ctxt_switches:")[1].split()[0]) for task in tasks]


def send_chunks(client, message, size):
    """Sends a message in pipelined BDAT chunks, which smtplib does not support."""
    client.ehlo_or_helo_if_needed()
    client.mail("app@example.com")
    client.rcpt("ann@example.net")
    chunks = [message[start:start + size] for start in range(0, len(message), size)]
    client.send(b"".join(b"BDAT %d\r\n" % len(chunk) + chunk for chunk in chunks) + b"BDAT 0 LAST\r\n")
    equal({client.getreply()[0] for _ in range(len(chunks) + 1)}, {250}, "the replies to BDAT")


def content():
    """messages of all sizes pass through eight threads unchanged, with DATA and BDAT, over TLS and plaintext"""
    with Stage() as stage:
        node, implicit, upstream, context = start(stage)
        before = io_thread_wakeups(node)

        def session(number):
            if number % 3 == 0:
                client = smtplib.SMTP_SSL("localhost", implicit, "app.example.com", timeout=60, context=context)
            else:
                client = smtplib.SMTP("localhost", node.port, "app.example.com", timeout=60)
            bodies = []
            with client:
                for index, size in enumerate((10, 16_000, 51_200, 200, 700_000)):
                    # The socket has already moved to the pool when this STARTTLS arrives.
                    if number % 3 == 1 and index == 3:
                        client.starttls(context=context)
                    lines = [b"." * (line % 3) + os.urandom(32).hex().encode() for line in range(size // 66 + 1)]
                    bodies.append(b"\r\n".join(lines) + b"\r\n")
                    message = b"From: app@example.com\r\n\r\n" + bodies[-1]
                    if number % 2:
                        send_chunks(client, message, size // number + 7)
                    else:
                        client.sendmail("app@example.com", ["ann@example.net"], message)
            return bodies

        with ThreadPoolExecutor(24) as pool:
            sent = [body for bodies in pool.map(session, range(24)) for body in bodies]
        node.await_empty(120)
        arrived = [mail.content.partition(b"\r\n\r\n")[2] for mail in upstream.mail]
        check(sorted(arrived) == sorted(sent), f"{len(set(arrived) & set(sent))} of {len(sent)} arrived unchanged")
        used = [after > earlier for after, earlier in zip(io_thread_wakeups(node), before, strict=True)]
        equal(used, [True] * THREADS, "the threads that did work")


def address_limit():
    """the limit of connections per address is exact across threads, and closed connections free their places"""
    with Stage() as stage:
        node, _, _, context = start(stage, maximumConnectionsPerAddress=13)

        def admitted(_):
            try:
                client = smtplib.SMTP("localhost", node.port, "app.example.com", timeout=60)
            except smtplib.SMTPConnectError as error:
                equal(error.smtp_code, 421, "the greeting beyond the limit")
                return None
            client.starttls(context=context)
            return client

        for _ in range(3):
            until(lambda: json.loads(node.get("/api/v1/nodes/a/drain")[1])["clients"] == 0, "no session is left")
            with ThreadPoolExecutor(40) as pool, ExitStack() as stack:
                clients = [stack.enter_context(client) for client in pool.map(admitted, range(40)) if client]
                equal(len(clients), 13, "admitted connections")


def shutdown():
    """a node that stops under TLS load exits cleanly, and idle sessions get their 421"""
    with Stage() as stage:
        node, implicit, upstream, context = start(stage)
        sent = send(implicit, "--tls", "--count", 200, "--sessions", 16, "--size", "50KiB")
        equal(sent["accepted"], 200, "accepted messages")
        idle = [smtplib.SMTP_SSL("localhost", implicit, timeout=60, context=context) for _ in range(THREADS)]
        node.stop()
        equal([client.getreply()[0] for client in idle], [421] * THREADS, "the last replies")
        node.start().await_empty()
        equal(len(upstream.mail), 200, "delivered messages")


@declare("all")
def keys():
    """each of ten nodes recognises idempotency keys over SMTP and HTTP, also after a node's death"""
    with Stage() as stage:
        upstream = Upstream(stage)
        cluster = stage.cluster([upstream.port], 10)
        apis = [APIClient(node) for node in cluster.nodes]
        settle(*cluster.start(120).nodes)
        equal(command(cluster.nodes[0], "key", "add", "shop", "--sender", "example.com", "--take-over",
                      stdin=apis[0].key).returncode, 0, "key add")
        for api in apis:
            until(lambda api=api: api.post("/api/v1/messages", {})[0] == 400, "the API key is known")

        def post(api, number, message=MESSAGE):
            status, text = api.post("/api/v1/messages", message, {"Idempotency-Key": f"order-{number}"})
            return status, json.loads(text).get("id")

        def repeat(api):
            for number in range(10):
                submit(api.node, f"Idempotency-Key: {number}\r\nSubject: x\r\n\r\nhello\r\n")
            return [post(api, number) for number in range(10)]

        first = repeat(apis[0])
        equal({status for status, _ in first}, {202}, "statuses")
        cluster.await_empty()
        for api in apis[1:5]:
            equal(repeat(api), first, f"the responses of {api.node.name}")
        cluster.nodes[1].kill()
        for api in apis[5:]:
            until(lambda api=api: api.post("/api/v1/messages", MESSAGE, {"Idempotency-Key": "order-0"})[0] == 202,
                  "the node accepts mail")
            equal(repeat(api), first, f"the responses of {api.node.name}")
            equal(post(api, 3, {**MESSAGE, "text": "other"})[0], 409, "other content with the same key")
        for api in apis[2:]:
            api.node.await_empty()
        equal(len(upstream.mail), 20, "delivered messages")


if __name__ == "__main__":
    main(content, address_limit, shutdown, keys)
