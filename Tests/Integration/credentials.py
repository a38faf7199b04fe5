#!/usr/bin/python3
"""Cluster-wide SMTP users and DKIM keys, checked with smtplib, dkimpy and the Knot name server."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

from helpers import small_disks
from helpers.logins import MESSAGE, await_login, fail, login
from nameserver import NameServer
from support import BATON, Stage, Upstream, check, connect, equal, free_port, main, submit, succeed, until, write_file
from tiers import declare


class Site:
    """Nodes whose listeners offer AUTH, with an upstream and the zone example.com."""

    def __init__(self, stage, count=3, has_zone=True):
        self.stage, self.upstream = stage, Upstream(stage)
        self.dns = NameServer(stage, {"example.com": ""}) if has_zone else None
        self.nodes = self.cluster(count)

    def cluster(self, count):
        port = self.dns.port if self.dns else free_port()
        nodes = self.stage.cluster([self.upstream.port], count, dns={"servers": [f"127.0.0.1:{port}"]}).nodes
        for node in nodes:
            node.configuration["smtp"]["listeners"][0].update(authentication="optional", authenticationWithoutTls=True)
            node.write()
        return nodes

    def add_users_file(self):
        entry = subprocess.run([BATON, "user", "hash", "old"], input="pencil", capture_output=True, text=True).stdout
        for node in self.nodes:
            node.configuration["smtp"]["usersFile"] = write_file(self.stage, "users.json5", "{" + entry + "}")
            node.write()

    def start(self):
        for node in self.nodes:
            node.launch()
        for node in self.nodes:
            node.await_ready()
        return self.nodes

    def publish(self, *outputs):
        """Publishes the zone file lines that commands have printed."""
        self.dns.zone("example.com", "".join(re.findall(r"(?m)^\S+\. IN TXT .*\n", "".join(outputs))))

    def signers(self, node, author=b"example.com"):
        """Sends a message, and returns the selectors of its signatures and whether dkimpy verifies them by the DNS."""
        subject = os.urandom(8).hex().encode()
        submit(node, MESSAGE.replace(b"example.com", author) % subject)
        return self.verify(self.upstream.find(subject))

    def verify(self, mail):
        # Only the tests that verify signatures need these packages.
        import dkim
        from dns.resolver import Resolver

        def look_up(name, timeout=5):
            resolver = Resolver(configure=False)
            resolver.nameservers, resolver.port = ["127.0.0.1"], self.dns.port
            answer = resolver.resolve(name.decode(), "TXT", raise_on_no_answer=False, lifetime=timeout)
            return b"".join(answer[0].strings)

        selectors = [re.search(r"\bs=([^;]+)", field)[1] for field in mail.parsed().get_all("DKIM-Signature", [])]
        published = set(re.findall(r"(?m)^(\S+)\._domainkey", Path(f"{self.dns.base}.example.com").read_text()))
        return {
            selector: selector in published and dkim.DKIM(mail.content).verify(index, look_up)
            for index, selector in enumerate(selectors)
        }


def keys(node, domain="example.com"):
    listed = json.loads(succeed(node, "domain", "list", "--json"))["domains"]
    return [key for entry in listed if entry["name"] == domain for key in entry["keys"]]


def states(node):
    return [(key["state"], key["dns"]) for key in keys(node)]


def await_signers(site, expected):
    for node in site.nodes:
        until(lambda node=node: site.signers(node) == expected, f"{node.name} signs with {expected}")


@declare("basic")
def users():
    """A user is added, changed and removed on all nodes, beside the users of a file"""
    with Stage() as stage:
        site = Site(stage, has_zone=False)
        site.add_users_file()
        a, b, c = site.start()
        password = succeed(a, "user", "add", "app", "--sender", "example.com", "--messages-per-hour", "2").strip()
        for node in site.nodes:
            await_login(node, "app", password)
            equal(login(node, "old", "pencil"), 235, "the file's user")
        with connect(b) as client:
            client.login("app", password)
            equal(client.mail("app@example.org")[0], 553, "a sender that is not permitted")
            for _ in range(2):
                client.sendmail("app@example.com", ["ann@example.net"], MESSAGE % b"limited")
            equal(client.mail("app@example.com")[0] // 100, 4, "the third message of the hour")

        succeed(c, "user", "add", "app", "--replace", "--messages-per-hour", "0")
        succeed(c, "user", "add", "old", "--replace", "--sender", "old@example.com")
        succeed(c, "user", "add", "crm", "--sender", "*", "--take-over", stdin="\ufeffpass word\r\n")
        await_login(a, "crm", "pass word")
        listed = json.loads(succeed(a, "user", "list", "--json"))["users"]
        equal(
            [(user["name"], user["source"], user["senders"], user.get("messagesPerHour")) for user in listed],
            [
                ("app", "cluster", ["example.com"], None),
                ("crm", "cluster", ["*"], None),
                ("old", "cluster", ["old@example.com"], None),
            ],
            "users",
        )
        succeed(a, "reload")
        equal(
            [login(a, "app", password), login(a, "old", "pencil")], [235, 235], "passwords after changes and a reload"
        )

        with connect(c) as client:
            client.login("app", password)
            succeed(a, "user", "remove", "app")
            until(lambda: (client.mail("app@example.com")[0], client.rset())[0] == 530, "the open session is cut off")
        fail(a, "can still log in", "user", "remove", "old")
        fail(a, "defined in a file", "user", "remove", "old")
        fail(a, "no user is named app", "user", "remove", "app")
        fail(a, "no user is named absent", "user", "add", "absent", "--replace")
        fail(a, "--replace", "user", "add", "crm", "--sender", "*")
        fail(a, "without spaces", "user", "add", "a b", "--sender", "*")
        fail(a, "the limit is 4096", "user", "add", "many", *(f"--sender=user{n}@example.com" for n in range(300)))
        visible = succeed(b, "audit") + succeed(b, "user", "list", "--json") + a.log()
        check("user remove" in visible and password not in visible and "SCRAM" not in visible, visible)


@declare("all", needs="knot dkimpy dnspython")
def domains():
    """A key signs once it is published, rotates without a gap, and is reported when its record disappears"""
    with Stage() as stage:
        site = Site(stage)
        a, b, c = site.start()
        first = succeed(a, "domain", "add", "Example.COM.", "--subdomains")
        check("_dmarc.example.com. IN TXT" in first, f"no DMARC record: {first}")
        until(lambda: states(b) == [("pending", "missing")], "the key is pending")
        equal(site.signers(b), {}, "signatures before publication")
        fail(a, "is not published", "domain", "check", "example.com", "--dns", f"127.0.0.1:{site.dns.port}")
        fail(b, "still waits", "domain", "rotate", "example.com")
        fail(b, "domain rotate", "domain", "add", "example.com")
        site.publish(first)
        old = keys(a)[0]["selector"]
        await_signers(site, {old: True})
        check("dkim-unpublished" not in a.problems(), "a lookup from before the publication causes a warning")
        equal(site.signers(c, b"news.example.com"), {old: True}, "signatures for a subdomain")
        succeed(c, "reload")
        equal(site.signers(c), {old: True}, "signatures after a reload")

        second = succeed(b, "domain", "rotate", "example.com")
        new = keys(b)[0]["selector"]
        equal(site.signers(a), {old: True}, "signatures before the next key is published")
        site.publish(first, second)
        until(lambda: states(c) == [("signing", "published"), ("retired", "published")], "the next key signs")
        await_signers(site, {new: True})

        until(lambda: states(a)[0] == ("signing", "published"), "node a has seen the record")
        site.publish(first, second.replace("p=MII", "p=MIX"))
        until(lambda: states(a)[0] == ("signing", "wrong") and "dkim-unpublished" in a.problems(), "status warns")
        succeed(a, "domain", "rotate", "example.com", "--selector", "third")
        succeed(c, "domain", "activate", "example.com")
        await_signers(site, {"third": False})
        equal([key["selector"] for key in keys(c)], ["third", new], "keys after two rotations")
        succeed(a, "domain", "remove", "example.com")
        await_signers(site, {})
        until(lambda: "dkim-unpublished" not in a.problems(), "the warning ends")
        check("PRIVATE" not in first + succeed(a, "audit") + a.log(), "a private key is visible")


@declare(needs="knot dkimpy dnspython")
def imported_key():
    """A key of the configuration moves to the cluster without a second signature, and signs bounces"""
    with Stage() as stage:
        site, path = Site(stage, 1), f"{stage.directory}/mail.key"
        site.publish(
            subprocess.run(
                [BATON, "dkim", "keygen", "--domain", "example.com", "--selector", "mail", "--out", path],
                capture_output=True,
                text=True,
                check=True,
            ).stdout
        )
        node = site.nodes[0]
        node.configuration.update(
            dkim=[{"domain": "example.com", "selector": "mail", "keyFile": path}],
            delivery={"bounces": {"from": "postmaster@example.com"}},
        )
        node.write()
        site.start()
        equal([(key["source"], key["dns"]) for key in keys(node)], [("file", "published")], "the file's key")
        fail(node, "dkim setting", "domain", "remove", "example.com")
        fail(node, "already has a key named mail", "domain", "add", "example.com", "--selector", "mail")
        fail(node, "no private key", "domain", "add", "example.com", "--selector", "x", "--key-file", node.path)
        for name in "localhost", "a b.example", "192.0.2.1", "*.example.com":
            fail(node, "expected a domain", "domain", "add", name)
        succeed(node, "domain", "add", "example.com", "--selector", "mail", "--key-file", path)
        until(lambda: [(key["source"], key["state"]) for key in keys(node)] == [("cluster", "signing")], "it has moved")
        equal(site.signers(node), {"mail": True}, "signatures with both definitions")
        del node.configuration["dkim"]
        node.write()
        succeed(node, "reload")
        site.upstream.script = lambda _, step, to: (
            "550 5.1.1 unknown" if (step, to) == ("RCPT", "x@example.net") else None
        )
        submit(node, MESSAGE % b"returned", to=["x@example.net"])
        equal(site.verify(site.upstream.find(b"returned", bounce=True)), {"mail": True}, "signatures of a bounce")
        check("xn--bcher-kva.example.com" in succeed(node, "domain", "add", "bücher.example.com"), "no ASCII form")


def add_both(site):
    node = site.nodes[0]
    password = succeed(node, "user", "add", "app", "--sender", "*").strip()
    site.publish(succeed(node, "domain", "add", "example.com", "--selector", "mail"))
    succeed(node, "domain", "activate", "example.com")
    return password


@declare("all", needs="knot dkimpy dnspython")
def machines():
    """Users and keys work from a replaced node's first connection, and after a restore"""
    with Stage() as stage:
        site = Site(stage)
        site.start()
        password = add_both(site)
        for node in site.nodes:
            node.kill()
            shutil.rmtree(node.data)
            node.start()
            equal((login(node, "app", password), site.signers(node)), (235, {"mail": True}), f"the new {node.name}")
            succeed(node, "wait", "--for", "can-lose-one", "--timeout", "55s")
        backup = f"{stage.directory}/backup"
        succeed(site.nodes[0], "backup", backup)
        for node in site.nodes:
            node.kill()
            shutil.rmtree(node.data)
        os.remove(f"{stage.directory}/cluster.secret")
        site.nodes = site.cluster(1)
        node = site.start()[0]
        succeed(node, "restore", backup)
        await_login(node, "app", password)
        await_signers(site, {"mail": True})


@declare("all", needs="root e2fsprogs knot dkimpy dnspython")
def full_disk():
    """Users and keys that are added while a node's disk is full reach that node"""
    with Stage() as stage:
        site = Site(stage)
        last = site.nodes[2]
        disk = small_disks.SmallDisk(stage, last.data, 128 << 20)
        site.start()
        disk.fill()
        password = add_both(site)
        os.remove(f"{last.data}/ballast")
        await_login(last, "app", password)
        last.kill()
        last.start()
        await_login(last, "app", password)
        await_signers(site, {"mail": True})


def skew():
    """configuration-skew names the sections that differ, and ignores file names and the order of keys"""
    with Stage() as stage:
        limits = {name: {"rate": ["100/m"]} for name in ("gmail", "microsoft", "yahoo", "apple", "*")}
        cluster = stage.cluster([free_port()])
        for node in cluster.nodes:
            node.configuration["upstreams"][0].update(
                perProvider=limits,
                user="app",
                passwordFile=write_file(stage, f"{node.name}.password", "x"),
                authenticationWithoutTls=True,
            )
            node.write()
        a, b, c = cluster.start().nodes
        b.configuration["delivery"] = {"lifetime": "1d"}
        c.configuration["rewrite"] = [{"envelopeSender": "bounces@example.com"}]
        for node in b, c:
            node.write()
            succeed(node, "reload")
        expected = "the configuration differs between nodes: delivery (a and c versus b); rewrite (a and b versus c)"
        until(lambda: a.problems().get("configuration-skew", {}).get("summary") == expected, expected)


if __name__ == "__main__":
    small_disks.isolate()
    main(users, domains, imported_key, machines, full_disk, skew)
