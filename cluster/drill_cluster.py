"""The cluster that cluster/drill breaks: made by cluster/up, asked over the nodes' Unix sockets."""

import glob
import http.client
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import time

import drill_books
import drill_disk
import drill_upstream
import wire

HERE = os.path.dirname(os.path.abspath(__file__))
BUILDS = [f"{os.path.dirname(HERE)}/.build/{kind}/baton" for kind in ("release", "debug")]
BATON = os.environ.get("BATON_BINARY") or next(filter(os.path.exists, BUILDS), BUILDS[0])
NEED_NAMESPACES = ("partition", "egress", "loss", "zone")
ZONES = 3
# Rows for each search of the history: few enough for a busy node to respond in time.
PAGE = 2000


def run(*command, environment=None):
    """Runs a command of this folder, and ends the drill with its words when it fails."""
    done = subprocess.run(command, capture_output=True, text=True, env=environment)
    if done.returncode != 0:
        sys.exit(f"cluster/drill: {' '.join(command)} failed:\n{done.stdout}{done.stderr}".rstrip())
    return done.stdout


class Cluster:
    baton = BATON

    def __init__(self, given):
        self.given, self.directory = given, given.directory
        self.names = "abcdefg"[:given.nodes]
        self.network = "namespaces" if given.clients or given.how in NEED_NAMESPACES else "loopback"
        self.server = f"{'127.0.0.1' if self.network == 'loopback' else '10.77.0.250'}:{given.base_port}"

    def make(self, program=None, has_slow_disks=False):
        """`program` replaces the usual one until a node is restarted."""
        if os.path.exists(self.directory):
            if os.listdir(self.directory) and not os.path.exists(f"{self.directory}/cluster.env"):
                sys.exit(f"cluster/drill: {self.directory} contains other files; choose another --directory")
            # The one before, if it was interrupted.
            self.down()
            shutil.rmtree(self.directory)
        os.makedirs(self.directory)
        environment = dict(os.environ)
        if has_slow_disks:
            environment |= drill_disk.preload(self.directory)
        if program:
            environment["BATON_BINARY"] = program
        rule = drill_upstream.RULES.get(self.given.how)
        # Upstreams that take their time, so that a fault finds mail in flight.
        try:
            run(f"{HERE}/up", "--directory", self.directory, "--nodes", str(len(self.names)), "--network", self.network,
                "--base-port", str(self.given.base_port), "--uncertain", self.given.uncertain,
                "--zones", str(ZONES if self.given.how == "zone" else 0),
                "--test-delay", self.given.delay, *(["--test-fault", rule] if rule else []), environment=environment)
        except BaseException:
            # What came up does not stay behind.
            self.down()
            raise
        if len(self.names) > 1 and not os.path.exists(f"{self.directory}/haproxy.pid"):
            self.down()
            sys.exit("cluster/drill: the drill needs HAProxy, which is not installed; run ops/install")

    def down(self):
        if os.path.exists(f"{self.directory}/cluster.env"):
            subprocess.run([f"{HERE}/down", "--directory", self.directory], stdout=subprocess.DEVNULL)

    def enter(self, place):
        """What goes before a command that is to run in a place."""
        if self.network == "loopback":
            return []
        return ["ip", "netns", "exec", f"baton-{self.given.base_port}-{place}"]

    def pid(self, name):
        with open(f"{self.directory}/{name}.pid") as file:
            pid = int(file.read())
        try:
            # While setsid becomes the node, the process has no command line for a moment.
            for _ in range(10):
                with open(f"/proc/{pid}/cmdline", "rb") as file:
                    words = file.read()
                if f"{self.directory}/{name}.json5".encode() in words:
                    return pid
                if words:
                    break
                time.sleep(0.01)
        except OSError:
            pass
        with open(f"{self.directory}/{name}.log", errors="replace") as file:
            words = file.read().rstrip().split("\n")[-1]
        sys.exit(f"cluster/drill: node {name} exited unexpectedly: {words}")

    def signal_upstreams(self, number):
        """SIGSTOP: they take connections and say nothing, until SIGCONT."""
        for path in glob.glob(f"{self.directory}/test*.pid"):
            with open(path) as file:
                try:
                    os.kill(int(file.read()), number)
                except ProcessLookupError:
                    pass

    @staticmethod
    def is_gone(pid):
        """Gone with all its threads, and so its locks and sockets; a dead one may wait for its parent to look."""
        states = []
        for path in glob.glob(f"/proc/{pid}/task/*/stat"):
            try:
                with open(path) as file:
                    states.append(file.read().rpartition(")")[2].split()[0])
            except OSError:
                pass
        return not states or len(states) == 1 and states[0] in "ZX"

    def forget(self, name):
        os.unlink(f"{self.directory}/{name}.pid")

    def rename(self, name):
        """The node is forgotten, and another one begins in its place."""
        path = f"{self.directory}/{name}.json5"
        with open(path) as file:
            text = file.read()
        former = re.search(r'name: "(\w+)", dataDirectory', text).group(1)
        self.script("baton", "node", "forget", former, "--yes")
        with open(path, "w") as file:
            file.write(text.replace(f'name: "{former}", dataDirectory', f'name: "{former}2", dataDirectory'))

    def script(self, name, *words):
        """Runs a command of this folder on this cluster."""
        run(f"{HERE}/{name}", *words, "--directory", self.directory)

    def start(self, name):
        self.script("start", name, "--no-wait")

    def wait_for(self, what, seconds):
        """`baton wait` by the first node that answers."""
        self.script("baton", "wait", "--for", what, "--timeout", f"{seconds}s")

    def set_rules(self, rules):
        wire.set_rules(self.directory, rules)

    def api_of(self, name):
        """The host and port of a node's sending API, in a cluster with namespaces."""
        index = self.names.index(name)
        return f"10.77.0.{1 + index}", self.given.base_port + 41 + index

    def ask(self, name, question):
        """The admin API's answer; None when the node does not answer."""
        return self.request(name, "GET", question)[1]

    def change(self, name, collection, body):
        """Whether the admin API confirms a change."""
        return self.request(name, "POST", f"/api/v1/{collection}", json.dumps(body), timeout=20)[0] == 200

    def request(self, name, method, path, body=None, timeout=5):
        """The status and JSON body of a response on the node's Unix socket, or None for both."""
        connection = http.client.HTTPConnection("node", timeout=timeout)
        try:
            connection.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
            connection.sock.settimeout(timeout)
            connection.sock.connect(f"{self.directory}/{name}/admin.sock")
            connection.request(method, path, body, {"Content-Type": "application/json"} if body else {})
            response = connection.getresponse()
            return response.status, json.loads(response.read())
        except (OSError, http.client.HTTPException, ValueError):
            return None, None
        finally:
            connection.close()

    def arrivals(self):
        return drill_books.arrivals(self.directory)

    def held(self):
        """The ids of what waits for a person, on any node."""
        messages = {}
        for name in self.names:
            for message in (self.ask(name, "/api/v1/queue?limit=10000") or {"messages": []})["messages"]:
                messages[message["id"]] = message
        with open(f"{self.directory}/left.json", "w") as file:
            json.dump(list(messages.values()), file, indent=1)
        return set(messages)

    def uncertain(self):
        """The numbers of the messages that `baton find --uncertain` lists. A recipient's address has the number."""
        numbers, until = set(), ""
        while True:
            page = (self.ask(self.names[0], f"/api/v1/mail?uncertain=1&limit={PAGE}{until}") or {"mail": []})["mail"]
            numbers.update(f"drill{self.given.seed}-{found[1]}" for mail in page
                           if (found := re.match(r"recipient(\d+)@", mail["recipient"])))
            if len(page) < PAGE:
                return numbers
            # The newest come first. Pages overlap, because messages share times.
            until = f"&until={page[-100]['accepted']}"


class Tail:
    """Counts what a growing book of the sender got."""

    def __init__(self, path):
        self.path, self.offset, self.accepted = path, 0, 0

    def look(self):
        if os.path.exists(self.path):
            with open(self.path, "rb") as file:
                file.seek(self.offset)
                data = file.read()
            end = data.rfind(b"\n") + 1
            self.offset += end
            self.accepted += data[:end].count(b",accepted,")
        return self.accepted


def progress(text):
    if sys.stderr.isatty():
        sys.stderr.write(f"\r\033[K{text}")
        sys.stderr.flush()
