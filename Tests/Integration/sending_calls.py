#!/usr/bin/env python3
"""The calls that applications make around sending: quotas, identities, status, cancellation and suppressions."""

import json
import time
import urllib.error
import urllib.parse
import urllib.request
import uuid
import xml.etree.ElementTree as ElementTree

from helpers.signed_client import Client, quote
from support import Stage, Upstream, check, command, equal, free_port, main, until, write_file
from tiers import declare

SES_LIST = "/v2/email/suppression/addresses"
POSTMARK_LIST = "/message-streams/outbound/suppressions"
SECRET = "the secret of the test upstream"


def replies(_, step, address):
    if step == "RCPT":
        return {"gone": "550 5.1.1 no such user", "busy": "450 4.2.1 mailbox busy"}.get(address[:4])
    return None


def start(stage, **settings):
    port, upstream = free_port(), Upstream(stage, replies)
    node = stage.node([upstream.port], api={"listen": f"127.0.0.1:{port}"}, **settings)
    if "feedback" in settings:
        node.configuration["upstreams"][0]["feedback"] = {
            "type": "plain",
            "secretFile": write_file(stage, "feedback.secret", SECRET),
        }
        node.write()
    return node.start(), [port], upstream


def send(client, to, **fields):
    response = client.call("POST", "/api/v1/messages", {"from": "shop@example.com", "to": to, "text": "x", **fields})
    equal(response.status, 202, response.text)
    return response.json


def tomorrow():
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 86400))


def as_uuid(ulid):
    number = 0
    for character in ulid:
        number = number * 32 + "0123456789ABCDEFGHJKMNPQRSTVWXYZ".index(character)
    return str(uuid.UUID(int=number))


def last_event(client, message):
    return client.call("GET", f"/emails/{message['id']}").json["last_event"]


def texts(response, name):
    equal(response.status, 200, response.text)
    return [element.text for element in ElementTree.fromstring(response.text).findall(f".//{{*}}{name}")]


def admin(node, path):
    return json.loads(node.get("/api/v1/" + path)[1])


def audited(node):
    return {(entry["by"], entry["from"], entry["action"]) for entry in admin(node, "audit")["entries"]}


def account():
    """quotas, identities and key checks show the key's own limits, senders and mail"""
    with Stage() as stage:
        node, ports, _ = start(stage)
        shop = Client(node, ports)
        news = Client(
            node,
            ports,
            "news",
            (
                "--sender",
                "news@example.org",
                "--sender",
                "example.net",
                "--sender",
                "*.example.com",
                "--messages-per-hour",
                "7200",
            ),
        )
        send(shop, ["ann@example.net", "bob@example.net"])
        until(
            lambda: (
                shop.ses("GET", "/v2/email/account").json["SendQuota"]
                == {"Max24HourSend": -1, "MaxSendRate": 10000, "SentLast24Hours": 2}
            ),
            "the quota of a key without limits",
        )

        def v1(action, **fields):
            return news.ses("POST", "/", urllib.parse.urlencode({**fields, "Action": action}).encode())

        for quota in v1("GetSendQuota"), news.ses("GET", "/", query=[("Action", "GetSendQuota")]):
            equal(
                [float(texts(quota, name)[0]) for name in ("Max24HourSend", "MaxSendRate", "SentLast24Hours")],
                [172800, 2, 0],
                "the quota of a limited key",
            )
            equal(texts(quota, "RequestId"), quota.headers.get_all("x-amzn-RequestId"), "the request id")
        equal(texts(v1("GetAccountSendingEnabled"), "Enabled"), ["true"], "sending is enabled")
        equal(texts(v1("ListIdentities"), "member"), ["example.net", "news@example.org"], "identities")
        equal(texts(v1("ListIdentities", IdentityType="Domain"), "member"), ["example.net"], "domains")
        token = texts(v1("ListIdentities", MaxItems=1), "NextToken")[0]
        equal(texts(v1("ListIdentities", NextToken=token), "member"), ["news@example.org"], "the second page")
        equal(texts(v1("ListVerifiedEmailAddresses"), "member"), ["news@example.org"], "addresses")
        # With ten members, the signature depends on sorting the query by name.
        asked = ["a@example.net", "example.org", "eu.example.com", *(f"other{number}.example" for number in range(8))]
        query = [(f"Identities.member.{number + 1}", name) for number, name in enumerate(asked)]
        found = news.ses("GET", "/", query=[("Action", "GetIdentityVerificationAttributes"), *query])
        equal(texts(found, "key"), ["a@example.net", "eu.example.com"], "verified identities")
        check("InvalidAction" in news.ses("GET", "/", query=[("Action", "DeleteIdentity")]).text, "an unknown action")

        for listed in news.ses("GET", "/v2/email/identities"), news.ses("POST", "/v2/email/list-identities", b"{}"):
            equal(
                [(item["IdentityName"], item["IdentityType"]) for item in listed.json["EmailIdentities"]],
                [("example.net", "DOMAIN"), ("news@example.org", "EMAIL_ADDRESS")],
                "identities in v2",
            )
        identity = "/v2/email/identities/" + quote("news@example.org")
        equal(news.ses("GET", identity).json["VerifiedForSendingStatus"], True, "an own identity")
        equal(shop.ses("GET", identity).headers["x-amzn-ErrorType"], "NotFoundException", "another key's identity")
        for forged in (
            shop.ses("GET", "/v2/email/account", secret="wrong"),
            shop.ses("POST", "/", b"Action=GetSendQuota", secret="wrong"),
        ):
            equal(forged.status, 403, "a wrong signature")
            uuid.UUID(forged.headers["x-amzn-RequestId"])

        check("mail.send" in shop.call("GET", "/v3/scopes").json["scopes"], "SendGrid's scopes")
        equal(shop.postmark("GET", "/server").json["Name"], "shop", "Postmark's server")
        equal([item["name"] for item in news.call("GET", "/domains").json["data"]].count("example.org"), 1, "Resend")
        for version in "v3", "v4":
            equal(
                shop.mailgun("GET", f"/{version}/domains/mg.example.com").json["domain"]["state"], "active", "Mailgun"
            )
            equal(shop.mailgun("GET", f"/{version}/domains/example.org").status, 404, "a foreign domain")
        equal(
            shop.call("GET", "/server", None, {"X-Postmark-Server-Token": "wrong"}).json["ErrorCode"], 10, "a wrong key"
        )
        wrong = shop.call("PUT", "/v3/scopes")
        equal((wrong.status, wrong.headers["Allow"]), (405, "GET"), "a wrong method")


@declare("basic")
def status():
    """each API reports the delivery status of the key's own messages only"""
    with Stage() as stage:
        node, ports, _ = start(stage)
        shop, other = Client(node, ports), Client(node, ports, "other")
        sent = {
            event: send(shop, to, labels={"tag": "order", "category": "sale"})
            for to, event in [
                ("ann@example.net", "delivered"),
                ("gone@example.net", "bounced"),
                ("busy@example.net", "delivery_delayed"),
            ]
        }
        sent["scheduled"] = send(shop, "ann@example.net", sendAt=tomorrow())
        until(lambda: all(last_event(shop, message) == event for event, message in sent.items()), "Resend's events")
        for event, sendgrid, postmark, ses in [
            ("delivered", "delivered", ["Delivered"], ["DELIVERY"]),
            ("bounced", "not_delivered", ["Bounced"], ["BOUNCE"]),
            ("delivery_delayed", "processed", ["Transient"], ["DELIVERY_DELAY"]),
            ("scheduled", "processed", [], []),
        ]:
            ulid = sent[event]["id"]
            equal(shop.call("GET", f"/v3/messages/{ulid}").json["status"], sendgrid, "SendGrid's status")
            details = shop.postmark("GET", f"/messages/outbound/{as_uuid(ulid)}/details").json
            equal(
                (details["MessageID"], [item["Type"] for item in details["MessageEvents"]]),
                (as_uuid(ulid), postmark),
                "Postmark",
            )
            (insight,) = shop.ses("GET", f"/v2/email/insights/{ulid}/").json["Insights"]
            equal([item["Type"] for item in insight["Events"]], ["SEND", *ses], "SES")
        ulid = sent["delivered"]["id"]
        email = shop.call("GET", f"/emails/{as_uuid(ulid)}").json
        equal(
            (email["id"], email["from"], email["to"]),
            (as_uuid(ulid), "shop@example.com", ["ann@example.net"]),
            "Resend",
        )
        equal(shop.postmark("GET", f"/messages/outbound/{ulid}/details").json["Tag"], "order", "Postmark's tag")
        equal(shop.call("GET", f"/v3/messages/{ulid}.filter0").json["categories"], ["sale"], "SendGrid's categories")
        for message in sent["delivered"]["id"], sent["scheduled"]["id"], "nonsense":
            for path in "/emails/{}", "/v3/messages/{}", "/messages/outbound/{}/details", "/v2/email/insights/{}":
                equal(other.call("GET", path.format(message)).status, 404, f"{path} with another key")


def send_batch(client, batch):
    response = client.call(
        "POST",
        "/v3/mail/send",
        {
            "from": {"email": "shop@example.com"},
            "content": [{"type": "text/plain", "value": "x"}],
            "personalizations": [{"to": [{"email": f"to{number}@example.net"}]} for number in range(2)],
            "send_at": int(time.time()) + 86400,
            "batch_id": batch,
        },
    )
    equal(response.status, 202, response.text)


@declare("all")
def cancellation():
    """a key cancels its own scheduled mail through any node, also after the owner was killed"""
    with Stage() as stage:
        cluster, ports = stage.cluster([Upstream(stage).port]), [free_port() for _ in range(3)]
        for node, port in zip(cluster.nodes, ports, strict=True):
            node.configuration["api"] = {"listen": f"127.0.0.1:{port}"}
            node.write()
        first, second, _ = cluster.start().nodes
        shop = Client(first, ports, "shop", ("--sender", "example.com", "--sender", "example.org"))
        other = Client(first, ports, "other")

        def scheduled(user):
            return admin(second, f"queue?state=scheduled&user={user}")["matched"]

        def succeeds(request, status):
            until(lambda: request().status == status, f"status {status}", 90)

        resend, native, kept = (send(shop, "ann@example.net", sendAt=tomorrow()) for _ in range(3))
        foreign_domain = send(shop, "ann@example.net", sendAt=tomorrow(), **{"from": "shop@example.org"})
        delivered = send(shop, "ann@example.net")
        batches = [shop.call("POST", "/v3/mail/batch").json["batch_id"] for _ in range(3)]
        for batch in batches:
            send_batch(shop, batch)
        send_batch(other, batches[0])
        shop.port = other.port = ports[1]
        until(lambda: last_event(shop, delivered) == "delivered" and scheduled("shop") == 10, "the mail is known")

        for response, status, word in [
            (other.call("POST", f"/emails/{kept['id']}/cancel"), 404, "not_found"),
            (shop.call("POST", f"/emails/{delivered['id']}/cancel"), 422, "already been sent"),
            (shop.call("PATCH", f"/emails/{kept['id']}", {"scheduled_at": tomorrow()}), 422, "scheduled_at"),
            (shop.call("POST", f"/api/v1/messages/{kept['id']}/cancel", {"dryRun": True}), 400, "dryRun"),
            (shop.mailgun("DELETE", "/v3/example.com/envelopes?dryRun=true"), 400, "dryRun"),
            (shop.mailgun("DELETE", "/v3/example.net/envelopes"), 404, "Domain not found"),
            (shop.call("POST", "/v3/user/scheduled_sends", {"batch_id": batches[0], "status": "pause"}), 400, "pause"),
            (shop.call("POST", "/v3/user/scheduled_sends", {"status": "cancel"}), 400, "batch_id"),
        ]:
            equal((response.status, word in response.text), (status, True), response.text)
        equal(scheduled("shop"), 10, "scheduled messages after rejected requests")

        for _ in range(2):
            succeeds(lambda: shop.call("POST", f"/emails/{as_uuid(resend['id'])}/cancel"), 200)
        succeeds(lambda: shop.call("POST", f"/api/v1/messages/{native['id']}/cancel"), 200)
        until(lambda: [last_event(shop, message) for message in (resend, native)] == ["canceled"] * 2, "the status")
        equal(
            shop.call("GET", f"/api/v1/messages/{native['id']}").json["recipients"][0]["state"],
            "cancelled",
            "the state",
        )

        def cancel_batch(batch):
            succeeds(
                lambda: shop.call("POST", "/v3/user/scheduled_sends", {"batch_id": batch, "status": "cancel"}), 201
            )

        cancel_batch(batches[0])
        until(lambda: (scheduled("shop"), scheduled("other")) == (6, 2), "only one batch of one key is cancelled")
        first.kill()
        cancel_batch(batches[1])
        until(lambda: scheduled("shop") == 4, "a batch is cancelled after a takeover")
        succeeds(lambda: shop.mailgun("DELETE", "/v3/example.com/envelopes"), 200)
        until(lambda: (scheduled("shop"), scheduled("other")) == (1, 2), "only one domain of one key is cancelled")
        equal(last_event(shop, foreign_domain), "scheduled", "mail from the key's other domain")
        until(lambda: ("shop", "127.0.0.1", "queue cancel") in audited(second), "the audit log names the key")


def cancelled_batch():
    """every node rejects mail that joins a cancelled batch, also after a restart, but no other mail"""
    with Stage() as stage:
        upstream = Upstream(stage)
        cluster, ports = stage.cluster([upstream.port]), [free_port() for _ in range(3)]
        for node, port in zip(cluster.nodes, ports, strict=True):
            node.configuration["api"] = {"listen": f"127.0.0.1:{port}"}
            node.write()
        first = cluster.start().nodes[0]
        shop, other = Client(first, ports, "shop"), Client(first, ports, "other")

        def join(client, batch, to, **fields):
            return client.call("POST", "/v3/mail/send", {
                "from": {"email": "shop@example.com"}, "content": [{"type": "text/plain", "value": "x"}],
                "personalizations": [{"to": [{"email": f"{to}@example.net"}]}], "batch_id": batch, **fields})

        def check_closed():
            for shop.port in reversed(ports):
                until(lambda: shop.call("GET", "/v3/scopes").status == 200, "the node accepts requests", 60)
                for fields in {}, {"send_at": int(time.time()) + 3600}:
                    response = join(shop, "sale", "late", **fields)
                    equal((response.status, "was cancelled" in response.text), (400, True), response.text)

        equal(join(shop, "sale", "early", send_at=int(time.time()) + 3600).status, 202, "mail before the cancellation")
        cancel = {"batch_id": "sale", "status": "cancel"}
        until(lambda: shop.call("POST", "/v3/user/scheduled_sends", cancel).status == 201, "the cancellation", 60)
        check_closed()
        until(lambda: admin(first, "queue?state=scheduled")["matched"] == 0, "the earlier mail is cancelled")
        until(lambda: ("shop", "127.0.0.1", "batch cancel") in audited(first), "the audit log names the key")

        entries = [{"From": "shop@example.com", "To": f"{to}@example.net", "TextBody": "x",
                    "Headers": [{"Name": "X-SMTPAPI", "Value": json.dumps({"batch_id": batch})}]}
                   for batch, to in (("sale", "late"), ("news", "entry"))]
        equal([one["ErrorCode"] for one in shop.postmark("POST", "/email/batch", entries).json], [300, 0], "entries")
        equal(join(shop, "news", "batch").status, 202, "another batch")
        equal(join(other, "sale", "key").status, 202, "another key's batch with the same id")
        expected = {"entry@example.net", "batch@example.net", "key@example.net"}
        until(lambda: {to for mail in upstream.mail for to in mail.recipients} == expected, "only other mail arrives")

        for node in cluster.nodes:
            node.kill()
        cluster.start()
        check_closed()


@declare("basic")
def unsubscribes():
    """without tracking, unsubscribes are listed and stop list mail, but no other mail"""
    with Stage() as stage:
        node, ports, upstream = start(stage)
        shop, other = Client(node, ports), Client(node, ports, "other")
        left, stream, group, stays = (f"{name}@example.net" for name in ("left", "stream", "group", "stays"))
        for address, name in (left, "*"), (stream, "broadcast"), (group, "7"):
            done = command(node, "unsubscribes", "add", address, "--user", "shop", "--list", name)
            equal(done.returncode, 0, done.stderr)
        everyone = [left, stream, group, stays]

        def postmark(subject, client=shop, **fields):
            message = {"From": "shop@example.com", "To": ",".join(everyone), "Subject": subject, "TextBody": "x"}
            return client.postmark("POST", "/email", message | fields)

        def sendgrid(subject, **fields):
            return shop.call("POST", "/v3/mail/send", {
                "from": {"email": "shop@example.com"}, "content": [{"type": "text/plain", "value": "x"}],
                "personalizations": [{"to": [{"email": to} for to in everyone]}], "subject": subject, **fields})

        def header(name, value):
            return [{"Name": name, "Value": value}]

        def received(subject):
            return {to for mail in upstream.mail if mail.parsed()["Subject"] == subject for to in mail.recipients}

        own_link = {"List-Unsubscribe": "<https://example.com/leave>"}
        bypass = {"bypass_list_management": {"enable": True}}
        cases = [
            ("stream", postmark, {"MessageStream": "broadcast"}, {left, stream}),
            ("stream field", postmark, {"Headers": header("X-PM-Message-Stream", "broadcast")}, {left, stream}),
            ("list field", postmark, {"Headers": header("X-SES-List-Management-Options", "7")}, {left, group}),
            ("group", sendgrid, {"asm": {"group_id": 7}, "headers": own_link}, {left, group}),
            ("outbound", postmark, {"MessageStream": "outbound"}, set()),
            ("other key", postmark, {"client": other, "MessageStream": "broadcast"}, set()),
            ("reset", sendgrid, {}, set()),
            ("bypass", sendgrid, {"headers": own_link, "mail_settings": bypass}, set()),
        ]
        for subject, call, fields, _ in cases:
            response = call(subject, **fields)
            check(response.status in (200, 202), f"{subject}: {response.text}")
        for subject, _, _, stopped in cases:
            until(lambda subject=subject: stays in received(subject), f"{subject} arrives")
            until(lambda: admin(node, "queue")["matched"] == 0, "the queue is empty")
            equal(received(subject), set(everyone) - stopped, f"the recipients of {subject}")
        equal(upstream.find(b"stream field").parsed()["X-PM-Message-Stream"], "broadcast", "the field for the upstream")
        response = sendgrid("no link", asm={"group_id": 7})
        equal((response.status, "tracking.url" in response.text), (400, True), response.text)

        path = "/v3/suppression/unsubscribes"
        for client, suffix, expected in [
            (shop, "", [left]), (shop, f"/{left}", [left]), (shop, f"/{group}", []), (shop, "?email=x", []),
            (other, "", []),
        ]:
            equal([entry["email"] for entry in client.call("GET", path + suffix).json], expected, path + suffix)
        equal(shop.call("DELETE", path, {"delete_all": True}).status, 400, "deleting unsubscribes")
        equal(shop.call("DELETE", f"{path}/{left}").status, 400, "deleting an unsubscribe")
        for name, query, expected in [
            ("broadcast", "", [left, stream]), ("broadcast", f"?EmailAddress={left}", [left]), ("outbound", "", []),
        ]:
            found = shop.postmark("GET", f"/message-streams/{name}/suppressions/dump{query}").json["Suppressions"]
            equal(sorted((entry["EmailAddress"], entry["SuppressionReason"]) for entry in found),
                  [(address, "ManualSuppression") for address in expected], f"the dump of {name}{query}")


def suppressions():
    """a key reads and deletes the suppressions that its mail caused, and no others"""
    with Stage() as stage:
        node, ports, _ = start(stage)
        shop, other = Client(node, ports), Client(node, ports, "shop2")
        gone = [f"gone+{number}@example.net" for number in range(10)]
        send(shop, gone)
        send(other, "gone@example.org")
        # More entries with one expiry than one step of the scan reads, before and after the automatic ones.
        for until_when in "1d", "9000d":
            rows = "".join(f"imported{number}.{until_when}@example.org\n" for number in range(2100))
            path = write_file(stage, "list.csv", rows + "listed@example.org\n")
            done = command(node, "suppressions", "import", path, "--until", until_when, "--reason", "shop", "--yes")
            equal(done.returncode, 0, done.stderr)

        def own(client=shop):
            return [entry["address"] for entry in client.call("GET", "/api/v1/suppressions").json["suppressions"]]

        until(lambda: own() == gone and own(other) == ["gone@example.org"], "each key lists its own entries")
        equal(admin(node, "suppressions/gone@example.org")["user"], "shop2", "the user in the admin API")
        page = shop.call("GET", "/api/v1/suppressions?limit=6").json
        equal(
            len(shop.call("GET", f"/api/v1/suppressions?after={quote(page['next'])}").json["suppressions"]), 4, "page 2"
        )
        page = shop.ses("GET", SES_LIST, query=[("PageSize", "6"), ("Reason", "BOUNCE")]).json
        rest = shop.ses("GET", SES_LIST, query=[("NextToken", page["NextToken"])]).json
        equal(
            [item["EmailAddress"] for part in (page, rest) for item in part["SuppressedDestinationSummaries"]],
            gone,
            "SES",
        )
        equal(
            shop.ses("GET", SES_LIST, query=[("EndDate", "2020-01-01T00:00:00Z")]).json[
                "SuppressedDestinationSummaries"
            ],
            [],
            "dates",
        )
        link = shop.call("GET", "/v3/suppression/bounces?limit=5&offset=3").headers["Link"]
        check(link.endswith('/v3/suppression/bounces?limit=5&offset=8>; rel="next"'), link)
        last = shop.call("GET", "/v3/suppression/bounces?offset=8")
        check("Link" not in last.headers, "the last page names a next one")
        bounces = last.json
        equal(
            [(item["email"], item["status"]) for item in bounces],
            [(address, "5.1.1") for address in gone[8:]],
            "SendGrid",
        )
        equal(len(shop.call("GET", "/v3/suppression/bounces?email=gone%253@").json), 1, "SendGrid's filter")
        equal(shop.call("GET", "/v3/suppression/spam_reports").json, [], "complaints")
        seen, link = [], "/v3/example.com/bounces?limit=4"
        while (page := shop.mailgun("GET", link).json)["items"]:
            seen += [(item["address"], item["code"]) for item in page["items"]]
            link = page["paging"]["next"].removeprefix(f"http://127.0.0.1:{shop.port}")
        equal(seen, [(address, "550") for address in gone], "Mailgun's pages")
        equal(
            [item["EmailAddress"] for item in shop.postmark("GET", POSTMARK_LIST + "/dump").json["Suppressions"]],
            gone,
            "Postmark",
        )
        page = shop.call("GET", "/suppressions?limit=6").json
        rest = shop.call("GET", f"/suppressions?after={page['data'][-1]['id']}").json
        ids = {item["email"]: item["id"] for item in page["data"] + rest["data"]}
        equal((sorted(ids), page["has_more"], rest["has_more"]), (gone, True, False), "Resend")

        def remove_at_postmark(address):
            body = {"Suppressions": [{"EmailAddress": address}]}
            return shop.postmark("POST", POSTMARK_LIST + "/delete", body).json["Suppressions"][0]["Status"]

        paths = [
            "/api/v1/suppressions/",
            "/v3/suppression/bounces/",
            "/v3/example.com/bounces/",
            "/suppressions/",
            SES_LIST + "/",
        ]
        for address in "gone@example.org", "listed@example.org":
            for path in paths:
                equal(shop.call("DELETE", path + address).status, 404, f"deleting {path}{address}")
                check("reason" not in shop.call("GET", path + address).text.lower(), f"{path}{address} is readable")
            equal(remove_at_postmark(address), "Failed", "deleting at Postmark")
            equal(shop.call("POST", "/suppressions/batch/remove", {"emails": [address]}).json, {"data": []}, "Resend")
            shop.call("DELETE", "/v3/suppression/bounces", {"emails": [address]})
        equal(shop.call("DELETE", "/v3/suppression/bounces").status, 400, "an empty selection")
        equal(shop.call("DELETE", "/v3/suppression/spam_reports/" + quote(gone[0])).status, 404, "the wrong list")
        check("baton suppressions add" in shop.call("POST", "/suppressions", {"email": "a@example.net"}).text, "adding")

        for path, address in zip(paths[:4], gone, strict=False):
            check(address in shop.call("GET", path + quote(address.upper())).text, f"{path} finds {address}")
            check(shop.call("DELETE", path + quote(address)).status in (200, 204), f"{path} deletes {address}")
        path = f"{SES_LIST}/{quote(gone[4])}"
        equal(shop.ses("GET", path).json["SuppressedDestination"]["Reason"], "BOUNCE", "the reason at SES")
        equal(shop.ses("DELETE", path).status, 200, "deleting at SES")
        equal(remove_at_postmark(gone[5]), "Deleted", "deleting at Postmark")
        equal(shop.call("DELETE", f"/suppressions/{ids[gone[6]]}").json["deleted"], True, "deleting by id")
        equal(own(), gone[7:], "the remaining entries")
        equal(shop.call("DELETE", "/v3/suppression/bounces", {"delete_all": True}).status, 204, "deleting all")
        equal((own(), admin(node, "suppressions")["matched"]), ([], 4202), "own and all entries at the end")
        until(lambda: ("shop", "127.0.0.1", "suppressions remove") in audited(node), "the audit log names the key")


def feedback():
    """late bounces and complaints belong to the key that sent the message, also after a restart"""
    with Stage() as stage:
        listen = free_port()
        node, ports, _ = start(stage, feedback={"listen": f"127.0.0.1:{listen}"})
        shop = Client(node, ports)
        bounced, complained = send(shop, "ann@example.net"), send(shop, "bob@example.net")
        node.await_empty()

        def report(event, message, recipient):
            body = [
                {
                    "event": event,
                    "messageId": message["messageId"],
                    "recipient": recipient,
                    "reason": "550 5.1.1 user unknown",
                }
            ]
            request = urllib.request.Request(
                f"http://127.0.0.1:{listen}/feedback/up1",
                json.dumps(body).encode(),
                {"Authorization": f"Bearer {SECRET}"},
            )

            def is_recorded():
                try:
                    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
                        request, timeout=60
                    ) as response:
                        return json.load(response)["new"]
                except urllib.error.HTTPError as error:
                    equal(error.code, 503, "the status while the node reads its history")
                    return False

            until(is_recorded, f"the event {event} is recorded")
            until(
                lambda: shop.call("GET", f"/api/v1/suppressions/{recipient}").status == 200,
                f"{recipient} is suppressed",
            )

        report("bounced", bounced, "ann@example.net")
        node.kill()
        node.start()
        report("complained", complained, "bob@example.net")
        expected = ["bounced", "complained"]
        until(lambda: [last_event(shop, message) for message in (bounced, complained)] == expected, "the status")
        equal(
            [item["address"] for item in shop.mailgun("GET", "/v3/example.com/complaints").json["items"]],
            ["bob@example.net"],
            "complaints",
        )
        result = shop.postmark(
            "POST", POSTMARK_LIST + "/delete", {"Suppressions": [{"EmailAddress": "bob@example.net"}]}
        )
        equal(result.json["Suppressions"][0]["Status"], "Failed", "deleting a complaint at Postmark")
        equal(shop.mailgun("DELETE", "/v3/example.com/complaints").status, 200, "deleting all complaints")
        equal(
            [entry["address"] for entry in admin(node, "suppressions")["suppressions"]], ["ann@example.net"], "the rest"
        )


if __name__ == "__main__":
    main(account, status, cancellation, cancelled_batch, unsubscribes, suppressions, feedback)
