"""Mocks of what the manual's examples need outside Baton."""

import ssl

from helpers.hosted_provider import Provider, openssl

HOSTS = {"ses": "email-smtp.eu-west-1.amazonaws.com", "sendgrid": "smtp.sendgrid.net"}

# Stops or restarts the node as the owner of its data. ops/packaging/service uses the real systemctl.
SYSTEMCTL = """#!/bin/sh
set -e
flock --nonblock /run/baton.lock true || kill "$(cat /run/baton.pid)"
rm -f /run/baton.pid
flock /run/baton.lock true
[ "$1" != stop ] || exit 0
owner=$(stat -c '--reuid %u --regid %g' /var/lib/baton)
flock --no-fork /run/baton.lock setpriv $owner --clear-groups --inh-caps +net_bind_service \\
    --ambient-caps +net_bind_service baton serve --config /etc/baton/baton.json5 </dev/null >>/run/baton.log 2>&1 &
echo $! >/run/baton.pid
until baton nodes >/dev/null 2>&1; [ $? != 3 ]; do
    kill -0 $! || { tail -n 3 /run/baton.log; exit 1; }
    sleep 0.1
done
"""


def certificate_for(stage, *more):
    """A self-signed certificate for the providers' hosts and further names, and its key."""
    pem, key = f"{stage.directory}/fullchain.pem", f"{stage.directory}/privkey.pem"
    names = ",".join([*(f"DNS:{host}" for host in HOSTS.values()), *more])
    openssl("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "90", "-subj", "/CN=tutorial",
            "-addext", f"subjectAltName={names}", "-out", pem, "-keyout", key)
    return pem, key


class PresetProvider(Provider):
    """A provider as its preset expects it: on port 587, with STARTTLS and a login. It needs a private network."""

    is_down = False

    def __init__(self, stage, name, address, certificate):
        self.address, self.password = address, f"the password at {name}"
        super().__init__(stage, name, name)
        self.offers += ("AUTH PLAIN",)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(*certificate)

    def server_bind(self):
        self.server_address = (self.address, 587)
        super().server_bind()

    def answer(self, session, step, argument):
        if self.is_down:
            return "421 4.3.2 service not available"
        if step == "MAIL" and not (session.login or "").endswith(f"\0{self.password}"):
            return "530 5.7.0 authentication required"
        return super().answer(session, step, argument)
