"""The test suites, and the commands that run them."""

import os
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

from pool import Job, Kind

# The program that each suite tests or runs.
Programs = dict[str, Path]

INTEGRATION = {
    path.stem: path for path in sorted(Path("Tests/Integration").iterdir())
    if path.is_file() and os.access(path, os.X_OK) and path.name != "interface.py"
}
UNIT = sorted(path.name for path in Path("Tests").glob("*Tests"))
# The unit tests of the deterministic layers, which use no sockets.
CORE = [
    f"{target}Tests" for target in
    "Cluster Contacts Feedback Fuzzing Journal MailEvents Node Primitives Routing SMTP Simulator Tracking".split()
]
# Only --all runs these.
EXTRA = ["races", "packages"]
NAMES = ["lint", *INTEGRATION, "instructions", "drill", "simulations", *UNIT, *EXTRA]
GROUPS = {"core": ["simulations", *CORE], "unit": [name for name in UNIT if name not in CORE]}

BUILD_THEMSELVES = {"lint", *EXTRA}
# These measure memory or processor time, or handle too much data for a debug build.
NEED_OPTIMISATION = {
    "admin_limits", "boundaries", "broadcasts", "instructions", "large_envelopes", "large_mail", "memory",
    "sending_cost", "simulations", "SimulatorTests",
}
FIXED_PORTS = {"addresses", "direct", "partitions", "upgrade"}
# Suites whose tests take so long that each is a job of its own.
SPLIT = {"upgrade"}
# The approximate durations of the longer suites on two cores.
SECONDS = {
    "boundaries": 200, "upgrade": 150, "broadcasts": 150, "restarts": 150, "dashboard": 120, "instructions": 120,
    "simulations": 200, "SimulatorTests": 200, "ClusterTests": 100, "RelayTests": 100, "lint": 300,
    "one_record": 60, "resending": 60, "alerts": 70, "reputation": 60, "erasure": 150, "webhooks": 100,
    "store": 80, "compaction": 80, "failover": 80, "drill": 60,
}


def tests_of(suite: str) -> list[str]:
    """The names in the usage line, which Tests/Integration/stage.py prints."""
    usage = subprocess.check_output([INTEGRATION[suite], "--help"], text=True)
    return re.findall(r"\w+", usage[usage.index("["):])


@dataclass(frozen=True)
class Plan:
    programs: Programs
    is_thorough: bool
    # Each job has a network namespace.
    is_isolated: bool
    # What lint checks; empty for all files.
    files: list[str]

    def jobs(self, name: str) -> list[Job]:
        program = str(self.programs.get(name, ""))
        environment = {"BATON_BINARY": program} if program and name not in UNIT else {}

        def job(command: list[str], kind: Kind = Kind.SOCKETS, part: str = "") -> Job:
            return Job(f"{name} {part}".strip(), command, kind, environment, SECONDS.get(name, 0))

        if name in UNIT:
            command = [program, "--testing-library", "swift-testing", "--no-parallel", "--filter", f"^{name}\\."]
            return [job(command, Kind.COMPUTE if name in CORE else Kind.SOCKETS)]
        if name in INTEGRATION:
            kind = Kind.FIXED_PORTS if name in FIXED_PORTS else Kind.SOCKETS
            if name in SPLIT and self.is_isolated:
                return [job([str(INTEGRATION[name]), test], kind, test) for test in tests_of(name)]
            if name == "boundaries" and self.is_thorough:
                return [job([str(INTEGRATION[name]), "--part", f"{n}/3"], kind, f"part {n}") for n in (1, 2, 3)]
            return [job([str(INTEGRATION[name])], kind)]
        match name:
            case "lint":
                return [job(["ops/lint", *self.files], Kind.COMPUTE)]
            case "simulations":
                # As root, libdispatch's threads undo the pool's `nice`, but not the scheduling policy.
                command = ["chrt", "--idle", "0", "env", "SWIFT_DETERMINISTIC_HASHING=1", program]
                return [job(command + options, Kind.COMPUTE, part) for part, options in self.simulations().items()]
            case "instructions":
                command = ["ops/bench/instructions", "--without-calls", "--history"]
                # On a busy machine a node batches less and its timers fire more often, which adds several percent.
                return [job(command + options, Kind.ALONE, part) for part, options in self.bounds().items()]
            case "drill":
                return [job(self.drill(mode), Kind.FIXED_PORTS, mode) for mode in ("resend", "hold")]
            case "races":
                return [job(["ops/races"], Kind.HOST_NETWORK)]
            case _:
                steps = ["ops/package", *(f"ops/packaging/{step}" for step in ("try", "service", "pods", "hosts"))]
                return [job(["env", "-u", "BATON_BINARY", "sh", "-c", " && ".join(steps)], Kind.HOST_NETWORK)]

    def simulations(self) -> dict[str, list[str]]:
        many, some = ("2000", "1000") if self.is_thorough else ("200", "50")
        return {
            "of clusters": ["--seeds", many],
            "with producers": ["--producers", "--events", "--seeds", some],
            "with stale nodes": ["--stale", "--seeds", "5000" if self.is_thorough else some],
            "with late reports": ["--reports", "--seeds", some],
            "with incidents": ["--incidents", "Tests/RoutingTests/Replies/replies.tsv", "--seeds", many],
            "with rejected senders": ["--refusals", "Tests/RoutingTests/Replies/replies.tsv", "--seeds", some],
        }

    def bounds(self) -> dict[str, list[str]]:
        """Instructions per message: up to 10 % above the measured counts, which are higher with assertions."""
        plain, signed = ("264000", "558000") if self.is_thorough else ("409000", "727000")
        # The whole service gets 20 %, because its batches depend on timing.
        service = "5430000" if self.is_thorough else "5880000"
        return {
            "for a plain message": ["--at-most", plain],
            "for a signed message":
                ["--dkim", "--size", "50KiB", "--messages", "300", "--without-libraries", "--at-most", signed],
            "for the whole service": ["--service", "--messages", "150", "--without-libraries", "--at-most", service],
        }

    def drill(self, uncertain: str) -> list[str]:
        """One node is killed under load. The directory of a failed drill is kept."""
        kills = 50 if self.is_thorough else 8
        command = f"cluster/drill --nodes 1 --kills {kills} --messages 3000 --uncertain {uncertain} --books-only"
        return ["sh", "-c", f'd=$(mktemp -d) && {command} --base-port 4525 --directory "$d/drill" && rm -r "$d"']
