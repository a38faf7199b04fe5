"""A mailbox provider that denies all its mailboxes during an outage."""

from support import Upstream, connect


class Provider(Upstream):
    """Rejects addresses that begin with "gone", and during an outage all others too."""

    def __init__(self, stage):
        self.is_failing = False
        super().__init__(stage, self.answer)

    def answer(self, _, step, address):
        if step == "RCPT" and (self.is_failing or address.startswith("gone")):
            return "550 5.1.1 The email account that you tried to reach does not exist."
        return None


def send_to(nodes, name, count):
    for offset, node in enumerate(nodes):
        with connect(node) as client:
            for number in range(offset, count, len(nodes)):
                client.sendmail("app@example.com", [f"{name}{number}@gmail.com"], b"Subject: test\r\n\r\nHello\r\n")
