"""A real Dovecot with IMAP over TLS, LMTP and Sieve. Every user exists, and has the same password. It needs root."""

import imaplib
import os
import shutil
import smtplib
import ssl
import tempfile
from pathlib import Path

from stage import can_connect
from support import certificate, equal, free_port, until, write_file

PASSWORD = "the password of the examples"
SPAM_FOLDER = "Indésirables"
SETTINGS = """\
base_dir = {directory}/run
state_dir = {directory}/state
log_path = {log}
protocols = imap lmtp
listen = {host}
ssl_cert = <{certificate[0]}
ssl_key = <{certificate[1]}
auth_failure_delay = 0
auth_verbose = yes
postmaster_address = postmaster@example.net
mail_location = maildir:~/mail
mail_fsync = never
{more}
passdb {{
  driver = passwd-file
  args = username_format=anyone {directory}/passwords
}}
userdb {{
  driver = static
  args = uid=nobody gid=nogroup home={directory}/homes/%u allow_all_users=yes
}}
namespace inbox {{
  inbox = yes
  mailbox {spam} {{
    auto = create
    special_use = \\Junk
  }}
}}
service imap-login {{
  inet_listener imap {{
    port = 0
  }}
  inet_listener imaps {{
    port = {port}
  }}
}}
service lmtp {{
  inet_listener lmtp {{
    address = 127.0.0.1
    port = {lmtp_port}
  }}
}}
protocol lmtp {{
  mail_plugins = sieve
}}
plugin {{
  sieve_before = {directory}/rules
}}
"""


class Dovecot:
    def __init__(self, stage, at=None, identity=None, more=""):
        self.stage, self.lmtp_port = stage, free_port()
        self.host, self.port = at or ("127.0.0.1", free_port())
        self.certificate = identity or certificate(stage)
        # Not in the stage's own folder, which only its owner may enter.
        self.directory = Path(tempfile.mkdtemp(prefix="dovecot-", dir="/tmp"))
        stage.cleanups.append(lambda: shutil.rmtree(self.directory, ignore_errors=True))
        self.directory.chmod(0o755)
        for name in ("homes", "rules"):
            (self.directory / name).mkdir()
            shutil.chown(self.directory / name, "nobody")
        self.log = Path(stage.directory, "dovecot.log")
        (self.directory / "passwords").write_text(f"anyone:{{PLAIN}}{PASSWORD}::::::user=%u\n")
        (self.directory / "conf").write_text(SETTINGS.format(spam=SPAM_FOLDER, more=more, **vars(self)))
        self.password_file = write_file(stage, "imap.password", PASSWORD)
        self.start()

    def start(self):
        self.process = self.stage.spawn(["/usr/sbin/dovecot", "-F", "-c", self.directory / "conf"], self.log)
        until(lambda: can_connect(self.lmtp_port), "Dovecot listens")

    def stop(self):
        self.process.terminate()
        self.process.wait()

    def settings(self):
        return {"address": f"localhost:{self.port}", "caFile": self.certificate[0], "passwordFile": self.password_file}

    def file_as_spam(self, test):
        """Replaces the Sieve rule. It gets a new name, because Dovecot keeps compiled scripts."""
        old, draft = list(self.directory.glob("rules/*.sieve")), self.directory / "draft"
        draft.write_text(f'require "fileinto"; if {test} {{ fileinto "{SPAM_FOLDER}"; }}')
        draft.rename(self.directory / f"rules/{os.urandom(4).hex()}.sieve")
        for path in old:
            path.unlink()

    def deliver(self, sender, recipient, *messages):
        with smtplib.LMTP("127.0.0.1", self.lmtp_port, "mx.example.net") as client:
            for message in messages:
                client.sendmail(sender, [recipient], message)

    def counts(self, user):
        """The inbox's numbers of all, recent and unseen messages."""
        context = ssl.create_default_context(cafile=self.certificate[0])
        with imaplib.IMAP4_SSL("localhost", self.port, ssl_context=context) as client:
            client.login(user, PASSWORD)
            status, (line,) = client.status("INBOX", "(MESSAGES RECENT UNSEEN)")
        equal(status, "OK", "STATUS")
        return [int(word) for word in line.rstrip(b")").split() if word.isdigit()]
