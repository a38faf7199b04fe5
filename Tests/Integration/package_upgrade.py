#!/usr/bin/env python3
"""The package's preinst refuses an upgrade that would take a node out of its cluster, and no other.

It runs against real nodes, but without dpkg. ops/packaging/service tests what dpkg makes of a refusal.
"""

import os
import subprocess
from pathlib import Path

from helpers.machines import paused
from releases import NEWEST, RELEASES, released_program, start_released
from stored_nodes import StoredData
from support import ROOT, Stage, check, command, equal, free_port, main, until, write_file
from tiers import declare

NEEDS = "released"
OLDEST_PEER = "b50e6c7"
# Stands for /usr/bin/baton. It moves the paths that preinst names into the host's directory.
INSTALLED = """#!/bin/sh
for word; do
    shift
    case $word in /*) word="{root}$word" ;; esac
    set -- "$@" "$word"
done
exec {program} "$@"
"""


class Host:
    """The machine of a node, on which this program is installed."""

    def __init__(self, node, program):
        self.node, self.root = node, Path(f"{node.data}.host")
        for path, target in ("etc/baton/baton.json5", node.path), ("var/lib/baton", node.data):
            (self.root / path).parent.mkdir(parents=True)
            (self.root / path).symlink_to(target)
        self.install(INSTALLED.format(root=self.root, program=program))

    def install(self, script):
        write_file(self.node.stage, self.root / "baton", script, 0o755)

    def preinst(self, *words):
        return subprocess.run(
            [f"{ROOT}/ops/packaging/preinst", *(words or ("upgrade", "0.5.0", "0.6.0"))], capture_output=True,
            env=os.environ | {"PATH": f"{self.root}:/usr/bin:/bin"}, text=True, timeout=30, check=False)

    def check_allowed(self, what, *words):
        done = self.preinst(*words)
        equal((done.returncode, done.stdout + done.stderr), (0, ""), f"preinst {what}")

    def check_refused(self, reason, *words):
        done = self.preinst(*words)
        equal(done.returncode, 1, f"exit status of preinst ({done.stderr})")
        for text in reason, "all nodes to 0.5.0", "stop all nodes", "baton cluster finalize 4":
            check(text in done.stderr, f"the refusal lacks {text!r}: {done.stderr}")
        check(self.node.process.poll() is None, "the node has ended")


def await_releases(node, *releases):
    until(lambda: tuple(one.get("version") for one in node.status()["nodes"]) == releases, f"the nodes run {releases}")


def each_release():
    """A standalone node of each release can be upgraded, and a cluster only from 0.5.0"""
    for commit in RELEASES:
        with Stage() as stage:
            program = released_program(stage, commit)
            release = subprocess.check_output([program, "version"], text=True).split()[1].rstrip(",")
            nodes, single = stage.cluster([free_port()], 2).nodes, stage.node([free_port()], "single")
            start_released([*nodes, single], program)
            await_releases(nodes[0], release, release)
            words = "upgrade", release, "0.6.0"
            Host(single, program).check_allowed(f"on a standalone {commit}", *words)
            member = Host(nodes[0], program)
            if commit == OLDEST_PEER:
                member.check_allowed("in a finalized cluster", *words)
            else:
                member.check_refused(f"run {release}", *words)
                nodes[0].kill()
                member.check_allowed(f"on a stopped {commit}", *words)


def older_peer():
    """A single peer before 0.5.0 prevents the upgrade of a finalized cluster, until it is upgraded"""
    with Stage() as stage:
        program, (a, b, c) = released_program(stage, OLDEST_PEER), stage.cluster([free_port()]).nodes
        start_released([a, b, c], program)
        c.stop()
        start_released([c], released_program(stage, "8260b65"))
        await_releases(a, "0.5.0", "0.5.0", "0.4.0")
        host = Host(a, program)
        host.check_refused("run 0.4.0")
        c.stop()
        start_released([c], program)
        await_releases(a, "0.5.0", "0.5.0", "0.5.0")
        host.check_allowed("after the upgrade of c")


def start_unfinalized(stage):
    program, nodes = released_program(stage, OLDEST_PEER), stage.cluster([free_port()], lease="2s").nodes
    StoredData(stage, "diverged-eaf190e")
    start_released(nodes, program)
    await_releases(nodes[0], "0.5.0", "0.5.0", "0.5.0")
    return Host(nodes[0], program), nodes


def unfinalized():
    """An unfinalized cluster of 0.5.0 is refused, also with a peer down or an invalid configuration, until finalized"""
    with Stage() as stage:
        host, (a, _, c) = start_unfinalized(stage)
        host.check_refused("not finalized")
        Path(a.path).write_text("{ nonsense")
        host.check_refused("not finalized")
        a.write()
        with paused(c):
            host.check_refused("not finalized")
        c.kill()
        host.check_refused("not finalized")
        until(lambda: command(a, "cluster", "finalize", str(NEWEST), "--yes").returncode == 0, "the finalization")
        until(lambda: a.status()["version"]["active"] == NEWEST, "the version is active")
        host.check_allowed("after a finalization that c has missed")


@declare(minutes=3)
def never_in_the_way():
    """Other package operations, a node that hangs, and a missing or broken program never block the installation"""
    with Stage() as stage:
        host, _ = start_unfinalized(stage)
        host.check_refused("not finalized")
        for words in "upgrade 0.6.0 0.6.0", "upgrade 0.6.0 0.7.0", "upgrade 0.10.0 0.6.0", "abort-upgrade 0.7.0":
            host.check_allowed(words, *words.split())
        with paused(host.node):
            host.check_allowed("beside a node that hangs")
        for script in "exit 1", "kill -SEGV $$", "head -c 100000 /dev/urandom", """echo '{"nodes":[{"protocols":'""":
            host.install(f"#!/bin/sh\n{script}\n")
            host.check_allowed(f"with the program {script!r}")
        host.install("#!/missing/loader\n")
        host.check_allowed("with a program that cannot start")


main(each_release, older_peer, unfinalized, never_in_the_way)
