"""What a drill prints: goals beside what was measured, and the story of a single fault."""

import datetime
import math

import drill_upstream

CUTS = {
    "full": "cut off from everything", "peers": "cut off from the other nodes, but not from clients and upstreams",
    "partial": "cut off from one other node", "one-way": "its packets to the other nodes are dropped",
    "delay": "200 ms more each way between all nodes", "loss": "10 % of all frames between nodes are lost",
    "lossy-link": "20 % of its frames to and from one other node are lost"}
DEFAULT_LENGTH = {"disk-stall": 15, "pause": 10, "partition": 6, "loss": 20, "zone": 4, "egress": 30, "upstream-errors": 40, "upstream-hangs": 40}
LEASE = 2.0
# An upstream's answer, a claim and the work of a busy machine on top of what the protocol needs.
MARGIN = 0.5
GAP_GOAL = 1.0
HEAL_GOAL = 10.0
CONNECT_TIMEOUT = 10.0  # until an attempt into a black hole fails
HANDOVER_GOAL = 15.0
STALL_LIMIT = 4 * LEASE
QUIET_CUTS = ("partial", "delay", "loss", "lossy-link")  # after which nobody has to take over


class Report:
    def __init__(self, drill, books):
        self.drill, self.books, self.given = drill, books, drill.given
        self.rows = []
        self.missed = []
        self.measure()
        self.judge()
        self.is_passed = not self.missed

    # Figures

    def measure(self):
        books, faults = self.books, self.drill.faults
        self.first, self.last, self.next_250, self.accept_gaps, self.delivery_gaps, self.dots = [], [], [], [], [], []
        arrivals = books.deliveries()
        for index, fault in enumerate(faults):
            end = faults[index + 1].at if index + 1 < len(faults) else float("inf")
            reclaimed = books.reclaimed(fault, end)
            if self.given.how == "egress":
                reclaimed = sorted((came, key) for _, came, key in books.stranded(fault) if came < fault.back)
            if reclaimed:
                self.first.append(reclaimed[0][0] - fault.at)
                self.last.append(reclaimed[-1][0] - fault.at)
            fault.reclaimed = reclaimed
            after = next((time for time in books.accepted if time > fault.at), None)
            if after and after < end:
                self.next_250.append(after - fault.at)
            until = min(end, (fault.back or fault.at) + 3)
            self.accept_gaps.append(longest_gap(books.accepted, fault.at, until))
            self.delivery_gaps.append(longest_gap(arrivals, fault.at, until))
            if self.given.how == "pause":
                self.dots += books.dots_after_waking(fault, end)

    def row(self, name, goal, measured, words="", missed=False, is_time=False):
        self.rows.append((name, goal, measured, words))
        if missed and not (is_time and self.given.books_only):
            self.missed.append(name)

    def time_row(self, name, goal, values, words=""):
        """A figure that is a time; of many the median counts."""
        measured = middle(values) if values else None
        if values and len(values) > 1:
            words = f"median; the longest {max(values):.2f} s"
        self.row(name, f"{goal:.1f} s" if goal else "-", "-" if measured is None else f"{measured:.2f} s", words,
                 goal is not None and measured is not None and measured > goal, is_time=True)

    def judge(self):
        books, given, many = self.books, self.given, len(self.drill.cluster.names) > 1
        listed = len(books.listed)
        self.row("lost", "0", len(books.lost), f"of {len(books.accepted):,} accepted with 250",
                 bool(books.lost) or not books.accepted)
        if given.uncertain == "hold":
            self.row("delivered twice", "0", len(books.twice), "", bool(books.twice))
            self.row("held for an operator", "-", len(books.held), f"of {listed:,} listed as uncertain")
        elif given.how == "stop":
            self.row("delivered twice", "0", len(books.twice), f"{listed:,} listed as uncertain", bool(books.twice))
        else:
            self.row("delivered twice", f"<= {listed}", len(books.twice),
                     f"{'NOT all' if books.unlisted else 'all'} among the {listed:,} listed as uncertain", bool(books.unlisted))
        self.row("altered", "0", len(books.altered), "CRC-32C of every message from X-Baton-Number to its end",
                 bool(books.altered))
        self.row("never accepted, came", "0", len(books.invented), "", bool(books.invented))
        if given.how in drill_upstream.RULES:
            return self.judge_upstream()
        moved = sum(len(fault.reclaimed) for fault in self.drill.faults)
        if many and not given.all and given.how in ("kill", "wipe", "pause", "egress"):
            self.row("moved", ">= 1", moved, "of the lost node's messages, delivered by another", not moved)
        if given.how == "zone":
            stranded = sum(fault.stranded for fault in self.drill.faults)
            self.row("stranded", "0", stranded, "not delivered while the zone was away", bool(stranded))
        if given.how == "pause":
            self.row("late final dots", "0", len(self.dots), "sent by the paused node for its old mail after it resumed",
                     bool(self.dots))
        if given.how == "disk-stall":
            self.judge_disk_stall(many)
        self.time_row("first reclaimed", self.first_goal(many), self.first, "after the fault, by another node")
        self.time_row("last reclaimed", None, self.last)
        if given.how == "egress":
            self.judge_stranded()
        if given.how == "stop":
            self.time_row("longest delivery gap", 0.5 if many else None, self.delivery_gaps, "time without any arrival")
        self.time_row("longest accept gap", GAP_GOAL if many and not given.all else None, self.accept_gaps,
                      "time without any 250")
        if given.how == "replace":
            self.time_row("healed", HEAL_GOAL, [fault.healed - fault.back for fault in self.drill.faults],
                          "until the cluster could lose a node again")
        unanswered = [line for line in books.ledger if line[2] == "unanswered"]
        came = sum(1 for line in unanswered if line[5])
        self.row("unanswered final dots", "-", len(unanswered),
                 f"no 250 reached the client: {came} delivered, {len(unanswered) - came} not")
        self.row("recognised repeats", "-", sum(1 for event in books.logs.events if event[2] == "repeated"),
                 "accepted before their node failed; the resend got the original ID")
        self.row("refused for a while", "-", sum(int(line["tries"]) - 1 for line in books.sent),
                 "4xx or cut off; the client sent them again")

    def judge_disk_stall(self, many):
        """The node keeps delivering from memory until it withdraws, so the times count from the start of the stall."""
        faults, logs = self.drill.faults, self.books.logs
        detected = [fault.not_ready for fault in faults if fault.not_ready is not None]
        moved = [min(times) - fault.at for fault in faults if (times := [
            at for at, _, event, fields in logs.events
            if event == "takeover" and fields.get("from") in fault.nodes and fault.at < at < fault.back])]
        if self.given.length >= STALL_LIMIT + 3 * LEASE:
            self.row("stalls detected", str(len(faults)), len(detected), "", len(detected) < len(faults))
            if len(self.drill.cluster.names) > 2:
                self.row("stalls failed over", str(len(faults)), len(moved), "", len(moved) < len(faults))
        self.time_row("not ready", STALL_LIMIT + 2 * MARGIN, detected, "after the disk stalled")
        if many:
            self.time_row("mail moved", STALL_LIMIT + 2 * LEASE + 2 * MARGIN, moved, "until another node owned its journal")
        self.time_row("rejoined", None, [fault.rejoined for fault in faults], "after the disk resumed")

    def judge_upstream(self) -> None:
        """Mail must leave through the other upstream, and `status` must name the failing one."""
        fault, limit, goal = self.drill.faults[0], drill_upstream.IN_TIME_SECONDS, drill_upstream.IN_TIME_SHARE
        waits = drill_upstream.waits(self.books.sent, self.books.came, fault.at, fault.back)
        in_time = sum(wait <= limit for wait in waits)
        share = in_time / len(waits) if waits else 0
        self.row(f"left within {limit} s", f"{100 * goal:.0f} %", f"{100 * share:.2f} %",
                 f"{in_time:,} of {len(waits):,} accepted during the fault", share < goal, is_time=True)
        self.time_row("longest wait", None, [max(waits)] if waits else [], "from acceptance to arrival")
        if fault.sightings:
            self.time_row("named in status", drill_upstream.REPORT_SECONDS, [fault.sightings[0].after], "after the fault")
        else:
            self.row("named in status", f"{drill_upstream.REPORT_SECONDS:.1f} s", "never", "",
                     self.given.length >= drill_upstream.REPORT_SECONDS)

    def judge_stranded(self):
        """Mail that the faulty node keeps accepting must not wait for the repair, unless its final dot was already sent."""
        longest, in_flight = [], 0
        for fault in self.drill.faults:
            dots = sum(int(fields["uncertain"]) for at, _, event, fields in self.books.logs.events
                       if event == "takeover" and fault.at < at < fault.back)
            waits = sorted((came - max(accepted, fault.at + CONNECT_TIMEOUT)
                            for accepted, came, _ in self.books.stranded(fault)), reverse=True)
            longest.append(max(waits[dots:], default=0))
            in_flight += dots
        self.time_row("longest stranded", HANDOVER_GOAL, longest, "from acceptance or the first failed attempt, whichever is later")
        self.row("final dots in flight", "-", in_flight, "sent into the black hole; they wait for the reply and are not counted above")

    def first_goal(self, many):
        given = self.given
        if given.how == "egress":
            return CONNECT_TIMEOUT + HANDOVER_GOAL
        if given.how in ("disk-stall", "loss"):
            return None
        if not many or given.all or given.how in ("stop", "replace"):
            return None
        if given.how in ("kill", "wipe"):
            return MARGIN
        if given.how == "partition" and any(cut in QUIET_CUTS for cut in given.cuts):
            return None
        return LEASE + MARGIN

    # Words

    def print(self):
        drill, books, given = self.drill, self.books, self.given
        faults, accepted = drill.faults, books.accepted
        seconds = accepted[-1] - accepted[0] if len(accepted) > 1 else 0
        rate = len(accepted) / seconds if seconds else 0
        count = len(drill.cluster.names)
        whom = f"{faults[0].what} to {', '.join(faults[0].nodes)} at {clock(faults[0].at)} (t0)" if len(faults) == 1 else (
            f"{len(faults)} × {faults[0].what.split(':')[0]}")
        print(f"DRILL {'PASSED' if self.is_passed else 'FAILED'}  {count} node{'s' if count > 1 else ''}, 2 upstreams, "
              f"{seconds:.0f} s at {rate:.0f}/s, seed {given.seed}{', hold' if books.hold else ''}; {whom}\n")
        print(f" {'':<22}{'GOAL':<8}{'MEASURED':<11}".rstrip())
        for name, goal, measured, words in self.rows:
            print(f" {name:<22}{goal:<8}{measured:<11}{words}".rstrip())
        print()
        if len(faults) == 1:
            self.print_story(faults[0])
        elif given.how == "partition":
            self.print_cuts()
        else:
            self.print_times()
        if given.how in drill_upstream.RULES:
            for sighting in faults[0].sightings:
                print(*sighting.lines(), "", sep="\n")
        for title, keys in (("LOST", books.lost), ("UNLISTED", books.unlisted), ("ALTERED", books.altered),
                            ("INVENTED", books.invented), ("LATE", self.dots), ("TWICE", books.twice)):
            if keys:
                more = f"  and {len(keys) - 3} more" if len(keys) > 3 else ""
                print(f" {title + ' ':<8}{'  '.join(keys[:3])}{more}")
        if self.missed:
            print(f" MISSED  {', '.join(self.missed)}")
        print(f" LEDGER  {given.directory}/: ledger.csv (one line per message), events.jsonl, status.json, *.log")
        print(f" AGAIN   cluster/drill --seed {given.seed}{self.arguments()}")
        if given.kills < 100 and given.how not in ("partition", "egress", "loss", "zone", *drill_upstream.RULES):
            print(f" HARDER  cluster/drill --kills 100{'' if given.how == 'kill' else ' --how ' + given.how}")

    def arguments(self):
        """What makes the same drill, but for what is the default."""
        given, words = self.given, ""
        if given.nodes != given.usual_nodes:
            words += f" --nodes {given.nodes}"
        if given.how != "kill":
            words += f" --how {given.how}"
        if given.rename:
            words += " --rename"
        if given.cut:
            words += f" --cut {given.cut}"
        if given.kills > 1:
            words += f" --kills {given.kills}"
        if given.how in DEFAULT_LENGTH and given.length != DEFAULT_LENGTH[given.how]:
            words += f" --for {given.length:g}"
        if given.node:
            words += f" --node {given.node}"
        if given.all:
            words += " --all"
        for name, usual in (("messages", 5000), ("rate", given.usual_rate), ("size", "4KiB"), ("sessions", 20), ("delay", "20ms")):
            if getattr(given, name) != usual:
                words += f" --{name} {getattr(given, name)}"
        return words + (" --uncertain hold" if given.uncertain == "hold" else "")

    def print_times(self):
        print(f" {'AFTER A FAULT':<22}{'MEDIAN':>9}{'P99':>9}{'WORST':>9}   of {len(self.drill.faults)}")
        for name, values in (("first reclaimed", self.first), ("last reclaimed", self.last), ("next 250", self.next_250),
                             ("accept gap", self.accept_gaps), ("delivery gap", self.delivery_gaps)):
            if values:
                print(f" {name:<22}{middle(values):>7.3f} s{quantile(values, 0.99):>7.3f} s{max(values):>7.3f} s   "
                      f"{len(values)}")
        print()

    def print_cuts(self):
        for fault in self.drill.faults:
            first = f"first reclaimed after {fault.reclaimed[0][0] - fault.at:.2f} s" if fault.reclaimed else "nothing moved"
            print(f" {fault.cut:<8} {fault.nodes[0]} for {fault.back - fault.at:.0f} s: {CUTS[fault.cut]}; {first}")
        print()

    def print_story(self, fault):
        """What happened from just before the fault until all was well again."""
        drill = self.drill
        events = [(fault.at, f"{', '.join(fault.nodes)}: {fault.what} (pid {', '.join(map(str, fault.pids))})")]
        if fault.reclaimed:
            events.append((fault.reclaimed[0][0], f"first reclaimed delivery ({fault.reclaimed[0][1]})"))
            events.append((fault.reclaimed[-1][0], "last reclaimed delivery"))
        if fault.back:
            word = {"disk-stall": "has a working disk again", "pause": "woken", "partition": "healed", "egress": "healed", "loss": "healed",
                    "upstream-errors": "works again", "upstream-hangs": "works again"}.get(self.given.how, "started again")
            events.append((fault.back, f"{', '.join(fault.nodes)} {word}"))
        end = (fault.back or fault.at) + 5
        for at, node, event, fields in self.books.logs.events:
            if fault.at - 0.05 <= at <= end and not (at < fault.at and node == "balancer"):
                events.append((at, f"{node}: {event}{details(fields)}"))
        events.sort(key=lambda event: event[0])
        shown = events if len(events) <= 24 else events[:18] + [(None, f"({len(events) - 23} more: events.jsonl)")] + events[-5:]
        for at, text in shown:
            print(f" t0 {at - fault.at:+7.3f}  {text[:86]}" if at else f"             {text}")
        print()


def details(fields):
    """The few words of an event that fit a line."""
    wanted = ("journal", "epoch", "peer", "from", "messages", "uncertain", "upstream", "reason")
    return "".join(f" {key} {value[-8:] if key == 'journal' else value}" for key in wanted
                   if (value := fields.get(key)) not in (None, ""))


def longest_gap(times, start, end):
    """The longest time without an event that ends, or is still open, between start and end."""
    inside = [time for time in times if start - 5 <= time <= end]
    return max((b - a for a, b in zip(inside, inside[1:]) if b > start), default=0)


def clock(at):
    return datetime.datetime.fromtimestamp(at, datetime.timezone.utc).strftime("%H:%M:%S.%f")[:-3] + "Z"


def middle(values):
    return sorted(values)[len(values) // 2] if values else 0


def quantile(values, share):
    ordered = sorted(values)
    return ordered[max(0, math.ceil(len(ordered) * share) - 1)]
