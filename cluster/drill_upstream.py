"""Makes one test upstream fail for cluster/drill --how upstream-errors and upstream-hangs, and measures the effect."""

import math
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

NAME = "test1"
# The rule for `baton sink --reply`, by kind of fault.
RULES = {"upstream-errors": "dot=451 Temporary service failure", "upstream-hangs": "rcpt=silence"}
# Low enough for the other upstream's 20 connections to carry all mail.
RATE = "100/s"
IN_TIME_SECONDS = 15
IN_TIME_SHARE = 0.99
REPORT_SECONDS = 30


@dataclass
class Sighting:
    """A problem of the upstream in `status`, and the seconds since the fault began."""

    after: float
    problem: dict[str, Any]

    def lines(self) -> list[str]:
        lines = [f" STATUS  t0 {self.after:+.1f}  {self.problem['name']}: {self.problem['summary']}"]
        keys = [key for key in ("says", "effect", "baton") if self.problem.get(key)]
        return lines + [f"   {key:<8}{self.problem[key]}" for key in keys]


def fail(directory: str) -> None:
    """The sink applies its rule while this file exists (cluster/up --test-fault)."""
    Path(directory, f"{NAME}.fault").touch()


def restore(directory: str) -> None:
    Path(directory, f"{NAME}.fault").unlink(missing_ok=True)


def watch(status: Callable[[], dict[str, Any] | None], start: float, seconds: float) -> list[Sighting]:
    """Polls `status` for the length of the fault. Returns the first and the last problem that names the upstream."""
    sightings: list[Sighting] = []
    while time.time() < start + seconds:
        problems = [problem for problem in (status() or {}).get("problems", []) if problem.get("subject") == NAME]
        if problems:
            sightings[1:] = [Sighting(time.time() - start, problems[0])]
        time.sleep(0.5)
    return sightings


def waits(
    sent: list[dict[str, str]], arrivals: dict[str, list[tuple[float, str, str]]], start: float, end: float
) -> list[float]:
    """The time until each message that was accepted during the fault first arrived; infinite if it never did."""
    return [
        min((arrival[0] for arrival in arrivals.get(line["number"], [])), default=math.inf) - float(line["ended"])
        for line in sent
        if line["status"] == "accepted" and start <= float(line["ended"]) < end
    ]
