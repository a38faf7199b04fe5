"""Builds the programs that the chosen suites need."""

import os
import subprocess
import sys
from pathlib import Path

import suites
from suites import Programs

SCRATCH = os.environ.get("BATON_SCRATCH", ".build")
TESTS = "batonPackageTests"


def run(command: list[str], environment: dict[str, str]) -> None:
    done = subprocess.run(command, env=os.environ | environment, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        messages = [line for line in (done.stdout + done.stderr).splitlines() if not line.startswith("[")]
        sys.exit("\n".join([*messages, "ops/test: the build failed"]))


def build_products(products: set[str], tests: list[str], is_optimised: bool) -> Path:
    """Returns the directory of the programs. Each kind of build has its own, or one would undo the other."""
    if is_optimised:
        command, directory = ["ops/unit", "build"], Path(f"{SCRATCH}-unit/release")
    else:
        command = ["swift", "build", "--scratch-path", f"{SCRATCH}-test", "-debug-info-format", "none"]
        directory = Path(f"{SCRATCH}-test/debug")
    # Package.swift leaves the other test targets out.
    environment = {"BATON_TESTS": " ".join(tests)} if TESTS in products else {}
    # One build of everything keeps more cores busy than one of each product.
    steps = [["--build-tests"]] if len(products) == 3 else [["--product", product] for product in sorted(products)]
    for step in steps:
        run(command + step, environment)
    return directory.resolve()


def build(names: list[str], is_optimised: bool, is_release: bool) -> Programs:
    given = os.environ.get("BATON_BINARY")
    if is_release and not given:
        # The same build as that of ops/package.
        settings = ["-c", "release", "--static-swift-stdlib", "--scratch-path", f"{SCRATCH}-package"]
        run(["swift", "build", *settings, "--product", "baton"], {})
        given = f"{SCRATCH}-package/release/baton"
    programs: Programs = {}
    for optimised in (True, False):
        products: dict[str, str] = {}
        for name in names:
            if (is_optimised or name in suites.NEED_OPTIMISATION) != optimised or name in suites.BUILD_THEMSELVES:
                continue
            if name in suites.UNIT:
                products[name] = TESTS
            elif name == "simulations":
                products[name] = "simulate"
            elif given and not (is_release and name == "quarantine"):
                # The release build cannot inject the traps that `quarantine` needs.
                programs[name] = Path(given).resolve()
            else:
                products[name] = "baton"
        tests = [name for name in products if name in suites.UNIT]
        directory = build_products(set(products.values()), tests, optimised)
        for name, product in products.items():
            programs[name] = directory / (f"{TESTS}.xctest" if product == TESTS else product)
    return programs
