"""Nodes that accept users and keys at every listener, and SMTP logins to them."""

import smtplib

from support import Upstream, check, command, connect, free_port, until, write_file

MESSAGE = b"From: app@example.com\r\nSubject: %s\r\n\r\nHello\r\n"
TOKEN = "the-admin-token-0123456789abcdefghij"
SENDER = "--sender", "example.com"


def fail(node, text, *words, stdin=""):
    done = command(node, *words, stdin=stdin)
    check(done.returncode != 0 and text in done.stdout + done.stderr, f"{words}: {done.stdout}{done.stderr}")


def login(node, name, password):
    with connect(node) as client:
        try:
            return client.login(name, password)[0]
        except smtplib.SMTPAuthenticationError as error:
            return error.smtp_code


def await_login(node, name, password):
    until(lambda: login(node, name, password) == 235, f"{name} logs in at {node.name}")


def start(stage, count=1, **settings):
    stage.upstream = Upstream(stage)
    ports = [stage.upstream.port]
    nodes = stage.cluster(ports, count, **settings).nodes if count > 1 else [stage.node(ports, **settings)]
    token = write_file(stage, "token", TOKEN)
    for node in nodes:
        node.api, node.admin = free_port(), free_port()
        node.configuration["api"] = {"listen": f"127.0.0.1:{node.api}"}
        node.configuration["admin"] = {"listen": f"127.0.0.1:{node.admin}", "tokenFile": token}
        node.configuration["tracking"] = {"listen": f"127.0.0.1:{free_port()}", "url": "https://t.example.com"}
        node.configuration["smtp"]["listeners"][0].update(authentication="optional", authenticationWithoutTls=True)
        node.write()
        node.launch()
    for node in nodes:
        node.await_ready()
    return nodes
