#!/usr/bin/env python3
"""`baton setup` changes only what was asked, or refuses."""

import base64
import json
import re
import subprocess
from pathlib import Path

from support import BATON, ROOT, Stage, check, equal, main, write_file

MEMBER = "--hosts a.example,b.example,c.example --node b.example --upstream old.example:587"


def setup(stage, words, status=0):
    done = subprocess.run([BATON, "setup", "--directory", stage.directory, *words.split()], input="",
                          capture_output=True, text=True, check=False)
    equal(done.returncode, status, f"setup {words} ({done.stderr})")
    return done.stderr if status else done.stdout


def files(stage):
    return [Path(stage.directory, name).read_text() for name in ("baton.json5", "cluster.secret")]


def member():
    """--upstream on a cluster member changes the upstream and nothing else"""
    with Stage() as stage:
        write_file(stage, "baton.json5", Path(ROOT, "ops/packaging/baton.json5").read_text())
        setup(stage, f"{MEMBER} --relay-from 10.0.0.20 --balancer 10.0.0.9 --data {stage.directory}/data")
        text, secret = files(stage)
        setup(stage, "--upstream new.example:465")
        expected = text.replace('old.example:587"]', 'new.example:465"], implicitTls: true')
        equal(files(stage), [expected, secret], "with port 465")
        setup(stage, "--upstream old.example:587")
        equal(files(stage), [text, secret], "with port 587 again")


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


main(member, refusals, providers, former_presets, invitations)
