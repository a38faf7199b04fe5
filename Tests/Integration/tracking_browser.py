#!/usr/bin/python3
"""A recipient in headless Chromium, against the cluster that cluster/up starts behind HAProxy."""

import email
import email.policy
import json
from pathlib import Path

from clusters import Scripts
from helpers.browser import Browser, isolate
from helpers.service import ANN, Endpoint, request
from selenium.webdriver.common.by import By
from support import Stage, Upstream, check, main, until
from tiers import declare

NEEDS = "browser"


@declare("all")
def newsletter():
    """with the sending node dead, an open, a click and an unsubscribe count once, and stop only the newsletter"""
    with Stage() as stage:
        browser, upstream, webmail = Browser(stage), Upstream(stage), Endpoint(stage)
        cluster = Scripts(stage, "--upstream", f"127.0.0.1:{upstream.port}")
        key = Path(cluster.directory, "api.key").read_text().split()[0]
        target = f"http://127.0.0.1:{cluster.port + 52}/healthz?a=1&b=2"
        html = f'<a id=offer href="{target.replace("&", "&amp;")}">Offer</a>'
        html += '<a id=leave href="{{unsubscribe_url}}">Unsubscribe</a>'

        def send(port, subject, **fields):
            body = json.dumps({"from": "shop@example.com", "to": ANN, "subject": subject, "html": html, **fields})
            return request(port, "POST", "/api/v1/messages", body, {"Authorization": f"Bearer {key}"}).status == 202

        options = {"list": "<i>news</i>", "tags": ["<b>spring</b>"], "trackOpens": True, "trackClicks": True}
        until(lambda: send(cluster.port + 41, "first", **options), "node a accepts the newsletter", 60)
        mail = email.message_from_bytes(upstream.find(b"first").content, policy=email.policy.default)
        cluster.await_whole()
        cluster.await_empty()
        cluster.run("kill", "a")
        webmail.page = mail.get_body().get_content().encode()
        browser.get(webmail.url)
        until(lambda: browser.execute_script("return document.images[0].naturalWidth") == 1, "the pixel is loaded")
        leave = browser.find_element(By.ID, "leave").get_attribute("href")
        browser.find_element(By.ID, "offer").click()
        until(lambda: browser.current_url == target, "the link leads to its target")
        browser.get(leave)
        check("<i>news</i>" in browser.find_element(By.TAG_NAME, "main").text, "the list's name is not shown as text")
        browser.find_element(By.TAG_NAME, "button").click()
        until(lambda: browser.title == "You are unsubscribed", "the page confirms")
        until(lambda: send(cluster.port + 42, "second", **options), "node b accepts the next newsletter")
        until(lambda: send(cluster.port + 42, "reset"), "node b accepts a transactional message")
        upstream.find(b"reset")
        cluster.await_empty()
        check(not any(b"second" in mail.content for mail in upstream.mail), "the next newsletter was sent")

        def counts():
            report = json.loads(cluster.run("baton", "report", "--by", "tag", "--json"))
            found = report["total"].get("engagement", {})
            return [found.get(name) for name in ("opened", "opens", "clicked", "clicks", "unsubscribed")]

        until(lambda: counts() == [1] * 5, "the report counts each once", 60)
        browser.get(f"http://127.0.0.1:{cluster.port + 21}/#report?by=tag")
        field = until(lambda: browser.find_elements(By.CSS_SELECTOR, "#login input"), "the login appears")[0]
        field.send_keys(Path(cluster.directory, "admin.token").read_text() + "\n")
        rates = ["<b>spring</b>", "100%", "0%", "0%", "100%", "100%", "100%"]
        browser.expect(lambda: browser.texts("#rates td")[:7], rates, "the dashboard's rates")
        check("/healthz" in browser.find_element(By.ID, "links").text, "the top link is missing")


if __name__ == "__main__":
    isolate()
    main(newsletter)
