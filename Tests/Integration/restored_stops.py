#!/usr/bin/env python3
"""Stopped mail stays stopped through a backup, an export and a merge, and the other mail is delivered."""

import json
import shutil
import subprocess
from pathlib import Path

from helpers.broadcasting import prepare, start
from helpers.service import Service
from releases import released_program, start_released
from support import BATON, Stage, Upstream, check, command, equal, free_port, main, submit, succeed, until
from tiers import declare

FREE, HELD, CANCELLED = "free@example.net", "held@example.net", "cancelled@example.net"
PAUSED, SUPPRESSED = "ann@paused.example", "suppressed@example.net"
LETTER = b"From: app@example.com\r\nSubject: invoice\r\n\r\nHello\r\n"


class Gate(Upstream):
    """An upstream that defers every recipient until it is opened."""

    def __init__(self, stage):
        self.is_open = False
        super().__init__(stage, lambda _, step, __: "450 4.2.1 busy" if step == "RCPT" and not self.is_open else None)

    def recipients(self):
        return sorted(address for mail in self.mail if mail.sender for address in mail.recipients)


def query(node, *words):
    return json.loads(succeed(node, *words, "--json"))


def queued(node):
    """The unfinished recipients by address."""
    messages = query(node, "queue", "list")["messages"]
    recipients = [recipient for message in messages for recipient in message["recipients"]]
    return {one["address"]: one for one in recipients if one["state"] not in ("delivered", "failed")}


def await_states(node, expected):
    def states():
        return {address: recipient["state"] for address, recipient in queued(node).items()}

    until(lambda: states() == expected, f"the queue has {expected}", 60)


def stops(node, address):
    return [(stop["kind"], stop.get("by"), stop.get("reason")) for stop in queued(node)[address].get("stops", [])]


def submit_deferred(node, *recipients):
    submit(node, LETTER, to=recipients)
    until(lambda: all(queued(node)[one]["state"] == "retrying" for one in recipients), "the message is deferred", 60)


def queue_stopped_mail(node):
    """One message whose recipients are stopped in different ways."""
    submit_deferred(node, CANCELLED, HELD, FREE, PAUSED, SUPPRESSED)
    succeed(node, "queue", "hold", "--to", HELD, "--reason", "wrong amount", "--yes")
    succeed(node, "queue", "cancel", "--to", CANCELLED, "--yes")
    succeed(node, "queue", "hold", "--to-domain", "paused.example", "--reason", "migration", "--yes")
    succeed(node, "suppressions", "add", SUPPRESSED)


def wipe(node):
    node.kill()
    shutil.rmtree(node.data)
    node.start()


@declare("basic")
def backup():
    """After a restore and a restart, one release --uncertain mails exactly the recipients that nothing else stops"""
    with Stage() as stage:
        gate, path = Gate(stage), f"{stage.directory}/backup"
        node = stage.node([gate.port], delivery={"uncertain": "hold"}).start()
        queue_stopped_mail(node)
        hold = stops(node, HELD)
        equal([(kind, reason) for kind, _, reason in hold], [("hold", "wrong amount")], "the hold")
        succeed(node, "backup", path, "--queue")
        wipe(node)
        gate.is_open = True
        counts = query(node, "restore", path)["counts"]
        equal((counts["held"], counts["heldBefore"], counts["finished"]), (1, 1, 0), "counts")
        node.kill()
        node.start()
        await_states(node, dict.fromkeys((HELD, FREE, PAUSED, SUPPRESSED), "held"))
        kinds = {address: [stop[0] for stop in stops(node, address)] for address in (FREE, PAUSED)}
        equal(kinds, {FREE: ["uncertain"], PAUSED: ["rule", "uncertain"]}, "stops")
        equal((stops(node, HELD), gate.mail), (hold, []), "before the release")

        succeed(node, "queue", "release", "--uncertain", "--yes")
        await_states(node, {HELD: "held", PAUSED: "held"})
        equal((gate.recipients(), stops(node, HELD)), ([FREE], hold), "after the release")
        succeed(node, "queue", "release", "--to-domain", "paused.example", "--yes")
        await_states(node, {HELD: "held"})
        succeed(node, "queue", "release", "--to", HELD, "--yes")
        node.await_empty()
        equal(gate.recipients(), [PAUSED, FREE, HELD], "recipients")


def rejected_mail():
    """Mail whose rejection must not fail over stays held after a restore, although its upstream is then disabled"""
    with Stage() as stage:
        gateway = Upstream(stage, lambda _, step, __: "550 5.7.1 Virus found" if step == "." else None)
        spare, path = Upstream(stage), f"{stage.directory}/backup"
        node = stage.node([gateway.port, spare.port], delivery={"bounces": {"send": False}})
        names = [upstream["name"] for upstream in node.configuration["upstreams"]]
        node.configuration["routes"] = [{"upstreams": names[:1], "fallback": names[1:]}]
        node.write()
        node.start()
        for number in range(60):
            submit(node, LETTER, f"s{number}@example.com", [f"r{number}@example.net"])
        until(lambda: {one["state"] for one in queued(node).values()} == {"retrying"}, "a storm defers the last ones")
        rejected = list(queued(node))
        submit(node, LETTER, to=[FREE], options=["HOLDFOR=3600"])
        succeed(node, "backup", path, "--queue")
        wipe(node)
        succeed(node, "restore", path)
        succeed(node, "upstreams", "disable", names[0])
        succeed(node, "queue", "release", "--uncertain", "--yes")
        await_states(node, dict.fromkeys(rejected, "held") | {FREE: "scheduled"})
        check("Virus found" in stops(node, rejected[0])[0][2], "the hold does not give the reply")
        equal(spare.mail, [], "mail of the fallback")


def unfinished_restore():
    """The opt-outs and rules of a backup are in force before its first message is queued"""
    with Stage() as stage:
        gate, path = Gate(stage), f"{stage.directory}/backup"
        node = stage.node([gate.port]).start()
        submit_deferred(node, FREE, SUPPRESSED)
        submit(node, LETTER, to=[PAUSED], options=["HOLDFOR=3600"])
        succeed(node, "suppressions", "add", SUPPRESSED)
        succeed(node, "queue", "suspend", "--to-domain", "paused.example", "--hold", "--reason", "migration", "--yes")
        succeed(node, "queue", "suspend", "--from", "app@example.com", "--reason", "stolen", "--yes")
        succeed(node, "backup", path, "--queue")
        wipe(node)
        gate.is_open = True
        # The restore ends with an error at its messages, because the node cannot accept mail.
        succeed(node, "drain", "--yes")
        equal(command(node, "restore", path).returncode, 1, "exit status of the first restore")
        equal([entry["address"] for entry in query(node, "suppressions", "export")], [SUPPRESSED], "suppressions")
        check("paused.example" in succeed(node, "queue", "suspend", "--list"), "the rule is not in force")
        succeed(node, "resume")
        equal(query(node, "restore", path)["counts"]["held"], 2, "messages, although a rule rejects their sender")
        check("stolen" in succeed(node, "queue", "suspend", "--list"), "the rejecting rule is not restored")


def exports():
    """An import keeps the holds of both kinds of export, and delivers to the other recipients"""
    with Stage() as stage:
        gate, folder = Gate(stage), Path(stage.directory)
        node = stage.node([gate.port]).start()
        queue_stopped_mail(node)
        hold = stops(node, HELD)
        succeed(node, "queue", "export", str(folder / "queue"), "--all")
        # The journals have no rules, only the holds that these have placed.
        succeed(node, "queue", "retry", "--to", PAUSED, "--yes")
        until(lambda: queued(node)[PAUSED]["state"] == "held", "the rule holds its mail")
        node.stop()
        subprocess.check_output([BATON, "journal", "export", folder / "journal", "--data", node.data])
        gate.is_open = True

        def edited(name, change):
            (file,) = shutil.copytree(folder / "queue", folder / name).glob("*.json")
            message = json.loads(file.read_text())
            change(message)
            file.write_text(json.dumps(message))
            return str(folder / name)

        def import_afresh(directory):
            wipe(node)
            gate.mail.clear()
            succeed(node, "suppressions", "add", SUPPRESSED)
            equal(query(node, "journal", "import", directory)["held"], 1, f"held messages of {directory}")

        for kind in ("queue", "journal"):
            import_afresh(str(folder / kind))
            await_states(node, {HELD: "held", PAUSED: "held"})
            equal((gate.recipients(), stops(node, HELD)), ([FREE], hold), f"after the {kind} export")
            succeed(node, "queue", "release", "--to", "@paused.example", "--yes")
            await_states(node, {HELD: "held"})
            equal(gate.recipients(), [PAUSED, FREE], "recipients after the domain's release")

        import_afresh(edited("uncertain", lambda message: message.update(uncertain=True)))
        await_states(node, dict.fromkeys((HELD, FREE, PAUSED, SUPPRESSED), "held"))
        succeed(node, "queue", "release", "--uncertain", "--yes")
        await_states(node, {HELD: "held", PAUSED: "held"})
        equal(gate.recipients(), [FREE], "recipients of the uncertain message")

        wipe(node)
        valid = {"cause": "message", "by": "me", "reason": "r"}
        for number, (holds, text) in enumerate((
            ([], "holdSet"),
            ([valid] * 33, "at most 32"),
            ([valid | {"cause": "cancelled"}], "cause"),
            ([valid | {"cause": ""}], "cause"),
            ([valid | {"cause": "x" * 256}], "255 bytes"),
            ([valid | {"by": "x" * 5000}], "4096 bytes"),
            ([valid | {"reason": "x" * 5000}], "4096 bytes"),
        )):
            directory = edited(f"bad{number}", lambda file, one=holds: file["stored"].update(holdSets=[one, one]))
            done = command(node, "journal", "import", directory)
            equal((done.returncode, text in done.stderr, queued(node)), (1, True, {}), f"the import ({done.stderr})")


@declare("full", needs="released")
def released_files():
    """What a backup or an export of the latest release held stays held, and its other mail is delivered"""
    with Stage() as stage:
        program, gate, folder = released_program(stage), Gate(stage), Path(stage.directory)
        node = stage.node([gate.port])
        start_released([node], program)
        for recipient in (FREE, HELD):
            submit_deferred(node, recipient)
        for words in (
            ["queue", "hold", "--to", HELD, "--yes"],
            ["backup", folder / "backup", "--queue"],
            ["queue", "export", folder / "export", "--all"],
        ):
            subprocess.check_output([program, *words, "--config", node.path])
        gate.is_open = True
        for steps in (
            [["restore", f"{folder}/backup"], ["queue", "release", "--uncertain", "--yes"]],
            [["journal", "import", f"{folder}/export"]],
        ):
            wipe(node)
            gate.mail.clear()
            for words in steps:
                succeed(node, *words)
            await_states(node, {HELD: "held"})
            equal(gate.recipients(), [FREE], f"recipients after {steps}")
            succeed(node, "queue", "release", "--to", HELD, "--yes")
            node.await_empty()
            equal(gate.recipients(), [FREE, HELD], "recipients after the release")

        # A released node does not know the holds of single recipients, so it must hold them all.
        gate.is_open = False
        submit_deferred(node, FREE, HELD)
        succeed(node, "queue", "hold", "--to", HELD, "--yes")
        succeed(node, "queue", "export", f"{folder}/new", "--all")
        old = stage.node([free_port()], "old")
        start_released([old], program)
        succeed(old, "journal", "import", f"{folder}/new")
        await_states(old, {FREE: "held", HELD: "held"})


def merge_finished(stage, count, **settings):
    """Finishes the mail of a backup in every way, and merges the backup."""
    service, path = Service(stage, count, upstream=Gate(stage), **settings), f"{stage.directory}/backup"
    if count > 1:
        # With one copy of each journal, the node that restores must ask the others.
        for node in service.nodes:
            node.configuration["cluster"]["replicas"] = 1
            node.write()
    node, gate = service.start().node, service.upstream
    submit_deferred(node, FREE, CANCELLED)
    submit_deferred(node, "restorable@example.net")
    submit_deferred(node, "waiting@example.net")
    prepare(service, 3)
    broadcast = start(service)
    until(lambda: [one["state"] for one in queued(node).values()] == ["retrying"] * 7, "the broadcast is deferred", 60)
    service.run("backup", path, "--queue")

    service.run("broadcast", "cancel", broadcast)
    service.run("queue", "cancel", "--to", CANCELLED, "--now", "--yes")
    service.run("queue", "cancel", "--to", "restorable@example.net", "--yes")
    gate.is_open = True
    service.run("queue", "retry", "--to", FREE, "--yes")
    until(lambda: set(queued(node)) <= {"waiting@example.net", "restorable@example.net"}, "the rest is finished", 60)
    if count > 1:
        service.nodes[-1].kill()
        done = command(node, "restore", path, "--merge")
        equal((done.returncode, "did not respond" in done.stderr), (1, True), f"without a node ({done.stderr})")
        service.nodes[-1].start()
        service.run("wait")
    output = service.run("restore", path, "--merge", node=service.nodes[-1])
    check("5 queued recipients skipped as delivered" in output and "queued and held" not in output, output)
    equal((service.json("queue", "list", "--uncertain")["matched"], gate.recipients()), (0, [FREE]), "after the merge")
    counts = service.json("restore", path, "--merge")["counts"]
    equal([counts[key] for key in ("held", "repeated", "finished")], [0, 2, 5], "counts of a second merge")


@declare("basic")
def merge_with_history():
    """A merge leaves out the mail that the history knows as delivered or cancelled"""
    with Stage() as stage:
        merge_finished(stage, 1)


def merge_with_traces():
    """Without a history, a merge finds the finished mail in the journals and traces of the other nodes too"""
    with Stage() as stage:
        merge_finished(stage, 3, history={"retention": "off"})


def merge_lost_mail():
    """A merge queues the recipients that the cluster has not finished, even if others of the message are"""
    with Stage() as stage:
        gate, folder = Gate(stage), stage.directory
        node = stage.node([gate.port]).start()
        submit_deferred(node, FREE, CANCELLED)
        succeed(node, "backup", f"{folder}/queue", "--queue")
        succeed(node, "queue", "cancel", "--to", CANCELLED, "--now", "--yes")
        succeed(node, "backup", f"{folder}/later")
        wipe(node)
        gate.is_open = True
        succeed(node, "restore", f"{folder}/later")
        counts = query(node, "restore", f"{folder}/queue", "--merge")["counts"]
        equal((counts["held"], counts["finished"]), (1, 1), "counts")
        succeed(node, "queue", "release", "--uncertain", "--yes")
        node.await_empty()
        equal(gate.recipients(), [FREE], "recipients")


def merge_keeps_stops():
    """A merge removes and shortens no newer stop, and the longer of two suppressions lasts"""
    with Stage() as stage:
        node, path = stage.node([free_port()]).start(), f"{stage.directory}/backup"
        pause = ("queue", "suspend", "--to-domain", "paused.example", "--hold", "--yes")
        succeed(node, "suppressions", "add", "removed@example.net", "longer@example.net", "--until", "1d")
        succeed(node, "suppressions", "remove", "removed@example.net")
        succeed(node, "suppressions", "add", "permanent@example.net", "ended@example.net")
        succeed(node, *pause, "--until", "1d", "--reason", "older")
        succeed(node, "backup", path)
        wipe(node)
        succeed(node, "suppressions", "add", "removed@example.net", "longer@example.net", "ended@example.net")
        succeed(node, "suppressions", "remove", "ended@example.net")
        succeed(node, "suppressions", "add", "permanent@example.net", "--until", "1d")
        succeed(node, *pause, "--reason", "newer")
        rules = query(node, "queue", "suspend", "--list")
        succeed(node, "restore", path, "--merge")
        entries = {entry["address"]: entry.get("until") for entry in query(node, "suppressions", "export")}
        equal(entries, {f"{name}@example.net": None for name in ("longer", "permanent", "removed")}, "suppressions")
        equal(query(node, "queue", "suspend", "--list"), rules, "rules")


def paused_broadcast():
    """The mail of a paused broadcast stays held after a restore"""
    with Stage() as stage:
        service, path = Service(stage, upstream=Gate(stage)).start(), f"{stage.directory}/backup"
        node, contact = service.node, "c0@d0.example"
        submit_deferred(node, FREE)
        prepare(service, 1)
        broadcast = start(service)
        until(lambda: queued(node).get(contact, {}).get("state") == "retrying", "the broadcast is deferred", 60)
        service.run("broadcast", "pause", broadcast)
        until(lambda: stops(node, contact), "the broadcast is paused", 60)
        service.run("backup", path, "--queue")
        wipe(node)
        service.upstream.is_open = True
        service.run("restore", path)
        service.run("queue", "release", "--uncertain", "--yes")
        await_states(node, {contact: "held"})
        check(broadcast in stops(node, contact)[0][2], f"the reason does not name {broadcast}")
        equal(service.upstream.recipients(), [FREE], "recipients")


if __name__ == "__main__":
    main(
        backup, rejected_mail, unfinished_restore, exports, released_files, merge_with_history, merge_with_traces,
        merge_lost_mail, merge_keeps_stops, paused_broadcast,
    )
