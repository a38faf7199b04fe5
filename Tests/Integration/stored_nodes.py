"""Small data directories that releases wrote, each for one test: the `node-` archives of Tests/Released.

An archive has the directories of its nodes and `expected.json`. record_nodes.py shows how each was made.
"""

import json
import shutil
import struct
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

from support import ROOT, preloading

RELEASED = Path(ROOT, "Tests/Released")
# The format of a data directory at cluster version 4.
FORMAT = 5


class StoredData:
    """Puts an archive's files into the stage's directory.

    For all programs that start on this stage afterwards, it is a minute after the archive was made, so that nothing
    in it has expired.
    """

    def __init__(self, stage, name):
        self.directory, self.archive = Path(stage.directory), RELEASED / f"node-{name}.tar.xz"
        self.unpack()
        self.expected = json.loads((self.directory / "expected.json").read_text())
        self.shift = self.expected["time"] + 60 - int(time.time())
        shifts = self.directory / "clock"
        shifts.write_bytes(struct.pack("qq", self.shift, 0))
        context = ExitStack()
        context.enter_context(preloading(stage, "clock", CLOCK_SHIFTS=str(shifts)))
        stage.cleanups.append(context.close)

    def unpack(self):
        subprocess.run(["tar", "xJf", self.archive, "--no-same-owner", "-C", self.directory], check=True)

    def reset(self, node):
        shutil.rmtree(node.data)
        self.unpack()


def data_format(directory):
    return json.loads(Path(directory, "node.json").read_text())["format"]


def unmigrated(directory):
    """The files and records that a migration removes."""
    directory = Path(directory)
    patterns = "audit.db", "audit.db-*", "requests.db", "requests.db-*", "history/feedback-*"
    found = [str(path.relative_to(directory)) for pattern in patterns for path in directory.glob(pattern)]
    return found + ["records"] * (b"suppression/" in (directory / "records").read_bytes())
