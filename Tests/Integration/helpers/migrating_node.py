"""The node, request and report that record_nodes.py stores, and that the tests of the migration expect."""

from helpers.api_client import APIClient
from helpers.mail_history import ANN, SETTINGS
from helpers.mailed_bounces import DAEMON
from support import write_file

REQUEST = (
    "/api/v1/messages", {"from": "shop@example.com", "to": f"Ann <{ANN}>", "text": "hello"}, {"Idempotency-Key": "1"})
REPORTED = "reported@example.net"
REPORT = DAEMON.replace("\n\n", f"""
MIME-Version: 1.0
Content-Type: multipart/report; report-type=delivery-status; boundary="x"

--x
Content-Type: text/plain

It could not be delivered.
--x
Content-Type: message/delivery-status

Reporting-MTA: dns; mx.example.net

Final-Recipient: rfc822; {REPORTED}
Action: failed
Status: 5.1.1
Diagnostic-Code: smtp; 550 5.1.1 no such user

--x--
""")


def standalone(stage, upstream):
    """The client of a node that has the sending API and accepts mailed reports."""
    feedback = {"domain": "b.example.com", "secretFile": write_file(stage, "tag.secret", "0123456789" * 4)}
    node = stage.node([upstream.port], smtp={"relayFrom": ["127.0.0.1/32"]}, feedback=feedback, **SETTINGS)
    node.configuration["upstreams"][0]["envelopeSender"] = "b+{id}@b.example.com"
    return APIClient(node)
