"""Follows the first two tutorials on a site with or without the real systemd, and checks what they achieve."""

import re

import dkim
from support import check, until


def publish(site, printed):
    records = re.findall(r"(?m)^\S+ IN TXT .*\n", printed)
    site.dns.zone("example.com", "@ MX 10 ns\n" + "".join(records))
    return {line.split()[0].encode(): "".join(re.findall(r'"(.*?)"', line)).encode() for line in records}


def follow_first_message(page):
    page.follow()
    until(lambda: "must wait" in page.site.machine().run("cat inbox/*"), "the second message is in the inbox")


def follow_one_node(page):
    page.follow("domain list")
    published = publish(page.site, page.printed)
    page.follow()
    content = page.site.sendgrid.find(b"My first message").content
    check(dkim.verify(content, dnsfunc=lambda name, **_: published[name]), "the signature is not valid")
