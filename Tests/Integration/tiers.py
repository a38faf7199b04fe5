"""How a test declares its tier, its needs, its time limit and the guarantees that it tests (ops/README.md).

ops/test reads the declarations without importing the suite, whose packages may not be installed yet. Their arguments
must therefore be literals.
"""

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TypeVar

TIERS = ("basic", "full", "resources", "all")
# With --all, tests use their largest sizes and numbers of rounds.
IS_THOROUGH = bool(os.environ.get("BATON_SLOW_TESTS"))
# With --resources, a test has the machine to itself, and may judge CPU time, memory and speed.
IS_MEASURING = bool(os.environ.get("BATON_MEASURE"))
# For tests that draw their cases. With --all, it is new in each run.
SEED = int(os.environ.get("BATON_SEED", "1"))

Test = TypeVar("Test", bound=Callable[[], object])


@dataclass(frozen=True)
class Declaration:
    tiers: tuple[str, ...]
    needs: frozenset[str]
    minutes: float
    guarantees: tuple[str, ...]

    def __call__(self, test: Test) -> Test:
        vars(test)["declaration"] = self
        return test


def declare(*tiers: str, needs: str = "", minutes: float = 10, guarantees: Sequence[str] = ()) -> Declaration:
    """A decorator. `minutes` is the time limit, which is meant for a test that hangs.

    `guarantees` are headings of ops/docs/concepts/guarantees.md. The test must fail if Baton breaks one of them.
    """
    for tier in tiers:
        if tier not in TIERS:
            raise ValueError(f"unknown tier {tier!r}; the tiers are {', '.join(TIERS)}")
    return Declaration(tiers or ("full",), frozenset(needs.split()), minutes, tuple(guarantees))
