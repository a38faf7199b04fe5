#!/usr/bin/env python3
"""Every way to cancel covers the copies that are kept for resending, and leaves those of other mail alone."""

import json
import time

from helpers import broadcasting, contact_lists
from helpers.hosted_provider import Provider
from helpers.kept_mail import BLOCK, ROUTES, await_kept
from helpers.service import Service, fails
from support import Stage, check, command, equal, free_port, main, until
from tiers import declare

ANN, BOB, CARL, DORA, FULL = (f"{name}@example.net" for name in ("ann", "bob", "carl", "dora", "full"))


class DeferringProvider(Provider):
    def answer(self, session, step, argument):
        if (step, argument) == ("RCPT", FULL):
            return "452 4.2.2 Mailbox full"
        return super().answer(session, step, argument)


class Rig(Service):
    """Nodes that prefer the first of two providers."""

    def __init__(self, stage, count=1, **options):
        self.first, self.second = DeferringProvider(stage, "first"), DeferringProvider(stage, "second")
        super().__init__(stage, count, upstream=self.first, **options)
        for node in self.nodes:
            node.configuration |= {"upstreams": [self.first.settings(), self.second.settings()], "routes": ROUTES,
                                   "feedback": {"listen": f"127.0.0.1:{free_port()}"}}
            node.write()
        self.start()

    def keep(self, *recipients, **fields):
        """Sends a message to each recipient, and returns the ids once all are kept."""
        before = self.node.status()["queue"].get("kept", 0)
        ids = [self.send("Offer", recipient, **fields)["id"] for recipient in recipients]
        await_kept(self.node, before + len(recipients))
        return ids

    def check_resent(self, expected, node=None):
        """The first provider reports a block for all its mail, and the second gets only the expected."""
        node = node or self.node
        for recipient in sorted(self.first.accepted):
            self.first.report(node, recipient, "bounced", BLOCK)
        until(lambda: len(self.second.recipients()) >= len(expected), "the mail that was not cancelled is resent", 60)
        await_kept(node, 0)
        equal(self.second.recipients(), expected, "resent")


@declare("basic")
def queue_cancel():
    """queue cancel covers kept mail by id, by filter and when deferred, and says that it came too late"""
    with Stage() as stage:
        rig = Rig(stage, tracking=False)
        ann, *_ = rig.keep(ANN, BOB, CARL)
        for recipient in (ANN, BOB):
            rig.first.report(rig.node, recipient, "deferred", "451 4.7.650 Rate limited")
        done = command(rig.node, "queue", "cancel", ann)
        equal(done.returncode, 1, "the status for a delivered message")
        check("1 too late" in done.stdout and "will not be resent: 1" in done.stdout, done.stdout + done.stderr)
        equal(rig.json("queue", "cancel", "--to", BOB, "--dry-run")["notResent"], 1, "the preview")
        await_kept(rig.node, 2)
        answer = rig.json("queue", "cancel", "--to", BOB, "--yes")
        equal((answer["matched"], answer["outcomes"], answer["notResent"]), (0, {}, 1), "the answer")
        for selection in (("--state", "held"), ("--user", "other")):
            equal(command(rig.node, "queue", "cancel", *selection, "--yes").returncode, 1, f"the status of {selection}")
        rig.check_resent([CARL])


def partly_delivered():
    """a cancellation by id or with --all covers the delivered part of a message, and the API only that part"""
    with Stage() as stage:
        rig = Rig(stage, tracking=False)
        _, by_api, by_id = (rig.send("Offer", [recipient, FULL])["id"] for recipient in (ANN, BOB, CARL))
        for identifier in (by_api, by_id):
            until(lambda at=identifier: "delivered" in rig.run("queue", "show", at), "a part is delivered")
        path = f"/api/v1/messages/{by_api}"
        until(lambda: "delivered" in json.dumps(json.loads(rig.call("GET", path).body)), "the API sees the delivery")
        check(400 <= rig.call("POST", f"{path}/cancel", {}).status < 500, "the API's cancellation is not too late")
        answer = rig.json("queue", "cancel", by_id)
        equal((answer["outcomes"], answer["notResent"]), ({"done": 1}, 1), "the answer by id")
        answer = rig.json("queue", "cancel", "--all", "--now", "--yes")
        equal((answer["outcomes"], answer["notResent"]), ({"done": 2}, 1), "the answer for all")
        rig.json("queue", "cancel", "--state", "cancelled", "--now", "--yes")
        rig.keep(DORA)
        rig.check_resent([DORA])


def sending_apis():
    """the cancellation of a message is refused as too late, but like that of a batch or a domain prevents a resend"""
    with Stage() as stage:
        rig = Rig(stage)
        ann, _ = rig.keep(ANN, BOB)
        response = rig.call("POST", f"/emails/{ann}/cancel", {})
        equal(response.status, 422, response.body)
        batch = json.loads(rig.call("POST", "/v3/mail/batch", {}).body)["batch_id"]
        mail = {"from": {"email": "shop@example.com"}, "subject": "Offer", "batch_id": batch,
                "send_at": int(time.time()) + 2, "content": [{"type": "text/plain", "value": "words"}],
                "personalizations": [{"to": [{"email": CARL}]}]}
        equal(rig.call("POST", "/v3/mail/send", mail).status, 202, "the batch's mail")
        await_kept(rig.node, 2)
        response = rig.call("POST", "/v3/user/scheduled_sends", {"batch_id": batch, "status": "cancel"})
        equal(response.status, 201, response.body)
        rig.check_resent([BOB])
        rig.keep(DORA)
        equal(rig.call("DELETE", "/v3/example.com/envelopes").status, 200, "the status for the domain")
        rig.check_resent([BOB])


def held_sender():
    """reputation cancel covers the kept mail within the hold"""
    with Stage() as stage:
        rig = Rig(stage, tracking=False)
        rig.keep(ANN, BOB)
        rig.run("reputation", "hold", "--user", "shop", "--to", ANN)
        said = rig.run("reputation", "cancel", "--user", "shop", "--yes")
        check("will not be resent: 1" in said, said)
        rig.check_resent([BOB])


def send_broadcast(rig, count):
    broadcasting.prepare(rig, count)
    identifier = broadcasting.start(rig)
    broadcasting.await_sent(rig, identifier)
    return identifier


def running_broadcast():
    """a broadcast that still has queued mail loses its kept mail too"""
    with Stage() as stage:
        rig = Rig(stage)
        contact_lists.load(rig, f"email,number\n{FULL},0\n")
        identifier = send_broadcast(rig, 3)
        rig.run("broadcast", "cancel", identifier)
        await_kept(rig.node, 0)
        rig.keep(ANN)
        rig.check_resent([ANN])


def finished_broadcast():
    """a finished broadcast can be cancelled while the node that keeps its mail is being taken over"""
    with Stage() as stage:
        rig = Rig(stage, 3, lease="2s")
        a, b, _ = rig.nodes
        rig.run("wait", "--for", "can-lose-one")
        identifier = send_broadcast(rig, 3)
        until(lambda: "broadcast-finished" in a.log(), "the first node finishes it")
        rig.keep(ANN)
        a.kill()
        answer = rig.json("broadcast", "cancel", identifier, node=b)
        equal((answer["state"], answer["notResent"]), ("sent", 3), "the answer")
        rig.check_resent([ANN], node=b)
        rig.node = b
        fails(rig, "is already sent", "broadcast", "cancel", identifier)


if __name__ == "__main__":
    main(queue_cancel, partly_delivered, sending_apis, held_sender, running_broadcast, finished_broadcast)
