"""cluster/drill --clients: plays each event on a new cluster, and counts the sends that clients saw fail."""

import http.client
import itertools
import shutil
import subprocess
import sys
import threading
import time
from argparse import Namespace
from collections import Counter
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from drill_clients import KEY, SENDER, TIMEOUT, USER, Clients, Mail
from drill_events import EVENTS, Cluster, Event

ROW = "{:<16} {:>5} {:>6} {:>7} {:>7} {:>4} {:>5} {:>4} {:>5}  {}"
# With --books-only, a busy machine may fail this many sends more.
ROOM = 8


class Operator:
    """As a context, it makes a change each second, and tries it at every node as soon as it is confirmed."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._is_over = threading.Event()
        self._source = threading.Thread(target=self._change_each_second)
        self._pool = ThreadPoolExecutor(64)
        self._tries: list[Future[bool]] = []

    def __enter__(self) -> "Operator":
        self._source.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over.set()
        self._source.join()
        self._pool.shutdown()

    @property
    def stale_requests(self) -> int:
        """The requests that missed a confirmed change."""
        if not self._tries:
            sys.exit("cluster/drill: no change was confirmed, so none could be tried")
        return sum(one.result() for one in self._tries)

    def _change_each_second(self) -> None:
        for number in itertools.count():
            if self._is_over.wait(1):
                return
            mail = Mail(f"change-{number}", f"changed{number}@example.org")
            if number % 2:
                self._change("suppressions", {"suppressions": [{"address": mail.recipient}]}, mail, KEY, if_stale=202)
            else:
                key = f"{KEY}-{number}"
                self._change("keys", {"name": f"k{number}", "senders": [SENDER], "key": key}, mail, key, if_stale=401)

    def _change(self, collection: str, body: object, mail: Mail, key: str, if_stale: int) -> None:
        """`if_stale` is the status with which a node that lacks the change responds to the mail."""
        if self._cluster.change("a", collection, body):
            self._tries += [self._pool.submit(self._gets, if_stale, name, mail, key) for name in self._cluster.names]

    def _gets(self, status: int, node: str, mail: Mail, key: str) -> bool:
        try:
            return mail.send_by_http(self._cluster.api_of(node), key)[0] == status
        except (OSError, http.client.HTTPException):
            # A node that is down gives no wrong answer.
            return False


def wait_until(condition: Callable[[], bool], seconds: float) -> None:
    end = time.time() + seconds
    while not condition() and time.time() < end:
        time.sleep(0.25)


def count_lost_and_unlisted(cluster: Cluster, clients: Clients) -> tuple[int, int]:
    """Accepted messages that never arrived, and those that arrived twice without being listed as uncertain."""
    accepted = {send.number for send in clients.sends if not send.error}
    numbers = {send.number for send in clients.sends}

    def lost() -> set[str]:
        return accepted - set(cluster.arrivals())

    def unlisted() -> set[str]:
        twice = {number for number, times in cluster.arrivals().items() if len(times) > 1}
        return (twice & numbers) - set(cluster.uncertain())

    wait_until(lambda: not lost(), 90)
    wait_until(lambda: not unlisted(), 20)
    return len(lost()), len(unlisted())


def play(name: str, cluster: Cluster, given: Namespace) -> bool:
    """Runs in the clients' network namespace, and prints the event's row."""
    event = EVENTS[name]
    if not cluster.change("a", "keys", {"name": USER, "senders": [SENDER], "key": KEY, "smtp": True}):
        sys.exit("cluster/drill: cannot add the clients' key")
    if event.prepare:
        event.prepare(cluster)
    cluster.wait_for("can-lose-one", 180)
    host = cluster.server.rpartition(":")[0]
    clients = Clients((host, given.base_port), (host, given.base_port + 40), f"drill{given.seed}")
    with clients, Operator(cluster) as operator:
        time.sleep(3)
        event.play(cluster)
        cluster.wait_for("can-lose-one", 180)
        time.sleep(3)
    Path(cluster.directory, "sends.log").write_text("".join(f"{send}\n" for send in clients.sends))
    return report(name, event, clients, [operator.stale_requests, *count_lost_and_unlisted(cluster, clients)], given)


def report(name: str, event: Event, clients: Clients, wrong_results: list[int], given: Namespace) -> bool:
    errors = Counter(send.error[:80] for send in clients.sends if send.error)
    slowest = max(send.seconds for send in clients.sends)
    # The balancer must end a dead node's sessions before their clients give up.
    is_too_slow = slowest >= TIMEOUT and not given.books_only
    is_passed = (
        errors.total() <= event.allowance + (ROOM if given.books_only else 0)
        and not (event.keeps_sessions and clients.cut_connections) and not is_too_slow and not any(wrong_results))
    verdict = ["ok" if is_passed else "FAILED", *(f"{count} × {error}" for error, count in errors.most_common(2))]
    print(ROW.format(name, len(clients.sends), errors.total(), event.allowance, f"{slowest:.1f} s",
                     clients.cut_connections, *wrong_results, "; ".join(verdict)))
    return is_passed


def play_all(given: Namespace, new_cluster: Callable[[Namespace], Cluster]) -> bool:
    print(ROW.format("event", "sends", "failed", "allowed", "slowest", "cut", "stale", "lost", "twice", ""), flush=True)
    passed = 0
    for name in given.clients:
        event = EVENTS[name]
        own = {"nodes": event.nodes, "directory": f"{given.directory}/{name}"}
        cluster = new_cluster(Namespace(**vars(given) | own))
        cluster.make(given.old if event.starts_with_old_release else None, event.slows_disk)
        try:
            command = [*cluster.enter("out"), sys.executable, *sys.argv, "--nodes", str(event.nodes),
                       "--directory", cluster.directory, "--play", name]
            is_passed = subprocess.run(command, check=False).returncode == 0
        finally:
            cluster.down()
        if is_passed:
            passed += 1
            # The nodes reserve disk space, which would add up to 25 GB.
            shutil.rmtree(cluster.directory)
    print(f"{passed} of {len(given.clients)} events passed. The files of a failed event stay in {given.directory}")
    return passed == len(given.clients)
