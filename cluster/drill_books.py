"""The books of a drill: what the sender was told, what the upstreams got, what the nodes' logs say, put side by side."""

import csv
import datetime
import glob
import json
import os
import re

LINE = re.compile(r"^(\d{4}-\d\d-\d\dT[\d:.]+)Z (\S+) ?(.*)$")
FIELD = re.compile(r'(\w+)=("(?:[^"\\]|\\.)*"|\S*)')
QUIET = {"accepted", "result", "done", "refused", "possible-duplicate"}


def arrivals(directory):
    """By number: (time, upstream, digest) of each time that it came."""
    came = {}
    for path in sorted(glob.glob(f"{directory}/test*.csv")):
        upstream = os.path.basename(path)[:-4]
        with open(path, newline="") as file:
            for line in csv.DictReader(file):
                came.setdefault(line["number"], []).append((float(line["time"]), upstream, line["digest"]))
    return came


def sent(directory):
    with open(f"{directory}/sent.csv", newline="") as file:
        return list(csv.DictReader(file))


def missing(directory, held):
    """Numbers that were accepted, are not held, and did not come."""
    came = arrivals(directory)
    return [line["number"] for line in sent(directory)
            if line["status"] == "accepted" and line["number"] not in came and line["id"] not in held]


def seconds(text):
    return datetime.datetime.fromisoformat(text + "+00:00").timestamp()


class Logs:
    """What the nodes said, read once."""

    def __init__(self, directory, names):
        self.ids = {}  # number: id
        self.accepted_by = {}  # id: node
        self.sent = {}  # id: [(time, node)] of each 250 of an upstream
        self.events = []  # (time, node, event, fields) but for the lines of single messages
        for name in names:
            with open(f"{directory}/{name}.log", errors="replace") as file:
                for line in file:
                    self.read(name, line)
        self.events += balancer_events(f"{directory}/haproxy.log")
        self.events.sort(key=lambda event: event[0])

    def read(self, name, line):
        found = LINE.match(line)
        if not found:
            return
        time, event, rest = found.groups()
        if event not in QUIET:
            fields = {key: value.strip('"') for key, value in FIELD.findall(rest)}
            self.events.append((seconds(time), name, event, fields))
        elif event == "accepted":
            found = re.search(r"^id=(\S+).* message_id=<?(\w+)\.(\d+)@send\.invalid", rest)
            if found:
                self.ids[f"{found[2]}-{found[3]}"] = found[1]
                self.accepted_by[found[1]] = name
        elif event == "result":
            id = re.search(r"^id=(\S+)", rest)[1]
            if " status=sent " in rest:
                self.sent.setdefault(id, []).append((seconds(time), name))


def balancer_events(path):
    """When the balancer took a node out, and in again."""
    events = []
    if os.path.exists(path):
        with open(path, errors="replace") as file:
            for line in file:
                found = re.match(r"^(\d{4}-\d\d-\d\dT[\d:.]+)\+00:00 Server ready/(\w) is (\w+)", line)
                if found:
                    events.append((seconds(found[1]), "balancer", f"{found[2]} is {found[3].lower()}", {}))
    return events


class Books:
    """The account of every message, and what stands out in it."""

    def __init__(self, drill):
        self.directory, self.hold = drill.given.directory, drill.given.uncertain == "hold"
        self.sent = sent(self.directory)
        self.came = arrivals(self.directory)
        self.logs = Logs(self.directory, drill.cluster.names)
        self.listed, self.all_failed = drill.cluster.uncertain(), drill.given.all
        self.accepted = sorted(float(line["ended"]) for line in self.sent if line["status"] == "accepted")
        self.lost, self.twice, self.unlisted, self.altered, self.invented, self.held = [], [], [], [], [], []
        self.ledger = []
        for line in self.sent:
            self.enter(line, drill.left)
        known = {line["number"] for line in self.sent}
        self.invented += [number for number in self.came if number not in known]
        self.write(drill)

    def enter(self, line, left):
        number, status = line["number"], line["status"]
        came = sorted(self.came.get(number, []))
        key = line["id"] or self.logs.ids.get(number, "")
        listed = int(number in self.listed)
        verdict = "delivered" if came else "not delivered"
        if status == "accepted" and not came:
            verdict = "held" if key in left else "lost"
            (self.held if key in left else self.lost).append(key)
        if status in ("refused", "interrupted", "unsent") and came:
            verdict = "invented"
            self.invented.append(number)
        if any(digest != line["digest"] for _, _, digest in came) and status in ("accepted", "unanswered"):
            verdict = "altered"
            self.altered.append(number)
        if len(came) > 1:
            verdict = "twice"
            self.twice.append(key or number)
            if not listed:
                verdict = "twice, unlisted"
                self.unlisted.append(key or number)
        self.ledger.append([number, key, status, line["ended"], self.logs.accepted_by.get(key, ""), len(came),
                            f"{came[0][0]:.6f}" if came else "", f"{came[-1][0]:.6f}" if came else "",
                            " ".join(place for _, place, _ in came), listed, verdict])

    # What moved from a node that was lost

    def reclaimed(self, fault, end):
        """When mail that only the lost nodes had accepted was delivered by others, between a fault and the next, sorted.

        What a dying node had already written to an upstream arrives after its death too: only what another node says that it
        sent counts, and its arrival is the last before that node had the answer.
        """
        times = []
        for line in self.sent:
            key = line["id"]
            if line["status"] != "accepted" or not float(line["ended"]) < fault.at:
                continue
            # Its log may lack the last lines: what no node says that it accepted was the lost one's.
            if self.logs.accepted_by.get(key, fault.nodes[0]) not in fault.nodes:
                continue
            for at, node in self.logs.sent.get(key, []):
                if fault.at < at < end and (node not in fault.nodes or self.all_failed):
                    # The log counts milliseconds.
                    came = [time for time, _, _ in self.came.get(line["number"], []) if fault.at < time <= at + 0.001]
                    if came:
                        times.append((max(came), key))
        return sorted(times)

    def stranded(self, fault):
        """(accepted, arrived, id) of each message that the faulty node accepted before the repair and did not deliver before the fault."""
        found = [(float(line["ended"]), min(self.came[line["number"]])[0], line["id"]) for line in self.sent
                 if line["status"] == "accepted" and line["number"] in self.came
                 and self.logs.accepted_by.get(line["id"]) in fault.nodes]
        # A final dot that left just before the fault arrives just after it.
        return [(accepted, came, key) for accepted, came, key in found if accepted < fault.back and came > fault.at + 1]

    def dots_after_waking(self, fault, end):
        """Old mail of a node that slept through its lease, which came after it woke and which no other node sent."""
        dots = []
        for line in self.sent:
            key = line["id"]
            if line["status"] != "accepted" or self.logs.accepted_by.get(key) not in fault.nodes:
                continue
            if not float(line["ended"]) < fault.at:
                continue
            others = [at for at, node in self.logs.sent.get(key, []) if node not in fault.nodes and fault.back < at < end]
            came = [time for time, _, _ in self.came.get(line["number"], []) if fault.back < time < end]
            if len(came) > len(others):
                dots.append(key)
        return dots

    def deliveries(self):
        return sorted(time for times in self.came.values() for time, _, _ in times)

    # Files

    def write(self, drill):
        with open(f"{self.directory}/ledger.csv", "w", newline="") as file:
            writer = csv.writer(file)
            writer.writerow(["number", "id", "status", "ended", "node", "deliveries", "first", "last", "upstreams",
                             "uncertain", "verdict"])
            writer.writerows(self.ledger)
        told = [(fault.at, {"event": fault.what, "node": " ".join(fault.nodes)}) for fault in drill.faults]
        told += [(fault.back, {"event": "back", "node": " ".join(fault.nodes)}) for fault in drill.faults if fault.back]
        told += [(at, {"event": event, "node": node, **fields}) for at, node, event, fields in self.logs.events]
        with open(f"{self.directory}/events.jsonl", "w") as file:
            for at, what in sorted(told, key=lambda item: item[0]):
                file.write(json.dumps({"time": at, **what}) + "\n")
        with open(f"{self.directory}/status.json", "w") as file:
            json.dump(drill.last_status, file, indent=1)
