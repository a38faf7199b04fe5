"""Builds each provider's events from the names in provider-events.md, in the shapes of its webhooks."""

import json
import time
import uuid
from dataclasses import dataclass
from email.message import Message


@dataclass
class Event:
    name: str
    recipient: str
    reply: str
    remote_id: str
    message: Message

    @property
    def path(self):
        return (*self.name.split("/"), "", "")[:3]

    @property
    def status(self):
        return self.reply.split()[1] if self.reply else None


def ses(event):
    kind, first, second = event.path
    person = {"emailAddress": f"A Reader <{event.recipient}>"}
    if event.reply:
        person |= {"action": "failed", "status": event.status, "diagnosticCode": f"smtp; {event.reply}"}
    is_listed = first.endswith("SuppressionList")
    topics = [{"topicName": "news", "subscriptionStatus": first}]
    details = {
        "Bounce": {"bounceType": first, "bounceSubType": second, "bouncedRecipients": [person]},
        "Complaint": {"complainedRecipients": [{"emailAddress": event.recipient}],
                      "complaintSubType": first if is_listed else None,
                      "complaintFeedbackType": None if is_listed else first},
        "Delivery": {"recipients": [event.recipient], "smtpResponse": "250 2.6.0 Message received"},
        "DeliveryDelay": {"delayType": first, "delayedRecipients": [person]},
        "Reject": {"reason": "Bad content"},
        "Subscription": {"newTopicPreferences": {"unsubscribeAll": False, "topicSubscriptionStatus": topics}},
    }
    return {"eventType": kind, "mail": {"messageId": event.remote_id, "destination": [event.recipient]},
            kind[0].lower() + kind[1:]: details.get(kind, {})}


def sendgrid(event):
    kind, subtype, _ = event.path
    own = f"Email was deferred due to the following reason(s): [{subtype}]"
    details = {
        "bounce": {"type": subtype, "reason": event.reply, "status": event.status},
        "deferred": {"response": own if subtype else event.reply, "attempt": "1"},
        "dropped": {"reason": subtype, "status": "5.0.0"},
    }
    return [{"event": kind, "email": event.recipient, "sg_event_id": uuid.uuid4().hex, "timestamp": int(time.time()),
             "sg_message_id": f"{event.remote_id}.recvd-1-0", **details.get(kind, {})}]


def mailgun(event):
    kind, severity, reason = event.path
    status = {"code": 602, "message": "Too old", "description": ""}
    if event.reply:
        status |= {"code": int(event.reply[:3]), "message": event.reply[4:]}
    elif reason != "old":
        status = {"code": 605, "message": "", "description": "Not delivering to previously bounced address"}
    return {"event": kind, "severity": severity, "reason": reason, "recipient": event.recipient, "id": uuid.uuid4().hex,
            "delivery-status": status, "user-variables": json.loads(event.message["X-Mailgun-Variables"])}


def postmark(event):
    kind, subtype, code = event.path
    details = {
        "Bounce": {"Type": subtype, "Email": event.recipient, "ID": uuid.uuid4().int >> 80,
                   "Description": "The server was unable to deliver your message (ex: unknown user).",
                   "Details": f"ErrorCode: '{code}', Message: '…'" if code else event.reply and f"smtp;{event.reply}"},
        "SubscriptionChange": {"Recipient": event.recipient, "SuppressSending": bool(subtype),
                               "SuppressionReason": subtype or None},
    }
    return {"RecordType": kind, "MessageID": "x", "Metadata": {"baton-id": event.message["X-PM-Metadata-baton-id"]},
            **details.get(kind, {"Recipient": event.recipient})}


def resend(event):
    kind, first, second = event.path
    details = {
        "email.bounced": {"bounce": {"type": first, "subType": second, "message": "The address does not exist.",
                                     "diagnosticCode": [f"smtp; {event.reply}" if event.reply else None]}},
        "email.failed": {"failed": {"reason": first}},
        "email.suppressed": {"suppressed": {"type": first, "message": "Resend has suppressed sending."}},
    }
    return {"type": kind if "." in kind else f"{kind}.created",
            "data": {"email_id": event.remote_id, "to": [event.message["To"] or ""], **details.get(kind, {})}}


def plain(event):
    return [{"event": event.name, "remoteId": event.remote_id, "recipient": event.recipient, "reason": event.reply}]


SHAPES = {shape.__name__: shape for shape in (plain, ses, sendgrid, mailgun, postmark, resend)}
