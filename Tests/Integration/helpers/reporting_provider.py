"""An upstream that reports in the plain format what became of each message."""

import itertools
import json

from helpers.service import request
from support import Upstream, check, equal, free_port, until, write_file

SECRET = "the secret of the test upstream"
UNKNOWN = "550 5.1.1 no such user"
REASONS = {"bounced": UNKNOWN, "deferred": "451 4.2.1 mailbox busy"}


class Provider(Upstream):
    """Gives each message an id, and posts events in the plain format."""

    numbers = itertools.count(1000)

    def __init__(self, stage, name="up1", before_reply=lambda _: None):
        self.name, self.ids, self.seen, self.before_reply = name, {}, set(), before_reply
        self.secret = write_file(stage, f"{name}.secret", SECRET)
        super().__init__(stage, self.respond)

    def respond(self, session, step, to):
        self.seen.add(to)
        if step != ".":
            return UNKNOWN if step == "RCPT" and to.startswith("rejected") else None
        id = f"Q{next(self.numbers)}"
        self.ids.update(dict.fromkeys(session.recipients, id))
        self.before_reply(session.recipients[0])
        return f"250 2.0.0 Ok: queued as {id}"

    def post(self, node, kind, to, reason=None):
        """The counts in the response, or None if the event must be repeated."""
        id = until(lambda: self.ids.get(to), f"{self.name} has the mail to {to}", 60)
        event = {"event": kind, "recipient": to, "remoteId": id, "reason": reason or REASONS.get(kind, "")}
        headers = {"Authorization": f"Bearer {SECRET}"}
        response = request(node.feedback, "POST", f"/feedback/{self.name}", json.dumps([event]), headers)
        check(response.status in (200, 503), response.body)
        return json.loads(response.body) if response.status == 200 else None

    def report(self, node, kind, to, expected="new", reason=None):
        counts = until(lambda: self.post(node, kind, to, reason), f"{node.name} accepts {kind} for {to}", 60)
        equal(counts[expected], 1, f"{expected} in {counts} for {kind} of {to}")


def connect(nodes, *providers):
    for node in nodes:
        node.feedback = free_port()
        node.configuration["feedback"] = {"listen": f"127.0.0.1:{node.feedback}"}
        node.configuration["upstreams"] = [
            {
                "name": one.name,
                "address": f"127.0.0.1:{one.port}",
                "tls": "off",
                "feedback": {"type": "plain", "secretFile": one.secret},
            }
            for one in providers
        ]
        node.write()
    return nodes
