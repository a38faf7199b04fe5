"""What the files of a node's data directory hold."""

import errno
import os
from pathlib import Path


def written_blocks(file):
    """Skips what was only preallocated, which is most of a data directory. Blocks overlap by 100 bytes."""
    offset = 0
    while True:
        try:
            offset = os.lseek(file.fileno(), offset, os.SEEK_DATA)
        except OSError as error:
            if error.errno == errno.ENXIO:
                return
            raise
        yield os.pread(file.fileno(), (1 << 20) + 100, offset)
        offset += 1 << 20


def contains(path, texts):
    try:
        with path.open("rb") as file:
            blocks = (block.lower() for block in written_blocks(file) if block != bytes(len(block)))
            return {text for block in blocks for text in texts if text.encode() in block}
    except FileNotFoundError:
        return set()


def occurrences(node, *texts):
    """Every file of the node that contains one of these texts."""
    paths = [path for path in Path(node.data).rglob("*") if path.is_file()]
    return [f"{path.relative_to(node.data)}: {text}" for path in sorted(paths) for text in contains(path, texts)]


def file_size(node):
    return sum(path.stat().st_size for path in Path(node.data, "events").glob("*.db"))
