"""A node with the sending API, through which Django and other real clients send."""

import json
import os
import subprocess
from contextlib import contextmanager
from textwrap import dedent

from support import Stage, Upstream, certificate, check, command, free_port, until

PYTHON = "/opt/baton-tests/frameworks/bin/python"
TEXT, SUBJECT, FILE = "Grüße\n.\nend", "Bestellung für 42 €", "Rechnung März.pdf"
DJANGO = """
    import os, django
    from django.conf import settings
    from django.core.mail import EmailMultiAlternatives
    URL, KEY, KEY_ID, TEXT, SUBJECT, FILE = (os.environ[n] for n in "URL KEY KEY_ID TEXT SUBJECT FILE".split())
    def message(kind=EmailMultiAlternatives, **options):
        mail = kind(SUBJECT, TEXT, '"Bücher, Shop" <shop@example.com>', ["Änn <ann@example.net>"],
                    cc=["bob@example.net"], bcc=["hidden@example.net"], reply_to=["help@example.com"],
                    headers={"X-Order": "42"}, **options)
        mail.attach_alternative("<b>42</b>", "text/html")
        mail.attach(FILE, b"%PDF\\0\\xff", "application/pdf")
        return mail
"""


class Relay:
    def __init__(self, stage, tls):
        self.upstream, port = Upstream(stage), free_port()
        api, pem = {"listen": f"127.0.0.1:{port}"}, ""
        if tls:
            pem, private = certificate(stage)
            api |= {"certificateFile": pem, "privateKeyFile": private}
        self.node = stage.node([self.upstream.port], api=api).start()
        key = json.loads(command(self.node, "key", "add", "shop", "--sender", "example.com", "--ses", "--json").stdout)
        # Nothing else is inherited, so that no client finds a proxy or real credentials.
        self.environment = {
            "PATH": os.environ["PATH"], "HOME": stage.directory, "LANG": "C.UTF-8", "AWS_EC2_METADATA_DISABLED": "true",
            "URL": f"http://127.0.0.1:{port}", "PORT": str(port), "PEM": pem, "KEY": key["key"],
            "KEY_ID": key["accessKeyId"], "TEXT": TEXT, "SUBJECT": SUBJECT, "FILE": FILE}
        status = ["curl", "-sk", "--noproxy", "*", "-H", f"Authorization: Bearer {key['key']}",
                  f"http{'s' * tls}://127.0.0.1:{port}/api/v1/messages/none"]
        until(lambda: b"no message" in subprocess.run(status, capture_output=True, check=False).stdout, "the key works")

    def run(self, *words):
        done = subprocess.run(words, env=self.environment, capture_output=True, text=True, timeout=300, check=False)
        check(done.returncode == 0, f"{words[0]} failed: {(done.stdout + done.stderr)[-1500:]}")
        self.node.await_empty()
        mails, self.upstream.mail = [mail for mail in self.upstream.mail if mail.sender], []
        return mails

    def django(self, code):
        return self.run(PYTHON, "-c", dedent(DJANGO) + dedent(code))


@contextmanager
def relay(tls=False):
    with Stage() as stage:
        yield Relay(stage, tls)
