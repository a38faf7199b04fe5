#!/usr/bin/env python3
"""Bulk mail neither delays transactional mail nor uses up its quota."""

import json

from helpers.service import request
from support import Stage, Upstream, check, command, connect, equal, free_port, main, submit, until
from tiers import declare


def message(author, subject):
    return f"From: Shop <{author}@example.com>\r\nSubject: {subject}\r\n\r\nHello\r\n".encode()


def send_campaign(node, count):
    """Each message has its own envelope sender, and the recipients are at many providers."""
    with connect(node) as client:
        for number in range(count):
            domain = ("gmail.com", "yahoo.com", f"d{number}.example")[number % 3]
            client.sendmail(f"bounce-{number}@example.com", [f"r{number}@{domain}"], message("news", "offer"))


def authors():
    """A password reset overtakes the same client's campaign at a rate-limited upstream"""
    with Stage() as stage:
        upstream = Upstream(stage)
        node = stage.node([upstream.port])
        node.configuration["upstreams"][0].update(rate="10/s")
        node.write()
        send_campaign(node.start(), 150)
        submit(node, message("login", "reset"), sender="bounce-x@example.com", to=["ann@outlook.com"])
        before = len(upstream.mail)
        overtook = upstream.mail.index(upstream.find(b"reset")) - before
        check(before < 120 and overtook <= 6, f"{before} messages arrived before it was sent, {overtook} afterwards")


@declare("basic")
def reserve():
    """Mail that a route or a key makes low-priority leaves the reserve of a daily limit to other mail"""
    with Stage() as stage:
        upstream, spare, port = Upstream(stage), Upstream(stage), free_port()
        ways = {"upstreams": ["up1"], "fallback": ["up2"]}
        routes = [{"header": {"Subject": "offer"}, "assignPriority": "low", **ways}, ways]
        node = stage.node([upstream.port, spare.port], routes=routes, api={"listen": f"127.0.0.1:{port}"})
        node.configuration["upstreams"][0].update(rate="10/d", quotaReserve=0.3)
        node.write()
        send_campaign(node.start(), 12)
        until(lambda: len(upstream.mail) + len(spare.mail) == 12, "the campaign arrives")
        equal(len(upstream.mail), 7, "low-priority messages within the daily limit")

        add = ["key", "add", "news", "--sender", "example.com", "--json", "--priority"]
        wrong = command(node, *add, "bulk")
        check("expected low, normal or high" in wrong.stdout + wrong.stderr, "an invalid priority is not explained")
        key = json.loads(command(node, *add, "low").stdout)["key"]
        headers = {"Authorization": f"Bearer {key}"}
        until(lambda: request(port, "POST", "/api/v1/messages", "{}", headers).status != 401, "the key is known")
        body = {"from": "a@example.com", "to": "b@example.net", "subject": "posted", "text": "x", "priority": "high"}
        equal(request(port, "POST", "/api/v1/messages", json.dumps(body), headers).status, 202, "HTTP status")
        spare.find(b"posted")
        submit(node, message("login", "reset"))
        upstream.find(b"reset")


if __name__ == "__main__":
    main(authors, reserve)
