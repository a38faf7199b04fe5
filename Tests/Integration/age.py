#!/usr/bin/env python3
"""A request costs what its response costs, however much a node has stored. ops/bench/age measures that at full size."""

import re
import urllib.parse
from pathlib import Path

from helpers.aged_nodes import NEW, AgedNode, Size, bounced, readings
from support import ROOT, Stage, check, equal, main, succeed, until
from tiers import declare

# The commands that are not in readings.tsv, because they change something or need no node.
OTHER_COMMANDS = {
    "setup", "serve", "reload", "drain", "resume", "erase", "restore", "classify", "sendmail", "send", "sink",
    "version", "config check", "config example", "config rollback", "cluster finalize", "cluster accept-loss",
    "node forget", "queue retry", "queue redirect", "queue restore", "queue bounce", "queue resend",
    "quarantine cancel", "journal export", "bans lift", "user hash", "domain activate", "dkim keygen", "list title",
    "list delete", "broadcast send", "broadcast pause", "broadcast cancel", "webhook replay", "upstreams disable",
    "upstreams enable", "upstreams reset", "reputation cancel", "completions bash", "explain",
}
CHANGING_VERBS = {"add", "remove", "import", "rotate", "apply", "test", "hold", "release", "resume"}


def manual(page):
    """The reference pages are generated from the program's tables."""
    return Path(ROOT, f"ops/docs/reference/{page}.md").read_text()


@declare("basic")
def coverage():
    """each command and each route of the admin API that reads is in readings.tsv"""
    paths = [reading.request.split()[1].partition("?")[0] for reading in readings() if reading.interface == "admin"]
    routes = re.findall(r"^\| GET `([^`]+)` \| (?:read|operate|administer) ", manual("http") + manual("lists"), re.M)
    check(len(routes) > 50, f"the manual has only {len(routes)} routes")
    patterns = {route: "/api/v1/" + re.sub("[A-Z]+", "[^/]+", route) for route in routes}
    equal([route for route in routes if not any(re.fullmatch(patterns[route], path) for path in paths)], [],
          "routes that are not measured")
    lines = [reading.request + " " for reading in readings() if reading.interface == "command"]
    commands = set(re.findall(r"^(?:\| )?`baton ([a-z]+(?: [a-z-]+)?)(?: [^`]*)?`(?::| \|)", manual("commands"), re.M))
    check(len(commands) > 100, f"the manual has only {len(commands)} commands")
    equal(sorted(name for name in commands - OTHER_COMMANDS
                 if name.split()[-1] not in CHANGING_VERBS and not any(line.startswith(name + " ") for line in lines)),
          [], "commands that are not measured")


def bytes_read():
    """a lookup or a page reads about as much on an aged node as on a new one"""
    # A lookup reads a few blocks of a journal and of its index. A scan of any list here reads much more.
    slack = 512 << 10
    with Stage() as stage, Stage() as other:
        aged, new = AgedNode(stage, Size(past=10_000, queued=2000, entries=10_000)).age(), AgedNode(other, NEW).age()
        excesses = []
        for reading in readings():
            if reading.cost != "flat":
                aged.measure(reading, turns=1)
                continue
            small, large = (node.measure(reading, turns=3).bytes_read for node in (new, aged))
            if large > 2 * small + slack:
                excesses.append(f"{reading.interface}: {reading.request}: {large >> 10} KiB, not {small >> 10}")
        check(not excesses, "\n".join(["these read too much:", *excesses]))


def follow(client, url):
    parts = urllib.parse.urlsplit(url)
    return client.mailgun("GET", f"{parts.path}?{parts.query}")


def mailgun_list(client, url, direction):
    pages = []
    while items := (page := follow(client, url).json)["items"]:
        pages.append(items)
        url = page["paging"][direction]
    return [item for items in pages[::1 if direction == "next" else -1] for item in items]


def ses_list(client, **query):
    """Returns the addresses and the number of pages."""
    addresses, pages = [], 0
    while True:
        page = client.ses("GET", "/v2/email/suppression/addresses", query=query.items()).json
        addresses += [item["EmailAddress"] for item in page["SuppressedDestinationSummaries"]]
        pages += 1
        if "NextToken" not in page:
            return addresses, pages
        query["NextToken"] = page["NextToken"]


def check_suppressions(client, expected):
    equal(ses_list(client)[0], expected, "the list at SES")
    equal(ses_list(client, StartDate="2000-01-01", PageSize="999")[0], expected, "a filter that matches all")
    equal(ses_list(client, EndDate="2000-01-01"), ([], 2), "a filter that matches none, and its pages")
    for first, direction in ("first", "next"), ("last", "previous"):
        items = mailgun_list(client, f"/v3/example.com/bounces?limit=1500&page={first}", direction)
        equal([item["address"] for item in items], expected, f"Mailgun's list from its {first} page")
    dump = client.postmark("GET", "/message-streams/outbound/suppressions/dump").json["Suppressions"]
    equal([item["EmailAddress"] for item in dump], expected, "Postmark's dump")
    for query, wanted in (("offset=5700", expected[5700:]),
                          ("email=gone59&offset=3", [each for each in expected if each.startswith("gone59")][3:]),
                          ("email=%2599@&offset=3", [each for each in expected if "99@" in each][3:])):
        equal([item["email"] for item in client.call("GET", f"/v3/suppression/bounces?{query}").json], wanted, query)
    items, page = [], {"has_more": True}
    while page["has_more"]:
        page = client.call("GET", f"/suppressions?limit=100&after={items[-1]['id'] if items else ''}").json
        items += page["data"]
    equal(sorted(item["email"] for item in items), expected, "Resend's list")
    equal(client.call("GET", f"/suppressions?limit=7&before={items[50]['id']}").json["data"], items[43:50], "before")


def check_unsubscribes(node):
    expected = {f"left{number}@example.net": ["*"] for number in range(node.size.entries)}
    for name, other in ("news", "a@example.net"), ("offers", "z@example.net"):
        addresses = [other, "left7@example.net"]
        succeed(node.node, "unsubscribes", "add", *addresses, "--user", "shop", "--list", name)
        for address in addresses:
            expected.setdefault(address, []).append(name)
    succeed(node.node, "unsubscribes", "add", "b@example.net", "--user", "shop2", "--list", "news")
    equal(node.client.mailgun("DELETE", "/v3/example.com/unsubscribes/left8@example.net").status, 200, "a removal")
    del expected["left8@example.net"]
    for first, direction in ("first", "next"), ("last", "previous"):
        items = mailgun_list(node.client, f"/v3/example.com/unsubscribes?limit=700&page={first}", direction)
        equal([(item["address"], item["tags"]) for item in items], sorted(expected.items()), f"from the {first} page")


def search_events(client, query):
    """Follows redirects and pages as a client library does. Returns the events' names and the number of redirects."""
    url, names, redirects = f"/v3/example.com/events?{query}", [], 0
    while True:
        response = follow(client, url)
        if response.status == 307:
            check("searchedTo" in response.json, f"the search does not say where it stopped: {response.text}")
            url, redirects = response.headers["Location"], redirects + 1
        elif response.json["items"]:
            url, names = response.json["paging"]["next"], names + [item["event"] for item in response.json["items"]]
        else:
            return names, redirects


def long_lists():
    """the providers' pages add up to the whole list, and a search of the events that stops can be continued"""
    with Stage() as stage:
        node = AgedNode(stage, Size(past=0, queued=0, entries=6000))
        node.add_lists()
        node.add_bounces()
        # An operator's entry replaces the key's, and an entry can be removed.
        succeed(node.node, "suppressions", "add", bounced(1))
        succeed(node.node, "suppressions", "remove", bounced(2), "--yes")
        expected = sorted(bounced(number) for number in range(6000) if number not in (1, 2))
        check_suppressions(node.client, expected)
        check_unsubscribes(node)
        # The event log has the last failure by now, also for a descending search.
        until(lambda: search_events(node.client, f"recipient={bounced(5999)}")[0] == ["failed", "accepted"], "events")
        for query, names in ((f"recipient={bounced(0)}", ["failed", "accepted"]), ("recipient=nobody@example.org", []),
                             (f"recipient={bounced(5999)}&ascending=yes", ["accepted", "failed"])):
            found, redirects = search_events(node.client, query)
            equal(found, names, query)
            check(0 < redirects < 5, f"{query}: {redirects} redirects")


main(coverage, bytes_read, long_lists)
