#!/usr/bin/python3
"""What complaints and unsubscribes stop, and the recipient's means to unsubscribe."""

import base64
import json

import html5lib
from helpers.broadcasting import await_sent, start
from helpers.complaints import complain
from helpers.contact_lists import load
from helpers.service import ANN, BOB, Service, links
from helpers.stored_templates import save
from helpers.tracked_mail import SENDER, message, wire
from support import Stage, check, equal, main, submit, until

NEEDS = "html5lib"


def left(service):
    return [(entry["address"], entry["list"]) for entry in service.json("unsubscribes", "list")["unsubscribes"]]


def scope():
    """A complaint about list mail ends only list mail, and a bypass works only for mail that names no list"""
    with Stage() as stage:
        service = Service(stage, feedback=True).start()
        for address, fields in (BOB, {"list": "news"}), ("eve@example.net", {}):
            sent = service.send(address, address, **fields)["messageId"]
            service.copies(address)
            until(lambda sent=sent, address=address: complain(service.feedback[0], sent, address), "the complaint")
        for body in "leave=all", "undo=all", "undo=1":
            shown = service.visit(links(service.copies(BOB)[BOB])["u"], "POST", body).body
            check(b"You are unsubscribed" in shown and b"Undo" not in shown, f"after {body}: {shown}")
        equal(left(service), [(BOB, "*")], "unsubscribes")
        until(lambda: "eve@" in service.run("suppressions", "export"), "the other complaint suppresses")
        for name in "deals", "*":
            equal(service.send("deals", BOB, list=name, bypassUnsubscribes=True)["suppressed"], [BOB], name)
        service.send("reset", BOB)
        save(service.node, "code", text="1234 {{unsubscribe_url}}")
        service.send("code", BOB, template="code", bypassUnsubscribes=True)
        service.run("unsubscribes", "add", ANN, "--user", "shop", "--list", "*")
        expected = {("reset", BOB), ("code", BOB)}
        for kind, group, skipped in [("bounce", 0, [ANN, BOB]), ("list", 0, []), ("unsubscribe", 0, [BOB]),
                                     ("spam", 0, [ANN]), ("list", 7, [ANN, BOB])]:
            subject = f"{kind} {group}"
            response = service.call("POST", "/v3/mail/send", {
                "from": {"email": SENDER}, "personalizations": [{"to": [{"email": ANN}, {"email": BOB}]}],
                "subject": subject, "content": [{"type": "text/plain", "value": "<%asm_global_unsubscribe_raw_url%>"}],
                "asm": {"group_id": group}, "mail_settings": {f"bypass_{kind}_management": {"enable": True}}})
            equal((response.status, response.getheader("X-Baton-Suppressed", "")), (202, ", ".join(skipped)), subject)
            expected |= {(subject, address) for address in (ANN, BOB) if address not in skipped}
        service.node.await_empty()
        equal({(mail.parsed()["Subject"], mail.recipients[0]) for mail in service.upstream.mail[2:]}, expected, "mail")


def own_unsubscribe_field():
    """A complaint about mail with List-Unsubscribe stops only such mail, also after the message's journal is gone"""
    with Stage() as stage:
        service = Service(stage, feedback=True, tracking=False).start()
        eve, field = "eve@example.net", "List-Unsubscribe: <https://shop.example/leave>\r\n"

        def send(subject, to, fields):
            header = f"Subject: {subject}\r\nMessage-ID: <{subject}@example.com>\r\nPrecedence: bulk\r\n{fields}"
            submit(service.node, f"{header}\r\nHello\r\n".encode(), to=to)

        def report(subject, address, kind="complained"):
            until(lambda: complain(service.feedback[0], f"<{subject}@example.com>", address, kind), kind)

        sent = [("first", ANN, field), ("second", BOB, field), ("plain", eve, "")]
        for subject, address, fields in sent:
            send(subject, [address], fields)
            service.copies(subject)
            report(subject, address, "delivered")
        report("first", ANN)
        journals = {entry["id"] for entry in service.json("journals")["journals"]}
        service.node.stop()
        service.node.start()
        until(lambda: journals.isdisjoint(e["id"] for e in service.json("journals")["journals"]), "the journal is gone")
        report("second", BOB)
        report("plain", eve)
        equal(left(service), [(ANN, "*"), (BOB, "*")], "unsubscribes")
        entries = service.json("suppressions", "list")["suppressions"]
        equal([(entry["address"], entry.get("until")) for entry in entries], [(eve, None)], "suppressions")
        send("news", [ANN, BOB, "new@example.net"], field)
        send("reset", [ANN, BOB], "")
        service.node.await_empty()
        mailed = {mail.parsed()["Subject"]: mail.recipients for mail in service.upstream.mail[3:]}
        equal(mailed, {"news": ["new@example.net"], "reset": [ANN, BOB]}, "mail")


def complaint_bypass():
    """Mail that bypasses its own key's complaint is sent, while the key's other queued mail is stopped"""
    with Stage() as stage:
        service = Service(stage, feedback=True, tracking=False).start()
        sent = service.send("first")["messageId"]
        service.copies("first")
        service.run("upstreams", "disable", "up1")
        service.send("queued")
        until(lambda: complain(service.feedback[0], sent, ANN), "the complaint")
        response = service.call("POST", "/v3/mail/send", {
            "from": {"email": SENDER}, "personalizations": [{"to": [{"email": ANN}]}], "subject": "bypass",
            "content": [{"type": "text/plain", "value": "Hello"}],
            "mail_settings": {"bypass_spam_management": {"enable": True}}})
        equal(response.status, 202, response.body)
        service.run("upstreams", "enable", "up1")
        service.node.await_empty()
        equal([mail.parsed()["Subject"] for mail in service.upstream.mail if mail.sender], ["first", "bypass"], "mail")


def page():
    """The page names the sender and the list in the reader's language, and its buttons do what they say"""
    with Stage() as stage:
        service = Service(stage).start()
        service.send("news", list="lapsed", **{"from": '"<b>Shöp" <shop@example.com>'})
        service.run("list", "title", "lapsed", "<i>Offers", "--key", "shop")
        path = links(service.copies("news")[ANN])["u"]

        def show(body=None, language=""):
            response = service.visit(path, "POST" if body else "GET", body, headers={"Accept-Language": language})
            return html5lib.parse(response.body.decode(), namespaceHTMLElements=False)

        def press(tree, text):
            button = next(button for button in tree.iter("button") if button.text == text)
            return show(f"{button.get('name')}={button.get('value')}")

        equal([name.text for name in show().iter("bdi")], ["<b>Shöp (example.com)", "<i>Offers"], "the names")
        for accepted, language in {"de-AT,en;q=0.9": "de", "xx, en;q=0.5, JA ;q=0.8": "ja", "fr;q=0,;": "en"}.items():
            tree = show(language=accepted)
            equal((tree.get("lang"), bool(tree.findtext(".//small"))), (language, language != "en"), accepted)
        tree = press(press(show(), "Unsubscribe"), "Unsubscribe from all lists")
        equal(left(service), [(ANN, "*"), (ANN, "lapsed")], "unsubscribes")
        for heading, entries in ("You are unsubscribed", [(ANN, "lapsed")]), ("You are subscribed again", []):
            tree = press(tree, "Undo")
            equal((tree.findtext(".//h1"), left(service)), (heading, entries), "the result of Undo")
        service.run("list", "title", "lapsed", "", "--key", "shop")
        equal(show().findall(".//bdi")[1].text, "lapsed", "the name without a title")


def any_content():
    """No content keeps the means to unsubscribe out of list mail"""
    with Stage() as stage:
        service = Service(stage).start()
        load(service, f"email\n{ANN}\n")
        for number, html in enumerate(["<!-- {{unsubscribe_url}} -->", "<!-- open", "<textarea>", '<a href="',
                                       '-----BEGIN PGP MESSAGE----- <a href="{{unsubscribe_url}}">Leave</a>']):
            save(service.node, "issue", "--subject", f"Issue {number}", html="<p>News</p>" + html)
            await_sent(service, start(service))
            mail = service.copies(f"Issue {number}")[ANN].parsed()
            link = mail["List-Unsubscribe"].strip("<>")
            tree = html5lib.parse(mail.get_body().get_content(), namespaceHTMLElements=False)
            equal([anchor.get("href") for anchor in tree.iter("a")], [link], f"the links with {html}")
            check(link in mail.get_body(("plain",)).get_content(), f"the text has no link with {html}")

        anchor = '<a href="{{unsubscribe_url}}">'
        for number, (html, has_footer) in enumerate({
            '<a href="{{unsubscribe_url}}&utm_source=x">Leave</a>': True, f"{anchor} &nbsp;</a> Bye": True,
            f'<div style="DISPLAY: none"><div></div>{anchor}Leave</a></div>': True,
            f"{anchor}<b hidden>Leave</b></a>": True, f'<p hidden>Hi</p>{anchor}<img src="cid:a"></a>': False,
            '<a href="{{unsubscribe_url}}?utm_source=x">Leave</a>': False,
        }.items()):
            save(service.node, "issue", "--subject", f"Link {number}", html="<p>News</p>" + html)
            await_sent(service, start(service))
            mail = service.copies(f"Link {number}")[ANN]
            equal(">Unsubscribe</a>" in mail.parsed().get_body().get_content(), has_footer, f"a footer with {html}")
        path = "/u/" + mail.parsed()["List-Unsubscribe"].strip("<>").split("/u/")[1]
        equal(service.visit(path + "&utm_source=x").status, 200, "a link with a parameter")

        def send(mail):
            return service.call("POST", "/api/v1/messages", {"raw": base64.b64encode(wire(mail)).decode(), "list": "a"})

        smime = message("smime")
        smime.set_type("multipart/signed")
        for mail in (smime, message("dkim", DKIM_Signature="v=1; h=from"), message("tag", List_Unsubscribe="<[UNSUB]>"),
                     message("half", List_Unsubscribe_Post="List-Unsubscribe=One-Click")):
            equal(send(mail).status, 202, mail["Subject"])
            arrived = service.copies(mail["Subject"])[ANN]
            equal((set(links(arrived)), arrived.content.count(b"List-Unsubscribe")), ({"u"}, 3), mail["Subject"])
            check(arrived.content.endswith(wire(mail).split(b"\r\n\r\n", 1)[1]), f"{mail['Subject']} was changed")
        response = send(message("sealed", DKIM_Signature="v=1; h=from:List-Unsubscribe"))
        check("forbids" in json.loads(response.body)["error"], response.body)


if __name__ == "__main__":
    main(scope, own_unsubscribe_field, complaint_bypass, page, any_content)
