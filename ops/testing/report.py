"""Counts and prints the results of test jobs."""

import os
import re
import time

from pool import Result

# The lines of the integration suites, and those of Swift Testing.
PASSED = re.compile(r"ok  |\S+ Test (?!run ).* passed after")
FAILED = re.compile(r"FAIL |\S+ Test (?!run ).* failed after")
SKIPPED = re.compile(r"skip |.*SKIPPED|\S+ Test .* skipped(\.$|: )")
FAILURE_START = re.compile(r"FAIL |Traceback|✘|.*Fatal error")


class Report:
    def __init__(self) -> None:
        self.began = time.monotonic()
        self.passed = 0
        self.failed: list[str] = []
        self.skipped: list[str] = []
        self.excerpts: dict[str, list[str]] = {}

    def heading(self, title: str) -> None:
        print(f"\n== {title} ({time.monotonic() - self.began:.0f} s)", flush=True)

    def add(self, result: Result) -> None:
        lines = re.sub(r"\x1b\[[0-9;]*m", "", result.output).splitlines()
        skipped = [line for line in lines if SKIPPED.match(line)]
        passed = [line for line in lines if PASSED.match(line) and line not in skipped]
        failed = [line for line in lines if FAILED.match(line)]
        if result.status != 0 and not failed:
            failed = [": ".join([f"exit status {result.status}", *lines[-1:]])]
        if result.name.startswith("upgrade") and os.environ.get("CI"):
            failed, skipped = failed + skipped, []
        # A job that reports no single tests counts as one.
        self.passed += len(passed) if passed or failed or skipped else 1
        self.failed += [f"{result.name}: {line}" for line in failed]
        self.skipped += [f"{result.name}: {line}" for line in skipped]
        if result.name.endswith("Tests"):
            # Swift Testing prints every test case's arguments, some of which span many lines.
            lines = [line for line in lines if re.search("✘|↳ (?!Test|Target)| Test run with|Fatal error", line)]
        if failed:
            start = next((index for index, line in enumerate(lines) if FAILURE_START.match(line)), -30)
            self.excerpts[result.name] = lines[start:][:80]
        self.heading(f"{result.name}: {result.seconds:.0f} s, {result.cpu_seconds:.0f} s of CPU")
        print("\n".join(lines), flush=True)

    def finish(self) -> int:
        """Returns the exit status."""
        # CI keeps only the end of the output.
        for name, lines in self.excerpts.items():
            self.heading(f"failures of {name}")
            print("\n".join(line[:300] for line in lines))
        self.heading("summary")
        for line in self.skipped:
            print(f"skipped  {line}")
        for line in self.failed:
            print(f"failed   {line[:500]}")
        print(f"{self.passed} passed, {len(self.failed)} failed, {len(self.skipped)} skipped")
        return 1 if self.failed else 0
