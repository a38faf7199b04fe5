"""The catalogue of tests: what each needs, in which tiers it runs, and by which command."""

import ast
import enum
import os
import re
import runpy
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

from pool import Kind


class Tier(enum.Enum):
    BASIC = "basic"
    FULL = "full"
    RESOURCES = "resources"
    ALL = "all"


class Product(enum.Enum):
    BATON = "baton"
    SIMULATE = "simulate"
    TESTS = "batonPackageTests"


@dataclass(frozen=True)
class Test:
    """One process. A test that declares several tiers has an entry for each."""

    suite: str
    # Empty if the process runs the whole suite.
    name: str
    tier: Tier
    # For the simulator and the Swift tests, only the arguments.
    command: list[str]
    product: Product | None = Product.BATON
    needs: frozenset[str] = frozenset()
    minutes: float = 30
    kind: Kind = Kind.SOCKETS
    # The command for --all, if it differs.
    thorough: list[str] = field(default_factory=list)
    # The suite's tests of one tier run in a single process.
    shares_fixture: bool = False
    guarantees: tuple[str, ...] = ()

    @property
    def is_in_ci(self) -> bool:
        return self.tier in (Tier.BASIC, Tier.FULL)

    @property
    def path(self) -> str:
        return f"{self.suite}/{self.name}".rstrip("/")


INTEGRATION = {
    path.stem: path for path in sorted(Path("Tests/Integration").iterdir())
    if path.is_file() and os.access(path, os.X_OK) and path.name != "interface.py"
}
HELPERS = Path("Tests/Integration/helpers")
UNIT = sorted(path.name for path in Path("Tests").glob("*Tests"))
# The unit tests of the deterministic layers, which use no sockets.
CORE = [
    f"{target}Tests" for target in
    "Cluster Contacts Feedback Fuzzing Journal MailEvents Node Primitives Routing SMTP Simulator Tracking".split()
]
# CI has no time for the full sizes of these, nor for their tests that are `.fullOnly`.
THOROUGH_UNIT = {
    f"{target}Tests" for target in
    "Cluster Coordination Fuzzing Journal Node PostfixImport Relay Routing SMTP Simulator Store Tracking".split()
}
NAMES = ["lint", *INTEGRATION, "instructions", "drill", "simulations", *UNIT, "races", "mutants", "fuzz", "packages"]
GROUPS = {"core": ["simulations", *CORE], "unit": [name for name in UNIT if name not in CORE]}

# The needs that provide the programs which Swift tests name. The other programs are among those of cluster/up.
NEED_OF_TOOL = {"promtool": "prometheus", "knotd": "knot"}
declare = runpy.run_path("Tests/Integration/tiers.py")["declare"]


def integration_files() -> list[Path]:
    """The integration suites, and all that they use."""
    return sorted(path for folder in (HELPERS.parent, HELPERS) for path in folder.glob("*") if path.is_file())


@cache
def tests_of(suite: str) -> list[Test]:
    """The entries of one test follow each other, the lowest tier first."""
    if suite in UNIT:
        return list(swift_tests(suite))
    if suite in INTEGRATION:
        try:
            return list(integration_tests(suite, INTEGRATION[suite]))
        except (SyntaxError, TypeError, ValueError) as error:
            sys.exit(f"ops/test: cannot read the tests of {INTEGRATION[suite]}: {error}; see ops/README.md")
    others = (lint, instructions, drill, simulations, races, mutants, fuzz, packages)
    return list({source.__name__: source for source in others}[suite]())


def calls(nodes: list[ast.expr] | Iterator[ast.AST], function: str) -> list[ast.Call]:
    return [node for node in nodes if isinstance(node, ast.Call) and ast.unparse(node.func) == function]


def declaration_in(decorators: list[ast.expr]) -> Any:
    for call in calls(decorators, "declare"):
        keywords = {keyword.arg: ast.literal_eval(keyword.value) for keyword in call.keywords if keyword.arg}
        return declare(*map(ast.literal_eval, call.args), **keywords)
    return declare()


def python_declarations(module: ast.Module) -> dict[str, Any]:
    functions = {node.name: node for node in module.body if isinstance(node, ast.FunctionDef)}
    names = [ast.unparse(argument) for call in calls(ast.walk(module), "main") for argument in call.args]
    if not names or not functions.keys() >= set(names):
        raise ValueError("its call of main() must list functions of that file by name")
    for name, function in functions.items():
        if name not in names and calls(function.decorator_list, "declare"):
            raise ValueError(f"{name} is declared, but missing from the call of main()")
    return {name: declaration_in(functions[name].decorator_list) for name in names}


def integration_tests(suite: str, path: Path) -> Iterator[Test]:
    source = path.read_text(encoding="utf-8")
    settings: dict[str, Any] = {"NEEDS": "", "SHARES_FIXTURE": False}
    if "python" in source.partition("\n")[0]:
        module = ast.parse(source, path)
        declarations = python_declarations(module)
        for node in module.body:
            if isinstance(node, ast.Assign) and (setting := ast.unparse(node.targets[0])) in settings:
                settings[setting] = ast.literal_eval(node.value)
    else:
        comments = re.findall(r"^# @(declare.*)", source, re.MULTILINE)
        declarations = {"": declaration_in([ast.parse(comment, mode="eval").body for comment in comments])}
    for name, declared in declarations.items():
        needs = declared.needs.union(settings["NEEDS"].split())
        if "basic" in declared.tiers and needs - {"assertions", "fixed-ports"}:
            raise ValueError(f"{name} is a basic test, so it cannot need {' '.join(sorted(needs))}")
        kind = Kind.FIXED_PORTS if "fixed-ports" in needs else Kind.SOCKETS
        for tier in Tier:
            if tier.value in declared.tiers:
                # The suite enforces the declared limit itself, and gets a minute to report where the test hung.
                yield Test(
                    suite, name, tier, [str(path), *name.split()], needs=needs, minutes=declared.minutes + 1, kind=kind,
                    shares_fixture=settings["SHARES_FIXTURE"], guarantees=declared.guarantees)


def swift_tests(target: str, name: str = "") -> Iterator[Test]:
    """`name` selects a type or a function: `Type/function`."""
    kind = Kind.COMPUTE if target in CORE else Kind.SOCKETS
    whole = ["--filter", rf"^{target}\." + (rf"{re.escape(name)}\b" if name else "")]
    yield Test(target, name, Tier.BASIC, whole, Product.TESTS, kind=kind)

    # The full tier repeats only the files with tests that the basic tier may skip. Larger sizes alone wait for --all.
    sources = {path.name: path.read_text(encoding="utf-8") for path in sorted(Path("Tests", target).rglob("*.swift"))}
    files = [file for file, text in sources.items() if re.search(r"\.fullOnly\b|\.needs\(", text)]
    needs = {need for tool, need in NEED_OF_TOOL.items() for file in files if f'.needs("{tool}"' in sources[file]}
    if files and target not in THOROUGH_UNIT:
        some = whole if name else ["--filter", rf"^{target}\..*/({'|'.join(map(re.escape, files))}):"]
        yield Test(target, name, Tier.FULL, some, Product.TESTS, frozenset(needs), 60, kind, thorough=whole)


def lint() -> Iterator[Test]:
    yield Test("lint", "source", Tier.BASIC, ["ops/lint", "--source"], None, kind=Kind.COMPUTE)
    yield Test("lint", "scripts", Tier.FULL, ["ops/lint", "--scripts"], None, frozenset({"linters"}), kind=Kind.COMPUTE)


def simulations() -> Iterator[Test]:
    replies = "Tests/RoutingTests/Replies/replies.tsv"
    # The options, and the seeds of the basic tier, of the full tier and of --all.
    table = {
        "clusters": ([], 1, 4, 2000),
        "producers": (["--producers", "--events"], 0, 5, 1000),
        "stale_nodes": (["--stale"], 0, 3, 5000),
        "membership": (["--membership"], 2, 30, 5000),
        "stops": (["--stops"], 1, 3, 1000),
        "late_reports": (["--reports"], 0, 3, 1000),
        "incidents": (["--incidents", replies], 0, 8, 2000),
        "restraint": (["--restraint"], 1, 10, 2000),
        "direct": (["--direct"], 0, 18, 2000),
        "status": (["--status", replies], 0, 15, 2000),
        "rejected_senders": (["--refusals", replies], 0, 4, 1000),
        "worlds": (["--worlds", replies], 0, 20, 5000),
    }
    for name, (options, few, full, most) in table.items():
        command = [*options, "--seeds"]
        if few:
            yield Test("simulations", name, Tier.BASIC, [*command, str(few)], Product.SIMULATE, kind=Kind.COMPUTE)
        yield Test(
            "simulations", name, Tier.FULL, [*command, str(full)], Product.SIMULATE, frozenset({"optimised"}), 120,
            Kind.COMPUTE, thorough=[*command, str(most)])
    # Each of these mutants stops mail as 0.5.0 did. The test passes when a seed detects it.
    for mutant in ("release-ends-all", "stops-checked-once", "cancel-leaves-kept"):
        yield Test(
            "simulations", mutant.replace("-", "_"), Tier.FULL, ["--stops", "--mutant", mutant, "--seeds", "1"],
            Product.SIMULATE, frozenset({"optimised"}), kind=Kind.COMPUTE)
    for line in Path(__file__).with_name("seeds.tsv").read_text().splitlines()[1:]:
        name, words, seeds = line.split("\t")
        yield Test(
            "simulations", f"once_failed_{name}", Tier.FULL, [*words.split(), "--seed", ",".join(seeds.split())],
            Product.SIMULATE, frozenset({"optimised"}), kind=Kind.COMPUTE)


def instructions() -> Iterator[Test]:
    """Instructions per message: up to 10 % above the measured counts."""
    # The options, the bound for the build with assertions, and that for the release build.
    table = {
        "plain": ("", 409_000, 264_000),
        "signed": ("--dkim --size 50KiB --messages 300 --without-libraries", 727_000, 558_000),
        # The whole service gets 20 %, because its batches depend on timing.
        "service": ("--service --messages 150 --without-libraries", 5_880_000, 4_600_000),
    }
    needs = frozenset({"optimised", "valgrind", "strace"})
    count = ["ops/bench/instructions", "--without-calls"]
    # History is written in a batch each second, so its cost for each message rises on a slow or shared machine.
    yield Test(
        "instructions", "without_history", Tier.FULL, [*count, "--at-most", "322000"], needs=needs, kind=Kind.ALONE)
    for name, (options, checked, release) in table.items():
        command = [*count, "--history", *options.split(), "--at-most"]
        # On a busy machine a node batches less and its timers fire more often, which adds several percent.
        yield Test(
            "instructions", name, Tier.RESOURCES, [*command, str(checked)], needs=needs, kind=Kind.ALONE,
            thorough=[*command, str(release)])


def drill() -> Iterator[Test]:
    """Faults under load. The directory of a failed drill is kept."""

    def command(options: str, port: int = 4525) -> list[str]:
        run = f"cluster/drill {options} --messages 3000 --books-only"
        return ["sh", "-c", f'd=$(mktemp -d) && {run} --base-port {port} --directory "$d/drill" && rm -r "$d"']

    for mode in ("resend", "hold"):
        few, many = (command(f"--nodes 1 --kills {kills} --uncertain {mode}") for kills in (8, 50))
        yield Test("drill", mode, Tier.ALL, few, kind=Kind.FIXED_PORTS, thorough=many)
    # A cluster's namespaces are named after its port, and all tests share those names.
    for how, port in (("loss", 4525), ("zone", 4725)):
        needs = frozenset({"root", "optimised"})
        yield Test("drill", how, Tier.ALL, command(f"--how {how} --kills 3", port), needs=needs, kind=Kind.FIXED_PORTS)
    # Alone, because a starved cluster fails sends without any fault.
    clients = command("--clients network-blip,power-off", 4925)
    yield Test("drill", "clients", Tier.FULL, clients, needs=frozenset({"root", "optimised"}), kind=Kind.ALONE)


def races() -> Iterator[Test]:
    yield Test("races", "", Tier.ALL, ["ops/races"], None, minutes=90, kind=Kind.HOST_NETWORK)


def mutants() -> Iterator[Test]:
    """Alone, because it relinks the optimised Swift tests."""
    yield Test("mutants", "", Tier.ALL, ["ops/mutants"], None, minutes=120, kind=Kind.ALONE)


def fuzz() -> Iterator[Test]:
    """Alone, because its build would starve the tests that wait for servers."""
    yield Test("fuzz", "", Tier.ALL, ["ops/fuzz", "all", "--minutes", "1"], None, minutes=120, kind=Kind.ALONE)


def packages() -> Iterator[Test]:
    steps = ["ops/package", "ops/packaging/pods"]
    tutorials = "/usr/bin/python3 -B Tests/Integration/package_tutorials.py"
    on_each_release = ["ops/packaging/try", tutorials, "ops/packaging/service", "ops/packaging/hosts"]
    for release in ("bookworm", "trixie"):
        steps += [f"BATON_DEBIAN={release} {step}" for step in on_each_release]
    command = ["env", "-u", "BATON_BINARY", "sh", "-c", " && ".join(steps)]
    needs = frozenset({"root", "packaging", "released", "knot", "dkimpy"})
    yield Test("packages", "", Tier.ALL, command, None, needs, 120, Kind.HOST_NETWORK)
