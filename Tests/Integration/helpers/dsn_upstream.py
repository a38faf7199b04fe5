"""An upstream that shows which recipients a message had, and with which parameters."""

from support import Upstream


class Mailboxes(Upstream):
    """Offers DSN, rejects some recipients, and keeps the parameters of RCPT."""

    def __init__(self, stage, rejected=()):
        self.rejected, self.commands = rejected, []
        super().__init__(stage, self.answer, offers=("PIPELINING", "8BITMIME", "DSN"))

    def finish_request(self, request, address):
        commands = self.commands

        class Session(self.RequestHandlerClass):
            def execute(self, verb, line):
                commands.append(line.strip())
                super().execute(verb, line)

        Session(request, address, self)

    def answer(self, _, step, address):
        return "550 5.1.1 user unknown" if step == "RCPT" and address in self.rejected else None

    def recipients(self, node, subject, bounce=False, arrives=True):
        if arrives:
            self.find(f"Subject: {subject}\r\n".encode(), bounce)
        node.await_empty()
        return sorted(to for mail in self.mail for to in mail.recipients
                      if f"Subject: {subject}\r\n".encode() in mail.content and bounce != bool(mail.sender))
