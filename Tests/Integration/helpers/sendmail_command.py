"""Runs `baton sendmail` with a spool of its own."""

import subprocess
from pathlib import Path

from support import BATON, equal, write_file


class Sendmail:
    def __init__(self, stage, *ports, aliases="root: admin@example.net\n", domain="domain example.com"):
        self.spool = Path(stage.directory, "spool")
        self.spool.mkdir(exist_ok=True)
        self.settings = write_file(
            stage, "sendmail.conf",
            "".join(f"server 127.0.0.1:{port}\n" for port in ports)
            + f"{domain}\nspool {self.spool}\naliases {write_file(stage, 'aliases', aliases)}\n")
        self.command = [BATON, "sendmail", "-C", self.settings]

    def __call__(self, *words, text=b"Subject: test\n\nHello\n", status=0, **options):
        done = subprocess.run(
            [*self.command, *words], input=text, capture_output=True, timeout=60, check=False, **options)
        output = (done.stdout + done.stderr).decode()
        equal(done.returncode, status, f"exit status of {words[:5]} ({output:.400})")
        return output

    def files(self):
        return sorted(path.name for path in self.spool.iterdir())


def recipients(upstream):
    return sorted(address for mail in upstream.mail if mail.sender for address in mail.recipients)
