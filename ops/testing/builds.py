"""Builds the programs that the chosen tests need."""

import enum
import os
import subprocess
import sys
import time
from pathlib import Path

from suites import Product

SCRATCH = os.environ.get("BATON_SCRATCH", ".build")


class Build(enum.Enum):
    """Each has its own directory, or one would undo the other."""

    # That of `swift test` and cluster/up.
    DEBUG = f"{SCRATCH}/debug"
    # That of ops/unit and ops/simulate, with assertions.
    OPTIMISED = f"{SCRATCH}-unit/release"
    # That of ops/package.
    RELEASE = f"{SCRATCH}-package/release"

    def program(self, product: Product) -> Path:
        return Path(self.value, product.value + (".xctest" if product is Product.TESTS else ""))

    def make(self, products: set[Product], test_targets: list[str]) -> None:
        """Without `test_targets`, the program of the tests has all of them."""
        swift = ["swift", "build", "--scratch-path", str(Path(self.value).parent)]
        # No debugger reads CI's build.
        debug_info = ["-debug-info-format", "none"] if os.environ.get("CI") else []
        command = {
            Build.DEBUG: [*swift, *debug_info],
            Build.OPTIMISED: ["ops/unit", "build"],
            Build.RELEASE: [*swift, "-c", "release", "--static-swift-stdlib"],
        }[self]
        # Package.swift leaves the other test targets out.
        environment = {"BATON_TESTS": " ".join(test_targets)} if test_targets else {}
        if products == set(Product):
            # One build of everything keeps more cores busy than one of each product.
            run([*command, "--build-tests"], environment)
        elif products == {Product.BATON, Product.SIMULATE}:
            # Built after the program, the optimised simulator would leave all cores but one idle for minutes.
            run(command, {"BATON_TESTS": ""})
        else:
            for name in sorted(product.value for product in products):
                run([*command, "--product", name], environment)


def run(command: list[str], environment: dict[str, str]) -> None:
    """Shows a line of progress twice a minute, and the compiler's messages if it fails."""
    messages: list[str] = []
    shown = time.monotonic()
    with subprocess.Popen(
        command, env=os.environ | environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace"
    ) as build:
        try:
            for line in build.stdout or ():
                if not line.startswith("["):
                    messages.append(line)
                elif time.monotonic() - shown > 30:
                    shown = time.monotonic()
                    print(line, end="", flush=True)
        except SystemExit:
            build.terminate()
            raise
    if build.returncode != 0:
        sys.exit("".join(messages) + "ops/test: the build failed")
