#!/usr/bin/env python3
"""ops/test itself, in a copy of the project whose only suite is written here."""

import os
import re
import shutil
import subprocess
from pathlib import Path

from support import BATON, ROOT, Stage, check, equal, main, until
from tiers import declare

SUITE = '''#!/usr/bin/env python3
import time
from stage import Stage, check, check_may_measure, main
from tiers import SEED, declare

@declare("basic", guarantees=["Mail arrives"])
def passes():
    pass

def undeclared():
    with open("runs", "a") as runs, Stage() as stage:
        runs.write("x")
        stage.spawn(["echo", "last words"], f"{stage.directory}/server.log").wait()
        check(False, f"it is broken with seed {SEED}")

@declare(minutes=0.001)
def hangs():
    time.sleep(600)

@declare("full", "resources")
def measures():
    check_may_measure()

@declare("all", needs="knot")
def needy():
    pass

main(passes, undeclared, hangs, measures, needy)
'''
GUARANTEES = "ops/docs/concepts/guarantees.md"
# It lacks knot, and fails to install it.
INSTALL = """#!/bin/sh
case $* in
    --missing*knot*) echo knot ;;
    --missing*) ;;
    *) echo "$*" >>requested && exit 1 ;;
esac
"""


class Project:
    def __init__(self, stage, suite=SUITE):
        self.root = Path(stage.directory)
        shutil.copytree(f"{ROOT}/ops/testing", self.root / "ops/testing")
        (self.root / "Tests/Integration").mkdir(parents=True)
        for path in ("ops/test", "Tests/Integration/stage.py", "Tests/Integration/tiers.py"):
            shutil.copy(f"{ROOT}/{path}", self.root / path)
        for path, text in ((Path("Tests/Integration", "sample.py"), suite), ("ops/install", INSTALL)):
            (self.root / path).write_text(text)
            (self.root / path).chmod(0o755)

    def run(self, line, status, ending):
        done = subprocess.run(
            line, shell=True, cwd=self.root, env={"PATH": os.environ["PATH"], "BATON_BINARY": BATON}, text=True,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
        equal((done.returncode, done.stdout.strip()[-len(ending):]), (status, ending), line)
        return done.stdout


def listed(*options):
    output = subprocess.check_output([f"{ROOT}/ops/test", "--list-tests", *options], text=True)
    return sorted(line.split("\t")[0] for line in output.splitlines())


@declare("basic")
def failures():
    """A failed test runs once, keeps its logs, and is repeated alone by the printed command"""
    with Stage() as stage:
        project = Project(stage)
        output = project.run("ops/test --full sample", 1, "1 passed, 3 failed, 0 skipped")
        check("sample/hangs: hangs: not finished within" in output, "the time limit is not reported")
        equal((project.root / "runs").read_text(), "x", "runs of the failed test")
        again, logs = re.search(r"failed   sample/undeclared: .*\n  again: (.*)\n  logs:  (.*)", output).groups()
        equal([path.read_text() for path in Path(logs).glob("*/server.log")], ["last words\n"], "the server's log")
        equal(len(list(Path(logs).parent.iterdir())), 3, "tests whose logs are kept")
        project.run(again, 1, "0 passed, 1 failed, 0 skipped")
        equal((project.root / "runs").read_text(), "xx", "runs of the failed test")
        project.run("ops/test --resources sample", 0, "1 passed, 0 failed, 0 skipped")


def needs():
    """Only the chosen tests' needs are installed; an unmet one skips its test, and fails it in CI"""
    with Stage() as stage:
        project = Project(stage)
        project.run("ops/test sample/passes", 0, "1 passed, 0 failed, 0 skipped")
        check(not (project.root / "requested").exists(), "packages were installed for a test without needs")
        project.run("ops/test sample/needy", 0, "needs knot\n0 passed, 0 failed, 1 skipped")
        equal((project.root / "requested").read_text(), "knot\n", "installed needs")
        project.run("CI=true ops/test sample/needy", 1, "0 passed, 1 failed, 0 skipped")


def mistakes():
    """A wrong declaration stops the runner, instead of leaving a test out"""
    for old, new, message in (
        ('"basic"', '"quick"', "the tiers are basic, full, resources, all"),
        ('"basic"', '"basic", needs="root"', "passes is a basic test, so it cannot need root"),
        ("main(passes, ", "main(", "passes is declared, but missing from the call of main()"),
    ):
        with Stage() as stage:
            Project(stage, SUITE.replace(old, new)).run("ops/test sample", 1, f"{message}; see ops/README.md")


def guarantees():
    """Lint fails for a guarantee that CI does not test, and for a declared one that the manual lacks"""
    untested = "no basic or full test without root declares"
    for page, old, new, error in (
        ("## Mail arrives", "", "", ""),
        ("## Mail arrives", '"basic"', '"full"', ""),
        ("## Mail arrives\n\n## Mail is quick", "", "", f"{untested} 'Mail is quick'"),
        ("## Mail arrives", '"basic"', '"all", "resources"', f"{untested} 'Mail arrives'"),
        ("## Mail arrives", '"basic"', '"full", needs="root"', f"{untested} 'Mail arrives'"),
        ("## Mail arrives", '"all"', '"all", guarantees=["Mail is quick"]',
         f"sample/needy declares 'Mail is quick', which is not a heading of {GUARANTEES}"),
    ):
        with Stage() as stage:
            project = Project(stage, SUITE.replace(old, new))
            (project.root / GUARANTEES).parent.mkdir(parents=True)
            (project.root / GUARANTEES).write_text(f"# Guarantees\n\n{page}\n")
            equal(project.run("python3 ops/testing/guarantees.py", 1 if error else 0, error).strip(), error, "errors")


def seeds():
    """Only --all outside CI starts from a fresh seed, which it prints and which the repeating command keeps"""
    with Stage() as stage:
        project = Project(stage)

        def run(line):
            output = project.run(line, 1, "0 passed, 1 failed, 0 skipped")
            return int(re.search(r"broken with seed (\d+)", output)[1]), output

        for line, expected in ("CI=true ops/test --all", 1), ("ops/test --full", 1), ("ops/test --from 7", 7):
            seed, output = run(f"{line} sample/undeclared")
            equal((seed, run(re.search(r"  again: (.*)", output)[1])[0]), (expected, expected), f"the seeds of {line}")
        (first, _), (seed, output) = (run("ops/test --all sample/undeclared") for _ in range(2))
        check(seed != first and f"add --from {seed}\n" in output, f"the seeds are {first} and {seed}: {output}")
        equal(run(re.search(r"  again: (.*)", output)[1])[0], seed, "the repeated seed")


def early_exit():
    """A test that exits with 0 fails, and the children that it leaves are ended"""
    body = "    import os; os.system('sleep 600 & echo $! >child'); exit(0)\n"
    with Stage() as stage:
        project = Project(stage, SUITE.replace("    pass\n", body))
        project.run("ops/test sample/passes", 1, "0 passed, 1 failed, 0 skipped")
        program = f"/proc/{(project.root / 'child').read_text().strip()}/exe"
        until(lambda: not os.path.exists(program), "the child has ended")


def nothing_left_out():
    """CI's two steps are --full, --all has every tier's tests, and ops/install knows all their needs"""
    full = listed("--full")
    equal(sorted(listed() + listed("--full", "--without-basic")), full, "the tests of CI")
    everything = set(listed("--all"))
    equal({*full, *listed("--resources")} - everything, set(), "tests that --all lacks")
    equal(set(listed("--all", "--without-full")), everything - set(full), "the tests that CI never runs")
    ask = "import needs, suites; needs.missing({n for s in suites.NAMES for t in suites.tests_of(s) for n in t.needs})"
    subprocess.run(["python3", "-B", "-c", ask], cwd=ROOT, env=os.environ | {"PYTHONPATH": "ops/testing"}, check=True)


if __name__ == "__main__":
    main(failures, needs, mistakes, guarantees, seeds, early_exit, nothing_left_out)
