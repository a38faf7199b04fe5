#!/usr/bin/env python3
"""A node adopts the data directory of another node if, and only if, that has never held anything."""

import json
import shutil
import subprocess
from pathlib import Path

from support import BATON, Stage, Upstream, check, equal, free_port, main, submit, succeed, write_file
from tiers import declare

MESSAGE = b"Subject: hello\r\n\r\nhello\r\n"


def identity(node):
    return json.loads(Path(node.data, "node.json").read_text())


def check_refused(stage, former, what):
    before = identity(former)
    status, said = stage.node([free_port()], name="new", data=former.data).run_to_end()
    check(status == 78 and "belongs to" in said and "been used" in said, f"a directory with {what}: {status}, {said}")
    equal((identity(former), list(Path(former.data).glob("unused-*"))), (before, []), f"a directory with {what}")


@declare("basic")
def unused():
    """the package's node has run twice and was reloaded; the real node adopts its directory, which is then used"""
    with Stage() as stage:
        packaged = stage.node([free_port()], name="baton").start()
        packaged.stop()
        packaged.start()
        succeed(packaged, "reload")
        packaged.stop()
        former = identity(packaged)
        upstream = Upstream(stage)
        node = stage.node([upstream.port], data=packaged.data, cluster={"name": "other"}).start()
        check(identity(node)["disk"] != former["disk"] and "directory-adopted" in node.log(), "no new identity")
        equal(json.loads(Path(node.data, f"unused-{former['disk']}/node.json").read_text()), former, "the kept files")
        submit(node, MESSAGE)
        upstream.find(b"hello")
        node.stop()
        status, said = packaged.run_to_end()
        check(status == 78 and "been used" in said, f"after mail was delivered: {status}, {said}")


def renamed():
    """status and config check call another name fatal only once the directory is used"""
    with Stage() as stage:
        node = stage.node([free_port()]).start()
        node.configuration["node"]["name"] = "other"
        node.write()
        for is_used in False, True:
            if is_used:
                submit(node, MESSAGE)
            succeed(node, "reload")
            equal("reload-refused" in node.problems(), is_used, f"a refusal among {node.problems()}")
            shown = subprocess.run([BATON, "status", "--config", node.path],
                                   capture_output=True, text=True, check=False)
            equal(("systemctl restart" in shown.stdout, "do not restart" in shown.stdout), (not is_used, is_used),
                  f"the advice: {shown.stdout}{shown.stderr}")
            done = subprocess.run([BATON, "config", "check", node.path], capture_output=True, text=True, check=False)
            equal((done.returncode, "been used" in done.stdout), (int(is_used), is_used), f"the check: {done.stdout}")


def failed_start():
    """the package's node could not even start, because its port was taken"""
    with Stage() as stage:
        packaged = stage.node([], name="baton")
        Upstream(stage, at=("127.0.0.1", packaged.port))
        equal(packaged.run_to_end()[0], 1, "the exit status of the former node")
        stage.node([free_port()], data=packaged.data).start()


def interrupted():
    """a move that was interrupted is completed by the next start"""
    with Stage() as stage:
        packaged = stage.node([free_port()], name="baton").start()
        packaged.stop()
        folder = Path(packaged.data, f"unused-{identity(packaged)['disk']}")
        folder.mkdir()
        for name in ("ledger", "journals", "store"):
            Path(packaged.data, name).rename(folder / name)
        stage.node([free_port()], data=packaged.data).start()
        check((folder / "node.json").exists() and (folder / "history").exists(), "the move was not completed")


def used():
    """whatever a directory has held, even if it was removed again, keeps another node out"""
    with Stage() as stage:
        body = write_file(stage, "body", "Hello")
        for number, lines in enumerate((
            ["key add shop --sender example.com", "key remove shop"],
            ["suppressions add ann@example.net", "suppressions remove ann@example.net"],
            ["unsubscribes add ann@example.net --user shop --list news"],
            [f"template add welcome --subject Hello --text {body}"],
            ["queue hold --to-domain example.net --yes"],
        )):
            node = stage.node([free_port()], name=f"n{number}").start()
            for line in lines:
                succeed(node, *line.split())
            node.kill()
            check_refused(stage, node, lines[0])
        node = stage.node([free_port()], name="queued", history={"retention": "off"}).start()
        submit(node, MESSAGE)
        node.kill()
        check_refused(stage, node, "queued mail")
        cluster = stage.cluster([free_port()]).start()
        for member in cluster.nodes:
            member.kill()
        check_refused(stage, cluster.nodes[0], "peers")


def doubtful():
    """a missing, damaged or unknown file may have held something"""
    with Stage() as stage:
        node = stage.node([free_port()], name="baton").start()
        node.stop()
        Path(node.data, "reserve").unlink(missing_ok=True)
        Path(node.data, "admin.sock").unlink(missing_ok=True)
        original = shutil.copytree(node.data, f"{stage.directory}/original")
        journal = next(Path(node.data).glob("journals/*.journal")).relative_to(node.data)
        for name, content in (
            (journal, None), (journal, b"damaged" * 20), ("ledger", None), ("records", b"damaged"), ("store.lost", b""),
            ("store/store.db", b"damaged" * 200), ("store/store.db", None), ("records", None), ("notes.txt", b"keep"),
        ):
            path = Path(node.data, name)
            if content is None:
                path.unlink()
            else:
                path.write_bytes(content)
            check_refused(stage, node, f"{name} as {content!r:.20}")
            shutil.rmtree(node.data)
            shutil.copytree(original, node.data)
        # A node that ends right after its promise for a journal has created neither of these.
        for name in journal, "made":
            Path(node.data, name).unlink()
        stage.node([free_port()], data=node.data).start()


if __name__ == "__main__":
    main(unused, renamed, failed_start, interrupted, used, doubtful)
