#!/usr/bin/python3
"""No change by `baton setup --start`, `config apply` or `config rollback` stops a working relay."""

import json
import random
import smtplib
import threading

from helpers.tutorial_site import PASSWORD, SERVICES, Site
from support import check, equal, main, until
from tiers import IS_THOROUGH, SEED, declare

HOSTS = ("10.0.0.1", "10.0.0.2", "10.0.0.3")
FILE = "/etc/baton/baton.json5"
PUBLIC = "--public-name mail.example.com --certificate-file fullchain.pem --key-file privkey.pem"
WRONG_PASSWORD = "echo mistyped | baton setup --provider sendgrid --password-file=-"
GROW = f"baton setup --hosts {','.join(HOSTS)} --start"
RECORDS = {"key": "shop", "domain": "example.com", "suppressions": "complained@example.net"}


def relay(site):
    """A node with a key, a DKIM key and a suppression. Its provider checks the password at the login."""
    provider = site.sendgrid

    def answer(session, step, argument):
        if step == "AUTH" and not session.login.endswith(f"\0{PASSWORD}"):
            return "535 5.7.8 wrong password"
        return provider.answer(session, step, argument)

    provider.script = answer
    machine = site.machine().install()
    machine.run(f"baton setup --provider sendgrid --password-file - --add-relay-from {SERVICES} --start && baton wait")
    machine.run("baton key add shop --sender example.com && baton domain add example.com")
    machine.run("baton suppressions add complained@example.net")
    return machine


def join(site, first):
    invitation = first.run("baton setup --print invitation").strip()
    others = [site.machine(host).install() for host in HOSTS[1:]]
    for machine in others:
        machine.run(f"baton setup {invitation} --start")
    first.run("baton wait --for can-lose-one --timeout 2m")
    return [first, *others]


def files(machine):
    found = machine.file("/etc/baton").iterdir()
    return {path.name: path.read_bytes() for path in found if path.suffix not in (".before", ".staged")}


def pid(machine):
    return machine.file("/run/baton.pid").read_text()


def take_port(machine, port):
    machine.run(f"baton sink --listen 0.0.0.0:{port} >/dev/null 2>&1 &")
    until(lambda: machine.execute(f"exec 3<>/dev/tcp/127.0.0.1/{port}")[0] == 0, "the port is taken")


def refused(machine, line, reason):
    before = files(machine)
    status, output = machine.execute(line)
    check(status == 1 and reason in output, f"{line} exits with {status}: {output}")
    equal(files(machine), before, f"the files after {line}")


def check_records(machine):
    for noun, text in RECORDS.items():
        check(text in machine.run(f"baton {noun} list"), f"{machine.address} has lost the {noun} {text}")


def send(address, text):
    with smtplib.SMTP(address, 2525, "client.example.com", 30, (SERVICES, 0)) as client:
        client.sendmail("shop@example.com", "ann@example.net", f"Subject: x\r\n\r\n{text}\r\n")


@declare(needs="root knot")
def refusals():
    """a taken port or a rejected password changes nothing; other changes need no restart, and can be rolled back"""
    with Site() as site:
        machine = relay(site)
        process = pid(machine)
        take_port(machine, 25)
        take_port(machine, 7400)
        refused(machine, "baton setup --port 25 --start", "in use")
        refused(machine, GROW, "cluster.listen")
        for option in "", "--start":
            refused(machine, f"{WRONG_PASSWORD} {option}", "535")
        machine.run(f"baton setup --add-services submission,dashboard {PUBLIC} --start")
        machine.run("curl https://mail.example.com:7480/healthz")
        machine.run("echo '# renewed' >>/etc/baton/tls.pem")
        check("continue? [y/N]" in machine.run("baton setup --services api --start"), "ports closed without a question")
        machine.run("baton config rollback --yes && curl https://mail.example.com:7480/healthz")
        check(b"# renewed" in files(machine)["tls.pem"], "the rollback has undone a renewal")
        machine.run(f"{WRONG_PASSWORD} --force --start")
        machine.run(f"{WRONG_PASSWORD.replace('mistyped', 'another')} --start")
        site.sendgrid.is_down = True
        machine.run("baton setup --provider sendgrid --password-file - --start")
        site.sendgrid.is_down = False
        equal(pid(machine), process, "the node's process")
        check("reload-refused" not in machine.execute("baton status")[1], "a refused draft counts as the saved file")
        send(machine.address, "after the changes")
        site.sendgrid.find(b"after the changes")


@declare(needs="root knot")
def failed_start():
    """the old files return if the node fails to start, and a rollback needs no running node"""
    with Site() as site:
        machine = relay(site)
        take_port(machine, 25)
        machine.run("systemctl stop baton")
        refused(machine, "baton setup --port 25 --start", "runs with the old files again")
        original = files(machine)["baton.json5"]
        machine.run("baton setup --port 26 --start && systemctl stop baton")
        take_port(machine, 26)
        equal(machine.execute("systemctl start baton")[0], 1, "the start on a taken port")
        check("baton: changed" in machine.run("baton config rollback"), "the rollback changes nothing")
        equal(files(machine)["baton.json5"], original, "the file")
        machine.run("systemctl start baton && baton wait")
        invitation = site.machine(HOSTS[1]).install().run(f"{GROW} --provider sendgrid --password-file - >/dev/null; "
                                                          "baton setup --print invitation").split()[-1]
        refused(machine, f"baton setup {invitation} --start", "has suppressions, API keys and domains")
        check_records(machine)
        machine = site.machine(HOSTS[2]).install()
        machine.run("baton setup --provider sendgrid --password-file - --start && baton wait")
        identity = machine.file("/var/lib/baton/node.json").read_text()
        take_port(machine, 7400)
        status, output = machine.execute(f"baton setup {invitation} --start")
        check(status == 1 and "runs with the old files again" in output, f"joining on a taken port: {output}")
        machine.run("baton wait")
        equal(machine.file("/var/lib/baton/node.json").read_text(), identity, "the data directory's identity")


@declare(needs="root knot")
def host_name():
    """a new file gets the name that hostname -f prints"""
    with Site() as site:
        said = site.machine().install().run("hostname short; echo 10.0.0.1 full.example.com short >>/etc/hosts; "
                                            "baton setup --upstream a.example:25 --dry-run </dev/null")
        check('hostname: "full.example.com"' in said, said)


@declare(needs="root knot")
def linked_files():
    """setup checks and stores a change although the files are links to where the node cannot write"""
    with Site() as site:
        machine = relay(site)
        refused(machine, "baton config rollback --yes", "nothing to roll back")
        machine.run("cd /etc/baton; mkdir /opt/conf; mv baton.json5 sendgrid.password /opt/conf; ln -s /opt/conf/* .")
        process = pid(machine)
        status, output = machine.execute(f"{WRONG_PASSWORD} --start")
        check(status == 1 and "535" in output and pid(machine) == process, output)
        machine.run("baton setup --port 26 --start && baton setup --port 27 --start")
        machine.run(f"{WRONG_PASSWORD} --force --start")
        equal(files(machine)["sendgrid.password"], b"mistyped\n", "the password")
        check(b":26" not in machine.file("/opt/conf/baton.json5").read_bytes(), "setup has written through the link")


@declare(needs="root knot")
def growth():
    """a single node keeps its queued mail and its records when two hosts join it, and they outlive it"""
    with Site() as site:
        first = relay(site)
        site.sendgrid.is_down = True
        send(first.address, "queued before")
        refused(first, "baton setup --data /var/lib/empty --start", "may still have mail")
        check("deferred until 3 nodes" in first.run(GROW), "the pause is not announced")
        refused(first, "baton config rollback --yes", "nothing to roll back")
        _, second, third = join(site, first)
        first.run(f"{GROW} --replace --provider sendgrid --password-file -")
        check_records(first)
        first.destroy()
        site.sendgrid.is_down = False
        second.run("baton upstreams reset sendgrid")
        site.sendgrid.find(b"queued before")
        check_records(third)


def delivered(site, text):
    return any(f"{text}\r\n".encode() in mail.content for mail in site.sendgrid.mail)


class SteadyMail(threading.Thread):
    def __init__(self, addresses):
        super().__init__(daemon=True)
        self.addresses, self.accepted, self.refused, self.is_done = addresses, [], 0, threading.Event()
        self.start()

    def run(self):
        while not self.is_done.wait(0.1):
            number = len(self.accepted) + self.refused
            try:
                send(self.addresses[number % len(self.addresses)], f"steady {number}")
                self.accepted.append(f"steady {number}")
            except OSError:
                self.refused += 1


def careless_command(draw, number):
    """A command from the manual, often with a mistake, and the text that the file has if the command succeeds."""
    apply = f"baton config apply draft.json5 --yes --config {FILE}"
    return draw.choice([
        (f"baton setup --port {3000 + number} --start", f":{3000 + number}"),
        ("baton setup --port 25 --start", None),
        (f"baton setup --add-relay-from 10.1.0.{number} --start", f"10.1.0.{number}"),
        (f"baton setup --add-relay-from 10.1.0.{number}/33 --start", None),
        (f"baton setup --add-services submission {PUBLIC} --start", ":587"),
        (f"baton setup --add-services dashboard {PUBLIC} --start", ":7480"),
        (f"baton setup --add-services tracking {PUBLIC.replace('privkey', 'fullchain')} --start", None),
        ("baton setup --add-services api --start", ":8025"),
        ("baton setup --services api --start", ":8025"),
        ("baton setup --add-services dashbord --start", None),
        (f"baton setup --hostname relay{number}.example.org --start", f"relay{number}.example.org"),
        (f"baton setup --force-sender scans{number}@example.com --client 10.0.0.20 --start", f"scans{number}@"),
        (f"{WRONG_PASSWORD} --start", None),
        ("install -m 600 /etc/hosts /run/own; baton setup --provider sendgrid --password-file /run/own --start", None),
        (f"sed 's/\"hold\"/\"hodl\"/' {FILE} >draft.json5; {apply}", None),
        (f"sed 's/::1\"/::1\", \"10.2.0.{number}\"/' {FILE} >draft.json5; {apply} --force", f"10.2.0.{number}"),
        ("baton config rollback --yes", ""),
    ])


def play(site, machines):
    draw = random.Random(SEED)
    for machine in machines:
        take_port(machine, 25)
    # The change that a rollback would undo must not be the one that lets the mail in.
    machines[0].run("baton setup --port 26 --start")
    mail = SteadyMail([machine.address for machine in machines])
    for number in range(1, 100 if IS_THOROUGH else 13):
        machine, *others = draw.sample(machines, len(machines))
        down = others[:1] if draw.random() < 0.25 else []
        line, expected = careless_command(draw, number)
        if is_interrupted := draw.random() < 0.2:
            timeout = f"timeout -s {draw.choice(['INT', 'KILL'])} {draw.uniform(0.01, 0.2):.2f}"
            line = line.replace("baton ", f"{timeout} baton ")
        step = f"seed {SEED}, step {number} on {machine.address}: {line}"
        for other in down:
            other.run("systemctl stop baton")
        before = [files(each) for each in machines]
        status, output = machine.execute(line)
        until(lambda m=machine: "same time" not in m.execute(f"baton config apply {FILE} --dry-run")[1], "it has ended")
        if status == 0 or "fix the cause, then repeat" in output:
            check(expected is not None and expected.encode() in files(machine)["baton.json5"], f"{step}: {output}")
        elif not is_interrupted:
            check(not expected, f"{step} is refused: {output}")
            equal([files(each) for each in machines], before, f"the files after {step}")
        for each in set(machines) - set(down):
            equal(json.loads(each.run("baton reload --json")), {"changed": [], "restart": []}, f"pending after {step}")
        for each in down or [draw.choice(machines)]:
            each.run("systemctl restart baton && baton wait")
        until(lambda m=machine: m.execute("baton wait --timeout 5s")[0] == 0, f"the relay works after {step}")
    mail.is_done.set()
    mail.join()
    check(mail.accepted, "no mail was accepted")
    until(lambda: all(delivered(site, text) for text in mail.accepted), "all accepted mail arrives")
    for machine in machines:
        machine.run("systemctl restart baton && baton wait")
        check_records(machine)


@declare(needs="root knot")
def careless_on_one():
    """after each command of a careless operator, either the change is in force or nothing has changed"""
    with Site() as site:
        play(site, [relay(site)])


@declare(needs="root knot", minutes=20)
def careless_on_three():
    """the same in a cluster that has grown from one node, and of which a host is sometimes down"""
    with Site() as site:
        first = relay(site)
        first.run(GROW)
        play(site, join(site, first))


main(refusals, failed_start, host_name, linked_files, growth, careless_on_one, careless_on_three)
