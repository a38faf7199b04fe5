#!/usr/bin/env python3
"""Webhooks and event feeds: their formats as real receivers read them, retries, and failures of nodes and disks."""

import json
import os
import shutil
import subprocess
import threading
import time
from collections import Counter
from urllib.parse import urlencode, urlsplit

from helpers import small_disks
from helpers.complaints import complain
from helpers.data_files import occurrences
from helpers.machines import DAY, Clock
from helpers.service import ANN, BOB, BUSY, GONE, Endpoint, Service, links
from stage import send
from support import BATON, Stage, Upstream, check, command, equal, main, submit, until
from tiers import IS_THOROUGH, declare

PYTHON = "/opt/baton-tests/frameworks/bin/python"
KINDS = {"accepted", "delivered", "deferred", "bounced", "suppressed", "complained", "opened", "clicked",
         "unsubscribed", "resubscribed"}
# Reads [secrets, requests] and prints the events that the receivers find in them.
RECEIVERS = """
import json, sys, warnings
from django.conf import settings
settings.configure(ANYMAIL={"AMAZON_SES_AUTO_CONFIRM_SNS_SUBSCRIPTIONS": False})
from anymail.signals import tracking
from anymail.webhooks import amazon_ses, mailgun, postmark, resend, sendgrid
from django.test import RequestFactory
from standardwebhooks import Webhook
warnings.simplefilter("ignore")
secrets, posts = json.load(sys.stdin)
views = {
    "sendgrid": sendgrid.SendGridTrackingWebhookView.as_view(tracking_webhook_verification_key=secrets["sendgrid"]),
    "mailgun": mailgun.MailgunTrackingWebhookView.as_view(webhook_signing_key=secrets["mailgun"]),
    "resend": resend.ResendTrackingWebhookView.as_view(signing_secret=secrets["resend"]),
    "postmark": postmark.PostmarkTrackingWebhookView.as_view(basic_auth=["app:secret"]),
    "ses": amazon_ses.AmazonSESTrackingWebhookView.as_view(basic_auth=["app:secret"])}
found = {name: [] for name in [*views, "standard"]}
def note(event, **_):
    found[name].append([event.event_type, event.recipient, event.message_id, event.tags, event.metadata,
                        event.click_url])
tracking.connect(note)
for name, headers, body in posts:
    if name == "standard":
        found[name].append(Webhook(secrets[name]).verify(body, headers))
        continue
    request = RequestFactory().post("/", body.encode(), headers.pop("Content-Type"), headers=headers)
    assert views[name](request).status_code == 200, name
json.dump(found, sys.stdout)
"""


def cause_every_event(service):
    """Returns the response for a message whose recipient opens, clicks, unsubscribes and complains."""
    service.run("suppressions", "add", "never@example.net")
    sent = service.send(
        "news", [ANN, GONE, BUSY, "never@example.net"], tags=["spring"], labels={"order": 'Nº "42"'}, list="news",
        trackOpens=True, trackClicks=True)
    paths = links(service.copies("news")[ANN])
    for kind in ("delivered", "complained"):
        until(lambda kind=kind: complain(service.feedback[0], sent["messageId"], ANN, kind), "the feedback is matched")
    for path, method, body in [("o", "GET", None), ("c", "GET", None), ("u", "POST", ""), ("u", "POST", "undo=1")]:
        check(service.visit(paths[path], method, body).status in (200, 302), f"{method} {path} fails")
    return sent


@declare(needs="anymail")
def formats():
    """Anymail's views and the Standard Webhooks library verify and read every event in every format"""
    with Stage() as stage:
        service, endpoint = Service(stage, feedback=True).start(), Endpoint(stage)
        url = endpoint.url.replace("//", "//app:secret@")
        names = ["standard", "sendgrid", "mailgun", "postmark", "resend", "ses"]
        secrets = {name: service.add_webhook(name, f"{url}/{name}", "--format", name) for name in names}
        sent = cause_every_event(service)
        until(lambda: {event["type"][6:] for event in endpoint.events("/standard")} == KINDS, "every kind arrives", 60)
        until(lambda: not any(row["waiting"] for row in service.json("webhook", "list")["webhooks"]), "all are sent")
        check("secret" not in service.run("webhook", "list") + service.run("audit"), "the password is shown")
        posts = [[post.path[1:], post.headers, post.body.decode()] for post in endpoint.posts]
        done = subprocess.run(
            [PYTHON, "-c", RECEIVERS], input=json.dumps([secrets, posts]), capture_output=True, text=True, check=False)
        equal(done.returncode, 0, done.stderr[-1500:])
        found = json.loads(done.stdout)
        for event in found.pop("standard"):
            data = event["data"]
            equal([data["requestId"], data["tags"], data["metadata"]], [sent["id"], ["spring"], {"order": 'Nº "42"'}],
                  event["type"])
        common = {"delivered", "bounced", "complained", "opened", "clicked"}
        for name, extra in {
            "sendgrid": {"queued", "deferred", "rejected", "unsubscribed", "subscribed"},
            "mailgun": {"queued", "deferred", "unsubscribed"}, "postmark": {"unsubscribed", "subscribed"},
            # Anymail has no names for SES's DeliveryDelay and Subscription.
            "resend": {"sent", "deferred"}, "ses": {"sent", "unknown"},
        }.items():
            missing = (common | extra) - {event[0] for event in found[name]}
            check(not missing, f"{name} lacks {missing}: {found[name]}")
            click = next(event for event in found[name] if event[0] == "clicked")
            equal([click[1], click[5]], [ANN, "https://example.com/offer?a=1&b=2"], f"{name}'s click")
            equal(len({event[2] for event in found[name]}), 1, f"the number of message ids in {name}'s events")
            if name in ("sendgrid", "mailgun", "postmark"):
                equal(click[3:5], [["spring"], {"order": 'Nº "42"'}], f"{name}'s tags and metadata")
        check("deferred" not in {event[0] for event in found["postmark"]}, "a deferral is a Postmark bounce")


@declare("basic")
def echoed_headers():
    """SES events carry the header fields up to 10 kB, Resend's the custom ones, and SendGrid's bounces a status"""
    with Stage() as stage:
        upstream = Upstream(stage, lambda _, step, __: "550 No such user here" if step == "RCPT" else None)
        service, endpoint = Service(stage, upstream=upstream).start(), Endpoint(stage)
        for name in ("ses", "resend", "sendgrid"):
            service.add_webhook(name, f"{endpoint.url}/{name}", "--format", name, "--events", "bounced")
        filler = "".join(f"X-Filler-{number}: {'x' * 500}\r\n" for number in range(25))
        header = f"To: {GONE}\r\nMessage-ID: <7@example.com>\r\nX-Campaign: spring\r\n{filler}Subject: Hello\r\n"
        submit(service.node, f"From: app@example.com\r\n{header}\r\nHello\r\n".encode(), to=[GONE])
        until(lambda: len(endpoint.posts) == 3, "each format has its bounce", 60)
        bodies = {post.path: json.loads(post.body) for post in endpoint.posts}
        mail = json.loads(bodies["/ses"]["Message"])["mail"]
        fields = {field["name"]: field["value"] for field in mail["headers"]}
        equal([fields["Message-ID"], fields["X-Campaign"]], ["<7@example.com>", "spring"], "SES's fields")
        equal(sum(name.startswith("X-Filler") for name in fields), 19, "long fields")
        common = mail["commonHeaders"]
        equal([common["to"], common["subject"]], [[GONE], "Hello"], "SES's common fields")
        names = [field["name"] for field in bodies["/resend"]["data"]["headers"]]
        equal(names, ["From", "X-Campaign", *(f"X-Filler-{n}" for n in range(19)), "Subject"], "Resend's fields")
        equal(bodies["/sendgrid"][0]["status"], "5.0.0", "SendGrid's status")


def feeds():
    """a key pages through its own events only, in Baton's form and as Ghost asks Mailgun"""
    with Stage() as stage:
        service = Service(stage).start()
        other = service.json("key", "add", "other", "--sender", "example.com")["key"]
        recipients = [f"reader{number}@example.net" for number in range(7)] + [GONE]
        form = [("from", "shop@example.com"), ("subject", "post"), ("text", "x"), ("o:tag", "bulk-email"),
                ("o:tag", "blog"), ("v:email-id", "7"), ("recipient-variables", "{}"),
                *(("to", to) for to in recipients)]
        sent = json.loads(service.call("POST", "/v3/example.com/messages", urlencode(form)).body)
        service.send("untagged")
        service.await_events("delivered", 8)
        service.await_events("bounced")
        # A search by time lists an event only once it has had time to reach every node.
        everything = "/v3/example.com/events?ascending=no&event=delivered+OR+failed"
        until(lambda: len(json.loads(service.call("GET", everything).body)["items"]) == 9, "searches list the events")
        query = {"event": "delivered OR opened OR failed", "tags": "bulk-email AND NOT (a OR b)",
                 "begin": time.time() - 600.5, "end": time.time(), "ascending": "yes", "limit": 3}
        path, items = f"/v3/example.com/events?{urlencode(query)}", []
        while (page := json.loads(service.call("GET", path).body))["items"]:
            items, path = items + page["items"], urlsplit(page["paging"]["next"]).path
        equal(sorted(item["recipient"] for item in items), sorted(recipients), "the recipients")
        equal({(f"<{item['message']['headers']['message-id']}>", item["user-variables"]["email-id"]) for item in items},
              {(sent["id"], "7")}, "what Ghost matches by")
        others = json.loads(service.call("GET", "/v3/example.com/events?event=NOT+(accepted+OR+delivered)").body)
        equal([item["event"] for item in others["items"]], ["failed"], "the other events")
        foreign = service.call("GET", path, headers={"Authorization": f"Bearer {other}"})
        equal(json.loads(foreign.body)["items"], [], "another key's events")
        for path in ("/api/v1/events?after=x", "/v3/example.com/events/x", "/v3/example.com/events?subject=x"):
            equal(service.call("GET", path).status, 400, path)


@declare("all")
def bad_endpoints():
    """a refused event, a hanging endpoint and a redirect hold up nothing else, and show in status"""
    with Stage() as stage:
        service, release = Service(stage, tracking=False).start(), threading.Event()
        stage.cleanups.append(release.set)

        def respond(post):
            if post.path == "/hangs":
                release.wait()
            refused = post.path == "/picky" and BOB.encode() in post.body
            return 302 if post.path == "/moved" else 400 if refused else 200

        endpoint = Endpoint(stage, respond)
        for name in ("good", "hangs", "moved", "picky"):
            service.add_webhook(name, f"{endpoint.url}/{name}", "--batch", "10", "--events", "delivered")
        submit(service.node, b"From: app@example.com\r\nSubject: x\r\n\r\nx\r\n", to=[BOB, ANN])
        until(lambda: len(endpoint.events("/good")) == 2, "the working endpoint gets its events")
        until(lambda: [event["data"]["recipient"] for event in endpoint.events("/picky")] == [ANN],
              "a batch is split", 60)
        until(lambda: "moved is failing" in str(service.node.status()["problems"]), "status names the webhook")
        equal(command(service.node, "webhook", "test", "moved").returncode, 1, "the status of a failed test")
        check(all(post.path != "/elsewhere" for post in endpoint.posts), "a redirect was followed")
        service.add_webhook("moved", f"{endpoint.url}/new", "--replace")
        equal(service.json("webhook", "list")["webhooks"][2]["events"], ["delivered"], "events after --replace")
        until(lambda: len(endpoint.events("/new")) == 2, "the backlog goes to the corrected URL", 60)
        service.run("webhook", "replay", "good", "--since", "1h")
        until(lambda: len(endpoint.events("/good")) == 4, "the events are replayed")
        equal(set(Counter(event["data"]["eventId"] for event in endpoint.events("/good")).values()), {2}, "the ids")


def address_rule():
    """private endpoints need --allow-private, also when only their name's address is private"""
    with Stage() as stage:
        service, endpoint = Service(stage, tracking=False).start(), Endpoint(stage)
        port = urlsplit(endpoint.url).port
        for url in (endpoint.url, f"https://127.0.0.1:{port}/", f"https://[::1]:{port}/", f"https://localhost:{port}/",
                    f"https://2130706433:{port}/"):
            done = command(service.node, "webhook", "add", "app", "--url", url)
            check(done.returncode == 2 and "--allow-private" in done.stderr, f"{url}: {done.stderr}")
        # libcurl resolves this to the loopback address by itself.
        service.run("webhook", "add", "app", "--url", f"https://app.localhost:{port}/")
        done = command(service.node, "webhook", "test", "app")
        check(done.returncode == 1 and "not a public address" in done.stdout, done.stdout)


def await_whole(node):
    until(lambda: command(node, "wait", "--for", "can-lose-one", "--timeout", "5s").returncode == 0, "recovery", 180)


@declare(guarantees=["Applications get each event at least once"])
def failover():
    """no event is missing when each node is killed, a disk is replaced and the endpoint is down"""
    count, rate, outage = (20_000, "200/s", 60) if IS_THOROUGH else (1500, "100/s", 0)
    with Stage() as stage:
        sink = stage.sink()
        service = Service(stage, count=3, upstream=sink, tracking=False).start()
        nodes, status = service.nodes, [200]
        endpoint = Endpoint(stage, lambda _: status[0])
        service.add_webhook("app", endpoint.url, "--batch", "500")
        servers = [word for node in nodes for word in ("--server", f"127.0.0.1:{node.port}")]
        sender = stage.spawn(
            [BATON, "send", *servers, "--count", str(count), "--rate", rate, "--retry",
             "--sessions", "12", "--to", "reader%n@example.net"], f"{stage.directory}/send.log")
        for number, node in enumerate(nodes, 1):
            until(lambda number=number: len(sink.rows()) > count * number // 6, "mail flows", 180)
            node.kill()
            if number == 2:
                status[0], recovery = 503, time.monotonic() + outage
                shutil.rmtree(node.data)
            node.start()
            await_whole(node)
        submit(nodes[0], b"From: app@example.com\r\nSubject: during the outage\r\n\r\nx\r\n")
        until(lambda: time.monotonic() > recovery and endpoint.posts[-1].status == 503, "the outage is noticed", 180)
        status[0] = 200
        sender.wait(600)
        nodes[0].await_empty(180)
        # A number has the form RUN-N.
        recipients = {f"reader{row['number'].split('-')[1]}@example.net" for row in sink.rows() if row["number"]}
        # The sender does not repeat a message whose final dot got no reply.
        check(len(recipients) > count - 100, f"only {len(recipients)} messages were delivered")

        def missing():
            seen = {(event["type"], event["data"]["recipient"]) for event in endpoint.events()}
            return {(kind, to) for kind in ("email.accepted", "email.delivered") for to in recipients} - seen

        until(lambda: not missing(), "every event arrives", 180)
        events = endpoint.events()
        ids = {(event["type"], event["data"]["id"], event["data"]["eventId"]) for event in events}
        equal(len(ids), len({entry[:2] for entry in ids}), "the number of event ids")
        return f"{len(ids)} events, {len(events) - len(ids)} repeated"


@declare("all")
def replacement_and_erasure():
    """events and a backlog outlive all machines; erase removes an address from every file and from the backlog"""
    with Stage() as stage:
        service, status = Service(stage, count=3).start(), [503]
        endpoint = Endpoint(stage, lambda _: status[0])
        service.add_webhook("app", endpoint.url)
        person = "annabelle@example.net"
        service.send("news", [person, BOB], trackOpens=True, labels={"for": person})
        copies = service.copies("news", 2)
        service.visit(links(copies[person])["o"])
        service.await_events("opened")
        service.await_events("delivered", 2)
        for node in service.nodes:
            node.kill()
            shutil.rmtree(node.data)
            node.start()
            await_whole(node)
        equal(len(service.await_events("delivered", 2)), 2, "delivered events")
        service.run("erase", person, "--yes", "--wait")
        service.visit(links(copies[person])["o"])
        service.visit(links(copies[BOB])["o"])
        equal([event["recipient"] for event in service.await_events("opened")], [BOB], "who opened")
        for node in service.nodes:
            equal(occurrences(node, "annabelle"), [], f"the files of {node.name}")
        status[0] = 200
        until(lambda: len(endpoint.events()) >= 3, "the backlog is sent", 120)
        check("annabelle" not in json.dumps(endpoint.events()), "an erased address was sent")


@declare(needs="root e2fsprogs")
def full_disk():
    """clicks are redirected while the disk is full, and stored once it has room"""
    with Stage() as stage:
        disk = small_disks.SmallDisk(stage, f"{stage.directory}/a", 1 << 30)
        service = Service(stage).start()
        service.send("news", trackClicks=True)
        path = links(service.copies("news")[ANN])["c"]
        service.await_events("delivered")
        disk.fill()
        for _ in range(10):
            equal(service.visit(path).status, 302, "the status of a click")
        os.unlink(f"{disk.path}/ballast")
        equal(len(service.await_events("clicked", 10)), 10, "clicks")


def dead_endpoint_pins_nothing():
    """journals are deleted while their events wait for an endpoint"""
    with Stage() as stage:
        service = Service(stage, upstream=stage.sink(), tracking=False).start()
        service.add_webhook("app", Endpoint(stage, lambda _: 503).url)
        send(service.node.port, "--count", 100, "--size", "10KiB")
        journals = {journal["id"] for journal in service.json("journals")["journals"]}
        service.node.stop()
        service.node.start()
        until(lambda: not journals & {row["id"] for row in service.json("journals")["journals"]}, "retirement", 60)
        equal(service.json("webhook", "list")["webhooks"][0]["waiting"], 200, "waiting events")


@declare("all", needs="optimised")
def size_limit():
    """at events.maximumSize the oldest events go, and those that a webhook missed are counted"""
    count = 20_000 if IS_THOROUGH else 8000
    with Stage() as stage:
        service = Service(stage, upstream=stage.sink(), tracking=False, events={"maximumSize": "1MiB"}).start()
        status = [503]
        endpoint = Endpoint(stage, lambda _: status[0])
        service.add_webhook("app", endpoint.url, "--batch", "1000")
        send(service.node.port, "--count", count, "--size", "500B", "--sessions", 20, "--retry")
        service.node.await_empty(180)
        status[0] = 200

        def totals():
            row = service.json("webhook", "list")["webhooks"][0]
            return row if row["delivered"] + row["dropped"] == 2 * count else None

        row = until(totals, "every event is delivered or counted as dropped", 120)
        check(row["dropped"] > 0, "nothing was dropped")
        until(lambda: "were dropped" in str(service.node.problems()), "status shows the loss")
        service.send("new")
        service.await_events("delivered")
        return f"{row['dropped']} of {2 * count} events were dropped"


def ageing():
    """a backlog is dropped after 3 days and events after 30, while links still work a year later"""
    with Stage() as stage:
        service, endpoint = Service(stage).start(), Endpoint(stage, lambda _: 503)
        service.add_webhook("app", endpoint.url)
        service.send("news", trackClicks=True, tags=["spring"])
        path = links(service.copies("news")[ANN])["c"]
        service.await_events("delivered")

        clock = Clock(service.node)

        def restart(days):
            service.node.stop()
            clock.set(days * DAY)
            clock.launch().await_ready()
            service.await_links(service.node)
            until(lambda: service.call("GET", "/api/v1/events").status == 200, "the key is known")

        def dropped():
            return service.json("webhook", "list")["webhooks"][0]["dropped"]

        restart(days=4)
        tries = len(endpoint.posts)
        clock.skip(300)
        until(lambda: len(endpoint.posts) > tries, "the backlog is tried again", 60)
        equal(dropped(), 0, "dropped events during the grace period")
        clock.skip(7200)
        until(lambda: dropped() == 2, "the backlog is dropped", 60)
        equal(len(service.feed()), 2, "events after 4 days")
        restart(days=365)
        equal(len(service.feed()), 2, "events during the grace period")
        clock.skip(700)
        until(lambda: not service.feed(), "the events are deleted", 60)
        equal(service.visit(path).status, 302, "the status of a click")
        equal([event["recipient"] for event in service.await_events("clicked")], [ANN], "who clicked")


def busy_endpoints():
    """429 pauses a webhook until it accepts again, and an untrusted certificate gets no event"""
    with Stage() as stage:
        service, statuses = Service(stage, tracking=False).start(), [429, 429]
        busy, untrusted = Endpoint(stage, lambda _: statuses.pop() if statuses else 200), Endpoint(stage, tls=True)
        service.add_webhook("busy", busy.url, "--events", "accepted")
        service.add_webhook("untrusted", untrusted.url)
        service.send("news")
        until(busy.events, "the event arrives", 60)
        equal([post.status for post in busy.posts], [429, 429, 200], "the responses")
        done = command(service.node, "webhook", "test", "untrusted")
        check(done.returncode == 1 and "certificate" in done.stdout and not untrusted.posts, done.stdout)


if __name__ == "__main__":
    small_disks.isolate()
    main(formats, echoed_headers, feeds, bad_endpoints, address_rule, failover, replacement_and_erasure, full_disk,
         dead_endpoint_pins_nothing, size_limit, ageing, busy_endpoints)
