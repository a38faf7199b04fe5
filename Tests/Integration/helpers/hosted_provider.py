"""A mock of a hosted provider, which accepts all mail and reports on it in the event format of a real service."""

import base64
import email
import hmac
import json
import os
import subprocess
import time
import urllib.error
import urllib.request
import uuid

from event_shapes import SHAPES, Event
from stage import until
from support import Upstream, certificate, write_file

SECRET = "the secret of the test upstream"
TOPIC = "arn:aws:sns:eu-west-1:123456789012:events"
FORMS = tuple(SHAPES)
BOUNCES = {"ses": "Bounce/Transient/General", "sendgrid": "bounce/blocked", "mailgun": "failed/permanent/espblock",
           "postmark": "Bounce/Blocked", "resend": "email.bounced/Transient/General"}


def openssl(*words, data=b""):
    return subprocess.run(["openssl", *words], input=data, capture_output=True, check=True).stdout


class Provider(Upstream):
    def __init__(self, stage, name, form="plain"):
        self.name, self.form, self.accepted = name, form, {}
        super().__init__(stage, self.answer)
        self.feedback = {"type": form}
        if form == "ses":
            pem, self.key = certificate(stage)
            self.feedback |= {"topic": TOPIC, "certificateFile": pem}
        elif form == "sendgrid":
            self.key = write_file(stage, f"{name}.key", openssl("ecparam", "-name", "prime256v1", "-genkey").decode())
            public = openssl("ec", "-pubout", "-in", self.key).decode()
            self.feedback["publicKeyFile"] = write_file(stage, f"{name}.pub", public)
        else:
            secret = f"whsec_{base64.b64encode(SECRET.encode()).decode()}" if form == "resend" else SECRET
            self.feedback["secretFile"] = write_file(stage, f"{name}.secret", secret)

    def settings(self):
        return {"name": self.name, "address": [f"127.0.0.1:{self.port}"], "tls": "off", "feedback": self.feedback}

    def answer(self, session, step, _):
        if step != ".":
            return None
        remote_id = str(uuid.uuid4()) if self.form == "resend" else os.urandom(11).hex().upper()
        for recipient in session.recipients:
            self.accepted[recipient] = (remote_id, email.message_from_bytes(session.content))
        return {"ses": "250 Ok ", "resend": "250 "}.get(self.form, "250 Ok: queued as ") + remote_id

    def recipients(self):
        return sorted(recipient for mail in self.mail for recipient in mail.recipients)

    def report(self, node, recipient, kind, reply="250 2.0.0 Ok"):
        """Posts an event until the node acknowledges it."""
        return until(self.request(node, recipient, kind, reply), f"the report on {recipient} is acknowledged")

    def request(self, node, recipient, kind, reply):
        """A function that posts the event, and returns None for 503. `kind` is "bounced" or an event's name."""
        remote_id, message = until(lambda: self.accepted.get(recipient), f"{self.name} gets mail for {recipient}")
        name = BOUNCES.get(self.form, kind) if kind == "bounced" else kind
        body = json.dumps(self.wrap(SHAPES[self.form](Event(name, recipient, reply, remote_id, message)))).encode()
        headers = {"Content-Type": "application/json", **self.credentials(body)}
        url = f"http://{node.configuration['feedback']['listen']}/feedback/{self.name}"

        def post():
            try:
                with urllib.request.urlopen(urllib.request.Request(url, body, headers), timeout=30) as response:
                    return json.load(response)
            except urllib.error.HTTPError as error:
                if error.code != 503:
                    raise
                return None

        return post

    def sign(self, data):
        return base64.b64encode(openssl("dgst", "-sha256", "-sign", self.key, data=data)).decode()

    def credentials(self, body):
        event_id, now = os.urandom(8).hex(), str(int(time.time()))
        match self.form:
            case "sendgrid":
                return {"X-Twilio-Email-Event-Webhook-Timestamp": now,
                        "X-Twilio-Email-Event-Webhook-Signature": self.sign(now.encode() + body)}
            case "resend":
                code = base64.b64encode(hmac.digest(SECRET.encode(), f"{event_id}.{now}.".encode() + body, "sha256"))
                return {"svix-id": event_id, "svix-timestamp": now, "svix-signature": f"v1,{code.decode()}"}
            case _:
                return {"Authorization": f"Bearer {SECRET}"}

    def wrap(self, event):
        """Adds the signature, for providers that have it in the body."""
        event_id, now = os.urandom(8).hex(), str(int(time.time()))
        match self.form:
            case "mailgun":
                signature = hmac.new(SECRET.encode(), f"{now}{event_id}".encode(), "sha256").hexdigest()
                return {"signature": {"timestamp": now, "token": event_id, "signature": signature}, "event-data": event}
            case "ses":
                fields = {"Message": json.dumps(event), "MessageId": event_id,
                          "Timestamp": time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime()), "TopicArn": TOPIC,
                          "Type": "Notification"}
                signed = "".join(f"{name}\n{value}\n" for name, value in fields.items())
                return fields | {"SignatureVersion": "2", "Signature": self.sign(signed.encode())}
            case _:
                return event
