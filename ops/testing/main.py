"""ops/test: installs what the chosen tests need, builds Baton and runs them.

  ops/test                    the basic tier: Swift tests, format and imports, and every feature end to end
  ops/test --full             also real clients and servers, the browser, upgrades, all linters, more seeds; needs root
  ops/test --resources        the bounds on CPU time, memory and instructions, one at a time
  ops/test --all [--part P]   everything, with the release build, the largest sizes and a fresh seed; needs root

  ops/test NAME…              these suites or tests (SUITE/TEST), with an incremental build of only what they need;
                              after one of the options above, as they run in that tier
  ops/test --changed [REV]    lints the files that differ from REV (default HEAD), and runs the suites that cover them
  ops/test --quick            lint, unit tests and simulations

It continues after a failure, and ends with the skipped tests, the failed ones with their logs, and the totals. If CI is
set, a test that lacks a package or a released program fails. If BATON_BINARY is set, the suites test that program.
BATON_SCRATCH replaces .build as the prefix of the build directories. Servers listen on loopback, as root in a network
namespace for each test.
"""

import argparse
import os
import random
import shutil
import signal
import sys
import time
from pathlib import Path

import changes
import needs
import selection
import suites
from builds import SCRATCH, Build
from plan import USUAL_SEED, Plan
from pool import CORES, Pool
from progress import Durations, Progress
from report import Report
from suites import Product, Test, Tier


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="ops/test", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="NAME")
    tiers = parser.add_mutually_exclusive_group()
    for tier in (Tier.FULL, Tier.RESOURCES, Tier.ALL):
        tiers.add_argument(f"--{tier.value}", dest="tier", action="store_const", const=tier)
    parser.add_argument("--changed", nargs="?", const="HEAD", metavar="REV")
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--without-basic", action="store_true", help="with --full: leave out what plain ops/test runs")
    parser.add_argument("--without-full", action="store_true", help="with --all: only the tests that CI never runs")
    parser.add_argument("--from", dest="seed", type=int, metavar="S", help="start from this seed, to repeat a run")
    parser.add_argument("--part", choices=selection.PART_NAMES, metavar="P", help="with --all: one of %(choices)s")
    parser.add_argument("--list", action="store_true", help="print the suites' names instead of running them")
    parser.add_argument("--list-tests", action="store_true", help="print the tests with tier, needs and guarantees")
    parser.add_argument("--optimised", action="store_true", help="test the optimised build instead of the debug build")
    parser.add_argument("--record", action="store_true", help="save the durations for later estimates")
    parser.add_argument(
        "--jobs", type=int, default=CORES + 2, metavar="N",
        help="how many tests with sockets run at once (default: two more than the cores)")
    given = parser.parse_intermixed_args()
    if given.jobs < 1:
        parser.error("--jobs must be at least 1")
    if sum(map(bool, (given.names, given.changed, given.quick))) > 1:
        parser.error("give either names, or --changed, or --quick")
    if given.without_basic and given.tier is not Tier.FULL:
        parser.error("--without-basic needs --full")
    if (given.part or given.without_full) and given.tier is not Tier.ALL:
        parser.error("--part and --without-full need --all")
    if given.seed is None:
        is_fresh = given.tier is Tier.ALL and not os.environ.get("CI")
        given.seed = random.randrange(2, 10**9) if is_fresh else USUAL_SEED
    elif not 1 <= given.seed < 10**18:
        parser.error("--from must be at least 1, and have at most 18 digits")
    if (program := os.environ.get("BATON_BINARY")) and not shutil.which(os.path.abspath(program)):
        parser.error(f"BATON_BINARY names {program}, which is not a program; unset it to test a build of this tree")
    try:
        for name in given.names:
            if not chosen_tests(given, [name]):
                parser.error(f"these options select no test of {name}; try: ops/test {name}")
    except selection.UnknownName as error:
        parser.error(str(error))
    return given


def chosen_tests(given: argparse.Namespace, names: list[str]) -> list[Test]:
    tests = [test for name in names or suites.NAMES for test in selection.named(name)]
    if given.tier is Tier.ALL:
        left_out = {test.path for test in tests if test.is_in_ci and given.without_full}
        tests = selection.thorough([test for test in tests if test.path not in left_out])
        tests = [test for test in tests if given.part in (None, selection.part_of(test))]
    elif given.tier is Tier.FULL and not given.without_basic:
        tests = [test for test in tests if test.is_in_ci]
    elif given.tier or not names:
        tests = [test for test in tests if test.tier is (given.tier or Tier.BASIC)]
    else:
        tests = [test for name in names for test in selection.by_name(name)]
        if given.changed:
            tests = [test for test in tests if test.is_in_ci]
    return list({(test.path, test.tier): test for test in tests}.values())


def build(tests: list[Test], plan: Plan, report: Report, is_whole_tier: bool) -> None:
    for kind in Build:
        users = [test for test in tests if plan.build(test) is kind]
        if not users:
            continue
        if not shutil.which("swift"):
            sys.exit("ops/test: Swift is missing: get 6.3 from https://www.swift.org/install/linux and add it to PATH")
        report.heading(f"{kind.name.lower()} build")
        targets = sorted({test.suite for test in users if test.product is Product.TESTS})
        # The program that `swift test` and the basic tier have linked serves the other tiers too.
        has_all_targets = is_whole_tier and kind is Build.DEBUG
        kind.make({test.product for test in users if test.product}, [] if has_all_targets else targets)


def runnable(tests: list[Test], unmet: set[str], report: Report) -> list[Test]:
    """Reports the others as skipped. Within a Swift target, each test that lacks its tool skips itself."""
    remaining = []
    for test in tests:
        if test.needs & unmet and test.product is not Product.TESTS:
            report.skip(test, test.needs & unmet)
        else:
            remaining.append(test)
    return remaining


def run(tests: list[Test], plan: Plan, pool: Pool, report: Report, records: bool) -> None:
    report.heading("tests")
    logs = Path(SCRATCH, "test-logs", f"{time.strftime('%Y%m%d-%H%M%S')}-{os.getpid()}").resolve()
    logs.mkdir(parents=True)
    durations = Durations()
    jobs = {plan.job(test, logs, durations.of(test)): test for test in selection.processes(tests)}
    progress = Progress(list(jobs), pool.size, CORES)
    with pool:
        for result in pool.run(list(jobs)):
            if result is None:
                running = ", ".join(jobs[job].path for job in pool.starts())
                print(f"{progress.line(pool.starts())} running {running}", flush=True)
                continue
            progress.finish(result.job, result.seconds)
            report.add(jobs[result.job], result, progress.line(pool.starts()))
            if records and not result.problem:
                durations.record(jobs[result.job], result.seconds)
    if not any(logs.iterdir()):
        logs.rmdir()


def main() -> int:
    given = options()
    names, changed = given.names, []
    if given.quick:
        names = ["lint", "core", "unit"]
    elif given.changed:
        if not (changed := changes.files(given.changed)):
            print(f"ops/test: no file differs from {given.changed}")
            return 0
        names = ["lint", *changes.covering(changed)]
    tests = chosen_tests(given, names)
    if given.list_tests:
        for test in tests:
            print(test.path, test.tier.value, " ".join(sorted(test.needs)), "; ".join(test.guarantees), sep="\t")
        return 0
    if given.list:
        print("\n".join(dict.fromkeys(test.suite for test in tests) if names or given.tier else suites.NAMES))
        return 0

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    plan = Plan(given.tier, given.optimised, changed, given.seed)
    if given.tier is Tier.ALL:
        print(f"to repeat this run, add --from {plan.seed}", flush=True)
    report = Report(plan)
    needs.install_now({"build", "try"})
    pool = Pool(given.jobs)
    tests = runnable(tests, set() if pool.has_namespaces else {"root"}, report)
    wanted = {need for test in tests for need in test.needs}
    with needs.installing(wanted):
        build(tests, plan, report, is_whole_tier=not names)
    try:
        run(runnable(tests, needs.missing(wanted), report), plan, pool, report, given.record)
    except SystemExit:
        report.finish()
        print("ops/test: interrupted; the other tests did not finish")
        raise
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
