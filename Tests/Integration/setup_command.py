#!/usr/bin/env python3
"""`baton setup` changes only what was asked, or refuses."""

import base64
import itertools
import json
import os
import re
import smtplib
import ssl
import subprocess
import tempfile
from pathlib import Path
from types import SimpleNamespace

from helpers.service import request
from helpers.setup_files import MEMBER, files, invitation_in, released_setup, setup
from releases import released_program
from support import (
    BATON,
    ROOT,
    Stage,
    Upstream,
    certificate,
    check,
    command,
    equal,
    free_port,
    main,
    preloading,
    submit,
    until,
    write_file,
)
from tiers import declare
from tutorial_support import SYSTEMCTL


@declare("basic")
def member():
    """--upstream on a cluster member changes the upstream and nothing else"""
    with Stage() as stage:
        write_file(stage, "baton.json5", Path(ROOT, "ops/packaging/baton.json5").read_text())
        setup(stage, f"{MEMBER} --relay-from 10.0.0.20 --balancer 10.0.0.9 --zone east --data {stage.directory}/data")
        text, secret = files(stage)
        check('zone: "east"' in text, "the zone is missing")
        setup(stage, "--upstream new.example:465")
        expected = text.replace('old.example:587"]', 'new.example:465"], implicitTls: true')
        equal(files(stage), [expected, secret], "with port 465")
        setup(stage, "--upstream old.example:587")
        equal(files(stage), [text, secret], "with port 587 again")
        for words in (f"{MEMBER} --data spool", "--upstream new.example:465"):
            subprocess.run([BATON, "setup", "--directory", "etc", *words.split()], cwd=stage.directory,
                           stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, check=True)
        here = Path(stage.directory).resolve()
        check(f'"{here}/spool"' in (here / "etc/baton.json5").read_text(), "--data starts at the working directory")


def refusals():
    """edits, the cluster's secret and an upstream's password are never given up silently"""
    with Stage() as stage, Stage() as other:
        setup(stage, f"{MEMBER} --user me --password-file {write_file(stage, 'password', 'secret')}")
        text, secret = files(stage)
        invitation = invitation_in(setup(other, MEMBER))
        for words, status in (
            (invitation, 1), ("--node a.example", 1), ("--relay-from invalid", 1), ("--upstream new.example:587", 2),
            (f"{invitation} --replace --node a.example --relay-from invalid", 1),
        ):
            setup(stage, words, status)
            equal(files(stage), [text, secret], words)
        own_invitation = invitation_in(setup(stage, MEMBER))
        for edited, words, reason in (
            (text.replace("smtp: {", "smtp: { maximumRecipients: 500,"), own_invitation, "smtp.maximumRecipients"),
            (text.replace("user:", "serverName: 'old', user:"), "--upstream new.example:587 --user me", "serverName"),
            ("{", "--port 25", "line 1"), ("{ smtp: 1 }", "--port 25", "smtp: line 1: expected an object"),
        ):
            write_file(stage, "baton.json5", edited)
            check(reason in setup(stage, words, 1), f"{reason} is not named")
            equal(files(stage), [edited, secret], "an edited file")
        setup(stage, f"{invitation} --replace --node b.example")
        equal(files(stage)[1], files(other)[1], "the secret after --replace")
        check("user:" not in files(stage)[0], "--replace keeps the former login")


def providers():
    """--provider writes a valid upstream with the provider's host and limits, which later options preserve"""
    with Stage() as stage:
        secret, token = write_file(stage, "secret", "secret"), write_file(stage, "token", "token")
        password, oauth = f"--user me --password-file {secret}", f"--client-id app --client-secret-file {secret}"
        for words, *expected in (
            (f"ses --region eu-west-1 {password}", "email-smtp.eu-west-1.amazonaws.com:587", '"40MB"'),
            (f"sendgrid --password-file {secret}", "smtp.sendgrid.net:587", 'user: "apikey"'),
            (f"mailgun --region eu {password}", "smtp.eu.mailgun.org:587", '"25MB"'),
            (f"mailgun --region us {password}", "smtp.mailgun.org:587"),
            (f"postmark {password}", "smtp.postmarkapp.com:587", '"10MB"', "X-PM-KeepID", "X-PM-Message-Stream"),
            (f"microsoft365 --user me@example.com --tenant example.com {oauth}", "smtp.office365.com:587",
             "30 messages/m", "/24h", "microsoftonline.com/example.com/oauth2/v2.0/token", "office365.com/.default"),
            (f"google {password}", "smtp.gmail.com:587", "passwordFile", "2000 messages/24h"),
            (f"google {oauth} --refresh-token-file {token}", "oauth2.googleapis.com/token", f'TokenFile: "{token}"'),
        ):
            setup(stage, f"--provider {words}")
            text = Path(stage.directory, "baton.json5").read_text()
            equal([part for part in [*expected, 'tls: "verify"'] if part not in text], [], f"missing for {words}")
            changed = setup(stage, "--relay-from 10.0.0.20 --dry-run")
            check(text.partition("upstreams")[2] in changed, f"the upstream of {words} has changed")
        for words in (
            "--provider ses", f"--provider ses --region x/y {password}", f"--provider mailgun {password}",
            "--provider other", "--provider postmark", "--provider sendgrid", "--region eu", oauth,
            f"--provider postmark --region eu {password}", f"--provider microsoft365 --user me {oauth}",
            f"--provider sendgrid {oauth}", "--provider google --upstream a.example:25", "--upstream a.example:25",
        ):
            setup(stage, words, 2)
            equal(Path(stage.directory, "baton.json5").read_text(), text, f"the file after {words}")
        said = setup(stage, f"--provider sendgrid --user ann --password-file {secret}", 2)
        check("always apikey" in said, f"another user name for SendGrid: {said}")
        setup(stage, f"--upstream a.example:587 {password}")
        check("google" not in Path(stage.directory, "baton.json5").read_text(), "another upstream keeps Google's login")
        resend = f"--provider resend --password-file {secret}"
        said = subprocess.check_output([BATON, "setup", "--directory", stage.directory, *resend.split()],
                                       stderr=subprocess.STDOUT, input="", text=True)
        check("--upstream smtp.resend.com:2587" in said, f"the other port is not named: {said}")
        for words in ("--upstream smtp.resend.com:2587", resend):
            setup(stage, words)
            text = Path(stage.directory, "baton.json5").read_text()
            check(all(part in text for part in (":2587", 'user: "resend"', "maximumRecipients: 50")), text)


def hosted_relays():
    """setup knows the entrances for servers and Mail Manager, and config check warns of settings that harm mail"""
    with Stage() as stage:
        path, secret = Path(stage.directory, "baton.json5"), write_file(stage, "secret", "secret")
        pem, key = certificate(stage)
        for words, present, absent in (
            ("example-com.mail.protection.outlook.com:25", ['tls: "verify"', "nullSender: false"], []),
            (f"example-com.a-v1.mx.microsoft:25 --client-cert-file {pem} --client-key-file {key}",
             ['tls: "verify"', ".client.key"], ["nullSender"]),
            ("smtp-relay.gmail.com:587", ['tls: "verify"', "maximumRecipients: 100"], []),
            ("mx.microsoft.example.com:25", [], ['tls: "verify"', "nullSender"]),
        ):
            setup(stage, f"--upstream {words} --replace")
            settings = re.sub(r"//.*", "", path.read_text())
            equal([part for part in present + absent if part in settings], present, f"the settings for {words}")
        said = setup(stage, f"--provider ses --region eu-west-1 --user inp-abc --password-file {secret}", 2)
        check("IAM SMTP credentials" in said, said)

        def warnings():
            done = subprocess.run([BATON, "config", "check", path], capture_output=True, text=True, check=True)
            return re.findall("several copies|Mail Manager replies|generic name", done.stdout + done.stderr)

        for words, expected in (
            ("--upstream smtp-relay.gmail.com:587 --hostname relay.lan", ["generic name"]),
            ("--upstream smtp-relay.gmail.com:587 --hostname relay.example.com", []),
            ("--upstream a.b.mail-manager-smtp.amazonaws.com:587", ["Mail Manager replies"]),
            (f"--provider resend --password-file {secret}", []),
        ):
            setup(stage, f"{words} --replace")
            equal(warnings(), expected, words)
        path.write_text(path.read_text().replace("maximumRecipients: 50", "maximumRecipients: 1"))
        equal(warnings(), ["several copies"], "the file of 0.4.0")
        setup(stage, f"--provider resend --password-file {secret}")
        equal(warnings(), [], "the renewed preset")


def former_presets():
    """the provider's settings of an earlier version are renewed, unless they were edited"""
    with Stage() as stage:
        login = f"--user me --password-file {write_file(stage, 'secret', 'secret')}"
        for provider, former in {
            "postmark": 'maximumMessageSize: "10MB", maximumRecipients: 50',
            "microsoft365": 'maximumConnections: 3, rate: ["30 messages/m", "10000/d"], nullSender: false',
            "google": 'maximumRecipients: 100, rate: ["2000 messages/d", "10000/d"]',
        }.items():
            setup(stage, f"--provider {provider} {login} --replace")
            present = Path(stage.directory, "baton.json5").read_text()
            for settings, is_renewed in (former, True), (re.sub(r"\d+", "7", former, count=1), False):
                write_file(stage, "baton.json5", re.sub(r"(?s)maximum.*(?=,\s+user:)", settings, present))
                said = setup(stage, f"--provider {provider} {login}")
                equal("/24h" in said or "X-PM-KeepID" in said, is_renewed, f"renewal of {settings}")


def invitations():
    """an invitation carries the provider, and one from an earlier version still works"""
    with Stage() as stage, Stage() as other:
        secret = write_file(stage, "secret", "secret")
        said = setup(stage, f"--hosts a.test,b.example --node a.test --provider sendgrid --password-file {secret}")
        invitation = invitation_in(said)
        check('"30MB"' in setup(other, f"{invitation} --node b.example --dry-run"), "the limits are missing")
        plan = json.loads(base64.b64decode(invitation))
        del plan["provider"]
        setup(other, f"{base64.b64encode(json.dumps(plan).encode()).decode()} --node b.example")


def deployment():
    """upstreams and services are added and removed one by one, and a refused change leaves every file as it was"""
    with Stage() as stage, Stage() as other:
        pem, key = certificate(other)
        setup(stage, f"{MEMBER} --balancer 10.0.0.8,10.0.0.9")
        check("--public-name" in setup(stage, "--services tracking", 2), "a service without a certificate")
        setup(stage, f"--public-name mail.example.com --certificate-file {pem} --key-file {key}")
        plain = files(stage)
        login = "--user me --password-file -"
        for region, role in (("eu", "main"), ("us", "fallback")):
            said = setup(stage, f"--provider mailgun --region {region} --role {role} {login} --feedback-file - "
                         "--services submission,api,tracking,dashboard", typed=f"password {region}\nkey\n")
        check('upstreams: ["first", "mailgun"], fallback: ["mailgun-2"]' in files(stage)[0], "the route is missing")
        check("https://mail.example.com:7443/feedback/mailgun-2" in said, f"the URL is missing: {said}")
        check("7400" not in said and "dashboard:" not in said, f"ports or URLs are repeated: {said}")
        ports = set(re.findall(r"(?m)^ +(\d+) ", setup(stage, "--print ports")))
        equal(ports, {"2525", "587", "8025", "443", "7443", "7480", "7481", "7400"}, "ports")

        def contents():
            return {path.name: path.read_text() for path in Path(stage.directory).iterdir() if path.suffix != ".before"}

        before = contents()
        equal(before["mailgun.password"] + before["mailgun-2.password"], "password eu\npassword us\n", "passwords")
        for words, status in (
            ("--upstream new.example:25", 2), (login, 2), ("--role none", 2), ("--provider postmark --role none", 2),
            ("--upstream old.example:587 --role spare", 2), ("--services imap", 2), ("--public-name a/b", 2),
            ("--provider mailgun --region eu --feedback-topic x", 2), ("--provider ses --provider sendgrid", 2),
            ("--print all", 2), ("--print urls --services api", 2), (f"--key-file {pem}", 1),
            ("--provider sendgrid --role main --password-file - --feedback-file -", 1),
            (f"--provider mailgun --region eu {login} --relay-from invalid", 1),
        ):
            setup(stage, words, status, typed="another password\nnot a key\n")
            equal(contents(), before, f"the files after {words}")
        setup(stage, "--provider mailgun --region eu --role none --services=")
        check("only fallbacks" in setup(stage, "--upstream old.example:587 --role none", 2), "no main upstream")
        setup(stage, "--provider mailgun --region us --role none")
        equal(files(stage), plain, "the files without the additions")


def listeners(stage):
    text = Path(stage.directory, "baton.json5").read_text()
    return sorted(re.findall(r'(?:address|listen): "([^"]+)"', text))


def ipv6_listeners():
    """each address family is opened only for hosts of that family, and closed with the last of them"""
    with Stage() as stage, Stage() as other:
        pem, key = certificate(other)
        services = f"--public-name localhost --certificate-file {pem} --key-file {key} --services submission,api"
        for words, expected in (
            ("--upstream a.example:25 --relay-from ::1,::ffff:10.0.0.20", "0.0.0.0:2525"),
            ("--relay-from=", "127.0.0.1:2525"),
            ("--add-relay-from fd00::/64 --port 25", "127.0.0.1:25 127.0.0.1:2525 [::]:25 [::]:2525"),
            ("--add-relay-from 10.0.0.20 --remove-port 25", "0.0.0.0:2525 [::]:2525"),
            ("--relay-from fd00::20", "127.0.0.1:2525 [::]:2525"),
            (f"--relay-from 10.0.0.20 {services}", "0.0.0.0:2525 0.0.0.0:587 0.0.0.0:8025"),
            ("--add-relay-from fd00::20", "0.0.0.0:2525 0.0.0.0:587 0.0.0.0:8025 [::]:2525"),
            ("--balancer fd00::9", "0.0.0.0:2525 0.0.0.0:587 [::]:2525 [::]:587 [::]:7481 [::]:8025"),
            ("--balancer= --relay-from= --services=", "127.0.0.1:2525"),
        ):
            setup(stage, words)
            equal(listeners(stage), expected.split(), f"the listeners after {words}")
        # As 0.5.0 wrote it, or as the operator may want it.
        setup(stage, "--relay-from 10.0.0.20")
        path = Path(stage.directory, "baton.json5")
        path.write_text(path.read_text().replace('"10.0.0.20"', '"10.0.0.20", "fd00::20"'))
        for network, expected in (("10.0.0.21", ["0.0.0.0:2525"]), ("fd00::20", ["0.0.0.0:2525", "[::]:2525"])):
            setup(stage, f"--add-relay-from {network}")
            equal(listeners(stage), expected, f"the listeners after adding {network}")
        setup(other, f"{MEMBER} --balancer 10.0.0.9 --relay-from 10.0.0.20")
        check("::" not in setup(other, "--print haproxy") + "".join(listeners(other)), "IPv6 without a reason")


def without_ipv6():
    """on a kernel without IPv6, setup writes no listener that would keep the node or HAProxy from starting"""
    with Stage() as stage, preloading(stage, "no_ipv6"):
        check("has no IPv6" in setup(stage, f"{MEMBER} --relay-from fd00::20", 1), "the reason is missing")
        setup(stage, f"{MEMBER} --relay-from fd00::20 --balancer 10.0.0.9")
        check("::" not in setup(stage, "--print haproxy") + "".join(listeners(stage)), "a listener needs IPv6")


@declare(needs="root fixed-ports")
def ipv6_cluster():
    """hosts, the balancer and an application have only IPv6 addresses, and no other client may relay"""
    with Stage() as stage:
        hosts = [f"fd00::{number}" for number in (1, 2, 3)]
        for address in (*hosts, "fd00::9", "fd00::20", "fd00::21"):
            subprocess.run(["ip", "address", "add", address, "dev", "lo", "nodad"], check=True)
        upstream = Upstream(stage)
        # The hosts share one network, so each has its own cluster port, and only the first has the usual ports.
        words = (f"--hosts FD00:0::1,[fd00::2]:7402,[fd00::3]:7403 --upstream 127.0.0.1:{upstream.port} "
                 "--relay-from fd00::20")
        for host, more in (
            ("[fd00::1]", "--balancer fd00::9"), ("[fd00::2]:7402", "--port 2526 --remove-port 2525"),
            ("[fd00::3]:7403", "--port 2527 --remove-port 2525"),
        ):
            home = SimpleNamespace(directory=tempfile.mkdtemp(dir=stage.directory))
            write_file(home, "cluster.secret", "a secret of more than thirty-two characters\n")
            setup(home, f"{words} {more} --node {host} --data {home.directory}/data")
            stage.spawn([BATON, "serve", "--config", f"{home.directory}/baton.json5"], f"{stage.directory}/{host}.log")
            if "--balancer" in more:
                haproxy = setup(home, "--print haproxy")
        equal(haproxy.count("listen smtp-2525"), 1, "sections for the port")
        # HAProxy runs on the same machine, so it needs another port and its own source address.
        haproxy = re.sub(r"(?m)^(  bind .*):2525", r"\1:25", haproxy)
        haproxy = haproxy.replace("default-server", "default-server source [fd00::9]")
        haproxy = re.sub(r"(?m)^(  server \S+ 127.0.0.1:7499)", r"\1 source 127.0.0.1", haproxy)
        haproxy = re.sub(r"(?m)^  server \S+ \[fd00::[23]\]:2525.*\n", "", haproxy)
        stage.spawn(["haproxy", "-db", "-f", write_file(stage, "haproxy.cfg", haproxy)],
                    f"{stage.directory}/haproxy.log")

        def relays(client, host, port):
            try:
                with smtplib.SMTP(host, port, "app.example.com", 30, (client, 0)) as session:
                    return session.sendmail("app@example.com", "ann@example.net", "Subject: hello\r\n\r\n") == {}
            except OSError:
                return False

        for target in (("fd00::9", 25), ("fd00::2", 2526)):
            until(lambda target=target: relays("fd00::20", *target), f"the application relays through {target}", 90)
            check(not relays("fd00::21", *target), f"another client relays through {target}")
        check(not relays("127.0.0.1", "127.0.0.2", 2526), "the port is open on IPv4")
        upstream.find(b"hello")


def copied_file():
    """config check --config checks a copy of setup's file as if it were installed, as Ansible's validate needs"""
    with Stage() as stage, Stage() as other:
        setup(stage, f"{MEMBER} --user me --password-file - --data {stage.directory}/data", typed="secret\n")
        installed = Path(stage.directory, "baton.json5")
        text = installed.read_text()

        def run(content, *options):
            copy = write_file(other, "source", content)
            done = subprocess.run([BATON, "config", "check", copy, *options], capture_output=True, text=True,
                                  check=False)
            return done.returncode, done.stdout + done.stderr

        status, said = run(text)
        check(status == 1 and "--config" in said, f"without the option: {said}")
        equal(run(text, "--config", installed)[0], 0, "the exit status for a copy")
        equal(run(text.replace(".password", ".missing"), "--config", installed)[0], 1, "with a missing file")
        installed.unlink()
        equal(run(text, "--config", installed)[0], 0, "the exit status before the first installation")


def renewal():
    """a certificate can be renewed in an edited configuration; a wrong name and a replaced network cause warnings"""
    with Stage() as stage, Stage() as first, Stage() as second:
        (pem, key), (new_pem, new_key) = certificate(first), certificate(second)
        setup(stage, f"{MEMBER} --relay-from 10.0.0.20")
        words = f"--relay-from 10.0.0.21 --public-name other.example --certificate-file {pem} --key-file {key}"
        said = subprocess.run([BATON, "setup", "--directory", stage.directory, *words.split()],
                              capture_output=True, text=True, check=True).stderr
        check("10.0.0.20 may no longer relay" in said and "and not for other.example" in said, said)
        edited = files(stage)[0] + "// edited\n"
        Path(stage.directory, "baton.json5").write_text(edited)
        setup(stage, f"--certificate-file {new_pem} --key-file {key}", 1)
        setup(stage, f"--certificate-file {new_pem} --key-file {new_key}")
        equal(Path(stage.directory, "tls.pem").read_text(), Path(new_pem).read_text(), "the certificate")
        equal(files(stage)[0], edited, "the configuration")


def joining():
    """a host with the cluster's secret gets a running node's settings and files, and delivers mail"""
    with Stage() as stage, Stage() as new, Stage() as outside:
        upstream = Upstream(stage, offers=("AUTH PLAIN",), script=lambda session, step, _: (
            "530 5.7.0 log in" if step == "MAIL" and session.login != "\0me\0a password" else None))
        cluster = stage.cluster([upstream.port], admin={"tokenFile": write_file(outside, "token", "t" * 32)})
        Path(stage.directory, "secrets").mkdir()
        write_file(stage, "secrets/password", "a password")
        rules = "# Larger than a connection's buffers.\n" * 25_000
        write_file(stage, "rules", rules)
        a, b, c = cluster.nodes
        for node in (b, c):
            node.configuration["upstreams"][0] |= {
                "user": "me", "passwordFile": "secrets/password", "authenticationWithoutTls": True}
            node.configuration["delivery"] = {"replyRules": "rules"}
            node.write()
        Path(stage.directory, "baton.json5").symlink_to(b.path)
        invitation = setup(stage, "--print invitation")
        own = f"--node {a.configuration['cluster']['listen']} --data {a.data}"
        check("Start the first host" in setup(new, f"{invitation} {own}", 1), "no remedy while no node runs")
        b.launch()
        c.launch()
        until(lambda: b.status() and c.status(), "the nodes run")
        outdated = json.loads(base64.b64decode(invitation)) | {"secret": "a secret that was replaced"}
        said = setup(new, f"{base64.b64encode(json.dumps(outdated).encode()).decode()} {own}", 1)
        check("does not accept" in said, f"with another secret: {said}")
        setup(new, f"{invitation} {own} --relay-from 10.0.0.20", 2)
        equal(list(Path(new.directory).iterdir()), [], "files after the refusals")

        setup(new, f"{invitation} {own}")
        modes = {path.name: path.stat().st_mode & 0o777 for path in Path(new.directory).rglob("*") if path.is_file()}
        equal(modes, dict.fromkeys(["baton.json5", "cluster.secret", "password", "rules"], 0o600), "the files")
        check(Path(new.directory, "rules").read_text() == rules, "the large file differs")
        # These nodes share one machine.
        text = files(new)[0].replace(f":{b.port}", f":{a.port}").replace("0.0.0.0", "127.0.0.1")
        a.path = write_file(new, "baton.json5", text)
        submit(a.start(), b"Subject: joined\r\n\r\nx\r\n")
        upstream.find(b"joined")
        equal(command(b, "audit", "--json").stdout.count('"invitation"'), 1, "copies in the audit log")
        check("baton config apply" in setup(new, "--bounce-from b@example.com"), "a shared change")
        check("on the others too" in setup(new, "--services dashboard"), "a local change")
        a.kill()


HAND_WRITTEN = """// Ours, says André
{
	node: { name: 'mine', dataDirectory: '/nonexistent' },
	smtp: { hostname: 'old.example', /* ticket 7 */ maximumRecipients: 500,
		listeners: [{ address: '10.0.0.1:2525', malformed: 'reject' }],
		relayFrom: [
			'10.0.0.20' // the printer
		] },
	upstreams: [
		{ name: 'a', address: 'a.example:25', user: 'me', passwordFile: 'relay.password', weight: 3 }, // cheap
		{ name: 'b', address: ['b.example:25', 'b2.example:25'] },
	],
	routes: [{ senderDomain: 'b.example', upstreams: 'b' }, { upstreams: 'a', fallback: [['b']] }],
	rewrite: [{ remove: 'X-Mailer' }],
	api: { listen: '127.0.0.1:9000' }
}
"""


def changes(said):
    return re.findall(r"(?m)^    ([-+] .*)", said)


def hand_edits():
    """each option changes only its own settings in a hand-written file, and undoing them restores every byte"""
    for original in HAND_WRITTEN.encode("latin-1"), HAND_WRITTEN.replace("\n", "\r\n").encode("utf-8-sig"):
        with Stage() as stage:
            file, password = Path(stage.directory, "baton.json5"), write_file(stage, "relay.password", "for a")
            file.write_bytes(original)
            check("is unchanged" in setup(stage, "--hostname old.example --upstream b2.example:25"), "a change")
            said = setup(stage, "--port 25 --relay-from 10.0.0.20,10.0.0.21 --services dashboard "
                         "--force-sender @x.example --upstream c.example:587 --role fallback --user c "
                         "--password-file -", typed="for c\n")
            expected = {
                '+ smtp.listeners[1].address: "10.0.0.1:25"', '+ smtp.listeners[1].malformed: "reject"',
                '+ smtp.relayFrom: ["10.0.0.20", "10.0.0.21"]', '+ routes[1].fallback[1]: ["relay"]',
                '+ admin.listen: "127.0.0.1:7480"', "+ rewrite[0].continue: true",
            }
            equal(expected - set(changes(said)), set(), f"changes that are missing in {said}")
            check("api stays on" in said and "X-Mailer" not in said, said)
            equal(re.findall(r"warning: (routes\S+) selects mail by sender", said), ["routes[0]"], "affected routes")
            equal(Path(password).read_text(), "for a", "the other upstream's password")
            check("routes[0]" in setup(stage, "--upstream b.example:25 --role none", 1), "a route loses its upstream")
            setup(stage, "--remove-port 25 --relay-from 10.0.0.20 --services= --force-sender= "
                  "--upstream c.example:587 --role none")
            equal(file.read_bytes(), original, "the file")


def forced_senders():
    """the narrowest client's rule comes last in any order, and setup explains what a forced sender changes"""
    rules = ["all@x.example", "net@x.example --client 10.0.0.0/24", "one@x.example --client 10.0.0.20"]
    for order in itertools.permutations(rules):
        with Stage() as stage:
            for rule in order:
                said = setup(stage, f"--upstream a.example:25 --relay-from 10.0.0.20 --force-sender {rule}")
                check("somebody reads" in said and not re.search("warning|not in smtp.relayFrom|- rewrite", said), said)
            text = Path(stage.directory, "baton.json5").read_text()
            equal(re.findall(r'envelopeSender: "(\w+)', text), ["all", "net", "one"], f"the rules after {order}")
    with Stage() as stage:
        setup(stage, "--upstream a.example:25 --force-sender all@x.example")
        for words, expected in (
            ("one@x.example --client 10.0.0.20,10.0.1.0/24", "10.0.0.20 is not in smtp.relayFrom"),
            ("", "bounces are still sent from all@x.example"),
            ("", "--client 10.0.0.20"),
            (" --client 10.0.0.20/32", '- rewrite[1].client: ["10.0.0.20"]'),
        ):
            said = setup(stage, f"--force-sender={words}")
            check(expected in said, said)


def ports():
    """setup says when a port will not do what the operator probably expects"""
    with Stage() as stage:
        setup(stage, "--upstream 10.0.0.1:25 --port 25")
        file = Path(stage.directory, "baton.json5")
        file.write_text(file.read_text().replace("127.0.0.1:2525", "10.0.0.1:2525"))
        check("port 25 stays on loopback" in setup(stage, "--port 25 --relay-from 10.0.0.20"), "no note")
        check("note:" not in setup(stage, "--port 26"), "a note for an ordinary port")
        equal(setup(stage, "--port 465,587").count("--add-services submission"), 2, "notes for submission ports")
        check("same host" in setup(stage, "--upstream 10.0.0.1:26 --role fallback", 2), "no reason")


def any_order():
    """the adding options keep what is there, in any order, and only a port that other hosts reach offers STARTTLS"""
    with Stage() as source:
        pem, key = certificate(source)
        public = f"--public-name localhost --certificate-file {pem} --key-file {key} --add-services submission"
        for order in itertools.permutations([public, "--add-services api", "--add-relay-from 10.0.0.20"]):
            with Stage() as stage:
                setup(stage, "--upstream a.example:25 --hostname relay.example.com")
                is_open = has_certificate = False
                for words in *order, "--add-relay-from 10.0.0.21,10.0.0.20":
                    check("replaces the list" not in setup(stage, words), f"{words} removes something")
                    is_open, has_certificate = is_open or "relay-from" in words, has_certificate or words == public
                    text = Path(stage.directory, "baton.json5").read_text()
                    equal('tls: "optional"' in text, is_open and has_certificate, f"STARTTLS in {text}")
                for part in ":587", ":8025", '"::1", "10.0.0.20", "10.0.0.21"]':
                    check(part in text, f"{part} is missing after {order}: {text}")


def replaced_values():
    """the last --services wins, and only a --data that leaves a node's data behind gets a warning"""
    with Stage() as stage:
        old, moved = Path(stage.directory, "old"), Path(stage.directory, "moved")
        said = setup(stage, f"--upstream a.example:25 --data {old} --services api --services dashboard")
        check(":7480" in said and ":8025" not in said, said)
        for directory in old, moved:
            directory.mkdir()
            (directory / "node.json").write_text('{"node": "baton"}')
        check("start empty" not in setup(stage, f"--data {moved}"), "a warning although the data was moved")
        check(f"history from {moved}" in setup(stage, f"--data {stage.directory}/empty"), "no warning")


def many_rules():
    """setup names the one change in a file with thousands of rules"""
    with Stage() as stage:
        setup(stage, "--upstream a.example:25 --hostname old.example")
        file = Path(stage.directory, "baton.json5")
        rules = [{"sender": [f"user{n}@host.example"], "envelopeSender": f"{n}@example.com"} for n in range(4000)]
        file.write_text(file.read_text().replace("  smtp: {", f"  rewrite: {json.dumps(rules)},\n  smtp: {{"))
        said = setup(stage, "--force-sender all@example.com --bounce-from all@example.com")
        equal({change.split(".")[0] for change in changes(said)}, {"+ rewrite[0]", "+ delivery"}, "the changes")


def check_released_setup(stage, other, written):
    """Returns today's invitation to the same cluster."""
    text, secret = written["text"].replace("DIRECTORY", stage.directory), written["secret"]
    write_file(stage, "cluster.secret", secret)
    for start in text, text.replace("smtp: {", "smtp: { maximumRecipients: 500, // ours"):
        write_file(stage, "baton.json5", start)
        setup(stage, "--upstream new.example:587")
        equal(files(stage), [start.replace("old.example", "new.example"), secret], "the changed files")
    setup(other, f"{written['invitation']} --node a.example")
    return invitation_in(setup(other, "--hosts a.example,b.example,c.example"))


@declare(needs="released")
def released_files():
    """the files and invitations of released versions keep working, and the latest one accepts today's invitation"""
    for written in json.loads(Path(ROOT, "Tests/Released/setup.json").read_text()).values():
        with Stage() as stage, Stage() as other:
            check_released_setup(stage, other, written)
    with Stage() as stage, Stage() as other:
        program = released_program(stage)
        written = released_setup(stage, program)
        before = files(stage)
        invitation = check_released_setup(stage, other, written)
        Path(stage.directory, "baton.json5").unlink()
        setup(stage, f"{invitation} --node b.example --data {stage.directory}/d", program=program)
        equal(files(stage), before, "what the latest release makes of the invitation")


@declare(needs="fixed-ports")
def one_machine():
    """a host name, port, CA file, forced senders, dashboard and API work without an edit, a certificate or a warning"""
    with Stage() as stage, Stage() as other:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        pem, key = certificate(other)
        context.load_cert_chain(pem, key)
        upstream, node = Upstream(stage, tls=context), stage.node([])
        node.path = f"{stage.directory}/baton.json5"
        words = f"--upstream 127.0.0.1:{upstream.port} --ca-file {pem} --data {node.data}"
        check("--server-name" in setup(stage, words, 2), "a certificate cannot be verified without a name")
        said = setup(stage, f"{words} --server-name localhost --hostname relay.example.com --port {node.port} "
                     "--remove-port 2525 --force-sender all@example.com --services dashboard,api")
        check("warning" not in said and "dashboard: http://127.0.0.1:7480" in said and "baton serve" in said, said)
        node.start()
        equal([request(7480, "GET", "/").status, request(8025, "POST", "/api/v1/messages").status], [200, 401], "HTTP")
        for client, sender in ("10.0.0.20", "all@example.com"), ("127.0.0.1", "scans@example.com"):
            check("baton reload" in setup(stage, f"--force-sender scans@example.com --client {client}"), "no next step")
            equal(command(node, "reload").returncode, 0, "the reload")
            submit(node, f"From: Printer <p@printer.lan>\r\nSubject: for {client}\r\n\r\nx\r\n".encode())
            mail = upstream.find(f"Subject: for {client}".encode())
            equal(mail.sender, sender, "the envelope sender")
            check(f"Printer <{sender}>".encode() in mail.content, "From is not rewritten")
            check(b"by relay.example.com" in mail.content, "the host name is not in Received")
        found = until(lambda: json.loads(command(node, "find", "scans@", "--json").stdout)["mail"], "history")
        header, event = command(node, "trace", found[0]["id"]).stdout.split("\n\n")[1].splitlines()[:2]
        equal(header.index("WHAT"), event.index("accepted"), "the last column of the trace")
        check("new sender" in command(node, "find", "p@printer.lan").stderr, "an empty result has no advice")
        for noun in "users", "domains", "lists":
            equal(command(node, noun).stdout, command(node, noun, "list").stdout, f"baton {noun}")
        check("all mail waits" in command(node, "upstreams", "disable", "first").stderr, "no warning")
        said = setup(stage, f"--upstream 127.0.0.1:{free_port()} --role fallback")
        check('+ routes[0].fallback: ["relay"]' in said, said)
        equal(command(node, "reload").returncode, 0, "the reload")
        equal(command(node, "upstreams", "disable", "first").stderr, "", "the warning while a fallback remains")
        public = f"--public-name localhost --certificate-file {pem} --key-file {key}"
        said = setup(stage, public)
        check("0.0.0.0" not in said and "smtp.hostname" not in said, f"a certificate changes too much: {said}")
        check('+ admin.listen: "0.0.0.0:7480"' in setup(stage, f"{public} --services dashboard"), "still on loopback")
        setup(stage, "--hostname localhost.localdomain")
        check('+ smtp.hostname: "m.example"' in setup(stage, "--public-name m.example"), "the public name is not used")


PACKAGED_MACHINE = f"""
for directory in /run /var/lib /var/spool; do mount -t tmpfs none $directory; done
mkdir /run/upper /run/work /var/lib/baton
mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work /etc
rm -rf /etc/baton /etc/baton-sendmail.conf /etc/resolv.conf
echo nameserver 127.0.0.1 >/etc/resolv.conf
install -D '{ROOT}/ops/packaging/baton.json5' /etc/baton/baton.json5
trap 'systemctl stop baton' EXIT
systemctl start baton
"""


def on_packaged_machine(stage, script):
    """Runs the script beside the node that the package has started, and returns its output."""
    write_file(stage, "systemctl", SYSTEMCTL, 0o755)
    Path(stage.directory, "baton").symlink_to(Path(BATON).resolve())
    done = subprocess.run(["unshare", "--mount", "sh", "-ec", PACKAGED_MACHINE + script], input="", text=True,
                          env=os.environ | {"PATH": f"{stage.directory}:{os.environ['PATH']}"},
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    equal(done.returncode, 0, f"the exit status after {done.stdout}")
    return done.stdout


@declare(needs="root fixed-ports")
def calm_start():
    """the package's node becomes the first of a cluster, and setup prints nothing alarming"""
    with Stage() as stage:
        said = on_packaged_machine(stage, f"""
            baton setup --hosts 127.0.0.1,127.0.0.2,127.0.0.3 --upstream 127.0.0.1:{Upstream(stage).port} --port 25
            baton setup --relay-from 10.0.0.20 --start""")
        check("had no mail" in said and "started the node" in said, said)
        equal(re.findall(r"warning:|degraded|mv /|WARN +\S+ +name", said), [], f"alarming words in {said}")


def invite(stage):
    """Returns the options that found a cluster of three, and the invitation of its second host."""
    cluster = f"--hosts 127.0.0.1,127.0.0.2,127.0.0.3 --upstream 127.0.0.1:{Upstream(stage).port}"
    with Stage() as other:
        return cluster, invitation_in(setup(other, f"{cluster} --node 127.0.0.2"))


@declare(needs="root fixed-ports")
def stopped_package():
    """the package's node need not run to give way to a member, if it has never held anything"""
    with Stage() as stage:
        _, invitation = invite(stage)
        said = on_packaged_machine(stage, f"""
            until baton status >/dev/null 2>&1 || [ $? != 3 ]; do sleep 0.1; done
            systemctl stop baton
            baton setup {invitation} --node 127.0.0.1 --start
            ls /var/lib/baton""")
        check("started the node" in said and "unused-" in said, said)


@declare(needs="root fixed-ports")
def packaged_data():
    """the package's node keeps its opt-outs and keys when it founds a cluster, and setup never leaves them behind"""
    with Stage() as stage:
        cluster, invitation = invite(stage)
        said = on_packaged_machine(stage, f"""
            until baton key add shop --sender example.com >/dev/null; do sleep 0.1; done
            baton suppressions add objected@example.net
            for words in '{invitation}' '{invitation} --start' '{cluster} --data /var/lib/other --start'; do
                if baton setup $words --node 127.0.0.1; then exit 1; fi
                cmp '{ROOT}/ops/packaging/baton.json5' /etc/baton/baton.json5
            done
            baton setup {cluster} --node 127.0.0.1 --start
            echo stored:; baton key list; baton suppressions list""")
        before, _, stored = said.rpartition("stored:")
        equal([before.count(text) for text in ("has suppressions and API keys", "restore FILE --merge")], [3, 3], said)
        check("keeps its name and data" in before and "shop" in stored and "objected@example.net" in stored, said)


if __name__ == "__main__":
    main(member, refusals, providers, hosted_relays, former_presets, invitations, deployment, renewal, joining,
         hand_edits, released_files, forced_senders, ports, any_order, replaced_values, many_rules, one_machine,
         calm_start, packaged_data, stopped_package, ipv6_listeners, without_ipv6, ipv6_cluster, copied_file)
