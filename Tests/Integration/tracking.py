#!/usr/bin/python3
"""Tracking links, unsubscribes and their reports, read by Python's email package, html5lib and dkimpy."""

import base64
import json
import smtplib
import subprocess
import threading
from collections import Counter
from contextlib import suppress
from urllib.parse import urlencode, urlsplit

from helpers.complaints import complain
from helpers.service import ANN, BOB, BROWSER, GONE, HTML, Service, links, request
from helpers.tracked_mail import SENDER, message, wire
from support import BATON, Stage, check, command, connect, equal, free_port, main, submit, until, write_file
from tiers import declare

NEWSLETTER = """<!DOCTYPE html><html><head><title><a href="https://title.example/"></title>
<style>a[href="https://style.example/"] > b { color: red }</style><link href="https://css.example/a.css"></head>
<body><!-- <a href="https://comment.example/"> -->
<a href="https://example.com/reset?token=a&amp;b=c&#38;d=&#x65;">references</a>
<A class=x HREF = 'https://example.com/it"s>here'>quotes</A><a href=https://example.com/bare>bare</a>
<a title="href='https://title.example/'" href="https://example.com/wiki/Ü_(x)[1]#top">Unicode</a>
<a href="
  https://example.com/fol
ded ">white space</a><a href="https://example.com/?a=1&copy=2&utm_source=x&reg_y&flag">no reference</a>
<a href="mailto:help@example.com">mail</a><a href="tel:+4912345">call</a><a href="#top">top</a><a name=x>anchor</a>
<a clicktracking=off href="https://app.example/1">app</a><a ses:no-track href="https://app.example/2">app</a>
<a href="https://app.example/3" disable-tracking=true>app</a><a data-pm-no-track href="https://app.example/4">app</a>
<map><area href="https://example.com/map"></map><img src="https://example.com/logo.png">
<textarea><a href="https://text.example/"></textarea><p>https://plain.example/ &amp; more
.
</p></body></html>"""


def restored(service, html):
    """The document as html5lib reads it, without the pixel and with each tracking link replaced by its redirect."""
    import html5lib

    tree, redirects = html5lib.parse(html, namespaceHTMLElements=False), []
    for parent in list(tree.iter()):
        for element in list(parent):
            if "/o/" in element.get("src", "") and element.get("width") == "1":
                index = list(parent).index(element)
                owner, field = (parent[index - 1], "tail") if index else (parent, "text")
                setattr(owner, field, (getattr(owner, field) or "") + (element.tail or ""))
                parent.remove(element)
            target = element.get("href", "")
            if target.startswith("http://127.0.0.1:"):
                target = service.visit(urlsplit(target).path, "HEAD").getheader("Location")
                redirects.append(target)
            if target.strip().startswith("http"):
                # As the URL Standard cleans a link.
                cleaned = target.strip().replace("\r", "").replace("\n", "").replace("\t", "").encode()
                element.set("href", "".join(chr(byte) if 32 < byte < 127 else f"%{byte:02X}" for byte in cleaned))
    return html5lib.serialize(tree).splitlines(), redirects


@declare(needs="html5lib")
def rewriting():
    """in every encoding, html5lib reads the same document with the same targets, and other parts keep their bytes"""
    with Stage() as stage:
        service = Service(stage, tracking={"opens": ["*"], "clicks": ["*"]}).start()
        for encoding in ("8bit", "quoted-printable", "base64"):
            mail = message(encoding)
            mail.get_body().set_content(NEWSLETTER, subtype="html", cte=encoding)
            mail.add_attachment(HTML, subtype="html", filename="page.html")
            mail.add_attachment(message("forwarded"))
            content = wire(mail)
            submit(service.node, content, SENDER)
            arrived = service.copies(encoding)[ANN]
            html = arrived.parsed().get_body().get_content()
            document, redirects = restored(service, html)
            for line, expected in zip(document, restored(service, NEWSLETTER + "\n")[0], strict=True):
                equal(line, expected, f"a line of the document in {encoding}")
            equal(len(redirects), 7, f"tracked links in {redirects}")
            equal(html.count("/o/"), 1, "pixels")
            check(content[content.index(b"page.html"):] in arrived.content, "an attachment was changed")
            check(b"See https://example.com/text." in arrived.content, "the plain text was changed")


@declare(needs="dkimpy")
def copies_and_signatures():
    """each recipient gets a signed copy with links of their own; signed mail and other users' mail stay as they are"""
    import dkim

    with Stage() as stage:
        key = f"{stage.directory}/dkim.key"
        made = subprocess.check_output(
            [BATON, "dkim", "keygen", "--domain", "example.com", "--selector", "s", "--out", key, "--json"])
        record = json.loads(made)["text"].encode()
        service = Service(stage, dkim=[{"domain": "example.com", "selector": "s", "keyFile": key}]).start()
        options = {"X_Baton_Track": "opens, clicks", "X_Baton_List": "news", "X_Baton_Tag": "spring"}
        submit(service.node, wire(message("news", Cc=BOB, **options)), SENDER, [ANN, BOB, "hidden@example.net"])
        copies = list(service.copies("news", 3).values())
        equal(len({path for mail in copies for path in links(mail).values()}), 9, "different links")
        equal(len({(mail.parsed()["Message-ID"], mail.parsed()["Cc"]) for mail in copies}), 1, "different headers")
        for mail in copies:
            check(dkim.verify(mail.content, dnsfunc=lambda *_, **__: record), "dkimpy rejects the signature")
            signed = "".join(mail.parsed()["DKIM-Signature"].lower().split())
            check("list-unsubscribe:" in signed and "list-unsubscribe-post" in signed, f"not covered: {signed}")
            trace = " ".join(mail.parsed()["Received"].split())
            check(trace.startswith("from app.example.com ([127.0.0.1])") and "with ESMTP" in trace, trace)
            check(b"\r\nList-Unsubscribe: <http" in mail.content, "List-Unsubscribe is folded")
            check(b"X-Baton" not in mail.content and b"hidden@" not in mail.content.split(b"From:", 1)[1], "a leak")
            for path in links(mail).values():
                check(b"example" not in base64.urlsafe_b64decode(path[3:] + "=="), "a link reveals its content")
        smime = message("smime", X_Baton_Track="opens")
        smime.set_type("multipart/signed")
        for mail in (smime, message("own", X_Baton_Track="opens", DKIM_Signature="v=1"), message("plain")):
            content = wire(mail)
            submit(service.node, content, SENDER)
            arrived = service.copies(mail["Subject"])[ANN]
            check(arrived.content.endswith(content.split(b"\r\n\r\n", 1)[1]), f"{mail['Subject']} was changed")


@declare("basic")
def switches():
    """each provider's switches and placeholders work, and ask for nothing while tracking is off"""

    def calls(html):
        person = {"email": ANN}
        return {
            "sendgrid": ("/v3/mail/send", "7", {
                "from": {"email": SENDER}, "personalizations": [{"to": [person]}], "subject": "sendgrid",
                "content": [{"type": "text/html", "value": html("<%asm_group_unsubscribe_raw_url%>")}],
                "asm": {"group_id": 7},
                "tracking_settings": {"open_tracking": {"enable": True}, "click_tracking": {"enable": True}}}),
            "mailgun": ("/v3/example.com/messages", "blog", urlencode({
                "from": SENDER, "to": ANN, "subject": "mailgun", "html": html("%tag_unsubscribe_url%"), "o:tag": "blog",
                "o:tracking": "yes"})),
            "postmark": ("/email", "broadcast", {
                "From": SENDER, "To": ANN, "Subject": "postmark", "HtmlBody": html("{{{ pm:unsubscribe }}}"),
                "MessageStream": "broadcast", "TrackOpens": True, "TrackLinks": "HtmlOnly"}),
            "resend": ("/emails", "t1", {
                "from": SENDER, "to": ANN, "subject": "resend", "html": html("{{{RESEND_UNSUBSCRIBE_URL}}}"),
                "topic_id": "t1"}),
            "ses": ("/v2/email/outbound-emails", "all/deals", {
                "FromEmailAddress": SENDER, "Destination": {"ToAddresses": [ANN]},
                "ListManagementOptions": {"ContactListName": "all", "TopicName": "deals"},
                "ConfigurationOverrides": {
                    "Tracking": {"OpenTrackingEnabled": "ENABLED", "ClickTrackingEnabled": "ENABLED"}},
                "Content": {"Simple": {"Subject": {"Data": "ses"},
                                       "Body": {"Html": {"Data": html("{{amazonSESUnsubscribeUrl}}")}}}}}),
        }

    requests = calls(lambda placeholder: f'<a href="https://example.com/">x</a><a href="{placeholder}">leave</a>')
    with Stage() as stage:
        service = Service(stage).start()
        for name, (path, list_name, body) in requests.items():
            response = service.call("POST", path, body)
            check(response.status in (200, 202), f"{name}: {response.body}")
            mail = service.copies(name)[ANN]
            equal(set(links(mail)), {"u"} if name == "resend" else {"o", "c", "u"}, f"{name}'s links")
            check(f'{links(mail)["u"]}">leave' in mail.parsed().get_body().get_content(), f"{name}'s placeholder stays")
            equal(service.visit(links(mail)["u"], "POST", "").status, 200, "the status of unsubscribing")
            equal(len(service.json("unsubscribes", "list", "--list", list_name)["unsubscribes"]), 1, f"{name}'s list")
        equal(json.loads(service.call("GET", f"/v3/example.com/unsubscribes/{ANN}").body)["tags"],
              sorted(name for _, name, _ in requests.values()), "Mailgun's tags")
        equal(service.call("DELETE", f"/v3/example.com/unsubscribes/{ANN}").status, 200, "the status of deleting")
        equal(service.json("unsubscribes", "list")["unsubscribes"], [], "unsubscribes")
    with Stage() as stage:
        service = Service(stage, tracking=False).start()
        for name, (path, _, body) in requests.items():
            check(b"tracking.url" in service.call("POST", path, body).body, f"{name} is not rejected with the remedy")
        service.send("off", trackOpens=True, trackClicks=True)
        equal(links(service.copies("off")[ANN]), {}, "links")


def provider_headers():
    """the providers' header fields switch tracking, name the list, and are removed"""

    def smtpapi(**filters):
        return {"X-SMTPAPI": json.dumps({"filters": {name: {"settings": one} for name, one in filters.items()}})}

    on, off = {"enable": 1}, {"enable": "0"}
    # The header fields, the unsubscribe placeholder, the kinds of links, and the list.
    cases = [
        ({"X-PM-TrackOpens": "true", "X-PM-TrackLinks": "None"}, "", "o", None),
        ({"X-PM-Track-Opens": "false", "X-PM-Track-Links": "HtmlOnly"}, "", "c", None),
        ({"X-PM-Message-Stream": "digest"}, "{{{ pm:unsubscribe }}}", "ou", "digest"),
        ({"X-PM-Message-Stream": "outbound"}, "", "o", None),
        ({"X-SES-List-Management-Options": "all; topic=deals"}, "{{amazonSESUnsubscribeUrl}}", "ou", "all/deals"),
        (smtpapi(opentrack=off, clicktrack=on), "", "c", None),
        (smtpapi(opentrack=on, clicktrack=off, subscriptiontrack=off), "", "o", None),
        (smtpapi(subscriptiontrack=on | {"replace": "[leave]"}), "[leave]", "ou", "*"),
    ]
    with Stage() as stage:
        service = Service(stage, tracking={"opens": ["*"]}).start()
        for number, (headers, placeholder, kinds, name) in enumerate(cases):
            to = f"reader{number}@example.net"
            service.send(to, to, headers=headers, html=f'{HTML}<a href="{placeholder}">leave</a>')
            mail = service.copies(to)[to]
            equal(set(links(mail)), set(kinds), f"the links with {headers}")
            equal([field for field in headers if field in mail.parsed()], [], "remaining fields")
            if name:
                check(f'{links(mail)["u"]}">leave' in mail.parsed().get_body().get_content(), f"{placeholder} stays")
                equal(service.visit(links(mail)["u"], "POST", "").status, 200, "the status of unsubscribing")
                found = service.json("unsubscribes", "list", "--list", name)["unsubscribes"]
                equal([entry["address"] for entry in found], [to], f"the unsubscribes from {name}")


@declare("all")
def redirects():
    """any node redirects without a majority and after a key rotation; forged and revoked links get 404"""
    with Stage() as stage:
        service = Service(stage, count=3, lease="2s", tracking={"clicks": ["shop"]}).start()
        a, b, c = service.nodes
        service.send("old", list="news")
        service.run("tracking", "rotate")
        service.send("new")
        old, new = links(service.copies("old")[ANN]), links(service.copies("new")[ANN])
        check(old["c"][:8] != new["c"][:8], "the key is the same")
        until(lambda: service.visit(new["c"], "HEAD", node=c).status == 302, "c has the new key")
        for node in (a, b, c):
            node.kill()
        c.launch()
        until(lambda: c.get("/healthz")[0] == 200, "c runs")
        until(lambda: suppressed_errors(lambda: service.visit("/healthz", node=c).status == 200), "c serves links")
        for path in (old["c"], new["c"]):
            equal(service.visit(path, node=c).getheader("Location"), "https://example.com/offer?a=1&b=2", "the target")
        flipped = new["c"][:30] + ("A" if new["c"][30] != "A" else "B") + new["c"][31:]
        for path in (flipped, new["c"][:-4], "/u" + new["c"][2:], "/c/https://evil.example/", "/"):
            equal(service.visit(path, node=c).status, 404, path)
        equal(service.visit(old["u"], "POST", "", node=c).status, 503, "the status of unsubscribing without a majority")
        a.start()
        equal(len(service.await_events("clicked", 2)), 2, "clicks")
        c.configuration["tracking"]["revoked"] = ["shop"]
        c.write()
        service.run("reload", node=c)
        equal(service.visit(new["c"], node=c).status, 404, "the status of a revoked link")
        equal(service.visit(old["u"], "POST", "", node=c).status, 200, "the status of unsubscribing")


def suppressed_errors(condition):
    """False while the server is not listening."""
    with suppress(OSError):
        return condition()
    return False


@declare("basic")
def unsubscribing():
    """only POST unsubscribes, from one list, also for queued mail; entries survive export, import and a backup"""
    with Stage() as stage:
        service = Service(stage).start()
        service.send("first", [ANN, BOB], list="news")
        path = links(service.copies("first", 2)[ANN])["u"]
        service.run("queue", "suspend", "--user", "shop", "--hold", "--reason", "test", "--yes")
        service.send("queued", [ANN, BOB], list="news")
        for method in ("GET", "HEAD"):
            equal(service.visit(path, method).status, 200, method)
        equal(service.json("unsubscribes", "list")["unsubscribes"], [], "unsubscribes after GET and HEAD")
        multipart = '--b\r\nContent-Disposition: form-data; name="List-Unsubscribe"\r\n\r\nOne-Click\r\n--b--\r\n'
        for body, kind in ((multipart, "multipart/form-data; boundary=b"),
                           ("List-Unsubscribe=One-Click", "application/x-www-form-urlencoded")):
            equal(service.visit(path, "POST", body, headers={"Content-Type": kind}).status, 200, kind)
        service.run("queue", "resume", "--user", "shop")
        service.run("queue", "release", "--user", "shop", "--yes")
        service.send("next", [ANN.upper(), BOB], list="news")
        service.send("other list", list="deals")
        service.send("password reset")
        service.node.await_empty()
        arrived = Counter((mail.parsed()["Subject"], mail.recipients[0]) for mail in service.upstream.mail)
        equal(sorted(arrived), sorted([("first", ANN), ("first", BOB), ("queued", BOB), ("next", BOB),
                                       ("other list", ANN), ("password reset", ANN)]), "what was sent")
        equal([event["cause"] for event in service.await_events("suppressed", 2)], ["unsubscribe"] * 2, "the causes")
        equal(len(service.await_events("unsubscribed")), 1, "events")
        exported = service.run("unsubscribes", "export")
        service.run("backup", f"{stage.directory}/backup")
        service.run("unsubscribes", "remove", ANN, "--user", "shop", "--list", "news")
        service.send("again", list="news")
        service.copies("again")
        service.run("unsubscribes", "import", "-", stdin=exported)
        equal(service.run("unsubscribes", "export"), exported, "the second export")
        table = write_file(stage, "table.csv", f"Email;Created\r\n{BOB};some day\r\nnobody;1700000000\r\n")
        done = command(service.node, "unsubscribes", "import", table, "--user", "shop", "--list", "*")
        check(done.returncode == 1 and "line 3" in done.stderr and "1 added" in done.stdout, done.stdout + done.stderr)
        with Stage() as second:
            node = second.node([service.upstream.port], tracking=service.node.configuration["tracking"])
            service.node.stop()
            node.start()
            until(lambda: command(node, "restore", f"{stage.directory}/backup").returncode == 0, "the restore")
            equal(service.run("unsubscribes", "export", node=node), exported, "the restored entries")
            until(lambda: service.visit(path).status == 200, "the old link works")


@declare("all")
def crash_between_copies():
    """a crash midway and the client's retry neither lose nor duplicate a copy, over HTTP and SMTP"""
    recipients = [f"reader{number}@example.net" for number in range(100)]
    html = HTML + "<p>filler</p>\n" * 30_000
    content = wire(message("smtp", html, X_Baton_Track="opens"))
    with Stage() as stage:
        service = Service(stage, upstream=stage.sink()).start()
        service.run("upstreams", "disable", "up1")
        senders = [lambda: service.send("http", recipients, html=html, trackOpens=True),
                   lambda: submit(service.node, content, SENDER, recipients)]
        for number, send in enumerate(senders):
            def attempt(send=send):
                with suppress(OSError, smtplib.SMTPException):
                    send()

            client = threading.Thread(target=attempt)
            client.start()
            until(lambda number=number: service.node.queued() > 100 * number, "some copies are queued")
            service.node.kill()
            client.join()
            service.node.start()
            service.await_links(service.node)
            if service.node.queued() < 100 * (number + 1):
                until(lambda: service.call("GET", "/api/v1/events").status == 200, "the key is known")
                send()
            equal(service.node.queued(), 100 * (number + 1), "queued copies")


def one_message():
    """status and cancelling cover all copies of a tracked message"""
    with Stage() as stage:
        service = Service(stage).start()
        service.run("upstreams", "disable", "up1")
        path = f"/api/v1/messages/{service.send('news', [ANN, BOB], trackOpens=True)['id']}"

        def states():
            return {row["address"]: row["state"] for row in json.loads(service.call("GET", path).body)["recipients"]}

        until(lambda: states() == {ANN: "waiting", BOB: "waiting"}, "the status has both recipients")
        equal(service.call("POST", f"{path}/cancel", {}).status, 200, "the status of cancelling")
        until(lambda: states() == {ANN: "cancelled", BOB: "cancelled"}, "both copies are cancelled")


def smtp_options():
    """tracked SMTP mail keeps its DSN options, idempotency key and foreign From; a wrong option is rejected"""
    with Stage() as stage:
        user = subprocess.check_output(
            [BATON, "user", "hash", "crm", "--sender", "example.org"], input="correct horse battery\n", text=True)
        users = write_file(stage, "users.json5", f"{{{user}}}")
        service = Service(stage, tracking={"opens": ["*"]}, smtp={"usersFile": users})
        service.node.configuration["smtp"]["listeners"][0].update(
            authentication="optional", authenticationWithoutTls=True)
        service.node.write()
        service.start()
        for _ in range(2):
            with connect(service.node) as client:
                client.login("crm", "correct horse battery")
                content = wire(message("once", Idempotency_Key="k1"))
                client.sendmail("crm@example.org", [ANN, GONE], content, (), ["NOTIFY=NEVER"])
        try:
            submit(service.node, wire(message("wrong", X_Baton_Track="all")), SENDER)
            check(False, "the message was accepted")
        except smtplib.SMTPDataError as error:
            check(b"X-Baton-Track" in error.smtp_error, str(error))
        service.node.await_empty()
        equal([mail.recipients for mail in service.upstream.mail], [[ANN]], "messages and bounces")


@declare(minutes=15)
def untrackable():
    """SMTP mail that cannot be tracked is relayed as without tracking, unless it has a list or a provider's header"""
    with Stage() as stage:
        service = Service(stage, smtp={"maximumMessageSize": "64KiB"})
        service.node.configuration["smtp"]["listeners"][0].update(
            authentication="optional", authenticationWithoutTls=True)
        service.node.write()
        service.start()
        key = service.json("key", "add", "site", "--sender", "example.com", "--smtp", "on", "--tracking", "all")["key"]

        def send(header, html=HTML):
            with connect(service.node) as client:
                client.login("site", key)
                client.mail(SENDER)
                client.rcpt(ANN)
                code, text = client.data(f"{header}\r\nContent-Type: text/html\r\n\r\n{html}\r\n")
            return code, text.split()[-1].decode()

        equal(send("From: visitor@example.org\r\nSubject: form")[0], 250, "the reply to a foreign From")
        check(links(service.upstream.find(b"Subject: form")), "mail with a foreign From is not tracked")
        many_links = '<a href="http://a.example/">\r\n' * 900
        for subject, author, html in ("garbled", "<>", HTML), ("grown", SENDER, many_links):
            header = f"From: {author}\r\nSubject: {subject}\r\nX-Baton-Track: clicks\r\nX-Baton-Tag: receipts"
            code, queued = send(header, html)
            equal(code, 250, subject)
            mail = service.upstream.find(f"Subject: {subject}".encode())
            check(b"X-Baton" not in mail.content and not links(mail), mail.content[:1000])
            trace = service.run("trace", queued, "--json")
            check("not tracked: " in trace and "receipts" in trace, trace)
            check(send(f"{header}\r\nX-Baton-List: news", html)[0] >= 500, f"{subject} list mail is accepted")
        equal(send("From: visitor@example.org\r\nX-Mailgun-Tag: form")[0], 553, "the reply with a provider's header")
        service.send("twice", ANN, cc=[ANN.capitalize()])
        service.node.await_empty()
        equal([mail.recipients for mail in service.upstream.mail if b"twice" in mail.content], [[ANN]], "HTTP mail")


def reports():
    """reports count total and unique visits, flag machines, limit repeats, and warn of a complaint rate"""
    with Stage() as stage:
        port, token = free_port(), "the-token-of-a-user-who-only-reads"
        users = [{"name": "reader", "role": "read", "tokenFile": write_file(stage, "token", token)}]
        tracking, admin = {"opens": ["shop"], "clicks": ["shop"]}, {"listen": f"127.0.0.1:{port}", "users": users}
        service = Service(stage, feedback=True, tracking=tracking, admin=admin).start()
        readers = [f"reader{number}@gmail.com" for number in range(4)]
        sent = service.send("news", [*readers, GONE], tags=["=spring"], list="news")
        paths = [links(service.copies("news", 4)[reader]) for reader in readers]
        for _ in range(30):
            service.visit(paths[0]["o"], headers={**BROWSER, "X-Forwarded-For": "192.0.2.77"})
        service.visit(paths[1]["o"], headers={"User-Agent": "Mozilla/5.0"})
        service.visit(paths[2]["c"], "HEAD")
        service.visit(paths[0]["c"])
        service.visit(paths[0]["u"], "POST", "")
        service.await_events("unsubscribed")
        check("192.0.2.77" not in json.dumps(service.feed()), "an IP address is stored")
        rates = {"delivery": 0.8, "bounce": 0.2, "complaint": 0, "open": 0.5, "click": 0.25, "unsubscribe": 0.25}
        for by in ("sender", "tag", "upstream", "user"):
            until(lambda by=by: service.json("report", "--by", by)["rows"][0]["rates"] == rates, f"the rates by {by}")
        report = service.json("report", "--by", "provider", "--tag", "=spring")
        found = report["rows"][0]["engagement"]
        equal([report["rows"][0]["key"], found["opened"], found["opens"], found["openedByMachine"], found["clicks"]],
              ["google", 2, 21, 1, 1], "the counts")
        equal(report["links"], [{"url": "https://example.com/offer?a=1&b=2", "clicked": 1, "clicks": 1}], "top links")
        check("50 %" in service.run("report", "--rates"), "the text has no open rate")
        check("'=spring" in service.run("report", "--rates", "--by", "tag", "--csv"), "a tag is a formula")
        check("opened, clicked, unsubscribed" in service.run("find", "--to", readers[0]), "find shows no visits")
        until(lambda: "clicked https://example.com/offer" in service.run("trace", sent["id"]), "trace shows the click")
        for path in ("report", f"trace/{sent['id']}"):
            body = request(port, "GET", f"/api/v1/{path}", headers={"Authorization": f"Bearer {token}"}).body
            check(b'https://example.com"' in body and b"offer" not in body, f"the role read sees {body}")
        for reader in readers[:3]:
            until(lambda reader=reader: complain(service.feedback[0], sent["messageId"], reader), "a complaint")
        problem = until(lambda: service.node.problems().get("complaint-rate"), "status warns", 620)
        check(f"{SENDER} at google" in problem["summary"], problem["summary"])


if __name__ == "__main__":
    main(rewriting, copies_and_signatures, switches, provider_headers, redirects, unsubscribing, crash_between_copies,
         one_message, smtp_options, untrackable, reports)
