"""A stage for the tests of this folder: the real `baton` between clients and upstreams, in a temporary folder, on free ports.

    with Stage() as stage:
        sink = stage.sink()
        node = stage.node([sink.port]).start()
        …
        node.await_empty(); node.stop()

Everything that a stage started ends with it, on every path.
"""

import csv
import glob
import http.client
import json
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import traceback

from tiers import IS_MEASURING, declare

ROOT = os.path.abspath(f"{__file__}/../../..")
BATON = os.environ.get("BATON_BINARY") or f"{ROOT}/.build/release/baton"
# A crash should say so in the log, not spend a minute on symbols.
os.environ.setdefault("SWIFT_BACKTRACE", "enable=no")
# These end a test as Ctrl-C does, with all that it started.
for number in (signal.SIGTERM, signal.SIGHUP):
    signal.signal(number, lambda number, _: sys.exit(128 + number))


class Failed(Exception):
    """A check that did not hold, in the words for the person who runs the tests."""


class Skipped(Exception):
    """What a test needs is not here; says what."""


class TimedOut(BaseException):
    """A test reached its time limit. Not an Exception, so that no handler in a test can swallow it."""


# Benchmarks use this fixture too. They may always measure, and their clusters have the product's own lease.
is_testing = False


def check(condition, text):
    if not condition:
        raise Failed(text)


def run_with_time_limit(test):
    minutes = getattr(test, "declaration", declare()).minutes

    def expire(*_):
        raise TimedOut(f"not finished within {minutes} minutes")

    signal.signal(signal.SIGALRM, expire)
    signal.setitimer(signal.ITIMER_REAL, minutes * 60)
    try:
        return test()
    except SystemExit as ending:
        check(ending.code, "the test ended its process, which would hide the tests after it")
        raise
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)


def main(*tests):
    """Runs the named tests in their order and says what became of each; names on the command line choose some."""
    global is_testing
    is_testing = True
    wanted = sys.argv[1:]
    names = [test.__name__ for test in tests]
    if not set(wanted) <= set(names):
        print(f"usage: {sys.argv[0]} [{' | '.join(names)}] …")
        sys.exit(0 if wanted[0] in ("--help", "-h") else 2)
    failures = 0
    for test in tests:
        if wanted and test.__name__ not in wanted:
            continue
        title = (test.__doc__ or test.__name__).strip().split("\n")[0]
        try:
            note = run_with_time_limit(test)
            print(f"ok    {title}{': ' + note if note else ''}", flush=True)
        except Skipped as reason:
            print(f"skip  {title}: {reason}", flush=True)
        except (Exception, TimedOut) as failure:
            failures += 1
            print(f"FAIL  {title}: {failure}\n      again: {sys.argv[0]} {test.__name__}", flush=True)
            if not isinstance(failure, Failed):
                print(traceback.format_exc(), end="", flush=True)
            print(getattr(failure, "logs", ""), end="", flush=True)
    sys.exit(1 if failures else 0)


# ops/test gives suites that run at the same time separate ranges.
PORT_RANGE = range(*map(int, os.environ.get("BATON_TEST_PORTS", "10000-30000").split("-")))
PORTS = iter(random.sample(PORT_RANGE, len(PORT_RANGE)))


def free_port():
    """Never one twice, and none of those from which connections are made: it is still free when it is used."""
    for port in PORTS:
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
                # A process that another thread is starting holds the probe until its exec. Let servers bind anyway.
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                return port
            except OSError:
                continue
    raise Failed("no port is free")


def until(condition, what, patience=30):
    """Waits for something to become true."""
    end = time.monotonic() + patience
    while True:
        result = condition()
        if result:
            return result
        check(time.monotonic() < end, f"{what}: not within {patience} s")
        time.sleep(0.02)


class Stage:
    def __init__(self):
        # Short: a Unix socket's path has at most 107 bytes.
        self.directory = tempfile.mkdtemp(prefix="baton-")
        self.cleanups = []

    def __enter__(self):
        return self

    def __exit__(self, _, failure, __):
        for cleanup in reversed(self.cleanups):
            cleanup()
        if failure:
            failure.logs = getattr(failure, "logs", "") + self.ends_of_logs()
            self.keep_logs()
        shutil.rmtree(self.directory, ignore_errors=True)

    def keep_logs(self):
        """Copies logs and configurations to the directory that ops/test keeps of a failed test."""
        if not (kept := os.environ.get("BATON_TEST_LOGS")):
            return
        for ending in ("log", "json5", "csv"):
            for path in filter(os.path.isfile, glob.glob(f"{self.directory}/**/*.{ending}", recursive=True)):
                copy = f"{kept}/{os.path.relpath(path, os.path.dirname(self.directory))}"
                os.makedirs(os.path.dirname(copy), exist_ok=True)
                shutil.copyfile(path, copy)

    def ends_of_logs(self):
        """For the person who can't repeat a rare failure."""
        text = ""
        for path in sorted(glob.glob(f"{self.directory}/**/*.log", recursive=True)):
            with open(path, errors="replace") as file:
                lines = file.read().rstrip().split("\n")[-20:]
            text += "".join(f"      {line[:300]}\n" for line in [f"{path[len(self.directory) + 1:]} ends:", *lines])
        return text

    def spawn(self, arguments, log):
        process = subprocess.Popen(
            arguments, stdin=subprocess.DEVNULL, stdout=open(log, "ab"), stderr=subprocess.STDOUT,
            start_new_session=True)

        def end():
            if process.poll() is None:
                # With its children: one that changed its user no longer dies with its parent.
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()

        self.cleanups.append(end)
        return process

    def sink(self, *options, port=None):
        return Sink(self, options, port or free_port())

    def node(self, ports, name="a", **changes):
        return Node(self, ports, name, changes)

    def cluster(self, ports, count=3, lease=None, **changes):
        """Tests get a lease that a busy machine does not let expire. One that is about leases passes a short one."""
        return Cluster(self, ports, count, lease or ("10s" if is_testing else "2s"), changes)


class Sink:
    """A `baton sink` with its books; keeps each message as a file too."""

    number = 0

    def __init__(self, stage, options, port):
        Sink.number += 1
        self.port = port
        self.base = f"{stage.directory}/sink{Sink.number}"
        os.mkdir(f"{self.base}.d")
        self.process = stage.spawn(
            [BATON, "sink", "--listen", f"127.0.0.1:{port}", "--book", f"{self.base}.csv", *options],
            f"{self.base}.log")
        until(lambda: can_connect(port), f"the sink on port {port} listens")

    def rows(self):
        if not os.path.exists(f"{self.base}.csv"):
            return []
        with open(f"{self.base}.csv", newline="") as file:
            return list(csv.DictReader(file.readlines()))

    def end(self):
        self.process.send_signal(signal.SIGTERM)
        self.process.wait(10)


class Node:
    """One Baton node with one data directory."""

    def __init__(self, stage, ports, name, changes):
        self.stage, self.name = stage, name
        self.port = free_port()
        self.data = changes.pop("data", f"{stage.directory}/{name}")
        self.log_path = f"{stage.directory}/{name}.log"
        self.process = None
        self.configuration = {
            "node": {"name": name, "dataDirectory": self.data},
            "cluster": {"name": "test", "replicas": 1},
            "smtp": {
                "hostname": f"{name}.test.invalid",
                "listeners": [{"address": f"127.0.0.1:{self.port}", "tls": "off"}],
                "relayFrom": ["127.0.0.0/8"], "maximumConnections": 20000, "maximumConnectionsPerAddress": 20000,
            },
            "upstreams": [
                {"name": f"up{index + 1}", "address": [port if isinstance(port, str) else f"127.0.0.1:{port}"], "tls": "off"}
                for index, port in enumerate(ports)],
        }
        for key, value in changes.items():
            if isinstance(value, dict) and isinstance(self.configuration.get(key), dict):
                self.configuration[key] = {**self.configuration[key], **value}
            else:
                self.configuration[key] = value
        self.path = f"{stage.directory}/{name}.json5"
        self.write()

    def write(self):
        with open(self.path, "w") as file:
            json.dump(self.configuration, file, indent=1)

    def launch(self):
        self.process = self.stage.spawn([BATON, "serve", "--config", self.path], self.log_path)
        return self

    def start(self, patience=30):
        """Starts it and waits until it may accept mail."""
        self.launch()
        self.await_ready(patience)
        return self

    def await_ready(self, patience=30):
        def is_ready():
            check(self.process.poll() is None, f"the node ended with {self.process.returncode}: {self.last_words()}")
            return self.get("/readyz")[0] == 200

        until(is_ready, f"node {self.name} is ready", patience)

    def run_to_end(self, patience=20):
        """For starts that must fail: the exit code and what was said."""
        done = subprocess.run(
            [BATON, "serve", "--config", self.path], stdin=subprocess.DEVNULL, capture_output=True, timeout=patience)
        return done.returncode, (done.stdout + done.stderr).decode(errors="replace").strip()

    def kill(self):
        self.process.kill()
        self.process.wait()

    def pause(self):
        """Returns once all threads have stopped: after SIGSTOP they run on until one of them has received it."""
        self.process.send_signal(signal.SIGSTOP)
        change = os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        check(change.si_code == os.CLD_STOPPED, f"node {self.name} ended instead of pausing")

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def stop(self):
        self.process.send_signal(signal.SIGTERM)
        try:
            self.process.wait(35)
        except subprocess.TimeoutExpired:
            raise Failed("the node did not end within 35 s of SIGTERM") from None
        check(self.process.returncode == 0, f"after SIGTERM the node ended with {self.process.returncode}")

    def get(self, question):
        """Asks the admin API on the Unix socket; the status is 0 when nobody answers."""
        connection = http.client.HTTPConnection("node", timeout=5)
        try:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(5)
            connection.sock.connect(f"{self.data}/admin.sock")
            connection.request("GET", question)
            answer = connection.getresponse()
            return answer.status, answer.read()
        except (OSError, http.client.HTTPException):
            return 0, b""
        finally:
            connection.close()

    def status(self):
        code, body = self.get("/api/v1/status")
        return json.loads(body) if code == 200 else None

    def problems(self):
        """By name, including those that are folded into their causes."""
        listed = (self.status() or {"problems": []})["problems"]
        return {one["name"]: one for problem in listed for one in [*problem.get("includes", []), problem]}

    def queued(self):
        return (self.status() or {"queue": {"messages": -1}})["queue"]["messages"]

    def await_empty(self, patience=60):
        until(lambda: self.queued() == 0, f"the queue is empty (it has {self.queued()})", patience)

    def log(self):
        with open(self.log_path, errors="replace") as file:
            return file.read()

    def last_words(self):
        return " | ".join(self.log().strip().split("\n")[-3:])

    def memory(self, key="VmRSS"):
        """In bytes."""
        check_may_measure()
        with open(f"/proc/{self.process.pid}/status") as file:
            for line in file:
                if line.startswith(key + ":"):
                    return int(line.split()[1]) * 1024
        return 0

    def cpu_seconds(self):
        check_may_measure()
        with open(f"/proc/{self.process.pid}/stat") as file:
            user, system = file.read().rpartition(")")[2].split()[11:13]
        return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def check_may_measure():
    check(IS_MEASURING or not is_testing, "only ops/test --resources (BATON_MEASURE=1) may measure memory or CPU time")


class Cluster:
    """Several nodes, each with a copy of all mail (up to three), TLS between them, and no balancer."""

    def __init__(self, stage, ports, count, lease, changes):
        secret = f"{stage.directory}/cluster.secret"
        with open(os.open(secret, os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
            file.write(os.urandom(32).hex() + "\n")
        peers = [f"127.0.0.1:{free_port()}" for _ in range(count)]
        self.nodes = [
            stage.node(ports, name, cluster={"name": "test", "replicas": min(3, count), "listen": peer, "peers": peers,
                                             "secretFiles": [secret], "lease": lease}, **changes)
            for name, peer in zip("abcdefghijkl", peers)]
        self.ports = [node.port for node in self.nodes]

    def start(self, patience=30):
        """Starts all and waits until each may accept mail."""
        for node in self.nodes:
            node.launch()
        for node in self.nodes:
            node.await_ready(patience)
        return self

    def await_empty(self, patience=60):
        for node in self.nodes:
            node.await_empty(patience)


def can_connect(port):
    try:
        socket.create_connection(("127.0.0.1", port), 1).close()
        return True
    except OSError:
        return False


def send(ports, *options):
    """Runs `baton send` and returns its figures; with several ports its sessions take turns."""
    servers = [word for port in (ports if isinstance(ports, list) else [ports])
               for word in ("--server", f"127.0.0.1:{port}")]
    done = subprocess.run([BATON, "send", *servers, "--json", *map(str, options)], capture_output=True, text=True)
    check(done.stdout.startswith("{"), f"baton send: {done.stdout}{done.stderr}")
    return json.loads(done.stdout)
