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

from stage import until
from support import Upstream, certificate, write_file

SECRET = "the secret of the test upstream"
TOPIC = "arn:aws:sns:eu-west-1:123456789012:events"
FORMS = ("plain", "ses", "sendgrid", "mailgun", "postmark")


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
            self.feedback["secretFile"] = write_file(stage, f"{name}.secret", SECRET)

    def settings(self):
        return {"name": self.name, "address": [f"127.0.0.1:{self.port}"], "tls": "off", "feedback": self.feedback}

    def answer(self, session, step, _):
        if step != ".":
            return None
        remote_id = os.urandom(11).hex().upper()
        for recipient in session.recipients:
            self.accepted[recipient] = (remote_id, email.message_from_bytes(session.content))
        return f"250 Ok {remote_id}" if self.form == "ses" else f"250 Ok: queued as {remote_id}"

    def recipients(self):
        return sorted(recipient for mail in self.mail for recipient in mail.recipients)

    def report(self, node, recipient, kind, reply="250 2.0.0 Ok"):
        """Posts an event until the node acknowledges it."""
        return until(self.request(node, recipient, kind, reply), f"the report on {recipient} is acknowledged")

    def request(self, node, recipient, kind, reply):
        """A function that posts the event, and returns None for 503. Only the plain form has all kinds."""
        remote_id, message = until(lambda: self.accepted.get(recipient), f"{self.name} gets mail for {recipient}")
        body = json.dumps(self.event(recipient, kind, reply, remote_id, message)).encode()
        headers = {"Authorization": f"Bearer {SECRET}", "Content-Type": "application/json"}
        if self.form == "sendgrid":
            stamp = str(int(time.time()))
            headers["X-Twilio-Email-Event-Webhook-Timestamp"] = stamp
            headers["X-Twilio-Email-Event-Webhook-Signature"] = self.sign(stamp.encode() + body)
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

    def event(self, recipient, kind, reply, remote_id, message):
        event_id, status, now = os.urandom(8).hex(), reply.split()[1], int(time.time())
        match self.form:
            case "sendgrid":
                return [{"event": "bounce", "type": "blocked", "email": recipient, "reason": reply, "status": status,
                         "sg_event_id": event_id, "sg_message_id": f"{remote_id}.recvd-1-0", "timestamp": now}]
            case "postmark":
                return {"RecordType": "Bounce", "Type": "Blocked", "Email": recipient, "Details": f"smtp;{reply}",
                        "ID": event_id, "MessageID": "x", "Metadata": {"baton-id": message["X-PM-Metadata-baton-id"]}}
            case "mailgun":
                signature = hmac.new(SECRET.encode(), f"{now}{event_id}".encode(), "sha256").hexdigest()
                return {"signature": {"timestamp": str(now), "token": event_id, "signature": signature}, "event-data": {
                    "event": "failed", "severity": "permanent", "reason": "espblock", "recipient": recipient,
                    "id": event_id, "delivery-status": {"code": int(reply[:3]), "message": reply[4:]},
                    "user-variables": json.loads(message["X-Mailgun-Variables"])}}
            case "ses":
                bounced = [{"emailAddress": recipient, "status": status, "diagnosticCode": f"smtp; {reply}"}]
                event = {"eventType": "Bounce", "mail": {"messageId": remote_id}, "bounce": {
                    "bounceType": "Transient", "bounceSubType": "General", "bouncedRecipients": bounced}}
                fields = {"Message": json.dumps(event), "MessageId": event_id,
                          "Timestamp": time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime()), "TopicArn": TOPIC,
                          "Type": "Notification"}
                signed = "".join(f"{name}\n{value}\n" for name, value in fields.items())
                return fields | {"SignatureVersion": "2", "Signature": self.sign(signed.encode())}
            case _:
                return [{"event": kind, "remoteId": remote_id, "recipient": recipient, "reason": reply}]
