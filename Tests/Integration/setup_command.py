#!/usr/bin/env python3
"""`baton setup` changes only what was asked, or refuses."""

import base64
import json
import re
import subprocess
from pathlib import Path

from support import BATON, ROOT, Stage, Upstream, certificate, check, command, equal, main, submit, until, write_file
from tiers import declare

MEMBER = "--hosts a.example,b.example,c.example --node b.example --upstream old.example:587"


def setup(stage, words, status=0, typed=""):
    done = subprocess.run([BATON, "setup", "--directory", stage.directory, *words.split()], input=typed,
                          capture_output=True, text=True, check=False)
    equal(done.returncode, status, f"setup {words} ({done.stderr})")
    return done.stderr if status else done.stdout


def files(stage):
    return [Path(stage.directory, name).read_text() for name in ("baton.json5", "cluster.secret")]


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
        invitation = re.search(r"baton setup (\S+)", setup(other, MEMBER))[1]
        for words, status in (
            (invitation, 1), ("--node a.example", 1), ("--relay-from invalid", 1), ("--upstream new.example:587", 2),
            (f"{invitation} --replace --node a.example --relay-from invalid", 1),
        ):
            setup(stage, words, status)
            equal(files(stage), [text, secret], words)
        for edited in (text.replace("smtp: {", "smtp: { maximumRecipients: 500,"), text + "// a note\n", "{"):
            write_file(stage, "baton.json5", edited)
            setup(stage, "--upstream old.example:465", 1)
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
            equal(changed.partition("upstreams")[2], text.partition("upstreams")[2], f"the upstream of {words}")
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
            check(all(part in text for part in (":2587", 'user: "resend"', "maximumRecipients: 1")), text)


def former_presets():
    """a file with the provider's settings of an earlier version counts as unedited, and gets the present ones"""
    with Stage() as stage:
        login = f"--user me --password-file {write_file(stage, 'secret', 'secret')}"
        for provider, former in {
            "postmark": 'maximumMessageSize: "10MB", maximumRecipients: 50',
            "microsoft365": 'maximumConnections: 3, rate: ["30 messages/m", "10000/d"], nullSender: false',
            "google": 'maximumRecipients: 100, rate: ["2000 messages/d", "10000/d"]',
        }.items():
            setup(stage, f"--provider {provider} {login}")
            file = Path(stage.directory, "baton.json5")
            present = file.read_text()
            file.write_text(re.sub(r"(?s)    maximum.*(?=,\n    user:)", f"    {former}", present))
            check(file.read_text() != present, f"the settings of {provider} are unchanged")
            setup(stage, f"--provider {provider} {login}")
            equal(file.read_text(), present, f"the file for {provider}")


def invitations():
    """an invitation carries the provider, and one from an earlier version still works"""
    with Stage() as stage, Stage() as other:
        secret = write_file(stage, "secret", "secret")
        said = setup(stage, f"--hosts a.test,b.example --node a.test --provider sendgrid --password-file {secret}")
        invitation = re.search(r"baton setup (\S+)", said)[1]
        check('"30MB"' in setup(other, f"{invitation} --node b.example --dry-run"), "the limits are missing")
        plan = json.loads(base64.b64decode(invitation))
        del plan["provider"]
        setup(other, f"{base64.b64encode(json.dumps(plan).encode()).decode()} --node b.example")


def deployment():
    """upstreams and services are added and removed one by one, and a refused change leaves every file as it was"""
    with Stage() as stage, Stage() as other:
        pem, key = certificate(other)
        setup(stage, f"{MEMBER} --balancer 10.0.0.8,10.0.0.9")
        check("--public-name" in setup(stage, "--services api", 2), "a service without a certificate")
        setup(stage, f"--public-name mail.example.com --certificate-file {pem} --key-file {key}")
        plain = files(stage)
        login = "--user me --password-file -"
        for region, role in (("eu", "main"), ("us", "fallback")):
            said = setup(stage, f"--provider mailgun --region {region} --role {role} {login} --feedback-file - "
                         "--services submission,api,tracking,dashboard", typed=f"password {region}\nkey\n")
        check('upstreams: ["first", "mailgun"], fallback: ["mailgun-2"]' in files(stage)[0], "the route is missing")
        check("https://mail.example.com:7443/feedback/mailgun-2" in said, f"the URL is missing: {said}")
        ports = set(re.findall(r"(?m)^ +(\d+) ", said))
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
        a.kill()


main(member, refusals, providers, former_presets, invitations, deployment, renewal, joining)
