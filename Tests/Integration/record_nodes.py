"""Makes the small archives and setup.json of Tests/Released, with the released programs. No test runs this.

    BATON_BINARY=PROGRAM python3 Tests/Integration/record_nodes.py [NAME…]

PROGRAM is that of 0.5.0, whose commands all these releases understand.
"""

import json
import os
import random
import shutil
import subprocess
import sys
import time
from pathlib import Path

from helpers import (
    contact_lists,
    data_files,
    keyed_requests,
    mail_history,
    mailed_bounces,
    migrating_node,
    provider_replies,
    recorded_inputs,
    reporting_provider,
    setup_files,
)
from helpers.api_client import APIClient
from helpers.service import ANN, BOB, KEY, Service, links
from helpers.suppression_list import addresses, import_list, run
from released_data import NODES, ReleasedCluster
from releases import released_program, start_released
from stored_nodes import RELEASED
from support import BATON, Stage, Upstream, check, equal, submit, succeed, until


def pack(stage, archive, *words):
    """`reserve` and `spare` have only zeros, and a node creates them again."""
    subprocess.run(
        ["tar", "cJf", RELEASED / archive, "--sparse", "--sort=name", "--owner=0", "--group=0", "--exclude=reserve",
         "--exclude=spare", "--exclude=*.sock", "-C", stage.directory, *words],
        env=os.environ | {"XZ_OPT": "-9e"}, check=True)


def add_key(node, key=KEY):
    succeed(node, "key", "add", "shop", "--sender", "example.com", "--take-over", stdin=key)


def start_api(stage, program):
    api = APIClient(stage.node([Upstream(stage).port]))
    start_released([api.node], program)
    add_key(api.node)
    until(lambda: api.post("/api/v1/messages", {})[0] != 401, "the key is known")
    return api


# Each of these runs a node, stops it, and returns what its test has to know.


def spellings(stage, program):
    node = stage.node([Upstream(stage).port])
    start_released([node], program)
    succeed(node, "suppressions", "add", recorded_inputs.SPELLINGS[0], recorded_inputs.HIDDEN, "@müll.example")
    node.stop()


def urls(stage, program):
    service, port = Service(stage), 27997
    start_released([service.node], program)
    service.prepare()
    for kind in "webhook", "alert":
        for index, url in enumerate(["http://{}/fJ6g?to=ann@example.net", *recorded_inputs.BROKEN_URLS[:2]]):
            service.run(kind, "add", f"old{index}", "--url", url.format(f"127.0.0.1:{port}"), "--allow-private")
    service.node.stop()
    return {"port": port}


def events(stage, program):
    service = Service(stage, tracking=False, upstream=stage.sink(), **mail_history.SETTINGS)
    start_released([service.node], program)
    service.prepare()
    # Each event is incompressible, but the archive stays small.
    labels = {f"key{n}": random.randbytes(100).hex() for n in range(20)}
    while data_files.file_size(service.node) < 4 << 20:
        service.send("news", labels=labels)
    service.node.await_empty()
    service.node.stop()


def batches(stage, program):
    api = start_api(stage, program)
    first = keyed_requests.first_requests(api)
    api.node.await_empty()
    api.node.stop()
    return {"responses": first}


def sendgrid(stage, program):
    api = start_api(stage, program)
    equal(api.post("/v3/mail/send", recorded_inputs.STORED_REQUEST, {"Idempotency-Key": "once"})[0], 202, "the status")
    api.node.await_empty()
    api.node.stop()


def subjects(stage, program):
    node = stage.node([Upstream(stage).port], **mail_history.SETTINGS)
    start_released([node], program)
    mail_history.send_subjects(node)
    node.kill()


def replies(stage, program):
    node = stage.node([provider_replies.providers(stage).port], **mail_history.SETTINGS)
    start_released([node], program)
    provider_replies.deliver(node, "exim", "gmail")
    mail_history.await_rows(node, 2)
    node.stop()


def crash(stage, program):
    node = stage.node([Upstream(stage, recorded_inputs.reject_full).port])
    start_released([node], program)
    submit(node, recorded_inputs.CYRILLIC, to=recorded_inputs.FULL, options=["RET=FULL", "BODY=8BITMIME"])
    check(node.process.wait(60) < 0, "the release did not crash")
    again = stage.spawn([program, "serve", "--config", node.path], node.log_path)
    check(again.wait(60) < 0, "the release did not crash again")


def unsubscribes(stage, program):
    """The release stores one entry, and 0.5.0 imports another at the same cluster version."""
    node = Service(stage, tracking=False).node
    start_released([node], program)
    add_key(node)
    words = ("unsubscribes", "add", ANN, "--user", "shop", "--list", "news")
    until(lambda: run(node, *words, program=program).returncode == 0, "the release stores an entry")
    node.stop()
    node.start()
    succeed(node, *contact_lists.IMPORTS[0], "-", stdin=contact_lists.accepting("no", BOB))
    node.stop()


def feedback(stage, program):
    provider = reporting_provider.Provider(stage)
    service = Service(stage, upstream=provider, tracking={"clicks": ["*"]}, **mail_history.SETTINGS)
    (node,) = reporting_provider.connect(service.nodes, provider)
    start_released([node], program)
    service.await_links(node)
    html = b'X-Baton-Tag: news\r\nContent-Type: text/html\r\n\r\n<a href="https://example.com/a">a</a>\r\n'
    submit(node, html, to=[ANN])
    service.visit(links(provider.find(b"href"))["c"])
    until(lambda: [row.get("clicks") for row in service.json("find")["mail"]] == [1], "the click is recorded")
    # Without tracking, the report about untagged mail is only in the feedback file.
    node.stop()
    del node.configuration["tracking"]
    node.write()
    start_released([node], program)
    submit(node, b"Subject: plain\r\n\r\nHello\r\n", to=[BOB])
    mail_history.await_rows(node, 2)
    provider.report(node, "delivered", ANN)
    provider.report(node, "bounced", BOB)
    node.stop()
    return {"ids": provider.ids}


def mixture(stage, program, count=3000):
    """Everything that a migration moves, at cluster version 1. 0.2.0 adds a mailed report, and 0.5.0 a backup."""
    upstream = Upstream(stage, lambda _, step, to: "450 4.2.1 busy" if step == "RCPT" and "later" in to else None)
    api = migrating_node.standalone(stage, upstream)
    node = api.node
    start_released([node], program)
    add_key(node)
    until(lambda: api.post("/api/v1/messages", {})[0] != 401, "the key is known")
    import_list(node, addresses(count), program)
    succeed(node, "suppressions", "remove", addresses(1)[0])
    response = api.post(*migrating_node.REQUEST)
    equal(response[0], 202, "the status")
    node.await_empty()
    node.stop()

    start_released([node], released_program(stage, "35bd6ba"))
    tag = mailed_bounces.deliver(upstream, node, "reported")
    mailed_bounces.bounce(node, tag, migrating_node.REPORT)
    upstream.find(b"reported@", bounce=True)
    node.await_empty()
    for name in "held", "later":
        submit(node, f"Subject: {name}\r\n\r\nHello\r\n", to=[f"{name}-later@example.net"])
    deferred = "queue", "list", "--state", "deferred"
    until(lambda: mail_history.query(node, *deferred)["matched"] == 2, "both are deferred")
    succeed(node, "queue", "hold", "--to", "held-later@example.net", "--yes")
    node.stop()

    # 0.5.0 imports the feedback file at its start, so it gets a copy of the directory.
    os.rename(node.data, f"{node.data}.kept")
    subprocess.run(["cp", "-a", "--sparse=always", f"{node.data}.kept", node.data], check=True)
    succeed(node.start(), "backup", f"{stage.directory}/cluster.backup")
    node.stop()
    shutil.rmtree(node.data)
    os.rename(f"{node.data}.kept", node.data)
    return {"count": count, "response": response, "tag": tag}


def full(stage, program):
    """The same with nearly as many suppressions as the records can hold."""
    expected = mixture(stage, program, 99_900)
    os.remove(f"{stage.directory}/cluster.backup")
    return expected


def diverged(stage, program):
    """Three nodes at cluster version 1. Node c has missed a removal and an addition."""
    def has(node, address):
        return address in run(node, "suppressions", "list", "--match", address, program=program).stdout

    a, b, c = nodes = stage.cluster([Upstream(stage).port], lease="2s").nodes
    start_released(nodes, program)
    import_list(a, addresses(3000), program)
    until(lambda: Path(c.data, "records").read_bytes().count(b"suppression/") >= 3000, "c has the list")
    c.kill()
    for words in ("remove", addresses(1)[0]), ("add", "late@example.net"):
        equal(run(a, "suppressions", *words, program=program).returncode, 0, "the exit status")
    until(lambda: has(b, "late@example.net"), "b has the changes")
    a.kill()
    b.kill()


def record_node(make, commit):
    with Stage() as stage:
        expected = make(stage, released_program(stage, commit)) or {}
        Path(stage.directory, "expected.json").write_text(json.dumps(expected | {"time": int(time.time())}, indent=1))
        names = [name for name in (*NODES, "cluster.secret", "cluster.backup") if Path(stage.directory, name).exists()]
        pack(stage, f"node-{make.__name__}-{commit}.tar.xz", "expected.json", *names)


def record_unfinalized(source, commit, version):
    """A later release has run on the data of `source` without upstreams, and has accepted more mail."""
    with Stage() as stage:
        cluster = ReleasedCluster(stage, source, is_recording=True)
        cluster.start(**dict.fromkeys(NODES, released_program(stage, commit)))
        for node in NODES:
            cluster.expected["messages"][f"fx-through-{node}"] = cluster.submit(node, f"through-{node}@example.net")
        cluster.await_version(version)
        cluster.kill(*NODES)
        path = cluster.directory / "expected.json"
        path.write_text(json.dumps(cluster.expected, indent=1))
        os.utime(path, (time.time() + cluster.shift,) * 2)
        names = [name for name in cluster.names if not name.endswith(".log")]
        pack(stage, f"data-{commit}-version{version}.tar.xz", "--transform=s,^,baton-released/,", *names)


def record_setups(*commits):
    written = {}
    for commit in commits:
        with Stage() as stage:
            written[commit] = setup_files.released_setup(stage, released_program(stage, commit))
    (RELEASED / "setup.json").write_text(json.dumps(written, indent=1) + "\n")


RECIPES = {
    spellings: "e1fe44b", urls: "8260b65", events: "8260b65", batches: "35bd6ba e1fe44b 8260b65",
    sendgrid: "eaf190e 35bd6ba", subjects: "eaf190e 35bd6ba", replies: "eaf190e 35bd6ba", crash: "35bd6ba",
    unsubscribes: "35bd6ba", feedback: "35bd6ba", mixture: "eaf190e", full: "eaf190e", diverged: "eaf190e",
}

if __name__ == "__main__":
    check("0.5.0" in subprocess.check_output([BATON, "version"], text=True), "BATON_BINARY must be 0.5.0")
    for make, commits in RECIPES.items():
        if make.__name__ in sys.argv or not sys.argv[1:]:
            for commit in commits.split():
                record_node(make, commit)
    if "unfinalized" in sys.argv or not sys.argv[1:]:
        record_unfinalized("eaf190e", "b50e6c7", 1)
        record_unfinalized("e1fe44b", "8260b65", 3)
    if "setups" in sys.argv or not sys.argv[1:]:
        record_setups("eaf190e", "35bd6ba", "e1fe44b", "8260b65")
