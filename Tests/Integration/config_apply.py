#!/usr/bin/python3
"""`config apply`, `config rollback`, `reload --all` and `configuration-skew`."""

import copy
import http.client
import json
import socket
import subprocess
import time
from pathlib import Path

from helpers import small_disks
from releases import released_program, start_released
from support import BATON, Stage, Upstream, check, command, equal, free_port, main, settle, submit, until, write_file
from tiers import declare

NOBODY = f"127.0.0.1:{free_port()}"
PROVIDER = {"name": "new", "address": [NOBODY], "user": "app", "passwordFile": "new.password", "weight": 0}


def cluster(stage):
    made = stage.cluster([NOBODY])
    for node in made.nodes:
        Path(stage.directory, f"etc-{node.name}").mkdir(exist_ok=True)
        node.path = f"{stage.directory}/etc-{node.name}/baton.json5"
        text = json.dumps(node.configuration, indent=1).replace('"smtp": {', f'"smtp": {{ // ask {node.name}')
        Path(node.path).write_text(f"// Node {node.name}\n{text}\n")
    return made


def connected(nodes):
    until(lambda: all(sum(peer["alive"] for peer in node.status()["nodes"]) == 3 for node in nodes), "connections")
    settle(*nodes)
    return nodes


def files(*nodes):
    return {str(path): path.read_bytes() for node in nodes for path in Path(node.path).parent.iterdir()}


def draft(node, /, **changes):
    return write_file(node.stage, "draft.json5", json.dumps({**node.configuration, **changes}))


def run(node, status, *words, says=()):
    done = command(node, *words)
    text = done.stdout + done.stderr
    equal(done.returncode, status, f"exit status of {words} ({text})")
    for expected in says:
        check(expected in text, f"{words} does not say {expected!r}: {text}")
    check("s3cret" not in text, f"a secret was printed: {text}")
    return text


def apply(node, path, status=0, says=()):
    return run(node, status, "config", "apply", path, "--yes", says=says)


def skew(node):
    return node.problems().get("configuration-skew", {}).get("summary", "")


@declare("basic")
def in_place():
    """an edit of one node's files reaches all nodes, keeps their comments, and can be rolled back"""
    with Stage() as stage:
        a, b, c = nodes = connected(cluster(stage).start().nodes)
        run(a, 1, "config", "rollback", "--yes", says=["nothing to roll back"])
        write_file(stage, "etc-a/new.password", "s3cret one")
        entry = json.dumps({**PROVIDER, "defaultHeaders": {"X-Token": "s3cret"}})
        edited = Path(a.path).read_text().replace('"upstreams": [', f'"upstreams": [\n  // the spare\n  {entry},')
        Path(a.path).write_text(edited.replace(NOBODY, f"127.0.0.1:{Upstream(stage).port}"))
        before = files(*nodes)
        run(a, 2, "config", "apply", a.path, says=["--yes"])
        run(a, 0, "config", "apply", a.path, "--dry-run", says=['+ upstreams[new].user: "app"', "+ file new.password"])
        equal(files(*nodes), before, "the files after a dry run")
        apply(a, a.path, says=[f"{name}: changed: upstreams" for name in "abc"])
        equal(files(a)[a.path], before[a.path], "the edited file")
        for node in b, c:
            text, password = Path(node.path).read_text(), Path(node.path).with_name("new.password")
            check(all(part in text for part in (f"// Node {node.name}", "// the spare", node.data)), text)
            equal((password.read_text(), password.stat().st_mode & 0o777), ("s3cret one", 0o600), "the password file")
        submit(c, b"Subject: x\r\n\r\nx\r\n")
        c.await_empty()
        applied = {path: content for path, content in files(*nodes).items() if not path.endswith(".rollback")}
        write_file(stage, "etc-a/new.password", "s3cret two")
        Path(a.path).write_text(Path(a.path).read_text().replace('"weight": 0', '"weight": 1'))
        apply(a, a.path, says=["~ file new.password"])
        apply(a, a.path, says=[f"{name}: unchanged" for name in "abc"])
        for state in "changed", "unchanged":
            run(b, 0, "config", "rollback", "--yes", says=[f"{name}: {state}" for name in "abc"])
            check(applied.items() <= files(*nodes).items(), f"after the rollback: {files(*nodes)}")
        Path(b.path).write_text(Path(b.path).read_text().replace('"smtp": {', '"smtp": { maximumRecipients: 333,'))
        run(a, 0, "config", "rollback", "--dry-run", says=["- smtp.maximumRecipients: 333"])
        Path(b.path).write_text("{ broken")
        run(a, 0, "config", "rollback", "--yes", says=["a: unchanged", "b: changed"])
        check(applied.items() <= files(*nodes).items(), "the rollback has not repaired the file")
        run(c, 0, "audit", says=["config apply", "config rollback"])
        until(lambda: not skew(a), "no skew")


def validation():
    """a file that one node cannot use changes no node; restarts and ignored local settings are named"""
    with Stage() as stage, socket.create_server(("127.0.0.1", 0)) as taken:
        a, b, c = nodes = connected(cluster(stage).start().nodes)
        before = files(*nodes)
        apply(a, write_file(stage, "broken", "{\n a: }"), 1, ["line 2"])
        apply(a, write_file(stage, "password", "s3cret"), 1, ["expected a configuration"])
        done = subprocess.run([BATON, "config", "check", f"{stage.directory}/password"], capture_output=True, text=True)
        check(done.returncode and "s3cret" not in done.stdout + done.stderr, f"config check: {done.stderr}")
        apply(a, draft(a, upstreams=[PROVIDER]), 1, ["b: invalid", "new.password cannot be read"])
        Path(stage.directory, "etc-a/new.password").symlink_to(write_file(stage, "outside", "s3cret"))
        apply(a, draft(a, upstreams=[PROVIDER]), 1, ["a: valid", "b: invalid", "no node was changed"])
        Path(stage.directory, "etc-a/new.password").unlink()
        smtp = copy.deepcopy(a.configuration["smtp"])
        smtp["listeners"].append({"address": f"127.0.0.1:{taken.getsockname()[1]}"})
        apply(a, draft(a, smtp=smtp), 1, ["c: invalid", "in use"])
        equal(files(*nodes), before, "the files")
        check("reload-refused" not in a.problems(), "a check counts as a reload")
        direct = draft(a, upstreams=[{"name": "up1", "type": "mx"}], node={"name": "a", "zone": "z"})
        says = ["c: valid; needs a restart for: upstreams", 'node.zone: "z" was not applied']
        run(a, 0, "config", "apply", direct, "--dry-run", says=says)

        for node, lifetime in zip(nodes, ("1d", "1d", "soon"), strict=True):
            node.configuration.update(delivery={"lifetime": lifetime}, health={"listen": f"127.0.0.1:{free_port()}"})
            node.write()
        run(a, 1, "reload", "--all", says=["c: invalid: delivery.lifetime"])
        c.configuration["delivery"] = b.configuration["delivery"]
        c.write()
        run(a, 0, "reload", "--all", says=[f"{name}: changed: delivery.lifetime, health.listen" for name in "abc"])


@declare("all")
def missed_node():
    """a dead node is named and catches up on a repetition, with a file larger than a peer message"""
    with Stage() as stage:
        a, b, c = nodes = connected(cluster(stage).start().nodes)
        before = files(*nodes)
        aliases = {f"user{n}@{'x' * 60}.example": f"{n}@{'y' * 60}.example" for n in range(20)}
        path = draft(a, recipients={"aliases": aliases})
        # Comments make the size, because parsing as many aliases would race the timeout on a busy machine.
        Path(path).write_text(f"// {'z' * 100}\n" * 3000 + Path(path).read_text())
        c.kill()
        # What a death during the change leaves behind.
        Path(c.path + ".c.staged").write_text("{ half")
        apply(a, path, 1, ["b: changed", "missed c"])
        c.start()
        until(lambda: "recipients (a and b versus c)" in skew(a), "the skew is reported")
        connected(nodes)
        apply(b, path, says=["a: unchanged", "c: changed"])
        equal(sorted(files(c)), [c.path, c.path + ".rollback"], "the files")
        run(c, 0, "config", "rollback", "--yes")
        check(before.items() <= files(*nodes).items(), "the rollback did not restore every node")


def stale_node():
    """a node that missed a change spreads its old values only by force, unless another tool has updated it"""
    with Stage() as stage:
        a, b, c = nodes = connected(cluster(stage).start().nodes)

        def change_without_c(lifetime):
            c.kill()
            apply(a, draft(a, delivery={"lifetime": lifetime}), 1, ["missed c"])
            c.start()
            connected(nodes)
            until(lambda: "; c missed a change" in skew(b), "the skew names the node that is behind")

        change_without_c("2d")
        before = files(*nodes)
        unrelated = draft(c, history={"subjects": True})
        apply(c, unrelated, 1, ["c has missed a change", "--force"])
        equal(files(*nodes), before, "the files")
        run(c, 0, "config", "apply", unrelated, "--yes", "--force", says=["a: changed"])
        change_without_c("3d")
        c.configuration["delivery"] = {"lifetime": "3d"}
        c.write()
        run(c, 0, "reload")
        until(lambda: len({node.get("configurationRevision") for node in a.status()["nodes"]}) == 1, "c catches up")
        c.configuration["delivery"] = {"lifetime": "4d"}
        c.write()
        run(c, 0, "reload")
        apply(c, c.path, says=["a: changed: delivery.lifetime"])


def check_start_warnings(node, reason):
    for words in ["doctor"], ["drain", "--check"], ["upgrade", "--check"]:
        text = " ".join(run(node, 1, *words).split())
        check(f"would not start: {reason}" in text, f"{words} does not warn: {text}")


def rejected_file():
    """after a refused apply, every check says that the saved file would not start, until it is repaired"""
    with Stage() as stage, socket.create_server(("127.0.0.1", 0)) as taken:
        a, b, _ = connected(cluster(stage).start().nodes)
        a.configuration["smtp"]["listeners"].append({"address": f"127.0.0.1:{taken.getsockname()[1]}"})
        a.write()
        apply(a, a.path, 1, ["in use"])
        equal(b.problems()["reload-refused"]["nodes"], ["a"], "the nodes that would not start")
        check_start_warnings(a, "")
        check("would not start" not in command(b, "drain", "--check").stdout, "another node is not safe to drain")
        a.configuration["smtp"]["listeners"].pop()
        a.write()
        until(lambda: "reload-refused" not in a.problems(), "the repair is noticed without a reload")
        a.configuration["node"]["name"] = "renamed"
        a.write()
        run(a, 0, "reload")
        check_start_warnings(a, "data directory")


@declare("all")
def forgotten_edit():
    """a broken file is reported after a minute, and a valid edit is not"""
    with Stage() as stage:
        a, b, _ = connected(cluster(stage).start().nodes)
        b.configuration["delivery"] = {"lifetime": "2d"}
        b.write()
        began = time.monotonic()
        Path(a.path).write_text("{ half")
        problem = until(lambda: b.problems().get("reload-refused"), "the broken file is reported", 120)
        check(time.monotonic() - began >= 60, "someone may still have been editing")
        equal(problem["nodes"], ["a"], "the nodes that would not start")


@declare(needs="root e2fsprogs")
def disks():
    """a full or read-only directory on one node changes no node"""
    with Stage() as stage:
        disk = small_disks.SmallDisk(stage, f"{stage.directory}/etc-c", 8 << 20)
        a, _, _ = nodes = connected(cluster(stage).start().nodes)
        path = draft(a, delivery={"lifetime": "1d"})
        disk.fill()
        before = files(*nodes)
        apply(a, path, 1, ["c: invalid", "No space left"])
        subprocess.run(["mount", "-o", "remount,ro", disk.path], check=True)
        apply(a, path, 1, ["c: invalid", "Read-only", "reload --all"])
        check(files(*nodes) == before, "a file was changed or left behind")
        run(a, 0, "reload", "--all")


def revoked():
    """access that is withdrawn on one node is a skew; a token cannot change the configuration"""
    with Stage() as stage:
        made = cluster(stage)
        for node in made.nodes:
            node.admin = free_port()
            write_file(stage, f"etc-{node.name}/bob.token", "s3cret")
            users = [{"name": "bob", "role": "administer", "tokenFile": "bob.token"}]
            node.configuration["admin"] = {"listen": f"127.0.0.1:{node.admin}", "users": users}
            node.write()
        a, _, c = connected(made.start().nodes)

        def post(route):
            connection = http.client.HTTPConnection("127.0.0.1", c.admin)
            connection.request("POST", f"/api/v1/config/{route}", "{}", {"Authorization": "Bearer s3cret"})
            return connection.getresponse().status

        equal([post(route) for route in ("apply", "rollback", "step", "reload")], [403, 403, 404, 200], "over TCP")
        equal(skew(a), "", "the skew")
        write_file(stage, "etc-a/bob.token", "another")
        a.configuration["admin"]["users"][0]["role"] = "read"
        a.configuration["smtp"]["relayFrom"] = ["127.0.0.1"]
        a.configuration["smtp"]["listeners"][0]["xclient"] = ["127.0.0.9"]
        a.write()
        run(a, 0, "reload")
        keys = "admin.tokenFile", "admin.users", "smtp.listeners", "smtp.relayFrom"
        until(lambda: skew(c).endswith(": " + "; ".join(f"{key} (b and c versus a)" for key in keys)), "the skew")
        apply(a, a.path)
        equal(post("reload"), 401, "the old token")
        until(lambda: not skew(c), "the skew ends")


@declare("all", needs="released")
def released():
    """a node of the latest release causes no skew, and applies a change"""
    with Stage() as stage:
        a, b, _ = nodes = cluster(stage).nodes
        start_released(nodes, released_program(stage))
        for node in a, b:
            node.kill()
            node.start()
        equal([skew(node) for node in connected(nodes)], [""] * 3, "the skew")
        apply(a, draft(a, delivery={"lifetime": "1d"}), says=["b: changed", "c: changed"])


if __name__ == "__main__":
    small_disks.isolate()
    main(in_place, validation, missed_node, stale_node, rejected_file, forgotten_edit, disks, revoked, released)
