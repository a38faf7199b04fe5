"""The events of cluster/drill --clients, each with the number of sends that it may fail."""

import errno
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import drill_disk
from drill_clients import SENDER, USER

# drill_cluster.Cluster, which has no type annotations.
Cluster = Any
Step = Callable[[Cluster], None]

ALL_LINKS = "ab ba ac ca bc cb"


@dataclass(frozen=True)
class Event:
    play: Step
    # Only sends that are in flight on a lost node may fail.
    allowance: int = 0
    # Runs before the clients start.
    prepare: Step | None = None
    nodes: int = 3
    # Whether pooled connections must stay open.
    keeps_sessions: bool = False
    slows_disk: bool = False
    starts_with_old_release: bool = False


def impair(cluster: Cluster, links: str, **how: float) -> None:
    """`links` is like "ab ba": the packets from a to b, and from b to a."""
    cluster.set_rules([{"from": source, "to": target, **how} for source, target in map(tuple, links.split())])


def lose_packets(links: str, seconds: float = 12, share: float = 1) -> Step:
    def play(cluster: Cluster) -> None:
        impair(cluster, links, loss=share)
        time.sleep(seconds)
        cluster.set_rules([])

    return play


def move_away(cluster: Cluster) -> None:
    """Gives node c a round trip of 150 ms to its peers."""
    impair(cluster, "ac ca bc cb", delay=0.075)
    time.sleep(3)


def restart(cluster: Cluster) -> None:
    cluster.script("stop", "c")
    cluster.start("c")


def kill(cluster: Cluster) -> None:
    cluster.script("kill", "c")
    time.sleep(4)
    cluster.start("c")


def lose_power(names: str) -> Step:
    """Unlike a killed process, a host without power resets no connection."""

    def play(cluster: Cluster) -> None:
        cluster.set_rules([{"from": source, "to": target, "loss": 1}
                           for name in names for place in (*cluster.names, "out")
                           for source, target in ((name, place), (place, name))])
        for name in names:
            cluster.script("kill", name)
        time.sleep(10)
        cluster.set_rules([])
        for name in names:
            cluster.start(name)

    return play


def freeze(seconds: float, times: int = 1) -> Step:
    def play(cluster: Cluster) -> None:
        pid = cluster.pid("c")
        for _ in range(times):
            os.kill(pid, signal.SIGSTOP)
            time.sleep(seconds)
            os.kill(pid, signal.SIGCONT)
            time.sleep(0.01)

    return play


def slow_disk(milliseconds: int) -> Step:
    def play(cluster: Cluster) -> None:
        drill_disk.stall(cluster.directory, "c", milliseconds)
        time.sleep(15)
        drill_disk.resume(cluster.directory)

    return play


def mount_small_disk(cluster: Cluster) -> None:
    """The mount is private to the event, and ends with its processes."""
    cluster.script("stop", "c")
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=200m,mode=700", "disk", f"{cluster.directory}/c"], check=True)
    cluster.start("c")


def fill_disk(leaving: int) -> Step:
    def play(cluster: Cluster) -> None:
        filler = Path(cluster.directory, "c", "filler")
        with filler.open("wb", buffering=0) as file:
            try:
                while shutil.disk_usage(filler).free > leaving:
                    file.write(bytes(1 << 20))
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
        time.sleep(12)
        filler.unlink()

    return play


def replace_disk(cluster: Cluster) -> None:
    cluster.script("stop", "c")
    shutil.rmtree(f"{cluster.directory}/c")
    cluster.start("c")


def address_file(cluster: Cluster) -> str:
    path = Path(cluster.directory, "addresses.csv")
    path.write_text("email\n" + "".join(f"reader{number}@{number % 500}.example.org\n" for number in range(100_000)))
    return str(path)


def import_suppressions(cluster: Cluster) -> None:
    cluster.script("baton", "suppressions", "import", address_file(cluster), "--yes")


def import_contacts(cluster: Cluster) -> None:
    cluster.script("baton", "list", "import", "news", address_file(cluster), "--key", USER, "--all-agreed", "--yes")


def back_up(cluster: Cluster) -> None:
    cluster.script("baton", "backup", f"{cluster.directory}/backup", "--queue")


def miss_much(cluster: Cluster) -> None:
    """Node c returns to a large import and 90 MB of queued mail."""
    cluster.script("stop", "c")
    import_suppressions(cluster)
    cluster.script("baton", "queue", "suspend", "--to-domain", "backlog.example", "--hold", "--reason", "drill",
                   "--yes")
    cluster.script("baton", "send", "--server", cluster.server, "--to", "%n@backlog.example", "--count", "3000",
                   "--size", "30KiB", "--rate", "500/s", "--sessions", "4")
    cluster.start("c")


def change_across_broken_link(cluster: Cluster) -> None:
    def change(number: int) -> bool:
        reader = {"address": f"left{number}@example.org", "user": USER, "list": "news"}
        changes = {
            "keys": {"name": f"storm{number}", "senders": [SENDER]},
            "suppressions": {"suppressions": [{"address": f"storm{number}@example.org"}]},
            "unsubscribes": {"unsubscribes": [reader]},
        }
        return all(cluster.change("ab"[number % 2], collection, body) for collection, body in changes.items())

    impair(cluster, "ac ca", loss=1)
    results = []
    with ThreadPoolExecutor(40) as pool:
        for number in range(300):
            results.append(pool.submit(change, number))
            time.sleep(0.04)
    cluster.set_rules([])
    if not any(result.result() for result in results):
        sys.exit("cluster/drill: the cluster refused the storm's changes")


EVENTS = {
    "nothing": Event(lambda _: time.sleep(8), keeps_sessions=True),
    "restart": Event(restart),
    "rolling-restart": Event(lambda cluster: cluster.script("roll")),
    "rolling-upgrade": Event(lambda cluster: cluster.script("roll"), starts_with_old_release=True),
    "backup": Event(back_up, prepare=import_suppressions),
    "import": Event(import_suppressions),
    "import-far": Event(import_suppressions, prepare=move_away),
    "contacts-far": Event(import_contacts, prepare=move_away),
    "long-absence": Event(miss_much),
    "new-disk": Event(replace_disk, prepare=import_suppressions),
    "broken-link": Event(lose_packets("ac ca"), keeps_sessions=True),
    "one-way-link": Event(lose_packets("ac"), keeps_sessions=True),
    "storm-in-split": Event(change_across_broken_link),
    "packet-loss": Event(lose_packets(ALL_LINKS, share=0.05), keeps_sessions=True),
    "network-blip": Event(lose_packets(ALL_LINKS, seconds=2), keeps_sessions=True),
    "pause-1": Event(freeze(1), keeps_sessions=True),
    "pause-3": Event(freeze(3), keeps_sessions=True),
    "starved": Event(freeze(0.49, times=30), keeps_sessions=True),
    "slow-disk": Event(slow_disk(200), slows_disk=True, keeps_sessions=True),
    "very-slow-disk": Event(slow_disk(1500), slows_disk=True),
    "low-disk": Event(fill_disk(leaving=15 << 20), prepare=mount_small_disk),
    "kill": Event(kill, allowance=2),
    "power-off": Event(lose_power("c"), allowance=2),
    "pause-10": Event(freeze(10), allowance=3, keeps_sessions=True),
    # Its kernel still accepts connections, so all that come before the balancer notices fail. leastconn limits them.
    "pause-60": Event(freeze(60), allowance=4),
    "deaf": Event(lose_packets("ac bc"), allowance=3),
    "cut-off": Event(lose_packets("ac ca bc cb"), allowance=3),
    "hung-disk": Event(slow_disk(drill_disk.FOREVER_MS), allowance=3, slows_disk=True),
    "full-disk": Event(fill_disk(leaving=0), allowance=3, prepare=mount_small_disk),
    "five-one-down": Event(lose_power("e"), allowance=2, nodes=5),
    "five-two-down": Event(lose_power("de"), allowance=4, nodes=5),
}
