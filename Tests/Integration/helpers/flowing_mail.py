"""Mail that keeps arriving while a test sorts out an incident."""

import threading

from support import equal, until


class Flow:
    """Sends mail of one kind without pause. `send(key, message)` returns whether Baton has accepted it."""

    def __init__(self, send, key, tag, domain="example.net"):
        self.send, self.key, self.tag, self.domain = send, key, tag, domain
        self.accepted, self.is_stopped = [], threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()
        self.await_more()

    def run(self):
        while not self.is_stopped.wait(0.05):
            to = f"{self.tag}{len(self.accepted)}@{self.domain}"
            message = {"from": "app@example.com", "to": to, "subject": self.tag, "text": to, "tags": [self.tag]}
            if self.send(self.key, message):
                self.accepted.append(to)

    def await_more(self):
        count = len(self.accepted) + 3
        until(lambda: len(self.accepted) >= count, f"more mail with the tag {self.tag} is accepted")

    def stop(self):
        self.is_stopped.set()
        self.thread.join()


def expect_only(good, recipients, queued):
    """Stops the flows. `recipients()` must become their mail, each once, and nothing else may remain `queued()`."""
    for flow in good:
        flow.await_more()
        flow.stop()
    until(lambda: not queued(), "the queue is empty")
    equal(sorted(recipients()), sorted(to for flow in good for to in flow.accepted), "the deliveries")
