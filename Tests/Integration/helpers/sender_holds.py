"""Mail that gets its sender held, and the holds that a node reports."""

from email.message import EmailMessage
from email.utils import formatdate, make_msgid

from support import Upstream, connect, until

HOLD = {"senderReputation": {"policy": "hold"}, "delivery": {"bounces": {"send": False}}}


class Mailboxes(Upstream):
    """Rejects the addresses that begin with `unknown`."""

    def __init__(self, stage, unknown="gone"):
        self.unknown, self.rejected = unknown, set()
        super().__init__(stage, self.answer)

    def answer(self, _, step, address):
        if step != "RCPT" or not address.startswith(self.unknown):
            return None
        self.rejected.add(address)
        return "550 5.1.1 no such user"

    def count(self, address):
        """Without the duplicates that a killed node causes."""
        return len({mail.content for mail in list(self.mail) if address in mail.recipients})


def invoice(text="Please pay.", date=None, size=10):
    """Each copy has its own Message-ID, Date and MIME boundary."""
    message = EmailMessage()
    message["From"], message["Subject"] = "app@example.com", "Your invoice"
    message["Message-ID"], message["Date"] = make_msgid(domain="example.com"), formatdate(date)
    message.set_content(text)
    message.add_attachment(bytes(size), "application", "pdf")
    return message


def send_all(node, to, messages):
    with connect(node) as client:
        for message in messages:
            client.send_message(message, to_addrs=[to])


def findings(node, name="sender-held"):
    return [problem for problem in until(node.status, "the status")["problems"] if problem["name"] == name]


def holds(node):
    """Each hash of a content is replaced by True."""
    scopes = [problem["action"]["body"] for problem in findings(node)]
    return [{name: name == "content" or value for name, value in scope.items()} for scope in scopes]
