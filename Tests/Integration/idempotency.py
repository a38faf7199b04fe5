#!/usr/bin/env python3
"""An idempotency key that is reused on another route or node, in another API or for part of a batch is recognised."""

import json
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlencode

from helpers.api_client import API, KEY, APIClient
from helpers.keyed_requests import FIRST, FOREIGN, INVALID, SHOP, batch, first_requests, mail, once
from releases import released_program, start_released
from stored_nodes import StoredData
from support import Stage, Upstream, check, command, equal, main, settle, submit, succeed, until
from tiers import declare


def alone(message):
    """The same message as a request to each API that accepts all or nothing."""
    sender, to, text = message["from"], message["to"], message["text"]
    return {
        "/api/v1/messages": message, "/emails": message, "/emails/batch": [message],
        "/email": {"From": sender, "To": to, "TextBody": text},
        "/v3/mail/send": {"from": {"email": sender}, "personalizations": [{"to": [{"email": to}]}],
                          "content": [{"type": "text/plain", "value": text}]},
        "/v3/example.com/messages": urlencode(message),
        "/v2/email/outbound-emails": {"FromEmailAddress": sender, "Destination": {"ToAddresses": [to]},
                                      "Content": {"Simple": {"Body": {"Text": {"Data": text}}}}},
    }.items()


def check_retries(api, first):
    for name, entries in FIRST.items():
        equal(batch(api, name, *entries), first[name], f"the same batch {name}")
    for path, body in alone(mail("ann", FOREIGN)):
        status, text = api.post(path, body, once("rejected"))
        check(400 <= status < 500 and "may not send" in text, f"a rejected entry at {path}: {status} {text}")
    for path, body in alone(mail("bob")):
        check(api.post(path, body, once("accepted"))[0] in (200, 202), f"an accepted entry at {path}")
    for path, body in alone(mail("eve")):
        status, text = api.post(path, body, once("second"))
        check(400 <= status < 500 and "different content" in text, f"part of a batch at {path}: {status} {text}")
    equal(batch(api, "second", mail("eve"), INVALID)[0], 409, "the entries in another order")
    equal(batch(api, "accepted", mail("bob"), INVALID)[0], 409, "a longer batch")
    equal(batch(api, "shifted", mail("kim"), mail("lea", FOREIGN), INVALID)[0], 409, "shifted entries")
    equal(api.post("/emails/batch", FIRST["mixed"], once("mixed"))[0], 409, "a partly sent batch as a strict one")


def check_sent(upstream, nodes):
    for node in nodes:
        node.await_empty()
    equal(sorted(to[:3] for one in upstream.mail for to in one.recipients), ["bob", "eve", "joe", "kim"], "recipients")


@declare("basic")
def reused():
    """every node answers a reused key with the first result or a conflict, and sends nothing twice"""
    with Stage() as stage:
        upstream = Upstream(stage)
        cluster = stage.cluster([upstream.port])
        apis = [APIClient(node) for node in cluster.nodes]
        cluster.start()
        settle(*cluster.nodes)
        command(apis[0].node, "key", "add", "shop", "--sender", "example.com", "--take-over", stdin=KEY)
        until(lambda: all(api.post("/api/v1/messages", {})[0] != 401 for api in apis), "every node knows the key")
        first = first_requests(apis[0])
        for api in apis:
            check_retries(api, first)
        check_sent(upstream, cluster.nodes)


def released():
    """the same holds for responses that releases before the latest stored"""
    for commit in "35bd6ba", "e1fe44b", "8260b65":
        with Stage() as stage:
            stored, upstream = StoredData(stage, f"batches-{commit}"), Upstream(stage)
            api = APIClient(stage.node([upstream.port]))
            api.node.start()
            until(lambda api=api: api.post("/api/v1/messages", {})[0] != 401, "the key is known")
            check_retries(api, {name: tuple(response) for name, response in stored.expected["responses"].items()})
            api.node.await_empty()
            equal(upstream.mail, [], f"mail after the retries of {commit}")


@declare(needs="released")
def latest_release():
    """the same holds on each node of a cluster that is being upgraded, whichever release got the first request"""
    for first_node in 0, 1:
        with Stage() as stage:
            upstream = Upstream(stage)
            nodes = stage.cluster([upstream.port]).nodes
            apis = [APIClient(node) for node in nodes]
            start_released(nodes, released_program(stage))
            nodes[0].stop()
            nodes[0].start()
            succeed(nodes[0], "key", "add", "shop", "--sender", "example.com", "--take-over", stdin=KEY)
            until(lambda apis=apis: all(api.post("/api/v1/messages", {})[0] != 401 for api in apis), "the key is known")
            first = first_requests(apis[first_node])
            for api in apis:
                check_retries(api, first)
            check_sent(upstream, nodes)


def simultaneous():
    """a single request that waits for a batch with its key does not get the result of another entry"""
    with Stage() as stage, ThreadPoolExecutor(2) as pool:
        upstream = Upstream(stage)
        api = API(stage, upstream)
        for number in range(50):
            name = f"order-{number}"
            whole = pool.submit(batch, api, name, INVALID, mail(name))
            single = pool.submit(api.post, "/emails", mail(name), once(name))
            statuses = whole.result()[0], single.result()[0]
            check(statuses in ((207, 409), (409, 200)), f"{statuses}")
        api.node.await_empty()
        equal(len(upstream.mail), 50, "messages")


def returning_node():
    """a restarted or replaced node recognises SMTP mail whose journal the others have retired"""
    with Stage() as stage:
        upstream = Upstream(stage)
        cluster = stage.cluster([upstream.port], lease="2s").start()
        node, peer = cluster.nodes[:2]
        for count, is_replaced in enumerate((False, True), 1):
            settle(*cluster.nodes)
            message = f"Idempotency-Key: {count}\r\nSubject: x\r\n\r\nhello\r\n"
            submit(node, message)
            cluster.await_empty()
            owned = {journal["id"] for journal in node.status()["journals"] if journal.get("owner") == node.name}
            node.kill()
            until(lambda ids=owned: ids.isdisjoint(one["id"] for one in peer.status()["journals"]), "they are retired")
            if is_replaced:
                shutil.rmtree(node.data)
            node.start()
            submit(node, message)
            succeed(peer, "wait", "--for", "empty", "--timeout", "50s")
            equal(len(upstream.mail), count, "delivered messages")


@declare("all")
def identical_after_restart():
    """after a crash, a single node drops the repeat of a recent keyless request, but not that of an old one"""
    with Stage() as stage:
        upstream = Upstream(stage)
        cluster = stage.cluster([upstream.port], 1)
        node, api = cluster.nodes[0], APIClient(cluster.nodes[0])
        cluster.start()
        succeed(node, "key", "add", "shop", "--sender", "example.com", "--take-over", stdin=KEY)

        def send(name):
            status, text = api.post("/api/v1/messages", mail(name))
            equal(status, 202, text)
            return json.loads(text)["id"]

        old = send("old")
        # The rule under test is one of time: the first request must be over 10 s old.
        time.sleep(11)
        node.kill()
        node.start()
        check(send("old") != old, "the later request was dropped")
        recent = send("recent")
        node.kill()
        node.start()
        equal(send("recent"), recent, "the id of the retry")


def identical_after_clean_stop():
    """after a clean restart or a drain, every node sends an identical keyless request"""
    for count in 1, 3:
        with Stage() as stage:
            upstream = Upstream(stage)
            cluster = stage.cluster([upstream.port], count)
            node, apis = cluster.nodes[0], [APIClient(node) for node in cluster.nodes]
            cluster.start()
            succeed(node, "key", "add", "shop", "--sender", "example.com", "--take-over", stdin=KEY)
            ids = []

            def send(api, ids=ids):
                status, text = api.post("/api/v1/messages", mail("ops"))
                equal(status, 202, text)
                ids.append(json.loads(text)["id"])

            send(apis[0])
            for _ in range(2):
                node.stop()
                node.start()
                for api in apis:
                    send(api)
            succeed(node, "drain", "--yes")
            succeed(node, "resume")
            node.await_ready()
            for api in apis:
                send(api)
            equal(len(set(ids)), len(ids), "different ids")
            cluster.await_empty()
            equal(len(upstream.mail), len(ids), "delivered messages")


def smtp_subjects():
    """over SMTP, every node sends another subject under a used key, and drops a rebuilt retry"""
    with Stage() as stage:
        upstream = Upstream(stage)
        cluster = stage.cluster([upstream.port]).start()
        settle(*cluster.nodes)
        expected = []
        # A tag sends the message through the sending API, and a long one is streamed.
        for name, option, lines in ("plain", "", 1), ("tagged", "X-Baton-Tag: a\r\n", 1), ("long", "", 30_000):
            for number, node in enumerate(cluster.nodes):
                for subject in f"{name} confirmed", f"{name} failed":
                    submit(node, rebuilt(f"Idempotency-Key: {name}\r\n{option}Subject: {subject}", number, lines))
                submit(node, rebuilt(f"Idempotency-Key:\r\n{option}Subject: {name} keyless", number, lines))
            expected += [f"{name} confirmed", f"{name} failed"] + [f"{name} keyless"] * 3
        cluster.await_empty()
        equal(sorted(one.parsed()["Subject"] for one in upstream.mail), sorted(expected), "delivered subjects")


def rebuilt(header, number, lines):
    text = "a line of forty characters, more or less\r\n" * lines
    return (
        f"From: {SHOP}\r\n{header}\r\nDate: Tue, 5 Jan 2027 12:00:0{number} +0000\r\n"
        f"Message-ID: <{number}@example.com>\r\n"
        f"MIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=b{number}\r\n\r\n"
        f"--b{number}\r\n\r\n{text}--b{number}--\r\n"
    )


if __name__ == "__main__":
    main(reused, released, latest_release, simultaneous, returning_node, identical_after_restart,
         identical_after_clean_stop, smtp_subjects)
