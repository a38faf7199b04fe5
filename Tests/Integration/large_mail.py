#!/usr/bin/env python3
"""Large messages arrive whole through the sending API's code, in bounded memory."""

import base64
import json
import os
import random
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from unittest.mock import patch

from helpers.api_client import API, MESSAGE
from helpers.service import Service, links
from support import Stage, Upstream, check, connect, equal, free_port, main
from tiers import IS_MEASURING, declare

NEEDS = "optimised"

MIB = 1 << 20
HEADER = b"From: shop@example.com\r\nSubject: Scan\r\nMIME-Version: 1.0\r\n"
TAGGED, TRACKED = b"X-Baton-Tag: scan\r\n", b"X-Baton-Track: opens, clicks\r\nX-Baton-List: news\r\n"
LINK = b'<a href="https://example.com/a">a</a>\r\n'


def attachments(mail):
    return [part.get_payload(decode=True) for part in mail.parsed().iter_attachments()]


@declare("all", "resources")
def files_as_numbers():
    """Resend's lists of numbers work for files of every permitted size"""
    with Stage() as stage:
        upstream = Upstream(stage)
        api = API(stage, upstream, smtp={"maximumMessageSize": "10MiB"})

        def post(content):
            return api.post("/emails", MESSAGE | {"attachments": [{"filename": "a.pdf", "content": content}]})

        def send(file, content):
            status, text = post(content)
            equal(status, 200, f"{len(file)} bytes: {text}")
            api.node.await_empty(120)
            check(attachments(upstream.mail.pop()) == [file], f"{len(file)} bytes did not arrive whole")

        for size in 0, 1, 57, 48 << 10, MIB - 1, MIB, 1_100_000:
            file = random.Random(size).randbytes(size)
            send(file, {"type": "Buffer", "data": list(file)} if size % 2 == 0 else list(file))
        before = api.node.memory("VmHWM") if IS_MEASURING else None
        # Each of these bytes takes five characters, and base64 makes 9.99 MiB of them.
        largest = b"\xff" * (int(9.99 * MIB) * 57 // 78)
        send(largest, list(largest))
        if IS_MEASURING:
            grown = (api.node.memory("VmHWM") - before) / MIB
            check(grown < 16, f"a request of {5 * len(largest) // MIB} MiB took {grown:.0f} MiB")
        for content, words in ([0] * 8 * MIB, "maximumMessageSize"), ([1, 256], "0 to 255"), ([1, -1], "0 to 255"):
            status, text = post(content)
            check(status == 422 and words in json.loads(text)["message"], f"{status} {text}")
        return f"grew by {grown:.0f} MiB" if IS_MEASURING else None


def with_file(file):
    return (HEADER + b"Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\nContent-Type: text/html\r\n\r\n" + LINK
            + b".dot\r\n--b\r\nContent-Type: application/pdf\r\nContent-Transfer-Encoding: base64\r\n\r\n"
            + base64.encodebytes(file).replace(b"\n", b"\r\n") + b"--b--\r\n")


def with_html(size):
    line = b".<p>" + b"text " * 100 + b"</p>\r\n"
    return HEADER + b"Content-Type: text/html\r\n\r\n<body>\r\n" + line * (size // len(line)) + LINK + b"</body>\r\n"


def send_all(node, content, count):
    def send(number):
        with connect(node) as client:
            client.sock.settimeout(1200)
            client.sendmail("shop@example.com", f"ann{number}@example.net", content)

    with ThreadPoolExecutor(count) as pool:
        list(pool.map(send, range(count)))


# By default, jemalloc keeps freed pages for ten seconds (jemalloc(3), 'opt.dirty_decay_ms'). Depending on timing,
# they add 10 to 30 MiB to each figure, which would hide the difference between two figures.
@patch.dict(os.environ, MALLOC_CONF="dirty_decay_ms:0")
def growth(content):
    """In MiB, while ten clients send the message at once."""
    with Stage() as stage:
        node = Service(stage, upstream=SimpleNamespace(port=free_port())).start().node
        before = node.memory("VmHWM")
        send_all(node, content, 10)
        return (node.memory("VmHWM") - before) // MIB


@declare("resources")
def smtp_memory():
    """ten tagged or tracked SMTP messages of 20 MB take little more memory than plain ones"""
    content = with_file(bytes(14_600_000))
    grown = {"plain": growth(content), "tagged": growth(TAGGED + content), "tracked": growth(TRACKED + content),
             "tracked HTML": growth(TRACKED + with_html(20_000_000))}
    # Less than one whole message.
    check(max(grown.values()) < grown["plain"] + 16, f"growth in MiB: {grown}")
    return f"growth in MiB: {grown}"


def smtp_content():
    """large tagged and tracked SMTP messages arrive whole"""
    with Stage() as stage:
        service, file = Service(stage).start(), random.Random(1).randbytes(3 * MIB)

        def relayed(content):
            send_all(service.node, content, 1)
            service.node.await_empty(120)
            return service.upstream.mail.pop()

        check(relayed(TAGGED + with_file(file)).content.endswith(with_file(file)), "tagged mail was changed")
        mail = relayed(TRACKED + with_file(file))
        check(attachments(mail) == [file], "the attachment was changed")
        equal(sorted(links(mail)), ["c", "o", "u"], "links beside an attachment")
        original = with_html(3 * MIB)
        mail = relayed(TRACKED + original)
        equal(sorted(links(mail)), ["c", "o", "u"], "links in large HTML")
        check(original.split(b"<body>")[1].split(LINK)[0] in mail.content, "the text was changed")


if __name__ == "__main__":
    main(files_as_numbers, smtp_memory, smtp_content)
