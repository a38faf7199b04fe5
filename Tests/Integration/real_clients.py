#!/usr/bin/env python3
"""Debian's builds of common mail clients deliver through a three-node cluster."""

import os
import shlex
import subprocess
from contextlib import contextmanager
from textwrap import dedent

from helpers.sendmail_command import Sendmail, recipients
from support import Stage, Upstream, check, equal, main, write_file
from tiers import declare

SYMFONY = "/usr/share/php/Symfony/Component/Mailer/autoload.php"
BODY = "Grüße\n.\n.hidden\n" + "x" * 2000 + "\n"
RECIPIENTS = ["ann@example.net", "hidden@example.net"]


@contextmanager
def relay(expected=RECIPIENTS):
    """Starts a cluster for a client, then checks that each recipient got the text unchanged."""
    with Stage() as stage:
        upstream = Upstream(stage)
        cluster = stage.cluster([upstream.port]).start()
        yield stage, cluster.ports, shlex.join(Sendmail(stage, *cluster.ports).command)
        cluster.await_empty()
        equal(recipients(upstream), sorted(expected), "recipients")
        for mail in upstream.mail:
            message = mail.parsed()
            equal(message.get_payload(decode=True).decode().split(), BODY.split(), "body")
            equal((message["From"].addresses[0].domain, message["Bcc"]), ("example.com", None), "From and Bcc")
            check(all(len(line) <= 998 and b"\n" not in line for line in mail.content.split(b"\r\n")), "a bad line")


def run(*words, **environment):
    done = subprocess.run(
        words, input=BODY.encode(), env={**os.environ, **environment}, capture_output=True, timeout=120, check=False)
    equal(done.returncode, 0, f"exit status of {words[0]} ({done.stdout + done.stderr})")


@declare(needs="php")
def php_mail():
    """PHP's mail()"""
    code = """exit(mail('Ann <ann@example.net>', 'Order', stream_get_contents(STDIN),
        ['Bcc' => 'hidden@example.net'], '-fshop@example.com') ? 0 : 1);"""
    with relay() as (_, _, sendmail):
        run("php", "-d", f'sendmail_path="{sendmail} -t -i"', "-r", code)


@declare(needs="php")
def symfony():
    """Symfony Mailer by SMTP, sendmail -bs and sendmail -t"""
    code = r"""require $argv[1];
        use Symfony\Component\Mailer\Transport;
        $email = (new Symfony\Component\Mime\Email())->from('Bücher <shop@example.com>')->to('ann@example.net')
            ->bcc('hidden@example.net')->subject('Order')->text(stream_get_contents(STDIN));
        foreach ([Transport::fromDsn($argv[2]), new Transport\SendmailTransport("$argv[3] -bs"),
                  new Transport\SendmailTransport("$argv[3] -t -i")] as $transport) {
            $transport->send($email);
            $transport->send($email);
        }"""
    with relay(RECIPIENTS * 6) as (_, ports, sendmail):
        run("php", "-r", code, SYMFONY, f"smtp://127.0.0.1:{ports[1]}", sendmail)


@declare(needs="mailx")
def mailx():
    """bsd-mailx, also to an alias"""
    with relay([*RECIPIENTS, "admin@example.net"]) as (stage, _, sendmail):
        program = write_file(stage, "sendmail", f'#!/bin/sh\nexec {sendmail} "$@"\n', 0o700)
        # With -v, mailx waits for sendmail.
        run("bsd-mailx", "-v", "-s", "Report", "-b", "hidden@example.net", "ann@example.net", "root",
            MAILRC=write_file(stage, "mailrc", f"set sendmail={program}\n"), HOME=stage.directory)


@declare("all", needs="django")
def django():
    """Django's send_mass_mail, 1,100 messages on one connection"""
    code = dedent("""
        import sys
        from django.conf import settings
        from django.core.mail import send_mass_mail
        settings.configure(EMAIL_HOST="127.0.0.1", EMAIL_PORT=int(sys.argv[1]))
        body = sys.stdin.buffer.read().decode()
        send_mass_mail(("News", body, "shop@example.com", [address]) for address in sys.argv[2:])""")
    addresses = [f"user{number}@example.net" for number in range(1100)]
    with relay(addresses) as (_, ports, _):
        run("/usr/bin/python3", "-c", code, str(ports[2]), *addresses)


def curl():
    """curl -T with a file that has LF line ends"""
    with relay() as (stage, ports, _):
        path = write_file(stage, "message", f"From: app@example.com\nTo: ann@example.net\nSubject: Alert\n\n{BODY}")
        run("curl", "-sS", "--noproxy", "*", f"smtp://127.0.0.1:{ports[0]}", "--mail-from", "app@example.com",
            "--mail-rcpt", RECIPIENTS[0], "--mail-rcpt", RECIPIENTS[1], "-T", path)


if __name__ == "__main__":
    main(php_mail, symfony, mailx, django, curl)
