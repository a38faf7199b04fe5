#!/usr/bin/env python3
"""The default limits on an address's connections stop strangers, and not an application that logs in."""

import smtplib
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from helpers.logins import SENDER, await_login, start
from support import Stage, check, equal, main, succeed
from tiers import declare

# More than the 300 new connections a minute, and the 200 at once, that a stranger gets.
MANY = 340


def start_with_defaults(stage):
    (node,) = start(stage)
    smtp = node.configuration["smtp"]
    smtp["relayFrom"] = ["127.0.0.1/32"]
    del smtp["maximumConnectionsPerAddress"]
    node.write()
    succeed(node, "reload")
    password = succeed(node, "user", "add", "shop", *SENDER).strip()
    await_login(node, "shop", password)
    return node, password


def connect_from(source, node):
    return smtplib.SMTP("127.0.0.1", node.port, "client.example.com", 60, (source, 0))


def refusals(source, node, use, count=MANY):
    """Connects so often, several at a time because each greeting comes late. Returns the texts of the refusals."""

    def attempt(_):
        try:
            use(connect_from(source, node))
        except smtplib.SMTPConnectError as error:
            return error.smtp_error.decode()

    with ThreadPoolExecutor(20) as threads:
        return [text for text in threads.map(attempt, range(count)) if text]


@declare("full")
def applications():
    """An application with a login may connect for each message, or open a large pool"""
    with Stage() as stage, ExitStack() as pool:
        node, password = start_with_defaults(stage)

        def log_in_and_quit(client):
            with client:
                client.login("shop", password)

        equal(refusals("127.0.0.50", node, log_in_and_quit), [], "refusals of short connections")
        clients = []
        equal(refusals("127.0.0.50", node, lambda client: clients.append(pool.enter_context(client))), [], "of a pool")
        # A new user's password has not been verified yet, so all these logins need the slow check.
        other = succeed(node, "user", "add", "crm", *SENDER).strip()
        with ThreadPoolExecutor(MANY) as threads:
            equal(set(threads.map(lambda client: client.login("crm", other)[0], clients)), {235}, "the pool's logins")


@declare("full")
def strangers():
    """Connections without a login are limited, also from the address of an application"""
    with Stage() as stage, ExitStack() as held:
        node, password = start_with_defaults(stage)
        with connect_from("127.0.0.50", node) as client:
            client.login("shop", password)
        for source in ("127.0.0.50", "127.0.0.51"):
            equal(refusals(source, node, smtplib.SMTP.quit, 290), [], f"refusals of {source} within the rate")
            refused = refusals(source, node, smtplib.SMTP.quit)
            check(refused and "Too many new connections" in refused[0], f"beyond the rate, {source} got {refused[:1]}")
        refused = refusals("127.0.0.52", node, held.enter_context, 210)
        equal(["Too many connections" in text for text in refused], [True] * 10, "refusals beyond 200 at once")


main(applications, strangers)
