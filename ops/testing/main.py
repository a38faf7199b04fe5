"""ops/test: installs missing packages, builds Baton and runs the tests.

  ops/test                    every suite, against an optimised build with assertions
  ops/test NAME…              these suites, against an incremental debug build of only what they need
  ops/test --changed [REV]    lints the files that differ from REV (default HEAD), and runs the suites that cover them
  ops/test --quick            lint, unit tests and simulations
  ops/test --all              the release build, with longer drills, ThreadSanitizer and the packages

It continues after a failure, and ends with the failed and skipped tests and the totals. If CI is set, a skipped upgrade
test is a failure. If BATON_BINARY is set, the suites test that program. BATON_SCRATCH replaces .build as the prefix of
the build directories. Servers listen on loopback, as root in a network namespace for each suite.
"""

import argparse
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import builds
import changes
import suites
from pool import Pool
from report import Report


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="ops/test", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="NAME")
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--changed", nargs="?", const="HEAD", metavar="REV")
    choice.add_argument("--quick", action="store_true")
    choice.add_argument("--all", action="store_true")
    parser.add_argument("--list", action="store_true", help="print the suites' names instead of running them")
    parser.add_argument("--optimised", action="store_true", help="test the optimised build with NAME or --changed too")
    parser.add_argument(
        "--jobs", type=int, default=len(os.sched_getaffinity(0)) + 2, metavar="N",
        help="how many suites with sockets run at once (default: two more than the cores)")
    given = parser.parse_args()
    if given.jobs < 1:
        parser.error("--jobs must be at least 1")
    if given.names and (given.changed or given.quick):
        parser.error("give either suites' names, or --changed or --quick")
    for name in given.names:
        if name not in suites.GROUPS and name not in suites.NAMES:
            parser.error(f"unknown suite {name}; ops/test --list prints the names")
    return given


def chosen_suites(given: argparse.Namespace, changed: list[str]) -> list[str]:
    if given.changed:
        names = ["lint", *changes.covering(changed)] if changed else []
    elif given.quick:
        names = ["lint", "core", "unit"]
    else:
        names = given.names or [name for name in suites.NAMES if given.all or given.list or name not in suites.EXTRA]
    return list(dict.fromkeys(suite for name in names for suite in suites.GROUPS.get(name, [name])))


def prepare(names: list[str], given: argparse.Namespace, logs: Path, report: Report) -> suites.Programs:
    """Builds the programs while the packages for the tests are installed."""
    report.heading("install")
    if subprocess.run(["ops/install", "--build"], check=False).returncode != 0:
        print("ops/test: the libraries for the build could not be installed", file=sys.stderr)
    with open(logs / "install", "w") as log:
        installation = subprocess.Popen(["ops/install"], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    try:
        report.heading("build")
        is_optimised = given.optimised or given.all or not (given.names or given.changed or given.quick)
        return builds.build(names, is_optimised=is_optimised, is_release=given.all)
    finally:
        # An interrupted installation would leave dpkg's database unusable.
        if installation.wait() != 0:
            print((logs / "install").read_text(), end="")
            print("ops/test: installation failed; suites that need a missing package will fail", file=sys.stderr)


def main() -> int:
    given = options()
    changed = changes.files(given.changed) if given.changed else []
    names = chosen_suites(given, changed)
    if given.list or not names:
        print("\n".join(names) or f"ops/test: no file differs from {given.changed}")
        return 0
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    if given.all:
        os.environ["BATON_SLOW_TESTS"] = "1"
    report = Report()
    with tempfile.TemporaryDirectory() as directory:
        programs = prepare(names, given, Path(directory), report)
        pool = Pool(given.jobs, Path(directory))
        plan = suites.Plan(programs, is_thorough=given.all, is_isolated=pool.has_namespaces, files=changed)
        pool.run([job for name in names for job in plan.jobs(name)], report.add)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
