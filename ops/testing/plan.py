"""Decides how a chosen test runs: with which build and environment, and by which command it can be repeated."""

import os
import shlex
from dataclasses import dataclass
from pathlib import Path

import selection
from builds import Build
from pool import Job, Kind
from suites import Product, Test, Tier

# Swift Testing writes its events to this file in a job's logs.
EVENTS = "events.jsonl"
# CI must be repeatable, so only --all outside CI starts from another seed by itself.
USUAL_SEED = 1


@dataclass(frozen=True)
class Plan:
    # The tier that an option names, if any.
    tier: Tier | None
    is_optimised: bool
    # What lint checks; empty for all files.
    files: list[str]
    # The first seed of the simulations, and the seed of the tests that draw their cases.
    seed: int

    def build(self, test: Test) -> Build | None:
        if test.product is None or test.product is Product.BATON and os.environ.get("BATON_BINARY"):
            return None
        if self.tier is Tier.ALL:
            is_release = test.product is Product.BATON and "assertions" not in test.needs
            return Build.RELEASE if is_release else Build.OPTIMISED
        if self.is_optimised or "optimised" in test.needs or test.tier in (Tier.RESOURCES, Tier.ALL):
            return Build.OPTIMISED
        if self.tier is Tier.FULL and test.tier is Tier.FULL and test.product is Product.BATON:
            return Build.OPTIMISED
        return Build.DEBUG

    def job(self, test: Test, logs: Path, seconds: float) -> Job:
        logs /= f"{test.path.replace('/', '.')}.{test.tier.value}"
        command, environment = test.command, {"BATON_TEST_LOGS": str(logs), "BATON_SEED": str(self.seed)}
        if test.tier is not Tier.BASIC:
            environment["BATON_FULL_TESTS"] = "1"
        if test.tier is Tier.RESOURCES:
            environment["BATON_MEASURE"] = "1"
        if self.tier is Tier.ALL:
            environment["BATON_SLOW_TESTS"] = "1"
        if test.product in (Product.SIMULATE, Product.TESTS):
            # Without it the order of dictionaries varies, and a seed does not determine a run.
            environment["SWIFT_DETERMINISTIC_HASHING"] = "1"
        match test.product:
            case Product.BATON:
                environment["BATON_BINARY"] = self.program(test)
            case Product.SIMULATE:
                command = [self.program(test), "--from", str(self.seed), *command]
            case Product.TESTS:
                events = ["--event-stream-version", "0", "--event-stream-output-path", str(logs / EVENTS)]
                command = [self.program(test), "--testing-library", "swift-testing", "--no-parallel", *events, *command]
            case None if test.suite == "lint":
                command = [*command, *self.files]
        kind = Kind.ALONE if test.tier is Tier.RESOURCES else test.kind
        return Job(command, logs, test.minutes, kind, environment, seconds)

    def program(self, test: Test) -> str:
        build = self.build(test)
        return os.path.abspath(build.program(test.product) if build and test.product else os.environ["BATON_BINARY"])

    def repeat(self, test: Test, name: str) -> str:
        """The command that runs one test of this process alone, with the same build, sizes and seed."""
        words = ["ops/test"]
        if self.tier is Tier.ALL:
            words += ["--all", "--part", selection.part_of(test)]
        elif self.tier and test.tier is not Tier.BASIC:
            words.append(f"--{test.tier.value}")
            if test.product in (Product.SIMULATE, Product.TESTS):
                words.append("--without-basic")
        if self.tier is Tier.ALL or self.seed != USUAL_SEED:
            words += ["--from", str(self.seed)]
        if self.is_optimised:
            words.append("--optimised")
        words.append(f"{test.suite}/{name}".rstrip("/"))
        variables = ("BATON_BINARY", "BATON_SCRATCH", "BATON_SLOW_TESTS")
        settings = [f"{key}={shlex.quote(os.environ[key])}" for key in variables if os.environ.get(key)]
        return " ".join([*settings, shlex.join(words)])
