"""For boundaries.py: one description of a message, every way to submit it, and the check of what the upstream gets."""

import base64
import email
import json
import os
import re
import smtplib
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass, field, replace
from email.header import decode_header
from functools import partial
from urllib.parse import urlencode

import dkim
from helpers.boundary_rig import RANDOM, SECRET, Rejected, chunks
from support import BATON, check, equal


@dataclass
class Draft:
    sender: str = ""
    name: str = "Shop"
    recipients: int = 1
    address_size: int = 0  # Pads each recipient's address.
    upstream: str = "main"
    teams: int = 0  # Sends to this many aliases of 1,000 addresses instead.
    is_batch: bool = False  # A message for each recipient.
    is_signed: bool = False
    subject: str = "Hello"
    text: str = "Hello\n"
    html: str = ""
    headers: list = field(default_factory=list)
    extra: list = field(default_factory=list)  # Options that are not delivered: header or form fields.
    files: list = field(default_factory=list)
    labels: dict = field(default_factory=dict)
    variables: dict = field(default_factory=dict)  # For `{{name}}` in the text.
    template: tuple = ()  # The source and the data that must render as `text`.
    links: list = field(default_factory=list)  # Tracked links, which make up the HTML.
    is_tracked: bool = False
    list_name: str = ""
    key: str = ""  # The request is sent twice with this idempotency key.
    # Only for MIME that the client composes:
    size: int = 0  # Pads the message to exactly this size.
    header_size: int = 0  # The same for its header, with the blank line.
    depth: int = 0
    newline: bytes = b"\r\n"
    is_folded: bool = True
    # Only for SMTP:
    helo: str = "app.example.com"
    mail_options: list = field(default_factory=list)
    rcpt_options: list = field(default_factory=list)
    clients: int = 1  # Sessions that each send the message to one of the recipients, at the same time.
    write_size: int = 0  # Sends DATA in pieces of this size, each of which starts a TLS record.
    # Only for restored and imported messages:
    user: str = "shop"
    is_bounced: bool = False  # Accepted, but SMTP cannot carry it.
    # What the upstream replies, by the steps of `support.Upstream`:
    replies: dict = field(default_factory=dict)
    to: list = field(default_factory=list)

    @property
    def author(self):
        return f"{self.name} <{self.sender}>"


def b64(data):
    return base64.b64encode(data).decode()


def pairs(items, name, value):
    return [{name: key, value: text} for key, text in items]


# MIME


def header_field(name, value, is_folded=True):
    line = f"{name}: {value}"
    if is_folded:
        # The space is optional, or the search would take quadratic time in a long word.
        line = re.sub(r"(.{60}\S*)( (?=\S))?", lambda piece: piece[1] + "\r\n " * bool(piece[2]), line)
    return line.encode() + b"\r\n"


def padding(size, start=b""):
    """Lines of exactly `size` bytes in all."""
    count, rest = divmod(size - 20, 80)
    return (start.ljust(78, b"x") + b"\r\n") * count + start.ljust(rest + 18, b"x") + b"\r\n"


def multipart(boundary, parts, kind=b"mixed"):
    body = b"".join(b"--%s\r\n%s\r\n" % (boundary, part) for part in parts)
    return b"Content-Type: multipart/%s; boundary=%s\r\n\r\n%s--%s--\r\n" % (kind, boundary, body, boundary)


def mime(draft, is_binary=False):
    def text(kind, content):
        head = f"Content-Type: text/{kind}; charset=utf-8\r\nContent-Transfer-Encoding: 8bit\r\n\r\n"
        return head.encode() + content.encode().replace(b"\n", b"\r\n")

    def file(name, content):
        head = f'Content-Type: application/octet-stream\r\nContent-Disposition: attachment; filename="{name}"\r\n'
        head += f"Content-Transfer-Encoding: {'binary' if is_binary else 'base64'}\r\n\r\n"
        return head.encode() + (content if is_binary else base64.encodebytes(content).replace(b"\n", b"\r\n"))

    parts = [text("plain", draft.text)] + [text("html", draft.html)] * bool(draft.html)
    parts += [file(*pair) for pair in draft.files]
    entity = multipart(b"part_", parts) if len(parts) > 1 or draft.size else parts[0]
    for level in range(draft.depth):
        entity = multipart(b"level_%d_" % level, [entity])
    fields = [("From", draft.author), ("Subject", draft.subject), ("MIME-Version", "1.0"), *draft.headers, *draft.extra]
    fields += [("X-Baton-Metadata", f"{name}={value}") for name, value in draft.labels.items()]
    fields += [("X-Baton-Track", "opens, clicks")] * draft.is_tracked
    fields += [("X-Baton-List", draft.list_name)] * bool(draft.list_name)
    message = b"".join(header_field(name, value, draft.is_folded) for name, value in fields) + entity
    if draft.header_size:
        message = padding(draft.header_size - message.index(b"\r\n\r\n") - 4, b"X-Padding: ") + message
    if draft.size:
        message += padding(draft.size - len(message))
    return message.replace(b"\r\n", draft.newline)


# SMTP and sendmail


def expect(reply, code=250):
    if reply[0] >= 500 or reply[0] == 452 and b"4.5.3" in reply[1]:  # RFC 5321 §4.5.3.1.10: too many recipients.
        raise Rejected(f"{reply[0]} {reply[1].decode()}")
    equal(reply[0], code, f"the reply {reply[1]}")


def session(rig, sender, to, content, draft=None, is_chunked=False, port=None, logs_in=False, tls=None):
    draft = draft or Draft()
    rig.bytes += len(content)
    with closing(smtplib.SMTP("127.0.0.1", port or rig.node.port, "client", rig.patience)) as client:
        if tls:
            client.starttls(context=tls)
        expect(client.ehlo(draft.helo))
        if logs_in:
            client.login("app", SECRET)
        expect(client.docmd(" ".join([f"MAIL FROM:<{sender}>", *draft.mail_options])))
        for start in range(0, len(to), 100):
            group = to[start : start + 100]
            client.send("".join(" ".join([f"RCPT TO:<{address}>", *draft.rcpt_options]) + "\r\n" for address in group))
            for _ in group:
                expect(client.getreply())
        if is_chunked:
            for chunk in chunks(content):
                client.send(b"BDAT %d\r\n%s" % (len(chunk), chunk))
                expect(client.getreply())
            client.send(b"BDAT 0 LAST\r\n")
        else:
            expect(client.docmd("DATA"), 354)
            stuffed = content.replace(b"\n.", b"\n..")
            stuffed += b".\r\n" if stuffed.endswith(b"\r\n") else b"\r\n.\r\n"
            step = draft.write_size or len(stuffed)
            for start in range(0, len(stuffed), step):
                client.send(stuffed[start : start + step])
        expect(client.getreply())


def smtp(rig, draft, is_binary=False, listener=None, **options):
    content, port = mime(draft, is_binary), rig.ports.get(listener)
    options["tls"] = rig.client_tls if listener == "tls" else None
    draft = replace(draft, mail_options=[*draft.mail_options, "BODY=BINARYMIME" if is_binary else "BODY=8BITMIME"])
    groups = [draft.to[index :: draft.clients] for index in range(draft.clients)]
    with ThreadPoolExecutor(draft.clients) as pool:
        list(pool.map(lambda to: session(rig, draft.sender, to, content, draft, port=port, **options), groups))


def sendmail(rig, draft):
    content = header_field("Bcc", ", ".join(draft.to)) + mime(draft)
    rig.bytes += len(content)
    words = [BATON, "sendmail", "-C", rig.sendmail_settings, "-i", "-t", "-f", draft.sender]
    done = subprocess.run(words, input=content, capture_output=True, timeout=rig.patience, check=False)
    held = [path for path in rig.spool.rglob("*") if path.is_file() and path.stat().st_size]
    for path in held:
        path.unlink()
    if done.returncode in (65, 69):
        check(held, "sendmail did not keep the rejected message")
        raise Rejected(done.stderr.decode())
    equal((done.returncode, held), (0, []), f"the exit status and the spool of sendmail ({done.stderr!r:.300})")


# Restored and imported messages


def ulid(rig, number=0):
    return f"01MAEX2BWH{rig.serial:08}{number:08}"


def manifest(rig):
    counts = dict.fromkeys(("suppressions", "records", "historyDays", "historyRows", "erasures", "auditEntries"), 1)
    created = "2026-12-21T16:00:00Z"
    return {"id": ulid(rig), "cluster": "old", "created": created, "nodes": ["a"], "gaps": ["a"], "contents": counts}


def restore_part(rig, part):
    """A whole restore, of a backup that has only this part."""
    request = {"manifest": manifest(rig), "merge": True}
    rig.admin("restore", request)
    response = rig.admin("restore/parts", {"backup": ulid(rig), "body": ""} | part).json
    rig.admin("restore/finish", request)
    if response["rejected"]:
        raise Rejected(next(iter(response["rejected"].values())))


def restore(rig, draft):
    common = {"sender": draft.sender, "user": draft.user, "wasHeld": False, "content": b64(mime(draft))}
    groups = [[address] for address in draft.to] if draft.is_batch else [draft.to]
    messages = [
        common | {"id": ulid(rig, number), "recipients": [{"address": address} for address in group]}
        for number, group in enumerate(groups)
    ]
    restore_part(rig, {"kind": "messages", "messages": messages})
    rig.admin("queue/actions", {"verb": "release", "all": True})


def imported(rig, draft):
    envelope = {"id": draft.key or ulid(rig), "sender": draft.sender, "recipients": draft.to, "user": draft.user}
    rig.admin("queue/import", envelope | {"content": b64(mime(draft))})


# The HTTP APIs. Each function returns the path, the body and its media type if that is not JSON.


def baton(draft):
    message = {
        "from": draft.author,
        "subject": draft.subject,
        "text": draft.text,
        "html": draft.html,
        "list": draft.list_name,
        "headers": dict(draft.headers),
        "labels": draft.labels,
        "trackOpens": draft.is_tracked,
        "trackClicks": draft.is_tracked,
        "attachments": [{"name": name, "content": b64(content)} for name, content in draft.files],
    }
    if draft.template:
        message |= {"text": None, "template": "stored", "data": draft.template[1]}
    if draft.is_batch:
        return "/api/v1/messages/batch", {"messages": [message | {"to": address} for address in draft.to]}
    return "/api/v1/messages", message | {"to": draft.to}


def baton_raw(draft):
    return "/api/v1/messages", {"from": draft.sender, "to": draft.to, "raw": b64(mime(draft))}


def sendgrid(draft):
    values = {"substitutions": {f"{{{{{name}}}}}": value for name, value in draft.variables.items()}}
    groups = [[address] for address in draft.to] if draft.is_batch else [draft.to]
    content = {
        "content": pairs(
            [("text/plain", draft.text), ("text/html", draft.html)][: 1 + bool(draft.html)], "type", "value"
        )
    }
    if draft.template:
        values, content = {"dynamic_template_data": draft.template[1]}, {"template_id": "stored"}
    return "/v3/mail/send", content | {
        "personalizations": [values | {"to": [{"email": address} for address in group]} for group in groups],
        "from": {"email": draft.sender, "name": draft.name},
        "subject": draft.subject,
        "headers": dict(draft.headers),
        "custom_args": draft.labels,
        "tracking_settings": {kind: {"enable": draft.is_tracked} for kind in ("open_tracking", "click_tracking")},
        "attachments": [{"filename": name, "content": b64(content)} for name, content in draft.files],
    }


def postmark(draft):
    message = {
        "From": draft.author,
        "Subject": draft.subject,
        "TextBody": draft.text,
        "HtmlBody": draft.html,
        "Headers": pairs(draft.headers, "Name", "Value"),
        "Metadata": draft.labels,
        "TrackOpens": draft.is_tracked,
        "TrackLinks": "HtmlOnly" if draft.is_tracked else "None",
        "Attachments": [
            {"Name": name, "Content": b64(content), "ContentType": "application/pdf"} for name, content in draft.files
        ],
    }
    if draft.is_batch:
        return "/email/batch", [message | {"To": address} for address in draft.to]
    message["To"] = ", ".join(draft.to)
    if draft.template:
        return "/email/withTemplate", message | {
            "TextBody": None,
            "TemplateAlias": "stored",
            "TemplateModel": draft.template[1],
        }
    return "/email", message


def resend(draft, encode=b64):
    message = {
        "from": draft.author,
        "subject": draft.subject,
        "text": draft.text,
        "html": draft.html,
        "topic_id": draft.list_name,
        "headers": dict(draft.headers),
        "tags": pairs(draft.labels.items(), "name", "value"),
        "attachments": [{"filename": name, "content": encode(content)} for name, content in draft.files],
    }
    if draft.template:
        message |= {"text": None, "template": {"id": "stored", "variables": draft.template[1]}}
    if draft.is_batch:
        return "/emails/batch", [message | {"to": address} for address in draft.to]
    return "/emails", message | {"to": draft.to}


def ses(draft):
    request = {"FromEmailAddress": draft.author}
    tags = pairs(draft.labels.items(), "Name", "Value")
    extras = {
        "Headers": pairs(draft.headers, "Name", "Value"),
        "Attachments": [{"FileName": name, "RawContent": b64(content)} for name, content in draft.files],
    }
    template = {
        "Template": extras
        | {
            "TemplateContent": {"Subject": draft.subject, "Text": draft.text, "Html": draft.html},
            "TemplateData": json.dumps(draft.variables),
        }
    }
    if draft.template:
        template = {"Template": extras | {"TemplateName": "stored", "TemplateData": json.dumps(draft.template[1])}}
    if draft.is_batch:
        entries = [{"Destination": {"ToAddresses": [address]}} for address in draft.to]
        return "/v2/email/outbound-bulk-emails", request | {
            "DefaultContent": template,
            "BulkEmailEntries": entries,
            "DefaultEmailTags": tags,
        }
    body = {"Text": {"Data": draft.text}, "Html": {"Data": draft.html} if draft.html else None}
    simple = {"Simple": extras | {"Subject": {"Data": draft.subject}, "Body": body}}
    return "/v2/email/outbound-emails", request | {
        "Destination": {"ToAddresses": draft.to},
        "EmailTags": tags,
        "Content": template if draft.variables or draft.template else simple,
    }


def ses_raw(draft):
    content = {"Raw": {"Data": b64(mime(draft))}}
    return "/v2/email/outbound-emails", {"Destination": {"ToAddresses": draft.to}, "Content": content}


def urlencoded(path, fields):
    return path, urlencode(fields).encode(), "application/x-www-form-urlencoded"


def ses_form(draft):
    fields = {"Action": "SendEmail", "Source": draft.author, "Message.Subject.Data": draft.subject}
    fields |= {"Message.Body.Text.Data": draft.text, "Message.Body.Html.Data": draft.html}
    return urlencoded("/", fields | {f"Destination.ToAddresses.member.{n}": to for n, to in enumerate(draft.to, 1)})


def ses_form_raw(draft):
    fields = {"Action": "SendRawEmail", "RawMessage.Data": b64(mime(draft))}
    return urlencoded("/", fields | {f"Destinations.member.{n}": to for n, to in enumerate(draft.to, 1)})


def form_data(path, fields, files):
    parts = [(f'name="{name}"', value.encode()) for name, value in fields]
    parts += [(f'name="{name}"; filename="{file}"', content) for name, file, content in files]
    parts = [f"Content-Disposition: form-data; {names}\r\n\r\n".encode() + content for names, content in parts]
    return path, multipart(b"form_", parts).partition(b"\r\n\r\n")[2], "multipart/form-data; boundary=form_"


def mailgun_envelope(draft):
    """Also returns the draft with Mailgun's placeholders."""
    fields = [("to", ", ".join(draft.to))]
    if draft.variables or draft.is_batch:
        fields.append(("recipient-variables", json.dumps(dict.fromkeys(draft.to, draft.variables))))
    return fields, replace(draft, text=re.sub(r"{{(\w+)}}", r"%recipient.\1%", draft.text))


def mailgun(draft, is_multipart=True):
    fields, draft = mailgun_envelope(draft)
    fields += [("from", draft.author), ("subject", draft.subject), ("o:tracking", "yes" if draft.is_tracked else "no")]
    fields += [(f"h:{name}", value) for name, value in draft.headers] + draft.extra
    fields += [(f"v:{name}", value) for name, value in draft.labels.items()]
    if draft.template:
        fields += [("template", "stored"), ("t:variables", json.dumps(draft.template[1]))]
    else:
        fields += [("text", draft.text), ("html", draft.html)]
    if is_multipart:
        return form_data("/v3/example.com/messages", fields, [("attachment", *file) for file in draft.files])
    return urlencoded("/v3/example.com/messages", fields)


def mailgun_raw(draft):
    fields, draft = mailgun_envelope(draft)
    return form_data("/v3/example.com/messages.mime", fields, [("message", "message.eml", mime(draft))])


def post(request, rig, draft):
    if draft.template:
        rig.admin(
            "templates",
            {"name": "stored", "content": {"dialect": "baton", "subject": draft.subject, "text": draft.template[0]}},
        )
    headers = {"Idempotency-Key": f"{rig.serial:05}{draft.key[5:]}"} if draft.key else {}
    responses = [rig.application.post(*request(draft), headers=headers) for _ in range(1 + bool(draft.key))]
    first, last = (re.sub('"SubmittedAt":"[^"]*"', "", response.text) for response in (responses[0], responses[-1]))
    same(last, first, "the response to the repeated request")
    # Batches have a result for each entry.
    if error := re.search(r'"error":|"ErrorCode": ?[1-9]|"Status": ?"(?!SUCCESS)', responses[0].text):
        raise Rejected(responses[0].text[max(0, error.start() - 100) :][:400])


# The check


def decoded(value):
    """Without encoded words and white space, which folding may change."""
    text = re.sub(r"\s+", " ", value.encode(errors="surrogateescape").decode())
    words = re.sub(r"=\?[^? ]+\?[bBqQ]\?[^? ]*\?=", lambda word: decode_header(word[0])[0][0].decode(), text)
    return words.replace(" ", "")


def same(actual, expected, what):
    if actual != expected:
        at = len(os.path.commonprefix([actual, expected]))
        equal(actual[at : at + 40], expected[at : at + 40], f"{what} ({len(actual)} for {len(expected)}) at {at}")


def parse(mail):
    lines = mail.content.split(b"\r\n")
    check(max(map(len, lines)) <= 998, "the upstream got a line of more than 998 octets")
    check(mail.content.count(b"\n") == mail.content.count(b"\r") == len(lines) - 1, "the upstream got a bare CR or LF")
    return email.message_from_bytes(mail.content)


def check_whole(rig, draft, mail):
    message = parse(mail)
    fields = {(name.lower(), decoded(value)) for name, value in message.raw_items()}
    wanted = {(name.lower(), value.replace(" ", "")) for name, value in [("Subject", draft.subject), *draft.headers]}
    check(wanted <= fields, f"missing or changed in the header: {wanted - fields!r:.200}")
    author = next(value for name, value in fields if name == "from")
    same(author.replace('"', ""), draft.author.replace(" ", ""), "From")
    parts = [part for part in message.walk() if not part.is_multipart()]
    files = [(decoded(part.get_filename()), part.get_payload(decode=True)) for part in parts if part.get_filename()]
    same(files, [(name.replace(" ", ""), content) for name, content in draft.files], "the attachments")
    bodies = {
        part.get_content_subtype(): part.get_payload(decode=True).decode().replace("\r\n", "\n")
        for part in parts
        if not part.get_filename()
    }
    text = re.sub(r"{{(\w+)}}", lambda name: draft.variables[name[1]], draft.text) if draft.variables else draft.text
    same(bodies.get("plain", "").rstrip("\n"), text.rstrip("\n"), "the text")
    is_tracked = draft.is_tracked and len(draft.to) <= 10_000
    html = untracked(rig, draft, bodies["html"]) if is_tracked else bodies.get("html", "")
    same(html.rstrip("\n"), draft.html.rstrip("\n"), "the HTML")
    # A part within more than 32 multiparts is not converted (smtp.md). The files add a level to `depth`.
    must_be_ascii = draft.upstream == "seven" and draft.depth < 32
    check(not must_be_ascii or mail.content.isascii(), "an upstream without 8BITMIME got 8-bit content")
    check(not draft.list_name or message["List-Unsubscribe"], "List-Unsubscribe is missing")
    if draft.is_signed:
        check(dkim.verify(mail.content, dnsfunc=lambda *_, **__: rig.dkim_record), "the DKIM signature is not valid")


def untracked(rig, draft, html):
    """Removes the pixel, and follows each link."""
    origin = f"http://127.0.0.1:{rig.ports['tracking']}"
    html, pixels = re.subn(rf'<img src="{origin}/o/[^>]*>', "", html)
    html, links = re.subn(
        rf"{origin}(/c/[\w-]+)", lambda link: rig.http("tracking", "HEAD", link[1]).headers["Location"], html
    )
    equal((pixels, links), (1, min(1000, sum(len(link) <= 2000 for link in draft.links))), "pixels and tracked links")
    return html


def check_bounces(draft, bounces):
    reports = [part for mail in bounces for part in parse(mail).walk() if part["Final-Recipient"]]
    reported = [part["Final-Recipient"].partition(";")[2].strip() for part in reports]
    named = [address[:700] for address in draft.to]  # A report cuts longer texts, to keep its lines valid.
    same(sorted(reported), sorted(named), "the recipients in the bounces")


def address(local, domain, size):
    """Past a local part of 64 octets, the domain grows."""
    local = local.ljust(min(64, size - len(domain) - 1), "x")
    extra = max(0, size - len(local) - len(domain) - 1)
    labels = ("d" * 49 + ".") * (extra // 50) if extra > 1 else ""
    return f"{local}@{labels}{'d' * (extra - len(labels))}{domain}"


def deliver(submit, rig, **fields):
    """Submits a message. Each recipient must get it once and whole, or nobody if it is rejected."""
    draft = Draft(**fields)
    draft.sender = f"shop{rig.serial:05}@{'signed.' * draft.is_signed}example.com"
    draft.to = [
        address(f"r{rig.serial:05}.{n}", f"{draft.upstream}.example.net", draft.address_size)
        for n in range(draft.recipients)
    ]
    draft.html += "".join(f'<a href="{link}">link</a>\n' for link in draft.links)
    expected = draft.to
    if draft.teams:
        aliases = rig.node.configuration["recipients"]["aliases"]
        draft.to = list(aliases)[: draft.teams]
        expected = [target for alias in draft.to for target in aliases[alias]]
    rig.items += len(expected)
    rig.replies |= draft.replies
    try:
        submit(rig, draft)
    except Rejected:
        rig.await_empty()
        equal([mail.recipients for mail in rig.mail if mail.sender], [], "deliveries of rejected mail")
        raise
    rig.until(lambda: rig.mail, "the message or its bounce arrives")
    rig.await_empty()
    rig.bytes += sum(len(mail.content) for mail in rig.mail)
    rig.items += 5 * len(rig.mail)
    if draft.is_bounced or any(reply[0] == "5" for reply in draft.replies.values()):
        return check_bounces(draft, rig.mail)
    same(sorted(to for mail in rig.mail for to in mail.recipients), sorted(expected), "the recipients")
    for mail in RANDOM.sample(rig.mail, min(3, len(rig.mail))):
        check_whole(rig, draft, mail)
    return None


REQUESTS = {
    "baton": baton,
    "sendgrid": sendgrid,
    "postmark": postmark,
    "resend": resend,
    "ses": ses,
    "mailgun": mailgun,
    "resend-numbers": partial(resend, encode=list),
    "resend-buffer": partial(resend, encode=lambda content: {"type": "Buffer", "data": list(content)}),
    "mailgun-form": partial(mailgun, is_multipart=False),
    "ses-form": ses_form,
    "baton-raw": baton_raw,
    "ses-raw": ses_raw,
    "ses-form-raw": ses_form_raw,
    "mailgun-raw": mailgun_raw,
}
SUBMISSIONS = {
    "data": smtp,
    "bdat": partial(smtp, is_chunked=True),
    "binary": partial(smtp, is_chunked=True, is_binary=True),
    "login": partial(smtp, logs_in=True),
    "strict": partial(smtp, listener="strict"),
    "tls-data": partial(smtp, listener="tls"),
    "tls-bdat": partial(smtp, listener="tls", is_chunked=True),
    "sendmail": sendmail,
    "restore": restore,
    "import": imported,
} | {name: partial(post, request) for name, request in REQUESTS.items()}
WAYS = {name: partial(deliver, submit) for name, submit in SUBMISSIONS.items()}
