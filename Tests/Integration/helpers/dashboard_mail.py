"""Hostile and awkward message content for dashboard.py, and a server that such content must not reach."""

import base64
import socketserver
import threading
from email.message import EmailMessage
from email.policy import SMTP

from helpers.dashboard_fixture import MARKUP
from support import free_port

PIXEL = base64.b64decode("R0lGODlhAQABAIAAAAAAAAAAACH5BAEAAAAALAAAAAABAAEAAAIBRAA7")
ALL_BYTES = bytes(range(256))
SUBJECT = f"Grüße 日本語 {MARKUP}"
HOSTILE_HTML = """<html manifest="URL/manifest"><head><base href="URL/"><meta http-equiv="refresh" content="0;URL/meta">
<link rel="stylesheet" href="URL/css"><link rel="preconnect" href="URL"><link rel="prefetch" href="URL/prefetch">
<script src="URL/script"></script><script>RUN</script>
<style>@import "URL/import"; @font-face { font-family: f; src: url(URL/font) }
h1 { color: rgb(1, 2, 3); font-family: f; background: url(URL/background); cursor: url(URL/cursor), auto }
aside, header { display: none }</style></head>
<body background="URL/body" onload="RUN"><h1>Привет</h1>
<p style="font-size: 20px; background: image-set('URL/set' 1x)">Your order <img id="logo" src="cid:logo%40shop"></p>
<a id="link" href="URL/link" ping="URL/ping" target="_top">Track it</a> <a id="run" href="javascript:RUN">Pay</a>
<img src="URL/pixel" srcset="URL/srcset 2x" alt="remote" onerror="RUN"><img name="childNodes" src="/healthz">
<iframe src="URL/frame"></iframe><iframe srcdoc="<link rel=preconnect href=URL>"></iframe>
<object data="URL/object"></object><embed src="URL/embed"><video src="URL/video" poster="URL/poster" autoplay></video>
<svg onload="RUN"><image href="URL/svg"/><a href="URL/svg-link"><text>svg</text></a></svg>
<form action="URL/form"><input name="childNodes"><input name="localName" autofocus onfocus="RUN">In a form</form>
<form><math><mtext></form><form><mglyph><style></math><link rel=preconnect href=URL></style></math></form>
<noscript><p title="</noscript><img src=URL/noscript>"></p></noscript></body></html>
"""


class Tripwire(socketserver.TCPServer):
    """Counts connections, including those that carry no request."""

    connections = 0

    def __init__(self, stage):
        super().__init__(("127.0.0.1", free_port()), socketserver.BaseRequestHandler)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.html = HOSTILE_HTML.replace("RUN", "top.hasRun=1;fetch('URL/run')").replace("URL", self.url)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        stage.cleanups += [self.server_close, self.shutdown]

    def finish_request(self, *_):
        self.connections += 1


def hostile_message(html):
    message = EmailMessage(SMTP)
    message["From"], message["Subject"], message["X-Long"] = f'"{MARKUP}" <app@example.com>', SUBJECT, "w" * 900
    message.set_content(f"Grüße für 5 € {MARKUP}", charset="iso-8859-15", cte="quoted-printable")
    message.add_alternative(html, subtype="html", charset="koi8-r", cte="base64")
    message.get_payload(1).add_related(PIXEL, "application", "octet-stream", cid="<logo@shop>", filename="logo.gif")
    message.add_attachment(ALL_BYTES, "application", "pdf", filename="invoice\u202e.pdf")
    message.add_attachment(html, subtype="html", filename=f"{'Prüfung ' * 9}{MARKUP}.html")
    return message.as_bytes()


REOPENED = "<p>" + "".join(f"<b a{n}>" for n in range(4000)) + "<p>x" * 5000
NESTED = {
    "reopened": REOPENED, "template": f"<template>{REOPENED}", "tables": "<table><td>" * 4990,
    "late": "<br>" * 4000 + "<p>" + "".join(f"<i a{n}>" for n in range(2500)) + "<p>x" * 3000,
    **{kind: f"<style>q{{display:{kind}}}</style>" + "<q>x y" * 9000
       for kind in ("inline-table", "inline-grid", "inline-flex", "inline-block", "ruby")},
}


def html_message(html):
    message = EmailMessage(SMTP)
    message.set_content(html, subtype="html", cte="base64")
    return message.as_bytes()


def large_message():
    message = EmailMessage(SMTP)
    message.set_content("A long line of text\n" * 100_000)
    message.add_alternative("The top" + "<div><b>\n" * 200_000, subtype="html")
    message.add_attachment(ALL_BYTES * 81_920, "application", "pdf", filename="large.pdf")
    return message.as_bytes()


def multipart(boundary):
    return f'Content-Type: multipart/mixed; boundary="{boundary}"\r\n\r\n'


def mixed_message():
    parts = [
        'Content-Type: text/html\r\n\r\n<meta charset="windows-1251"><p>Привет',
        "\r\n<b>Footer",
        "Content-Type: message/rfc822\r\n\r\nContent-Transfer-Encoding: base64\r\n\r\nSW5uZXI=",
        "Content-Type: text/calendar\r\n\r\nBEGIN:VCALENDAR",
        "Content-Type: message/delivery-status\r\n\r\nStatus: 5.1.1",
    ]
    return (multipart("a") + "".join(f"--a\r\n{part}\r\n" for part in parts) + "--a--\r\n").encode("cp1251")


# A message with one character for each byte, and its subject, its text and the number of its attachments.
AWKWARD = [
    ("", ["", "", 0]),
    ("\r\nSubject: body", ["", "Subject: body", 0]),
    ("Subject: =?utf-8?q?a_=C3?=\r\n =?UTF-8?B?vA==?= b", ["a ü b", "", 0]),
    ("Subject: voil\xc3\xa0\n\ncaf\xe9 \x80", ["voilà", "caf\ufffd \ufffd", 0]),
    ("Subject: =?iso-2022-jp?B?GyRCRnwbKEI=?= =?iso-2022-jp?B?GyRCS1wbKEI=?=", ["日本", "", 0]),
    ("Content-Type: text/plain; charset=Shift_JIS\r\n\r\n\x93\xfa", ["", "日", 0]),
    ("Content-Type: text/plain; charset=utf-16be\r\n\r\n\x00a", ["", "a", 0]),
    ("Content-Type: text/plain; charset=nonsense\r\n\r\n\xc3\xbc", ["", "ü", 0]),
    ("Content-Type: text/plain; charset=ANSI_X3.4-1968\r\n\r\n\xc3\xbc", ["", "ü", 0]),
    ("Content-Type: text/plain; charset=CP932\r\n\r\n\x93\xfa", ["", "日", 0]),
    ("Content-Type: text/plain; charset=unicode-1-1-utf-7\r\n\r\nGr+APwA3w-e +-1", ["", "Grüße +1", 0]),
    ("Content-Transfer-Encoding: base64\r\n\r\nYW!\r\nJjZ", ["", "abc", 0]),
    ("Content-Transfer-Encoding: quoted-printable\r\n\r\na=\r\nb=3D=Z", ["", "ab==Z", 0]),
    (multipart("(a+") + "--(a+\r\n\r\n--(a+b\r\n--(a+\r\n\r\nunclosed", ["", "--(a+b\nunclosed", 0]),
    (multipart("a") + "no delimiter", ["", "", 1]),
    ("".join(f"{multipart(depth)}--{depth}\r\n" for depth in range(1000)), ["", "", 1]),
    (multipart("a") + "--a\r\nContent-Type: a/b\r\n\r\n\r\n" * 1000, ["", "", 200]),
]
