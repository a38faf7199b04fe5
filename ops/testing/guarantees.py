"""Checks that CI tests each guarantee with the real program. The guarantees are the headings of their page."""

import re
import sys
from pathlib import Path

import suites

PAGE = Path("ops/docs/concepts/guarantees.md")


def main() -> int:
    promised = re.findall(r"^## (.+)", PAGE.read_text(encoding="utf-8"), re.MULTILINE)
    tests = [test for suite in suites.INTEGRATION for test in suites.tests_of(suite)]
    # Without root, CI skips the tests that need it, and still passes.
    tested = {name for test in tests if test.is_in_ci and "root" not in test.needs for name in test.guarantees}
    errors = [
        f"{test.path} declares {name!r}, which is not a heading of {PAGE}"
        for test in tests for name in test.guarantees if name not in promised]
    errors += [f"no basic or full test without root declares {name!r}" for name in promised if name not in tested]
    for error in dict.fromkeys(errors):
        print(error)
    return 1 if errors else 0


if __name__ == "__main__":
    sys.exit(main())
