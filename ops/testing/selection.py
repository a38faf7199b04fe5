"""Chooses the tests that the command line asks for."""

import itertools
from dataclasses import replace

import suites
from suites import Test, Tier

# The parts of --all. The other suites are divided by their first letter.
PARTS = {
    "swift": ["lint", *suites.UNIT],
    "simulations": ["simulations"],
    "stale-nodes": ["simulations/stale_nodes"],
    "incidents": ["simulations/incidents", "simulations/restraint", "simulations/rejected_senders"],
    "status": ["simulations/status", "simulations/membership", "simulations/stops", "simulations/direct"],
    "limits": ["admin_limits", "boundaries", "large_envelopes", "large_mail"],
    "races": ["races"],
    "mutants": ["mutants"],
    "fuzz": ["fuzz"],
    "packages": ["packages"],
}
LETTERS = ["a-d", "e-h", "i-r", "s-z"]
PART_NAMES = [*LETTERS, *PARTS, "resources"]


class UnknownName(Exception):
    pass


def part_of(test: Test) -> str:
    if test.tier is Tier.RESOURCES:
        return "resources"
    for name in (test.path, test.suite):
        for part, members in PARTS.items():
            if name in members:
                return part
    return next(part for part in LETTERS if test.suite[0] <= part[-1])


def named(path: str) -> list[Test]:
    """The entries of a group, of a suite, or of SUITE/TEST."""
    if path in suites.GROUPS:
        return [test for suite in suites.GROUPS[path] for test in suites.tests_of(suite)]
    suite, _, name = path.partition("/")
    if suite not in suites.NAMES:
        raise UnknownName(f"unknown suite in {path}; ops/test --list prints the names (a suite must be executable)")
    if suite in suites.UNIT:
        return list(suites.swift_tests(suite, name))
    if tests := [test for test in suites.tests_of(suite) if name in ("", test.name)]:
        return tests
    raise UnknownName(f"{suite} has no test {name}; ops/test --all --list-tests {suite} prints its tests")


def by_name(path: str) -> list[Test]:
    """Each test once, in its lowest tier. Those beyond the full tier run only if the name leads to no others."""
    tests = [next(entries) for _, entries in itertools.groupby(named(path), key=lambda test: test.path)]
    return [test for test in tests if test.is_in_ci] or tests


def thorough(tests: list[Test]) -> list[Test]:
    """Each test once at its largest size, and once more if it also has bounds on resources."""
    highest = {(test.path, test.tier is Tier.RESOURCES): test for test in tests}
    return [
        replace(test, tier=Tier.RESOURCES if is_measured else Tier.ALL, command=test.thorough or test.command)
        for (_, is_measured), test in highest.items()
    ]


def processes(tests: list[Test]) -> list[Test]:
    """Joins the tests that share a fixture."""
    joined: dict[tuple[str, Tier], Test] = {}
    for test in tests:
        key = (test.suite if test.shares_fixture else test.path, test.tier)
        if first := joined.get(key):
            test = replace(
                first, name="", command=[*first.command, test.name], needs=first.needs | test.needs,
                minutes=first.minutes + test.minutes)
        joined[key] = test
    return list(joined.values())
