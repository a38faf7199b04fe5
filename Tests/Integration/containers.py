#!/usr/bin/env python3
"""Containers and other systems: settings from the environment, mounted secrets, and each distribution's CA bundle."""

import json
import os
import shutil
import ssl
import subprocess
from pathlib import Path

from helpers.service import Endpoint, request
from support import (
    BATON,
    ROOT,
    Skipped,
    Stage,
    Upstream,
    certificate,
    check,
    command,
    connect,
    equal,
    free_port,
    main,
    submit,
    until,
    write_file,
)
from tiers import declare

PASSWORD = 'a "long" ${PASSWORD} \\ é'


def with_only(variables):
    return ["env", "-i", *(f"BATON_{name}={value}" for name, value in variables.items())]


def run(prefix, *words, code=0):
    done = subprocess.run([*prefix, BATON, *words], capture_output=True, text=True, timeout=60, check=False)
    equal(done.returncode, code, f"{' '.join(words)}: {done.stdout}{done.stderr}")
    return done.stdout + done.stderr


def serve(node, prefix, *options):
    node.process = node.stage.spawn([*prefix, BATON, "serve", *options], node.log_path)
    node.await_ready()


def start(stage, upstream, **variables):
    node = stage.node([])
    prefix = with_only(
        {
            "UPSTREAM": f"localhost:{upstream.port}",
            "LISTEN": f"127.0.0.1:{node.port}",
            "DATA_DIRECTORY": node.data,
            **variables,
        }
    )
    serve(node, prefix)
    return node, prefix


def secure_upstream(stage, pem, key, **options):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem, key)
    return Upstream(stage, tls=context, **options)


def is_refused(node):
    with connect(node) as client:
        client.ehlo()
        return client.mail("app@example.com")[0] >= 500 or client.rcpt("ann@example.net")[0] >= 500


def mounting(script):
    return ["unshare", "--mount", "sh", "-ec", f'{script}; exec "$@"', "sh"]


@declare("basic")
def networks():
    """only listed networks may relay, a reload rereads files, and commands find the node"""
    with Stage() as stage:
        upstream = Upstream(stage)
        node, _ = start(stage, upstream, RELAY_FROM="")
        check(is_refused(node), "a client may relay by default")
        check("BATON_RELAY_FROM: empty" in node.log(), "no warning that nobody may relay")
        node.kill()
        health, api = free_port(), free_port()
        node, prefix = start(
            stage,
            upstream,
            RELAY_FROM_FILE=write_file(stage, "networks", "10.0.0.20\n"),
            HEALTH_LISTEN=f"127.0.0.1:{health}",
            API_LISTEN=f"127.0.0.1:{api}",
            HOSTNAME="relay.example.net",
        )
        check(is_refused(node), "an unlisted client may relay")
        write_file(stage, "networks", "\ufeff10.0.0.20, 10.0.0.21\r\n127.0.0.0/8\r\n")
        equal(json.loads(run(prefix, "reload", "--json"))["changed"], ["smtp.relayFrom"], "changes")
        submit(node, b"Subject: listed\r\n\r\nx\r\n")
        check(b"by relay.example.net" in upstream.find(b"listed").content, "the host name is not in Received")
        equal(
            [request(health, "GET", "/readyz").status, request(api, "POST", "/api/v1/messages").status],
            [200, 401],
            "HTTP",
        )
        for words in ("queue list", "config check", "upgrade --check"):
            run(prefix, *words.split())
        output = run(prefix, "config", "apply", str(write_file(stage, "new.json5", "{}")), "--yes", code=1)
        check("change its BATON_ variables" in output, output)
        output = run(with_only({"UPSTREAM": "smtp://app:hunter2@localhost:587"}), "config", "check", code=1)
        check("BATON_UPSTREAM_PASSWORD" in output and "hunter2" not in output, output)


def logins():
    """both logins work from variables and from files, and no password is logged or stored"""
    for suffix in ("", "_FILE"):
        with Stage() as stage:
            seen = set()
            pem, key = certificate(stage)
            upstream = secure_upstream(
                stage, pem, key, offers=["AUTH PLAIN"], script=lambda session, *_, seen=seen: seen.add(session.login)
            )
            values = {
                "UPSTREAM_USER": "relay",
                "UPSTREAM_PASSWORD": PASSWORD,
                "USER": "app",
                "PASSWORD": "the app's password",
            }
            values = {
                name + suffix: write_file(stage, name, value + "\n") if suffix else value
                for name, value in values.items()
            }
            node, prefix = start(
                stage,
                upstream,
                UPSTREAM_CA_FILE=pem,
                CERTIFICATE_FILE=pem,
                PRIVATE_KEY_FILE=key,
                SENDER_DOMAINS="example.com",
                LOG_LEVEL="debug",
                **values,
            )
            check(is_refused(node), "a client may relay without a login")
            equal(json.loads(run(prefix, "reload", "--json"))["changed"], [], "changes")
            with connect(node) as client:
                client.starttls()
                client.login("app", "the app's password")
                client.sendmail("app@example.com", "ann@example.net", b"Subject: logged in\r\n\r\nx\r\n")
                check(client.mail("app@example.org")[0] >= 500, "a foreign sender is accepted")
            upstream.find(b"logged in")
            check(f"\0relay\0{PASSWORD}" in seen, f"the upstream saw {seen}")
            node.kill()
            found = subprocess.run(
                ["grep", "-rlF", "-e", "{PASSWORD}", "-e", "app's password", node.data, node.log_path], check=False
            )
            equal(found.returncode, 1, "the search for passwords")


def services():
    """variables give a fallback, a forced sender, a second port and the dashboard"""
    with Stage() as stage:
        main_upstream = Upstream(stage, script=lambda _, step, __: "421 4.3.2 closed" if step == "MAIL" else None)
        fallback, admin, second, node = Upstream(stage), free_port(), free_port(), stage.node([])
        token = write_file(stage, "token", "t" * 32)
        prefix = with_only({
            "UPSTREAM": f"127.0.0.1:{main_upstream.port}", "FALLBACK": f"127.0.0.1:{fallback.port}",
            "UPSTREAM_AUTHORITATIVE": "false", "LISTEN": f"127.0.0.1:{second},127.0.0.1:{node.port}",
            "DATA_DIRECTORY": node.data, "RELAY_FROM": "127.0.0.1", "FORCE_SENDER": "all@example.com",
            "ADMIN_LISTEN": f"127.0.0.1:{admin}", "ADMIN_TOKEN": "t" * 32,
        })
        equal(run(prefix, "config", "check"), "(environment): fine\n", "the check")
        serve(node, prefix)
        submit(node, b"From: Printer <p@printer.lan>\r\n\r\nx\r\n")
        equal(fallback.find(b"Printer <all@example.com>").sender, "all@example.com", "the envelope sender")
        run([], "queue", "list", "--node", f"http://127.0.0.1:{admin}", "--token-file", token)


def mistakes():
    """errors name the variable"""
    base = {"UPSTREAM": "127.0.0.1:1", "RELAY_FROM": "127.0.0.1"}
    for variables, text in [
        ({"UPSTREAM": "localhost"}, "BATON_UPSTREAM: expected a host and port"),
        ({"RELAY_FROM": '::1,"]'}, "BATON_RELAY_FROM: expected"),
        ({"UPSTREAM_USER": "me"}, "BATON_UPSTREAM_PASSWORD: missing: set it or"),
        ({"UPSTREAM_PASSWORD": PASSWORD}, "BATON_UPSTREAM_USER: missing"),
        ({"UPSTREAM_PASSWORD": PASSWORD, "UPSTREAM_PASSWORD_FILE": "/x"}, "set only one"),
        ({"HOSTNAME_FILE": "/nonexistent"}, "BATON_HOSTNAME_FILE: /nonexistent cannot be read"),
        ({"SENDER_DOMAINS_FILE": "/dev/null"}, "is empty"),
        ({"FALLBACK": "127.0.0.1:2", "FALLBACK_USER": "me"}, "BATON_FALLBACK_PASSWORD: missing"),
        ({"FALLBACK": f"smtp://me:{PASSWORD}@localhost:587"}, "put the login in BATON_FALLBACK_USER"),
        ({"ADMIN_LISTEN": "127.0.0.1:7480"}, "BATON_ADMIN_TOKEN: missing"),
        ({"FORCE_SENDER": "nobody"}, "BATON_FORCE_SENDER: expected"),
        ({"LISTEN": "127.0.0.1:25,x"}, "BATON_LISTEN: expected"),
        ({"UPSTREAM_USER": "me", "UPSTREAM_PASS": PASSWORD}, "did you mean BATON_UPSTREAM_PASSWORD?"),
        ({"USER": "app"}, "must be set together"),
        ({"USER": "app", "PASSWORD": "$2y$10$" + "a" * 53}, "BATON_PASSWORD: expected the password itself"),
        ({"USER": "app", "PASSWORD": PASSWORD}, "BATON_AUTHENTICATION_WITHOUT_TLS=true"),
        ({"AUTHENTICATION_WITHOUT_TLS": "yes"}, "BATON_AUTHENTICATION_WITHOUT_TLS: expected true or false"),
    ]:
        said = run(with_only(base | variables), "config", "check", code=1)
        check(text in said and PASSWORD not in said, said)
    said = run(
        with_only(base | {"UPSTREAM_USR": "me", "PORT": "tcp://127.0.0.1:25", "SERVICE_HOST": "127.0.0.1"}),
        "config",
        "check",
    )
    check("did you mean BATON_UPSTREAM_USER?" in said and "1 warning" in said, said)


def file_variables():
    """only a file with variables: true refers to the environment"""
    with Stage() as stage:
        upstream = Upstream(stage)
        node = stage.node([upstream.port])
        node.configuration["upstreams"][0]["defaultHeaders"] = {"X-Site": "${SITE} ${UNSET:-b} $${SITE}"}
        for settings, expected in [({}, b"${SITE} ${UNSET:-b} $${SITE}"), ({"variables": True}, b'"a" b ${SITE}')]:
            node.configuration |= settings
            node.write()
            serve(node, ["env", 'SITE="a"'], "--config", node.path)
            submit(node, b"Subject: " + os.urandom(8).hex().encode() + b"\r\n\r\nx\r\n")
            upstream.find(b"X-Site: " + expected)
            node.kill()
        said = run(["env", "-i"], "serve", "--config", node.path, code=78)
        check("upstreams[0].defaultHeaders.X-Site: line" in said and "SITE is unset" in said, said)


@declare(needs="root")
def mounted_secrets():
    """a world-readable secret is accepted only as a container runtime provides it"""
    with Stage() as stage:
        path = write_file(stage, "password", PASSWORD, 0o644)
        read_only = f"mount -n --bind -o ro {path} {path}"
        copy = f"mount -n -t tmpfs none /run; install -D {path} /run/secrets/password -m"
        for script, file, code in [
            ("true", path, 1),
            (read_only, path, 0),
            (f"{read_only}; export SYSTEMD_EXEC_PID=$$", path, 1),
            (f"{copy} 444", "/run/secrets/password", 0),
            (f"{copy} 666", "/run/secrets/password", 1),
        ]:
            variables = {"UPSTREAM": "127.0.0.1:1", "UPSTREAM_USER": "me", "UPSTREAM_PASSWORD_FILE": file}
            said = run(with_only(variables) + mounting(script), "config", "check", code=code)
            equal("every user" in said, code == 1, said)


@declare("all", needs="root")
def authorities():
    """SMTP, webhooks and commands find each distribution's CA bundle"""
    for bundle in (
        "/etc/ssl/certs/ca-certificates.crt",
        "/etc/pki/tls/certs/ca-bundle.crt",
        "/etc/ssl/ca-bundle.pem",
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
        "/etc/ssl/cert.pem",
    ):
        with Stage() as stage:
            endpoint, port = Endpoint(stage, tls=True), free_port()
            pem, key, token = (
                f"{stage.directory}/tls.pem",
                f"{stage.directory}/tls.key",
                write_file(stage, "token", "t" * 40),
            )
            prefix = with_only({}) + mounting(
                "mount -n -t tmpfs none /usr/lib/ssl; mount -n -t tmpfs none /etc; "
                f"echo 127.0.0.1 localhost >/etc/hosts; install -D {pem} {bundle}"
            )
            upstream = secure_upstream(stage, pem, key)
            node = stage.node(
                [],
                upstreams=[
                    {"name": "up", "address": f"127.0.0.1:{upstream.port}", "tls": "verify", "serverName": "localhost"}
                ],
                admin={
                    "listen": f"127.0.0.1:{port}",
                    "tokenFile": token,
                    "certificateFile": pem,
                    "privateKeyFile": key,
                },
            )
            serve(node, prefix, "--config", node.path)
            submit(node, b"Subject: verified\r\n\r\nx\r\n")
            upstream.find(b"verified")
            add = ("webhook", "add", "hook", "--url", endpoint.url, "--allow-private")
            until(lambda node=node, add=add: command(node, *add).returncode == 0, "the webhook is added")
            run(prefix, "webhook", "test", "hook", "--node", f"https://localhost:{port}", "--token-file", token)
            check(endpoint.posts, f"no webhook with {bundle}")


def compose():
    """Docker Compose accepts the examples, and none publishes a port"""
    if not shutil.which("docker-compose"):
        raise Skipped("it needs docker-compose 2 or later")
    for file in ("ops/container/compose.yaml", "cluster/examples/compose.yaml"):
        model = json.loads(
            subprocess.check_output(["docker-compose", "-f", Path(ROOT, file), "config", "--format", "json"])
        )
        equal([name for name, service in model["services"].items() if "ports" in service], [], "services with ports")


main(networks, logins, services, mistakes, file_variables, mounted_secrets, authorities, compose)
