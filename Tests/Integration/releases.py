"""The released programs, for tests that run them beside today's build.

A program, baton-COMMIT or baton-COMMIT.xz, is looked for in $BATON_RELEASED, in ../shared/released and in
.build-released, where `Tests/Integration/upgrade --build` puts it. It needs the Swift libraries of its toolchain.
"""

import json
import lzma
import os
import shutil
from pathlib import Path

from stage import ROOT, Skipped, until

# The commit of each release, oldest first, and the highest cluster version that it supports.
RELEASES = {"41a8dee": 1, "eaf190e": 1, "35bd6ba": 2, "e1fe44b": 3, "8260b65": 4, "b50e6c7": 4}
LATEST = list(RELEASES)[-1]
# The highest cluster version of today's build.
NEWEST = 4
BUILT = f"{ROOT}/.build-released"
PLACES = [place for place in (os.environ.get("BATON_RELEASED"), f"{ROOT}/../shared/released", BUILT) if place]


def find_program(commit):
    paths = (Path(place, f"baton-{commit}{ending}") for place in PLACES for ending in ("", ".xz"))
    return next((path for path in paths if path.exists()), None)


def unpacked(archive):
    """Unpacking takes seconds, so the tests share the result. It appears atomically, since they run side by side."""
    program = Path(BUILT, archive.stem)
    if not program.exists():
        program.parent.mkdir(exist_ok=True)
        partial = program.with_suffix(f".{os.getpid()}")
        partial.write_bytes(lzma.decompress(archive.read_bytes()))
        partial.replace(program)
    return program


def released_program(stage, commit=LATEST):
    """Copies the program into the stage's directory and returns its path. Skips the test if the program is missing."""
    target = f"{stage.directory}/baton-{commit}"
    if os.path.exists(target):
        return target
    if not (found := find_program(commit)):
        raise Skipped(f"baton-{commit} is not in {' or '.join(PLACES)}; Tests/Integration/upgrade --build builds it")
    shutil.copyfile(unpacked(found) if found.suffix == ".xz" else found, target)
    os.chmod(target, 0o755)
    return target


def launch_released(node, program):
    node.process = node.stage.spawn([program, "serve", "--config", node.path], node.log_path)


def start_released(nodes, program):
    for node in nodes:
        launch_released(node, program)
    for node in nodes:
        node.await_ready()
        # A new cluster of released nodes is ready a moment before it has finalized itself.
        until(lambda node=node: not is_finalizing(node), f"node {node.name} has chosen its cluster version")


def is_finalizing(node):
    code, body = node.get("/api/v1/status?scope=local")
    return code != 200 or json.loads(body).get("version", {}).get("automatic")
