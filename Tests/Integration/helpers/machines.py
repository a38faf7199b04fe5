"""Faults of whole machines: wrong clocks, and disks that go back to a snapshot or are replaced."""

import shutil
import struct
import subprocess
from contextlib import contextmanager
from pathlib import Path

from support import command, equal, preloading

DAY = 86400


class Clock:
    """The clocks of a node's machine. They apply to the processes that `launch` starts."""

    def __init__(self, node):
        self.node, self.path = node, Path(f"{node.data}.clock")
        self.error, self.skipped = 0, 0
        self.path.write_bytes(bytes(16))

    def set(self, error):
        """Sets the wall clock this many seconds ahead."""
        self.error = error
        self.write()

    def skip(self, seconds):
        """Lets time pass at once, as a suspended machine does."""
        self.skipped += seconds
        self.write()

    def write(self):
        with self.path.open("r+b") as file:
            file.write(struct.pack("qq", self.error, self.skipped))

    def launch(self):
        with preloading(self.node.stage, "clock", CLOCK_SHIFTS=str(self.path)):
            return self.node.launch()


@contextmanager
def paused(*nodes):
    for node in nodes:
        node.pause()
    try:
        yield
    finally:
        for node in nodes:
            node.resume()


def take_snapshot(node, is_cluster_whole=True):
    """Copies the data directory of a running node."""
    shutil.rmtree(f"{node.data}.snapshot", ignore_errors=True)
    with paused(node):
        subprocess.run(["cp", "-a", "--sparse=always", node.data, f"{node.data}.snapshot"], check=True)
    # The pause may have cost the node its leases.
    if is_cluster_whole:
        await_safe(node)
    else:
        node.await_ready()


def revert(node):
    """Kills the node, and puts its snapshot in place of its data directory."""
    node.kill()
    shutil.rmtree(node.data)
    Path(f"{node.data}.snapshot").rename(node.data)


def restart_all(nodes):
    for node in nodes:
        node.kill()
    for node in nodes:
        node.launch()
    for node in nodes:
        node.await_ready()


def await_safe(node):
    done = command(node, "wait", "--for", "can-lose-one", "--timeout", "55s")
    equal(done.returncode, 0, f"exit status of wait ({done.stdout}{done.stderr})")


def replace(node):
    node.kill()
    shutil.rmtree(node.data)
    node.start()
