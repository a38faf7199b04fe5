#!/usr/bin/env python3
"""The HTTP listeners: TLS versions, certificate reloads, idle connections, oversized and compressed bodies, metrics."""

import gzip
import http.client
import json
import resource
import socket
import ssl
import time
import uuid
import warnings
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

from helpers.api_client import API, MESSAGE
from helpers.machines import Clock
from helpers.signed_client import Client
from support import (
    Skipped,
    Stage,
    Upstream,
    certificate,
    check,
    command,
    equal,
    free_port,
    main,
    until,
    unverified,
    write_file,
)
from tiers import declare

warnings.simplefilter("ignore", DeprecationWarning)

KEY = "a-key-for-the-sending-api"
TOKEN = "a-token-for-the-admin-api-of-the-test"
BODY = json.dumps(MESSAGE).encode()


def start(stage, tls):
    """Returns a node with the key KEY, and the ports of all its HTTP listeners."""
    ports = {name: free_port() for name in ("api", "admin", "feedback", "health")}
    settings = {name: {"listen": f"127.0.0.1:{port}"} for name, port in ports.items()}
    settings["admin"]["tokenFile"] = write_file(stage, "admin.token", TOKEN)
    if tls:
        pem, key = certificate(stage)
        for name in "api", "admin", "feedback":
            settings[name].update(certificateFile=pem, privateKeyFile=key)
    node = stage.node([Upstream(stage).port], smtp={"maximumMessageSize": "1MiB"}, **settings)
    node.configuration["upstreams"][0]["feedback"] = {
        "type": "plain",
        "secretFile": write_file(stage, "feedback.secret", TOKEN),
    }
    node.write()
    node.start()
    command(node, "key", "add", "shop", "--sender", "example.com", "--take-over", stdin=KEY).check_returncode()

    def is_key_known():
        with closing(connect(ports["api"], tls)) as connection:
            return exchange(connection, "GET", "/v3/scopes") == 200

    until(is_key_known, "the key is known")
    return node, ports


def connect(port, tls=False):
    """A connection that fails instead of reconnecting."""
    connection = (
        http.client.HTTPSConnection("127.0.0.1", port, timeout=20, context=unverified())
        if tls
        else http.client.HTTPConnection("127.0.0.1", port, timeout=20)
    )
    connection.connect()
    connection.auto_open = False
    return connection


def finish(connection):
    response = connection.getresponse()
    response.read()
    return response.status


def exchange(connection, method, path, body=None, key=KEY):
    connection.request(method, path, body, {"Authorization": f"Bearer {key}"})
    return finish(connection)


def send_head(connection, path, length, key=KEY):
    connection.putrequest("POST", path)
    connection.putheader("Authorization", f"Bearer {key}")
    connection.putheader("Content-Length", str(length))
    connection.endheaders()


def versions():
    """every listener needs TLS 1.2 or later"""
    with Stage() as stage:
        _, ports = start(stage, tls=True)

        def is_accepted(port, version):
            context = unverified()
            context.minimum_version = context.maximum_version = ssl.TLSVersion[version]
            context.set_ciphers("ALL:@SECLEVEL=0")
            try:
                with context.wrap_socket(socket.create_connection(("127.0.0.1", port), 20)):
                    return True
            except (ssl.SSLError, ConnectionError):
                return False

        for name in "api", "admin", "feedback":
            accepted = [
                version for version in ("TLSv1", "TLSv1_1", "TLSv1_2", "TLSv1_3") if is_accepted(ports[name], version)
            ]
            equal(accepted, ["TLSv1_2", "TLSv1_3"], name)


@declare("all")
def reload():
    """a certificate reload drops no request, open connection or unfinished body"""
    with Stage() as stage, ThreadPoolExecutor(2) as pool, ExitStack() as stack:
        node, ports = start(stage, tls=True)
        is_running = [True]
        stack.callback(is_running.clear)

        def load(reconnects):
            statuses, connection = set(), connect(ports["api"], True)
            while is_running:
                statuses.add(exchange(connection, "POST", "/api/v1/messages", json.dumps(MESSAGE | {"test": True})))
                if reconnects:
                    connection.close()
                    connection = connect(ports["api"], True)
            connection.close()
            return statuses

        clients = [pool.submit(load, reconnects) for reconnects in (False, True)]
        for _ in range(3):
            uploading, idle = (stack.enter_context(closing(connect(ports[name], True))) for name in ("api", "admin"))
            equal(exchange(idle, "GET", "/api/v1/me", key=TOKEN), 200, "before the reload")
            send_head(uploading, "/api/v1/messages", len(BODY))
            uploading.send(BODY[:10])
            pem, key = certificate(stage)
            command(node, "reload").check_returncode()
            uploading.send(BODY[10:])
            equal(finish(uploading), 202, "a body that was arriving")
            equal(exchange(idle, "GET", "/api/v1/me", key=TOKEN), 200, "an idle connection")
            for name in "api", "admin", "feedback":
                with closing(connect(ports[name], True)) as fresh:
                    check(
                        fresh.sock.getpeercert(True) == ssl.PEM_cert_to_DER_cert(Path(pem).read_text()),
                        f"{name} is not renewed",
                    )
        old_key = Path(key).read_text()
        certificate(stage)
        Path(key).write_text(old_key)
        check(command(node, "reload").returncode != 0, "a key that does not match its certificate is accepted")
        is_running.clear()
        equal([client.result() for client in clients], [{200}, {200}], "statuses during the reloads")


def idle_connections():
    """idle and slow connections without a key make room for other clients at the same address"""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    if most < 4000:
        raise Skipped("it needs 4,000 file descriptors")
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    with Stage() as stage:
        _, ports = start(stage, tls=False)
        unfinished = [b"", b"GET /hea", b"POST /feedback/up1 HTTP/1.1\r\nHost: a\r\nContent-Length: 0009\r\n\r\nx"]
        for name, count, request in [
            ("api", 2300, ("POST", "/api/v1/messages", BODY)),
            ("admin", 300, ("GET", "/api/v1/me", None, TOKEN)),
            ("feedback", 400, ("POST", "/feedback/up1", b"[]", TOKEN)),
            ("health", 300, ("GET", "/healthz")),
        ]:
            with ExitStack() as stack:
                known = stack.enter_context(closing(connect(ports[name])))
                status = exchange(known, *request)
                check(status in (200, 202), f"{name}: {status}")
                last_use = time.monotonic()
                for number in range(count):
                    # On a slow machine, the server's idle timeout must not close the connection.
                    if name in ("api", "admin") and time.monotonic() - last_use > 10:
                        last_use = time.monotonic()
                        exchange(known, *request)
                    stack.enter_context(socket.create_connection(("127.0.0.1", ports[name]), 20)).sendall(
                        unfinished[number % 3]
                    )
                with closing(connect(ports[name])) as fresh:
                    equal(exchange(fresh, *request), status, f"a new client of {name}")
                if name in ("api", "admin"):
                    equal(exchange(known, *request), status, f"an authenticated connection to {name}")


def oversized():
    """an oversized Content-Length gets 413 at once, and also a client that sends the body first reads it"""
    for tls in False, True:
        with Stage() as stage:
            _, ports = start(stage, tls)
            for name, path, key in (
                ("api", "/v3/mail/send", KEY),
                ("admin", "/api/v1/rules", TOKEN),
                ("feedback", "/feedback/up1", TOKEN),
            ):
                with closing(connect(ports[name], tls)) as connection:
                    send_head(connection, path, 10**12, key)
                    equal(finish(connection), 413, f"{name} without the body")
                with closing(connect(ports[name], tls)) as connection:
                    equal(exchange(connection, "POST", path, b"x" * 20_000_000, key), 413, f"{name} with the body")
            with closing(connect(ports["api"], tls)) as connection:
                send_head(connection, "/v3/mail/send", 10**12, "wrong")
                equal(finish(connection), 401, "without a valid key")


def signed():
    """an SES signature covers the compressed body; responses have a request id and are counted"""
    with Stage() as stage:
        node, ports = start(stage, tls=False)
        client = Client(node, [ports["api"]], "signer")
        body = json.dumps(
            {
                "FromEmailAddress": "shop@example.com",
                "Destination": {"ToAddresses": ["ann@example.net"]},
                "Content": {"Simple": {"Subject": {"Data": "x"}, "Body": {"Text": {"Data": "x"}}}},
            }
        ).encode()
        form = (
            b"Action=SendEmail&Source=shop%40example.com&Message.Body.Text.Data=x"
            b"&Destination.ToAddresses.member.1=ann%40example.net"
        )
        ids = set()
        for path, plain in ("/v2/email/outbound-emails", body), ("/", form):
            for signed_body, status in (None, 200), (plain, 403):
                response = client.ses(
                    "POST", path, gzip.compress(plain), headers={"Content-Encoding": "gzip"}, signed_body=signed_body
                )
                equal(response.status, status, response.text)
                ids.add(uuid.UUID(response.headers["x-amzn-RequestId"]))
        equal(len(ids), 4, "different request ids")
        client.call("POST", "/email", {}, {"X-Postmark-Server-Token": "wrong"})
        metrics = node.get("/metrics")[1].decode().split("\n")
        for api, status in ("ses", 200), ("ses", 403), ("ses-v1", 200), ("ses-v1", 403), ("postmark", 401):
            check(
                f'baton_api_requests_total{{api="{api}",status="{status}"}} 1' in metrics,
                f"{api} {status} is not counted once",
            )


def expired_key():
    """an idempotency key that is reused after it expired is stored again"""
    with Stage() as stage:
        api, headers = API(stage, Upstream(stage)), {"Idempotency-Key": "daily"}

        def send(text):
            return api.post("/api/v1/messages", MESSAGE | {"text": text}, headers)

        equal(send("yesterday")[0], 202, "the first use")
        api.node.stop()
        clock = Clock(api.node)
        clock.set(25 * 3600)
        clock.launch().await_ready()
        second = send("today")
        equal((second[0], send("today"), send("other")[0]), (202, second, 409), "after the key expired")


if __name__ == "__main__":
    main(versions, reload, idle_connections, oversized, signed, expired_key)
