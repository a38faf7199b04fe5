"""Stalls a node's disk for cluster/drill, by preloading Tests/Integration/faults.c into the nodes."""

import shutil
import subprocess
import sys
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[1] / "Tests/Integration/faults.c"
FOREVER_MS = 2_000_000_000


def preload(directory: str) -> dict[str, str]:
    """Builds the library, and returns the environment in which programs load it."""
    compiler = shutil.which("cc") or shutil.which("clang")
    if not compiler:
        sys.exit("cluster/drill: slowing a disk needs a C compiler (cc or clang)")
    subprocess.run([compiler, "-shared", "-fPIC", "-o", f"{directory}/faults.so", SOURCE, "-ldl"], check=True)
    return {"LD_PRELOAD": f"{directory}/faults.so", "FAULTS": f"{directory}/faults"}


def stall(directory: str, name: str, milliseconds: int = FOREVER_MS) -> None:
    # A rule cannot contain spaces, so it names only the end of the path.
    Path(directory, "faults").write_text(f"delay {Path(directory).name.split()[-1]}/{name}/ 0 1 {milliseconds}\n")


def resume(directory: str) -> None:
    Path(directory, "faults").unlink(missing_ok=True)
