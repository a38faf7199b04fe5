#!/usr/bin/env python3
"""Direct delivery to MX hosts that defer, block and limit, and the checks of source addresses."""

import json

from nameserver import NameServer
from support import Stage, Upstream, check, command, equal, free_port, main, submit, until

NEEDS = "knot"
ZONE = "example.com"
SOURCES = [{"address": f"127.0.0.{number}", "helo": f"out{number}.{ZONE}"} for number in (5, 6, 7)]
RECORDS = """\
*.hosted MX 10 mx1
*.hosted MX 20 mx2
mx1 A 127.0.0.11
mx2 A 127.0.0.12
numeric MX 10 127.0.0.12.
workspace MX 1 aspmx.l.google.com.
"""


class Scene:
    def __init__(self, stage, script, **settings):
        port = free_port()
        self.first = Upstream(stage, script, at=("127.0.0.11", port))
        self.second = Upstream(stage, at=("127.0.0.12", port))
        self.spare = Upstream(stage)
        dns = NameServer(stage, {ZONE: RECORDS, "google.com": "aspmx.l A 127.0.0.11\n"})
        self.node = stage.node(
            [], dns={"servers": [f"127.0.0.1:{dns.port}"], "trustAnchorFile": "off"}, delivery={"retry": ["1h"]},
            upstreams=[{"name": "direct", "type": "mx", "port": port, **settings},
                       {"name": "spare", "address": [f"127.0.0.1:{self.spare.port}"], "tls": "off"}],
            routes=[{"upstreams": ["direct"], "fallback": ["spare"]}]).start()

    def deliver(self, domains):
        """Returns how many messages the first host, the second and the fallback have accepted so far."""
        for domain in domains:
            submit(self.node, b"Subject: hello\r\n\r\nhello\r\n", to=[f"ann@{domain}.{ZONE}"])
        self.node.await_empty()
        return [len(server.mail) for server in (self.first, self.second, self.spare)]


def next_host():
    """The second MX gets what the first defers or drops, and an MX may be an IP address"""
    def script(session, step, _):
        domain = "".join(session.recipients)
        if step == "DATA" and "drops" in domain:
            raise ConnectionAbortedError
        return "451 4.3.0 Queue file write error" if step == "." and "defers" in domain else None

    with Stage() as stage:
        scene = Scene(stage, script, rate="20/s")
        equal(scene.deliver(["defers.hosted", "drops.hosted", "fine.hosted", "numeric"]), [1, 3, 0], "deliveries")


def shared_site():
    """Domains with the same hosts share connections, and explain names a provider's limits"""
    connections = []
    with Stage() as stage:
        scene = Scene(stage, lambda session, step, _: connections.append(session) if step == "connect" else None,
                      idleTimeout="1h")
        equal(scene.deliver(f"school{number}.hosted" for number in range(40)), [40, 0, 0], "deliveries")
        check(len(connections) <= 10, f"{len(connections)} connections")
        text = command(scene.node, "upstreams", "explain", "--to", f"ann@workspace.{ZONE}").stdout
        check("50 messages per connection (the default for google)" in text, text)


def blocked_addresses():
    """Each address has its EHLO name and figures; a blocked one is avoided, and the fallback comes last"""
    names, blocked = set(), {"127.0.0.6"}

    def script(session, step, argument):
        if step == "EHLO":
            names.add((session.source, argument.split()[1]))
        is_blocked = step == "connect" and session.source in blocked
        return "554 5.7.1 Your IP address is on a block list" if is_blocked else None

    with Stage() as stage:
        scene = Scene(stage, script, sourceAddresses=SOURCES, maximumMessagesPerConnection=1)
        equal(scene.deliver(["workspace"] * 12), [12, 0, 0], "deliveries")
        equal(names, {(f"127.0.0.{number}", f"out{number}.{ZONE}") for number in (5, 7)}, "EHLO names")
        sources = scene.node.status()["upstreams"][0]["sources"]
        equal([source["blockedAt"] for source in sources], [[], ["google"], []], "blocks")
        equal(sum(source["sent"] for source in sources), 12, "the figures")
        check("source-blocked" in scene.node.problems(), f"{scene.node.problems()}")
        blocked.update(source["address"] for source in SOURCES)
        equal(scene.deliver(["workspace"] * 5), [12, 0, 5], "deliveries with all addresses blocked")


def missing_address():
    """An address that the machine lacks stops no mail, and doctor names it"""
    with Stage() as stage:
        scene = Scene(stage, lambda *_: None, sourceAddresses=["192.0.2.77", "127.0.0.5"])
        equal(scene.deliver(["a.hosted", "numeric", "workspace"]), [2, 1, 0], "deliveries")
        until(lambda: "192.0.2.77 is not an address" in command(scene.node, "doctor", "--json").stdout,
              "doctor's finding")


def checks():
    """A listing of the public address becomes a problem by itself, and ends with the listing"""
    records = "out A 198.18.0.7\n2.0.0.127.bl A 127.0.0.2\n"
    with Stage() as stage:
        dns = NameServer(stage, {ZONE: records + "7.0.18.198.bl A 127.0.0.2\n",
                                 "18.198.in-addr.arpa": f"7.0 PTR out.{ZONE}.\n"})
        node = stage.node(
            [], dns={"servers": [f"127.0.0.1:{dns.port}"], "trustAnchorFile": "off"}, delivery={"checkInterval": "5s"},
            upstreams=[{"name": "direct", "type": "mx", "helo": f"out.{ZONE}", "blocklists": [f"bl.{ZONE}"]}])
        node.configuration["node"]["publicAddresses"] = ["198.18.0.7"]
        node.write()
        node.start()
        until(lambda: "198.18.0.7 is listed" in json.dumps(node.status()["problems"]), "the problem")
        dns.zone(ZONE, records)
        until(lambda: "198.18.0.7" not in json.dumps(node.status()["problems"]), "its end")


if __name__ == "__main__":
    main(next_host, shared_site, blocked_addresses, missing_address, checks)
