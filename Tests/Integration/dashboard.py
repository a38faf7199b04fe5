#!/usr/bin/python3
"""The dashboard in headless Chromium, against three real nodes.

The tests share the cluster and the browser, because starting them takes long. If BATON_SCREENSHOTS names a directory,
screenshots are saved there, among them every page in light and dark colours and at the width of a phone.
"""

import base64
import functools
import json
import os
import smtplib
import subprocess
import tempfile
from datetime import UTC, datetime, timedelta
from unittest import mock
from urllib.parse import urlencode

from helpers import crashing_mail, dashboard_mail, kept_mail
from helpers.browser import isolate
from helpers.canary_rounds import reload
from helpers.dashboard_fixture import ANN, BLOCK, BUSY, FORMULA, GONE, MARKUP, QUOTED, REPLIES, TOKENS, Dashboard
from helpers.flowing_mail import Flow, expect_only
from helpers.service import Endpoint, request
from selenium.common.exceptions import WebDriverException
from selenium.webdriver import Keys
from selenium.webdriver.common.by import By
from stage import Failed
from support import Stage, Upstream, check, command, equal, free_port, main, succeed, until, write_file
from tiers import declare

NEEDS = "browser knot"
SHARES_FIXTURE = True
PAGES = ("overview", "mail", "queue", "report", "broadcasts", "router", "cluster", "suppressions", "connect", "users",
         "domains", "webhooks", "alerts", "changes")
# The browser logs each request and script that it blocks in a preview.
BLOCKED = ["Content Security Policy", "Blocked script execution"]

shared = functools.cache(lambda: Dashboard(shared_stage))


def browser_test(test):
    @functools.wraps(test)
    def run():
        page = shared()
        try:
            test(page)
        except WebDriverException as error:
            raise Failed(f"{type(error).__name__}: {error.msg}") from None

    return run


@browser_test
def sign_in(page):
    """only a valid token shows data; the session survives a reload, and signing out leaves nothing behind"""
    page.open("queue", user=None)
    equal(page.texts("#menu, #verdict, #notice:not(:empty)"), [], "before signing in")
    for wrong in "a-wrong-token", "not-latin-1-€":
        page.execute_script("document.getElementById('notice').textContent = ''")
        page.type("#login input", wrong + "\n")
        page.expect_text("#notice.bad", "The token is not valid.")
        equal(page.texts("#menu, #verdict, table"), [], "data shown for a wrong token")
    page.inspect("sign-in", ["status of 401"])
    page.type("#login input", TOKENS["olga"] + "\n")
    page.expect(lambda: page.column("messages", "To"), [BUSY], "the requested page")
    page.refresh()
    page.expect(lambda: page.column("messages", "To"), [BUSY], "the page after a reload")
    equal(page.texts("#user"), ["olga (operate)"], "the user")
    equal(page.execute_script("return [...document.querySelectorAll('#pages a')].map(a => a.hash.slice(1))"),
          list(PAGES), "the menu")
    page.find_element(By.ID, "skip").send_keys(Keys.ENTER)
    equal((page.current_url, page.switch_to.active_element.tag_name), (f"{page.url}#queue", "main"), "the skip link")
    page.click("#sign-out")
    page.expect(lambda: page.texts("h1"), ["Sign in"], "the page after signing out")
    check(BUSY not in page.page_source and "olga" not in page.page_source, "the page still holds data")
    equal(page.execute_script("return sessionStorage.length + localStorage.length"), 0, "stored items")
    page.inspect("signed-out")


@browser_test
def overview(page):
    """the charts are filled from the history when the page opens, and can be read with the keyboard"""
    page.open("overview")
    figures = page.values(".figures")
    equal([figures[name] for name in ("Accepted", "Delivered", "Delivery rate", "Bounce rate")],
          ["4", "2", "66.7%", "33.3%"], "figures")
    # The message is `sending` during each retry.
    until(lambda: page.column("queued", "State") + page.column("queued", "Count")
          + page.texts(".warn:has(#queued) strong") == ["deferred", "1", "1 message"], "it shows where the flow stops")
    equal(page.column("nodes", "State") + page.column("upstreams", "State"), ["serving"] * 3 + ["up"] * 2, "states")
    for period, interval, count in ("Hour", "minute", 61), ("Month", "day", 31), ("Day", "hour", 25):
        page.click(".tabs a", period)
        page.expect_text("h2", f"Recipients per {interval}")
        check(page.find_element(By.CSS_SELECTOR, ".bars.green").rect["height"] > 30, f"{period}: no bar for deliveries")
        page.click(".export")
        rows = page.downloaded_csv(f"baton-recipients-by-{interval}.csv")
        equal((len(rows), sum(int(row["delivered"]) for row in rows)), (count, 2), f"{period}: rows and deliveries")
    labels = page.execute_script("return [...document.querySelectorAll('svg text.value')].map(e => e.textContent)")
    check({"0", "1", "0%"} <= set(labels) and any(label.endswith("s") for label in labels), f"the axes: {labels}")
    page.find_element(By.TAG_NAME, "svg").send_keys(Keys.HOME, Keys.RIGHT)
    hour = rows[1]["hour"].replace("T", " ").replace("Z", " UTC")
    equal(page.texts(".legend span")[:2], [hour, "delivered 0"], "the selected interval")
    for table, text in ("queued", "deferred"), ("destinations", "example.org"):
        page.open("overview")
        check("Idle" not in page.text("li:has(#upstreams) strong"), "delivery is idle although mail is deferred")
        page.click(f"#{table} a", text)
        page.expect(lambda: page.column("messages", "To") + page.column("messages", "State"), [BUSY, "deferred"], text)


@browser_test
def time_zones(page):
    """times are in the browser's zone, and in UTC on request"""
    accepted = datetime.fromisoformat(page.api(f"mail?to={ANN}")["mail"][0]["accepted"])
    page.devtools("Emulation.setTimezoneOverride", timezoneId="Asia/Kathmandu")
    try:
        page.open("overview?since=1d")
        labels = page.execute_script("return [...document.querySelectorAll('svg text.time')].map(e => e.textContent)")
        equal({label[-2:] for label in labels if ":" in label}, {"45"}, "the minutes at which the hours begin")
        sentence = page.execute_async_script(
            "import('./format.js').then(format => arguments[2](format.localizeTimes(arguments[0], arguments[1])))",
            "10:00:30Z, 2027-03-01T23:00Z, 99:99Z", accepted.isoformat())
        equal(sentence, "15:45:30 GMT+5:45, 2027-03-02 04:45:00 GMT+5:45, 99:99Z", "times in a sentence")
        page.open(f"mail?to={ANN}")
        for zone, offset in ("GMT+5:45", 345), ("UTC", 0):
            expected = f"{accepted + timedelta(minutes=offset):%Y-%m-%d %H:%M:%S}"
            page.expect(lambda: page.column("results", "Time"), [expected], zone)
            page.expect_text("#updated", zone)
            page.click("#utc")
    finally:
        page.devtools("Emulation.setTimezoneOverride", timezoneId="UTC")


@browser_test
def reports(page):
    """reports have groups, filters and date ranges, and their CSV files hold no formulas"""
    page.open("report")
    page.click(".tabs a", "domain")
    page.expect(lambda: page.column("totals", "Domain"), ["example.net", "example.org"], "the groups")
    equal([page.column("totals", title) for title in ("Accepted", "Delivered", "Bounced", "Cancelled", "Queued")],
          [["3", "1"], ["2", "0"], ["1", "0"], ["0", "0"], ["0", "1"]], "totals")
    equal(page.column("rates", "Delivery"), ["66.7%", "–"], "delivery rates")
    equal([MARKUP in reply for reply in page.column("causes", "Last reply")], [True, True], "causes")
    page.click(".export", "Export CSV: recipients by domain")
    equal([(row["domain"], row["bouncePercent"]) for row in page.downloaded_csv("baton-recipients-by-domain.csv")],
          [("example.net", "33.3333"), ("example.org", "")], "the export")

    today = datetime.now(UTC).date()
    for first, last, interval, count, accepted in (1, 0, "hour", None, "4"), (20, 11, "day", 10, "0"):
        for name, days in ("first", first), ("last", last):
            page.execute_script(f"document.getElementById('filter-{name}').value = '{today - timedelta(days)}'")
        page.click("#filter-submit")
        page.expect(lambda: page.values(".figures").get("Accepted"), accepted, f"accepted from {first} days ago")
        page.expect(lambda: page.texts(".tabs[aria-label=Last] [aria-current]"), [], "the selected period")
        page.click(".export")
        rows = page.downloaded_csv(f"baton-recipients-by-{interval}.csv")
        equal((rows[0][interval][:10], len(rows)), (str(today - timedelta(first)), count or len(rows)), "the range")
    page.inspect("report-empty")
    page.open("report?since=365d&user=nobody")
    equal((page.texts("h2")[0], page.values(".figures")["Accepted"]), ("Recipients per month (UTC)", "0"), "a filter")
    page.open("report?first=2026-02-02&last=2026-02-01")
    page.expect_text(".banner", "not after the last day")

    page.open("mail?to=" + GONE)
    page.click(".export")
    equal([row["subject"] for row in page.downloaded_csv("baton-mail.csv")], [f"'{FORMULA}"], "an exported formula")
    cells = page.execute_async_script(
        "import('./csv.js').then(csv => arguments[1](arguments[0].map(text => csv.toCSV([{text}]).slice(6, -2))))",
        ["+1", "-1", "@a", " \t=1", "'=1", "a;=1", "a\r\n=1", "a-b", -1])
    equal(cells, ["'+1", "'-1", "'@a", '"\' \t=1"', "''=1", '"a;=1"', '"a\r\n=1"', "a-b", "-1"], "cells")


@browser_test
def search(page):
    """a search leads to a message's history and SMTP transcript, with markup shown as text"""
    page.open("mail")
    equal(page.column("results", "To"), [QUOTED, BUSY, GONE, ANN], "all mail")
    equal(page.column("results", "Subject"), [MARKUP, "Reminder", FORMULA, "Invoice"], "subjects")
    heights = page.execute_script("return [...document.querySelectorAll('#results tr')].map(e => e.offsetHeight)")
    check(max(heights[1], heights[4]) < 42, f"a delivery takes more than one line: {heights}")
    script = "return [...document.querySelectorAll('div:has(> .whole)')].map(e => e.scrollWidth - e.clientWidth)"
    equal(page.execute_script(script), [0, 0], "what is cut off the reasons for the deferral and the bounce")
    equal(page.texts("form label"), ["Address, part of one, or any ID"], "the visible fields")
    for text, found in ("usy@exam", BUSY), (page.ids[ANN], ANN), (GONE, GONE), (f"mailto:{ANN}?subject=a", ANN):
        page.type("[name=text]", text + "\n")
        page.expect(lambda: page.column("results", "To"), [found], f"a search for {text}")
    page.open("mail")
    page.click("#more-filters summary")
    page.expect(lambda: page.texts("[name=upstream]"), ["any\nup1\nup2"], "the upstreams to choose from")
    page.inspect_layouts("mail-filters")
    page.type("[name=since]", "whenever\n")
    page.expect_text(".banner.bad", "whenever")
    equal(page.switch_to.active_element.get_attribute("name"), "since", "the focus after a search")
    page.inspect("mail-rejected", ["status of 400"])
    page.type("[name=since]", "1h")
    page.click("[name=state] option", "bounced")
    page.type("[name=to]", "@example.net\n")
    page.expect(lambda: page.column("results", "To"), [GONE], "bounced mail to one domain")

    page.click("#results a")
    page.expect_text(".history .bad", f"no such user {MARKUP}")
    equal(page.texts(".action"), [], "actions for a finished message")
    page.click("#transcript summary")
    page.expect_text("#transcript pre", f"< {REPLIES[GONE]}")
    page.inspect("transcript")

    page.open("mail?" + urlencode({"subject": MARKUP}))
    equal(page.find_element(By.NAME, "subject").get_property("value"), MARKUP, "the search field")
    equal(page.column("results", "To"), [QUOTED], "a search for markup")
    page.open("mail?queueId=unknown")
    page.expect_text("#results", "No matches.")
    page.open(f"message/{'0' * 26}")
    page.expect_text(".banner.bad", "0" * 26)
    page.inspect("unknown-message", ["status of 404"])


@browser_test
def message_actions(page):
    """an action needs confirmation, takes effect, and appears in the audit log with its reason"""
    page.open(f"message/{page.ids[BUSY]}")
    page.click(".action", "Cancel")
    page.click("#dismiss")
    page.act("Hold", reason=MARKUP)
    page.expect(lambda: page.texts(".action"), ["Release", "Cancel", "Bounce"], "actions for a held message")
    equal((page.values(".properties")["State"], page.texts("#notice.good")), ("held", ["Hold: 1 done."]), "the result")
    page.click(".action", "Bounce")
    page.type("dialog [name=reason]", Keys.ESCAPE)
    page.open("changes?by=olga")
    equal([page.column("entries", title) for title in ("Action", "Reason")], [["queue hold"], [MARKUP]], "entries")
    equal(page.api(f"queue/{page.ids[BUSY]}")["state"], "held", "the message's state")


@browser_test
def bulk_actions(page):
    """queue actions apply to the selection or to the filter, after a dry run has counted the messages"""
    def states():
        return [page.api(f"queue/{message['id']}")["state"] for message in messages]

    page.run("queue", "hold", "--to-domain", "bulk.example", "--yes")
    for number in range(5):
        page.send(f"slow{number}@bulk.example", sender="news@example.com", node=page.cluster.nodes[number % 3])
    until(lambda: page.api("queue?from=news@example.com&state=held")["matched"] == 5, "the rule holds the messages")
    messages = page.api("queue?from=news@example.com")["messages"]
    other = page.api(f"queue/{page.ids[BUSY]}")["state"]
    page.open("queue")
    page.type("[name=from]", "news@example.com\n")
    page.expect(lambda: page.column("groups", "Messages"), ["5"], "the summary")
    page.expect(lambda: len(page.column("messages", "To")), 5, "the filtered list")
    equal(page.texts(".toolbar .action:enabled"), [], "actions without a selection")
    for row in 1, 3:
        page.click(f"#messages tr:nth-child({row}) input")
    ages = page.column("messages", "Age")
    page.execute_async_script("import('./live.js').then(live => arguments[0](live.refreshRegions()))")
    until(lambda: page.column("messages", "Age") != ages, "the list is refreshed")
    equal((len(page.texts("#messages :checked")), page.switch_to.active_element.get_attribute("id")),
          (2, f"select-{messages[2]['id']}"), "the selection and the focus after a refresh")
    page.click(".action", "Cancel")
    page.expect(lambda: page.texts("#dialog-title"), ["Cancel 2 messages?"], "the dry run of a selection")
    equal(states(), ["held"] * 5, "states before the confirmation")
    page.inspect("bulk-confirmation")
    page.confirm()
    page.expect(lambda: page.column("messages", "State"), ["held"] * 3, "the list after the action")
    equal(states(), ["cancelled", "held", "cancelled", "held", "held"], "states")
    equal(page.texts(".toolbar .action:enabled"), [], "actions after the selected messages have left the list")

    page.click("main a", "listed separately")
    page.expect(lambda: page.column("messages", "State"), ["cancelled"] * 2, "the cancelled messages")
    page.click("#scope option", "all that match the filter")
    page.click(".action", "Restore")
    page.expect(lambda: page.texts("#confirm"), ["Restore 2 messages"], "the dry run of a filter")
    page.expect_text("dialog", "the filter from=news@example.com, state=cancelled")
    page.confirm()
    until(lambda: "cancelled" not in states(), "the messages are restored")
    page.open("queue?from=news@example.com")
    page.click("#select-all")
    page.click(".action", "Redirect")
    page.expect(lambda: page.texts("dialog select, #confirm"), ["up1\nup2", "Redirect 5 messages"], "a redirection")
    equal(page.texts("#groups-by-client"), ["5 messages: 127.0.0.1"], "the groups")
    page.click("#dismiss")
    page.click("#scope option", "all that match the filter")
    page.act("Cancel")
    page.expect(lambda: page.texts("#notice"), ["Cancel: 5 done."], "the result")
    equal((states(), page.api(f"queue/{page.ids[BUSY]}")["state"]), (["cancelled"] * 5, other), "states")
    page.act("Remove the rule to hold mail to bulk.example")
    page.expect(lambda: (page.api("rules")["rules"], page.texts("#rules")), ([], []), "rules")


def block_second_upstream(page):
    def is_blocked():
        for node in page.cluster.nodes:
            page.send("carl@gmail.com", node=node)
        return "upstream-blocked" in page.node.problems()

    until(is_blocked, "up2 is blocked")


@browser_test
def router(page):
    """the router shows each upstream's share and reputation at a provider, and the reason for a block"""
    block_second_upstream(page)
    page.open("router")
    page.expect(lambda: page.texts("#matrix tr:first-child td:first-child b"), ["google"], "the busiest provider")
    # Another node may have seen the block before this one.
    page.expect(lambda: page.texts("#matrix tr:first-child .pair :is(b, small, .badge)"),
                ["100%", "reputation 100", "0%", "reputation 0", "blocked"], "shares and reputations")
    page.expect(lambda: [page.column("blocks", title) for title in ("Upstream", "Provider", "Reason")],
                [["up2"], ["google"], [BLOCK]], "the block")
    page.type("[name=to]", "dora@gmail.com\n")
    page.expect(lambda: page.column("explanation", "Not used because"), ["", "blocked"], "the explanation")
    page.inspect("router-explained")
    page.act("Reset up2 at google")
    page.expect_text("#blocks", "No mailbox provider blocks")

    page.act("Disable up1", reason=MARKUP)
    page.expect(lambda: page.column("upstreams", "State"), ["disabled", "up"], "the upstreams")
    page.open("overview")
    page.click(".problem a", "Upstreams")
    page.expect_text("h1", "Router")
    page.open("overview")
    page.click(".problem .action", "Enable up1")
    page.confirm()
    page.expect(lambda: page.column("upstreams", "State"), ["up", "up"], "the upstreams after fixing the problem")


@browser_test
def cluster(page):
    """the cluster page shows nodes and replicas, and drains and resumes a node"""
    page.open("cluster")
    equal(page.values(".figures")["Live nodes"], "3 of 3", "live nodes")
    equal(page.column("nodes", "Reachable from"), ["b, c", "a, c", "a, b"], "connections")
    page.expect(lambda: sorted(page.texts("#journals tr:first-child .badge.good")), ["a", "b", "c"], "replicas")
    page.act("Drain c")
    page.expect(lambda: page.column("nodes", "State")[2].split()[0], "drained", "node c")
    page.act("Resume c")
    page.expect(lambda: [state.split()[0] for state in page.column("nodes", "State")], ["serving"] * 3, "nodes")


@browser_test
def suppressions(page):
    """suppressions can be added, paged, searched, exported and removed; one bad line adds nothing"""
    addresses = [f"user{number:02}@list.example" for number in range(60)]
    page.open("suppressions?match=list.example")
    page.act("Add suppressions", addresses="good@list.example\nno-address")
    page.expect_text("#dialog-error", "no-address is not a valid address")
    equal(page.api("suppressions?match=list.example")["matched"], 0, "entries after the rejected list")
    page.inspect("suppressions-rejected")
    page.execute_script("document.querySelector('dialog textarea').value = arguments[0]", "\n".join(addresses))
    page.confirm(reason=MARKUP, until="30d")
    page.expect(lambda: page.column("suppressions", "Address"), addresses[:50], "the first page")
    equal((page.column("suppressions", "Reason")[0], page.column("suppressions", "By")[0]), (MARKUP, "olga"), "details")
    page.click(".paging a", "Next")
    page.expect(lambda: page.column("suppressions", "Address"), addresses[50:], "the second page")
    page.act(f"Remove {addresses[59]}")
    page.expect(lambda: page.column("suppressions", "Address"), addresses[50:59], "the page after removing")
    page.click(".paging a", "Previous")
    page.expect(lambda: page.column("suppressions", "Address"), addresses[:50], "the first page again")
    page.click(".export")
    equal([row["address"] for row in page.downloaded_csv("baton-suppressions.csv")], addresses[:59], "the export")
    page.type("[name=match]", "user07\n")
    page.expect(lambda: page.column("suppressions", "Address"), [addresses[7]], "the search")


@browser_test
def suppressed_message(page):
    """suppressed or refused mail links to the entry that stopped it, also to that of a whole domain"""
    recipient = "bea@closed.example"
    with mock.patch.dict(REPLIES, {recipient: REPLIES[GONE]}):
        page.send(recipient)
        until(lambda: page.api(f"suppressions?match={recipient}")["suppressions"], "the bounce suppresses the address")
    page.send(recipient)
    message = until(lambda: page.api(f"mail?to={recipient}&state=suppressed")["mail"], "it is suppressed")[0]["id"]
    page.open(f"message/{message}")
    page.click(".properties a", recipient)
    page.expect(lambda: page.column("suppressions", "Address"), [recipient], "the entry")
    page.act(f"Remove {recipient}")
    page.expect_text("#suppressions", "Not suppressed now.")
    page.inspect("suppression-removed", failed_requests=["404"])

    page.run("suppressions", "add", "@closed.example")
    with smtplib.SMTP("127.0.0.1", page.node.port) as client:
        client.ehlo()
        client.mail("shop@example.com")
        equal(client.rcpt(recipient)[0], 550, "new mail is refused")
    until(lambda: page.api(f"mail?state=refused&to={recipient}").get("refused"), "the refusal is recorded")
    page.open("mail?state=refused")
    page.click("#refused a", recipient)
    page.expect(lambda: page.column("suppressions", "Address"), ["@closed.example"], "the entry of refused mail")
    page.open("overview")
    page.run("suppressions", "remove", "@closed.example")


def shown_secret(page, label):
    """Reads a secret from the dialog, closes it, and checks that the page no longer holds it."""
    secret = until(lambda: page.values("dialog").get(label), f"the dialog shows the {label}")
    page.inspect(f"secret-{label}")
    page.press(Keys.ESCAPE)
    until(lambda: secret not in page.page_source, "the secret leaves the page")
    return secret


@browser_test
def users(page):
    """an administrator manages keys and users in one list, and sees each secret once"""
    user = {"name": "printer", "senders": ["example.com", "scan@example.org"], "messagesPerHour": 100}
    password = json.loads(page.call("users", user).body)["password"]
    page.open("users", user="admin")
    page.act("New password for printer")
    check(shown_secret(page, "Password") != password, "the password is unchanged")
    expected = ["printer", "example.com, scan@example.org", "100 messages"]
    page.expect(lambda: page.texts("#keys td")[:3], expected, "the user")
    page.type("[name=match]", "nobody\n")
    page.expect_text("#keys", "No name matches.")
    page.open("users", user="admin")
    page.act("Add key", name="crm", senders="not a sender!")
    page.expect_text("#dialog-error", "senders: expected")
    page.get_log("browser")
    page.click("[name=smtp]")
    page.confirm(senders="*")
    check(shown_secret(page, "Key").startswith("baton_"), "the key is not shown")
    page.expect_text("#keys", "HTTP, SMTP")
    page.act("Remove key crm")
    page.expect(lambda: (page.api("keys")["keys"], page.texts("dialog")), ([], []), "keys")
    page.act("Remove user printer")
    page.expect(lambda: (page.api("users")["users"], page.texts("#keys")), ([], ["None."]), "users")


@browser_test
def sender(page):
    """a sender's page shows its usage and refusals, and suspends and rotates it; a bounced message says so"""
    name = "a/b?<i>&c"
    page.open("users", user="admin")
    page.act("Add key", name=name, senders="example.com")
    old = shown_secret(page, "Key")

    def send(key, author="app@example.com"):
        body = json.dumps({"from": author, "to": "sam@example.net", "subject": "Hello", "text": "Hello"})
        headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
        return request(page.api_port, "POST", "/api/v1/messages", body, headers=headers).status

    check(send(old) < 300 < send(old, "app@example.org"), "only the permitted sender is accepted")
    query = urlencode({"user": name})
    until(lambda: page.api(f"mail?{query}").get("refused") and page.api(f"report?{query}")["total"]["delivered"],
          "the mail is recorded")
    page.click("#keys a", name)
    page.expect(lambda: page.column("refused", "From"), ["app@example.org"], "the refusals")
    page.expect(lambda: page.values(".figures").get("Accepted"), "1", "the usage")
    for limit, shown in ("50", "50 messages"), ("", "none"):
        page.act(f"Edit key {name}", messagesPerHour=limit)
        page.expect(lambda: page.values(".properties").get("Hourly limit"), shown, "the edited limit")
    page.click(".action", f"Edit key {name}")
    page.expect_text("#dialog-title", "Edit the key")
    page.run("key", "add", name, "--replace", "--sender", "app@example.com", "--bounce-mail", "off")
    page.confirm(senders="example.com, example.org")
    page.expect_text("#dialog-error", "changed in the meantime")
    page.confirm(senders="example.com", messagesPerHour="60")
    page.expect(lambda: [page.values(".properties").get(key) for key in ("Hourly limit", "May send as", "Bounce mail")],
                ["60 messages", "app@example.com", "off"], "the settings after two concurrent edits")
    page.act(f"Rotate key {name}")
    new = shown_secret(page, "Secret")
    page.expect(lambda: page.column("key-secrets", "Secret"), ["current", "old"], "the secrets")
    equal(page.column("key-secrets", "From")[1], "127.0.0.1", "the old secret's last client")
    page.act(f"Suspend {name}")
    page.expect_text("main", "new mail is held")
    page.inspect("sender")
    page.act(f"Resume {name}")
    page.expect_text(".action", "Suspend")
    page.act(f"End old secrets of key {name}")
    page.expect(lambda: page.column("key-secrets", "Secret"), ["current", "expired"], "the secrets")
    check(send(new) < 300 < send(old), "only the new secret works")
    page.open("mail?text=app@example.org")
    equal(page.column("refused", "From"), ["app@example.org"], "refused mail in a search")
    page.click("#more-filters summary")
    page.click("[name=user]")
    page.expect(lambda: page.execute_script("return document.activeElement.list.textContent"), name, "suggested users")
    page.run("key", "remove", name)
    for recipient, state in (GONE, "bounced"), (ANN, "delivered"):
        page.open(f"message/{page.ids[recipient]}")
        equal(page.texts("dd .badge"), [state], "the state of a finished message")


@browser_test
def domains(page):
    """a new domain shows its DNS record, and whether a real name server has it"""
    page.open("domains", user="admin")
    equal((page.texts(".domain h2"), page.texts("[data-check=dmarc] .badge")), (["example.com"], ["fail"]),
          "a domain that sends mail without a key")
    page.expect_text("[data-check=spf]", "has no SPF record")
    page.expect_text("[data-check=dmarc] .copyable", "v=DMARC1; p=none")
    page.act("Add domain", name="example.com")
    name, value = until(lambda: page.texts("dialog .copyable"), "the record is shown")
    page.inspect("domain-added")
    page.execute_script("document.addEventListener('copy', () => window.copied = String(getSelection()))")
    page.click("dialog [aria-label='Copy the record value']")
    equal(page.execute_script("return window.copied").strip(), value, "the copied text")
    page.click("#dismiss")
    page.expect(lambda: page.texts(".key .badge"), ["pending", "DNS record missing"], "the key before publishing")
    strings = " ".join(f'"{value[start:start + 200]}"' for start in range(0, len(value), 200))
    policies = '@ TXT "v=spf1 +all"\n_dmarc TXT "v=DMARC1; p=none"\n'
    policies += 'two TXT "v=spf1 -all"\ntwo TXT "v=spf1 ~all"\none TXT "v=spf1 ip4:192.0.2.1 -all"\n'
    page.dns.zone("example.com", f"{name.rstrip('.')}. TXT {strings}\n{policies}")
    page.click("button", "Check DNS now")
    page.expect_text(".key .badge", "DNS record published")
    page.expect_text("[data-check=dmarc]", "p=none (monitoring only)")
    page.expect_text("[data-check=spf]", "authorizes every host")
    page.inspect_layouts("domain-checked")
    equal(page.call("domains/no-domain/check").status, 400, "checking an invalid name")
    for name, failures in ("two", [True]), ("one", []):
        lines = page.api(f"domains/{name}.example.com/check")["lines"]
        equal(["2 SPF records" in line["text"] for line in lines if (line["check"], line["result"]) == ("spf", "fail")],
              failures, f"the SPF failures of {name}")

    page.act("Add domain", name="shop.example.com")
    page.expect_text("#dialog-title", "Created a key")
    page.click("#dismiss")
    page.act("Sign now for shop.example.com")
    page.act("Rotate shop.example.com")
    page.expect_text("#dialog-title", "Created a key")
    page.click("#dismiss")
    expected = ["pending", "DNS record missing", "signing", "DNS record missing"]
    page.expect(lambda: page.texts(".key .badge")[2:], expected, "the keys after rotating")
    page.inspect("domain-rotated")
    page.act("Remove shop.example.com")
    page.expect(lambda: page.texts(".domain h2"), ["example.com"], "domains")
    page.open("domains?name=https://two.example.com/", "admin")
    page.expect_text("[data-check=spf]", "2 SPF records")


@browser_test
def held_sender(page):
    """a held sender's mail is shown, and then released or cancelled"""
    for label, result in (("Cancel held mail", "cancelled: 1"), ("Release held mail", "released: 1")):
        page.run("reputation", "hold", "--client", "127.0.0.1", "--to", "loop@example.net")
        page.send("loop@example.net", MARKUP)
        page.open("overview")
        page.click(".action", label)
        page.expect_text("dialog li", MARKUP)
        check(page.api("audit?by=olga")["entries"][0]["subject"].endswith("(subject)"), "the view is not audited")
        page.inspect("held-sender")
        page.confirm()
        page.expect_text("#notice.good", result)


@browser_test
def incidents(page):
    """wrong invoices beside a pause, and a leaked key, are sorted out while mail flows"""
    def post(key, message):
        headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
        return request(page.api_port, "POST", "/api/v1/messages", json.dumps(message), headers).status < 300

    def act_on_all(verb, fragment):
        page.open(f"queue?{fragment}")
        page.click("#scope option", "all that match the filter")
        page.act(verb)
        page.expect_text("#notice.good", f"{verb}:")

    def key(verb, *options):
        return succeed(page.node, "key", verb, "till", *options).strip()

    old = key("add", "--sender", "example.com")
    page.run("queue", "hold", "--to-domain", "paused.flow.example", "--yes")
    page.run("reputation", "hold", "--user", "till", "--tag", "invoice")
    wrong, receipts = (Flow(post, old, tag, "paused.flow.example") for tag in ("invoice", "receipt"))
    page.open("queue")
    page.click(".action", "Release the hold on mail to paused.flow.example")
    page.expect_text("dialog", "stay stopped")
    page.confirm()
    page.expect_text("#notice.good", "no longer held")
    wrong.stop()
    page.act("Remove the rule to hold mail from user till with the tag invoice")
    page.expect_text("#notice.good", "stays held")
    act_on_all("Cancel", "user=till&state=held")

    page.run("reputation", "hold", "--user", "till")
    spam = Flow(post, old, "prize", "flow.example")
    receipts.await_more()
    receipts.key = key("rotate", "--keep", "0")
    page.open("queue")
    page.act("Remove the rule to hold mail from user till")
    page.expect_text("#notice.good", "stays held")
    act_on_all("Release", "user=till&state=held&tag=receipt")
    act_on_all("Cancel", "user=till&state=held")
    spam.stop()
    expect_only([receipts],
                lambda: [to for up in page.upstreams for mail in up.mail for to in mail.recipients if "flow." in to],
                lambda: page.api("queue?user=till")["matched"])
    page.run("queue", "cancel", "--user", "till", "--state", "cancelled", "--now", "--yes")
    key("remove")


@browser_test
def silent_upstream(page):
    """the router shows confirmations and a silence, and the overview resends the unconfirmed mail"""
    shared_url, listen = page.url, f"127.0.0.1:{free_port()}"
    with Stage() as stage:
        (node,), first, second = kept_mail.start(stage, admin=page.node.configuration["admin"] | {"listen": listen})
        lost = kept_mail.fall_silent(node, first)
        try:
            page.url, page.user = f"http://{listen}/", None
            page.open("router")
            page.expect_text("#matrix", "% confirmed, median")
            page.expect_text("main", "first has reported on no mail")
            page.inspect("silent-upstream")
            listed = "/api/v1/queue?state=unconfirmed&olderThan=15s"
            until(lambda: json.loads(node.get(listed)[1])["matched"] == len(lost), "all of the mail is overdue")
            page.open("overview")
            page.act("Resend unconfirmed mail")
            page.expect_text("#notice.good", "6 done")
            until(lambda: second.recipients() == lost, "the mail is resent")
        finally:
            page.url, page.user = shared_url, None
            page.open("overview")


@browser_test
def reported_delay(page):
    """a search has pages and a whole export, and shows a delay that the upstream has reported"""
    shared_url, listen = page.url, f"127.0.0.1:{free_port()}"
    people, full = [f"p{number}@example.net" for number in range(101)], "452 4.2.2 The mailbox is full, try again later"
    with Stage() as stage:
        (node,), first, _ = kept_mail.start(stage, admin=page.node.configuration["admin"] | {"listen": listen})
        kept_mail.send(node, ANN)
        kept_mail.send(node, *people)
        kept_mail.await_kept(node, 2)
        first.report(node, ANN, "deferred", full)
        until(lambda: full in succeed(node, "find", ANN), "the delay is recorded")
        try:
            page.url, page.user = f"http://{listen}/", None
            page.open("mail")
            page.click(".export", "Export CSV: mail")
            equal([row["recipient"] for row in page.downloaded_csv("baton-mail.csv")], [*people, ANN], "the export")
            page.click(".paging a", "Older")
            page.expect(lambda: page.column("results", "State"), ["delivered", "delayed"], "the second page")
            page.expect_text("#results .whole", full)
            page.inspect_layouts("mail-delayed")
            page.click("#results a", ANN)
            page.expect(lambda: page.values(".properties").get("State"), "delayed", "the message's state")
            check(full in page.values(".properties")["Last reply"], "the message lacks the reason")
        finally:
            page.url, page.user = shared_url, None
            page.open("overview")


@browser_test
def webhooks(page):
    """a webhook can be added, tested, replayed and removed"""
    endpoint = Endpoint(page.stage)
    page.open("webhooks", user="admin")
    page.click(".action", "Add webhook")
    page.click("dialog [name=allowPrivate]")
    page.confirm(name="crm", url=endpoint.url, events="delivered, bounced")
    shown_secret(page, "Verification key")
    page.expect(lambda: page.values(".webhook").get("Events"), "delivered, bounced", "the webhook")
    page.act("Test crm")
    page.expect_text("#notice.good", "crm accepted a sample event")
    endpoint.respond = lambda _: 500
    command(page.cluster.nodes[2], "webhook", "test", "crm")
    endpoint.respond = lambda _: 200
    page.send("hook@example.net")
    until(lambda: any("message" in one for one in page.api("webhooks/crm/requests")["requests"]), "an event is posted")
    page.open("webhooks", user="admin")
    rows = list(zip(*(page.column("requests-crm", title) for title in ("Events", "Result", "Node")), strict=True))
    equal([row[1:] for row in rows if row[0] == "delivered (test)"], [("HTTP status 500", "c"), ("accepted", "a")],
          "the requests of several nodes")
    page.expect_text("#requests-crm a", "delivered")
    page.inspect_layouts("webhook-requests")
    page.act("Replay crm", since="1h")
    page.expect_text("#notice.good", "will be sent to crm again")
    page.act("Remove crm")
    page.expect_text("main", "There are no webhooks.")


@functools.cache
def schedule_broadcast(page):
    """Returns its id."""
    page.run("key", "add", "letters", "--sender", "news@example.com")
    page.run("list", "add", "news", "dora@example.net", f"name={MARKUP}", "country=DE", "--key", "letters")
    page.run("list", "add", "news", "emil@example.net", "name=Emil", "country=FR")
    page.run("segment", "add", "news", "germany", f'country = "DE" or name = "{MARKUP}"')
    page.run("template", "add", "issue", "--subject", "Issue", "--text", write_file(page.stage, "issue", "{{name}}"))
    page.run("broadcast", "send", "--list", "news", "--segment", "germany", "--template", "issue", "--at=1d", "--yes")
    return page.api("broadcasts")["broadcasts"][0]["id"]


@browser_test
def broadcasts(page):
    """a broadcast shows its progress and report, and can be paused and cancelled; a segment can be previewed"""
    schedule_broadcast(page)
    page.run("template", "add", "sale", "--subject", "Sale", "--text", write_file(page.stage, "sale", "Sale"))
    page.open("broadcasts")
    page.click(".action", "New broadcast")
    page.click("dialog option", "sale")
    start = f"{datetime.now(UTC) + timedelta(2):%Y-%m-%d %H:%M}"
    page.execute_script("document.querySelector('dialog [name=start]').value = arguments[0]", start)
    page.confirm(**{"from": "news@example.com"})
    page.expect_text("#dialog-title", "Send sale to 2 contacts of news?")
    page.click("#dismiss")
    page.expect_text("#dialog-title", "New broadcast")
    page.confirm()
    page.expect_text("#dialog-title", "Send sale to 2 contacts of news?")
    equal(len(page.api("broadcasts")["broadcasts"]), 1, "broadcasts before the confirmation")
    equal(page.values("dialog")["Start"], f"{start}:00 UTC", "the start")
    page.inspect("broadcast-review")
    page.confirm(reason="a test")
    equal((page.column("lists", "Contacts"), page.column("templates", "Name")), (["2"], ["issue", "sale"]), "tables")
    for verb, state in ("Pause", "paused"), ("Resume", "scheduled"), ("Cancel", "cancelled"):
        page.act(f"{verb} sale to news", reason="a test")
        page.expect(lambda: page.column("broadcasts", "State"), [state, "scheduled"], f"the states after {verb}")
    page.run("broadcast", "send", "--list", "news", "--template", "sale", "--yes", "--wait")
    page.expect(lambda: page.column("broadcasts", "Contacts")[0], "2 of 2", "the progress")
    page.click("#broadcasts a", "sale")
    page.expect(lambda: page.values("#results").get("Delivered"), "2", "the report")
    page.open("broadcasts")
    page.click("#lists a", "news")
    page.click("#segments a", "germany")
    page.expect(lambda: page.column("sample", "Attributes"), [f"country: DE, name: {MARKUP}"], "the segment")
    page.type("#filter-segment", "contry exists")
    page.click("#filter-submit")
    page.expect_text(".banner.bad", "has the attribute contry")
    page.open("list?name=news&key=letters", "rita")
    equal((page.texts("#sample"), page.texts(".banner.bad")), ([], []), "contacts and errors for a reader")


def check_preview_is_inert(page, tripwire):
    equal(page.preview("[mail.querySelector('h1').innerText, getComputedStyle(mail.querySelector('h1')).color,"
                       " getComputedStyle(mail.querySelector('p')).fontSize, mail.getElementById('link').title]"),
          ["Привет", "rgb(1, 2, 3)", "20px", f"{tripwire.url}/link"], "the text, the styles and a link's address")
    page.preview("mail.querySelectorAll('a').forEach(link => link.click())")
    check("In a form" in page.preview("mail.body.innerText"), "the preview lacks a form's text")
    # The frame must be safe even if a script or an image gets past the filter.
    page.execute_async_script(
        "const [url, done] = arguments, mail = frames[0].document;"
        "mail.head.append(Object.assign(mail.createElement('script'), {text: 'top.hasRun = 1'}));"
        "Object.assign(mail.createElement('img'), {src: url}).decode().catch(() => done())", tripwire.url)
    page.get_log("browser")
    equal((page.execute_script("return window.hasRun"), tripwire.connections), (None, 0), "scripts and connections")


@browser_test
def content(page):
    """an operator sees a queued message's content, which is audited; its preview runs and loads nothing"""
    def views():
        entries = page.api(f"audit?text={message}")["entries"]
        return [(entry["by"], entry["subject"]) for entry in entries if entry["action"] == "queue view"]

    tripwire = dashboard_mail.Tripwire(page.stage)
    sent = dashboard_mail.hostile_message(tripwire.html)
    message = page.queue(sent, "hostile@example.net")
    page.open(f"message/{message}", "rita")
    equal((page.texts("#content"), page.call(f"queue/{message}/raw", user="rita").status), ([], 403), "a reader")
    page.open(f"message/{message}")
    equal(views(), [], "views before the content is shown")
    page.click("button", "Show content")
    page.expect(lambda: page.preview("mail.getElementById('logo').naturalWidth"), 1, "the attached image")
    equal((page.values("#content")["Subject"], views()), (dashboard_mail.SUBJECT, [("olga", message)]), "the view")
    check("Grüße für" not in page.preview("mail.body.innerText"), "the preview includes the text alternative")
    page.inspect_layouts("content", BLOCKED)
    check_preview_is_inert(page, tripwire)
    for view, text in ("Text", f"Grüße für 5 € {MARKUP}"), ("HTML source", "<script>"), ("Headers", "Received: from"):
        page.click(".viewer button", view)
        page.expect_text(".viewer pre", text)
    page.inspect_layouts("headers", BLOCKED)
    equal(page.column("attachments", "Attachment"), ["logo.gif", "invoice.pdf", f"{'Prüfung ' * 9}{MARKUP}.html"],
          "the attachments")
    page.click("button", "Download invoice.pdf")
    equal(page.downloaded("invoice.pdf"), dashboard_mail.ALL_BYTES, "the attachment")
    page.click("button", "Download message")
    check(page.downloaded(f"{message}.eml").endswith(sent), "the download differs from the message")

    with mock.patch.dict(os.environ, SUDO_USER="dave"):
        page.run("queue", "show", message[:20].lower(), "--raw")
    page.api(f"backup/messages?node=b&ids={message}")
    equal(views(), [("admin", f"{message} (backup)"), ("dave", message), ("olga", message)], "other ways to view it")
    page.run("queue", "cancel", message)
    equal(tripwire.connections, 0, "connections")
    # Without the dashboard, the same HTML does reach the server.
    site = Endpoint(page.stage)
    site.page, page.user = tripwire.html.encode(), None
    page.execute_script("location = arguments[0]", site.url)
    until(lambda: tripwire.connections, "the unprotected page connects")


@browser_test
def awkward_content(page):
    """charsets, damaged encodings and malformed multiparts are decoded as far as possible"""
    page.open("changes")
    parsed = page.execute_async_script(
        "const [messages, done] = arguments;"
        "Promise.all([import('./content/mime.js'), import('./content/encodings.js')]).then(([mime, encodings]) =>"
        "  done(messages.map(encodings.toBytes).map(mime.parseMessage).map(({root, text, attachments}) =>"
        "    [encodings.decodeField(root.field('subject')), text, attachments.length])))",
        [message for message, _ in dashboard_mail.AWKWARD])
    for found, (message, expected) in zip(parsed, dashboard_mail.AWKWARD, strict=True):
        equal(found, expected, repr(message[:80]))
    message = page.queue(dashboard_mail.mixed_message(), "mixed@example.net")
    page.open(f"message/{message}")
    page.click("button", "Show content")
    equal(page.preview("mail.body.innerText").split(), ["Привет", "<b>Footer"], "the preview")
    for name, text in ("part-1.eml", "Inner"), ("part-2.ics", "VCALENDAR"), ("part-3.txt", "5.1.1"):
        page.click("button", f"Show {name}")
        page.expect_text(".attachment pre", text)
    page.run("queue", "cancel", message)


@browser_test
def export_audit(page):
    """an export is one audit entry with the operator's name; a read that no such entry covers gets its own"""
    def viewers(message):
        entries = page.api(f"audit?text={message}")["entries"]
        return sorted(one["by"] for one in entries if one["action"] == "queue view")

    ids = [page.queue(f"Subject: {n}\r\n\r\nHello\r\n".encode(), f"export{n}@example.net") for n in range(4)]
    with mock.patch.dict(os.environ, SUDO_USER="carol"), tempfile.TemporaryDirectory() as directory:
        page.run("queue", "export", directory, *ids)
        equal(len(os.listdir(directory)), 8, "the exported files")
    equal([entry["count"] for entry in page.api("audit?by=carol")["entries"]], [4], "the export's entries")
    ticket = json.loads(page.call("queue/export", {"ids": ids[:3]}, "olga").body)["ticket"]
    for index, user in (0, "olga"), (1, "olga"), (1, "olga"), (2, "admin"), (3, "olga"):
        equal(page.call(f"queue/{ids[index]}/raw?ticket={ticket}&by=dave", user=user).status, 200, "a read")
    equal([viewers(message) for message in ids],
          [["carol", "olga"], ["carol", "olga", "olga"], ["admin", "carol", "olga"], ["carol", "olga"]],
          "a covered read, a repeated one, another user's, and one of another message")
    equal(page.call(f"queue/stored?ids={ids[0]},{ids[2]}&ticket={ticket}", user="olga").status, 200, "a page")
    equal([viewers(ids[index]).count("olga") for index in (0, 2)], [2, 1], "a repeated and a covered read")
    page.open("changes?by=carol")
    page.click(".export", "Export CSV: audit")
    equal([row["count"] for row in page.downloaded_csv("baton-audit.csv")], ["4"], "the export of the audit log")
    page.run("queue", "cancel", *ids)


@declare("all", needs="optimised")
@browser_test
def nested_content(page):
    """HTML that is nested to make the browser hang is shown in part, and ordinary nested tables are shown whole"""
    def show(name, html):
        page.open(f"message/{page.queue(dashboard_mail.html_message(html), f'{name}@example.net')}")
        page.click("button", "Show content")
        check(page.preview("mail.body.innerText").strip().startswith("The top"), f"the preview of {name}")

    for name, html in dashboard_mail.NESTED.items():
        show(name, f"The top{html}")
        page.expect_text(".viewer .banner", "only the beginning")
        check(page.preview("mail.querySelectorAll('*').length") < 25_000, f"the elements of {name}")
    show("ordinary", "The top" + "<table><tr><td>" * 15 + "<p>Text</p>" * 1000 + "The end")
    equal(page.preview("[mail.querySelectorAll('table').length, mail.body.innerText.trim().slice(-7)]"),
          [15, "The end"], "ordinary tables")
    equal(page.texts(".viewer .banner"), [], "warnings about ordinary tables")


@browser_test
def large_content(page):
    """a message of 30 MB on another node is shown in part, and downloaded whole"""
    sent = dashboard_mail.large_message()
    message = page.queue(sent, "large@example.net")
    page.open(f"message/{message}")
    page.click("button", "Show content")
    equal(page.preview("mail.body.innerText.trim()"), "The top", "the preview")
    equal(page.column("attachments", "Size"), ["20 MiB"], "the attachment")
    for view in "Preview", "Text":
        page.click(".viewer button", view)
        page.expect_text(".viewer .banner", "only the beginning")
    page.click("button", "Download message")
    check(page.downloaded(f"{message}.eml").endswith(sent.partition(b"\r\n\r\n")[2]), "the download differs")
    page.run("queue", "cancel", message)


@browser_test
def template_preview(page):
    """a template is rendered with the user's data, in a preview that runs and loads nothing"""
    tripwire = dashboard_mail.Tripwire(page.stage)
    html = write_file(page.stage, "welcome", tripwire.html)
    page.run("template", "add", "welcome", "--subject", "Hello {{name}}", "--html", html)
    page.open("broadcasts")
    page.click("#templates a", "welcome")
    page.expect_text("#rendered .banner", "no value for: name")
    for data, selector, text in ("{", ".bad", "data"), (json.dumps({"name": MARKUP}), "dd", f"Hello {MARKUP}"):
        page.type("[name=data]", data)
        page.click("button", "Update preview")
        page.expect_text(f"#rendered {selector}", text)
    check_preview_is_inert(page, tripwire)
    page.inspect_layouts("template", BLOCKED)
    page.run("template", "remove", "welcome")


@browser_test
def template_data(page):
    """labels that have filled a template are content, so viewing them is audited"""
    page.run("template", "add", "code", "--subject", "Code", "--text", write_file(page.stage, "code", "{{code}}"))
    key = json.loads(page.call("keys", {"name": "codes", "senders": ["example.com"]}).body)["key"]
    form = urlencode({"from": "app@example.com", "to": "slow@codes.example", "template": "code", "v:code": "4711"})
    headers = {"Authorization": f"Basic {base64.b64encode(f'api:{key}'.encode()).decode()}",
               "Content-Type": "application/x-www-form-urlencoded"}
    equal(request(page.api_port, "POST", "/v3/example.com/messages", form, headers).status, 200, "the request")
    message = until(lambda: page.api("queue?user=codes")["messages"], "the message is listed")[0]["id"]
    equal([b"code=4711" in page.call(f"trace/{message}", user=user).body for user in ("rita", "olga")], [False, True],
          "who sees the data")
    page.api(f"queue/{message}/stored")
    equal([(entry["by"], entry["subject"]) for entry in page.api(f"audit?text={message}")["entries"]],
          [(user, f"{message} (template data)") for user in ("admin", "olga")], "the audit log")
    page.run("queue", "cancel", message)
    page.run("key", "remove", "codes")


@browser_test
def connect(page):
    """the examples work as shown, and a test message arrives"""
    def arrived(recipient):
        return [mail for upstream in page.upstreams for mail in upstream.mail if mail.recipients == [recipient]]

    key = json.loads(page.call("keys", {"name": "example", "senders": ["example.com"]}).body)["key"]
    page.open("connect")
    equal(page.column("smtp", "Port"), [str(node.port) for node in page.cluster.nodes], "the ports")
    environment = {"PATH": os.environ["PATH"], "API_KEY": key}
    for example in page.texts("#smtp-example, #api-example"):
        subprocess.run(["sh", "-c", example], env=environment, check=True, capture_output=True)
    page.expect(lambda: len(arrived("you@example.net")), 2, "the examples' messages")
    page.run("key", "remove", "example")
    page.inspect_layouts("connect")

    test = {"from": "app@example.com", "to": "test@example.net"}
    equal(page.call("mail/test", test, "rita").status, 403, "a reader's test")
    for wrong in None, "nobody", "a@example.net\r\nBcc: b@example.net", '"a\r\nBcc: b"@example.net':
        equal(page.call("mail/test", test | {"to": wrong}).status, 400, f"a test to {wrong!r}")
    page.act("Send a test message", **test | {"from": "Shop <app@example.com>"})
    (mail,) = until(lambda: arrived(test["to"]), "the test message arrives")
    equal((mail.sender, mail.parsed()["Subject"]), (test["from"], "Test message from Baton"), "the message")
    page.click("dialog a", "Follow its delivery")
    page.expect(lambda: page.values(".properties").get("To"), test["to"], "the message's page")
    equal(page.api("audit?by=olga")["entries"][0]["action"], "mail test", "the audit log")


@declare("all")
@browser_test
def drained_node(page):
    """a drained node passes a test message to another node"""
    page.run("drain", "a")
    try:
        response = page.call("mail/test", {"from": "app@example.com", "to": "drained@example.net"})
        equal(response.status, 200, response.body)
        message = json.loads(response.body)["id"]
        until(lambda: page.api(f"trace/{message}")["delivered"], "the message is delivered")
        equal(len(page.api(f"audit?text={message}")["entries"]), 1, "audit entries")
    finally:
        page.run("resume", "a")
        page.node.await_ready()


@declare("all")
@browser_test
def canaries(page):
    """the router shows each upstream's latest canary"""
    page.node.configuration["canary"] = {"from": "canary@example.com", "seeds": ["seed@yahoo.com"]}
    try:
        reload(page.node)
        page.open("router")
        page.expect(lambda: [page.column("canaries", title) for title in ("Upstream", "Result")],
                    [["up1", "up2"], ["accepted", "accepted"]], "the canaries")
        page.inspect("router-canaries")
    finally:
        del page.node.configuration["canary"]
        reload(page.node)


@declare("all")
@browser_test
def alerts_and_unsubscribes(page):
    """alert channels and unsubscribes can be added and removed"""
    page.open("alerts", "admin")
    page.click(".action", "Add URL")
    page.click("dialog [name=allowPrivate]")
    page.confirm(name="pager", url=Endpoint(page.stage).url)
    shown_secret(page, "Verification key")
    page.act("Test pager")
    page.expect_text("#notice.good", "pager accepted a test")
    page.inspect_layouts("alert-channel")
    page.act("Remove pager")
    page.expect_text("#channels", "There are no alert channels.")
    page.open("suppressions", "admin")
    page.click(".tabs a", "Unsubscribes")
    page.act("Add an unsubscribe", address=ANN, user="shop", list=MARKUP)
    page.expect(lambda: page.column("unsubscribes", "List"), [MARKUP], "the unsubscribes")
    page.inspect_layouts("unsubscribes")
    page.act("Remove")
    page.expect_text("#unsubscribes", "None.")


@declare("all", needs="assertions")
@browser_test
def quarantined_message(page):
    """the problem of a quarantined message leads to the button that cancels it"""
    shared_url, listen = page.url, f"127.0.0.1:{free_port()}"
    with Stage() as stage, mock.patch.dict(os.environ, BATON_INJECT_TRAPS="1"):
        node = stage.node([Upstream(stage).port], admin=page.node.configuration["admin"] | {"listen": listen}).start()
        crashing_mail.smtp(node, "trap-at-delivery@example.net")
        until(lambda: node.process.poll() is not None, "the node crashes")
        node.start()
        try:
            page.url, page.user = f"http://{listen}/", None
            page.open("overview")
            page.click(".problem a", "Quarantine")
            page.expect(lambda: page.column("quarantine", "Kind"), ["message"], "the quarantine")
            page.inspect_layouts("quarantine")
            page.act("Cancel")
            page.expect_text("#notice.good", "will not be delivered")
        finally:
            page.url, page.user = shared_url, None
            page.open("overview")


@functools.cache
def fill_every_page(page):
    """Gives each page rows, long words and untrusted text."""
    block_second_upstream(page)
    schedule_broadcast(page)
    page.run("user", "add", "billing", "--sender", "invoices.accounting.example.com")
    page.run("key", "add", "shop", "--sender", "example.com", "--ses")
    page.run("domain", "add", "news.example.com")
    page.run("domain", "add", "mail.example.com")
    page.run("domain", "activate", "mail.example.com")
    url = f"{Endpoint(page.stage).url}/hooks/{'0123456789' * 9}"
    page.run("webhook", "add", "shop", "--url", url, "--allow-private")
    page.run("suppressions", "add", f"{'a' * 64}@example.net", "--reason", MARKUP)
    page.run("suppressions", "add", "wide@example.net", "--reason", f"the widest ID is 01{'W' * 24}")


@browser_test
def roles(page):
    """each role sees every page, and only the actions that it may take"""
    operate = {"Retry", "Hold", "Release", "Redirect", "Cancel", "Restore", "Bounce", "Disable", "Reset", "Drain",
               "Add", "Remove", "Test", "Replay", "Pause", "Mark as fixed and use up2 again", "New broadcast",
               "Send a test message"}
    administer = {"Add key", "New password", "Add domain", "Sign now", "Rotate", "Add webhook", "Add URL",
                  "Add mail"}
    fill_every_page(page)
    page.open(f"message/{page.ids[BUSY]}", "rita")
    equal((page.values(".properties")["To"], page.texts(".action")), (BUSY, []), "a reader's view of a message")
    for user, expected, removable in (
        ("rita", set(), []),
        ("olga", operate, ["suppressions"]),
        ("admin", operate | administer, ["suppressions", "users", "domains", "webhooks"]),
    ):
        offered = {}
        for fragment in PAGES:
            page.open(fragment, user)
            offered[fragment] = set(page.texts(".action"))
            equal(page.texts(".banner.bad"), [], f"errors on {fragment} for {user}")
        equal(set().union(*offered.values()), expected, f"the actions of {user}")
        equal([name for name in PAGES if "Remove" in offered[name]], removable, f"where {user} can remove")


@browser_test
def layout(page):
    """no page overflows or breaks a word, on a desktop, a tablet or a phone"""
    variants = [("light", 1280, "light"), ("tablet", 800, "light"), ("phone", 360, "light")]
    if "BATON_SCREENSHOTS" in os.environ:
        variants.append(("dark", 1280, "dark"))
    fill_every_page(page)
    try:
        details = f"message/{page.ids[BUSY]}", f"broadcast/{schedule_broadcast(page)}", "list?name=news&key=letters"
        for fragment in [*PAGES, *details, "sender?name=letters"]:
            page.open(fragment, "admin")
            for name, width, scheme in variants:
                page.emulate(width, scheme)
                page.inspect(f"{name}-{fragment.split('/')[0]}")
        page.emulate(360)
        equal(page.texts("#pages"), [], "the closed menu")
        page.click("#menu-button")
        page.inspect("phone-menu")
        page.click("#pages a", "Webhooks")
        page.click(".action", "Add webhook")
        page.expect_text("#dialog-title", "Add a webhook")
        page.inspect("phone-dialog")
    finally:
        page.emulate()


@browser_test
def outage(page):
    """every page reports a dead peer; when the dashboard's own node hangs or dies, data is marked stale"""
    page.open("users")
    page.expect_text("#health", "healthy")
    page.cluster.nodes[2].kill()
    page.expect_text("#health.bad", "degraded")
    for fragment in PAGES:
        page.open(fragment)
        check(page.texts("#health.bad") and page.title.startswith("!"), f"{fragment} hides the dead peer")
    page.open("cluster")
    page.expect(lambda: page.column("nodes", "State")[2].split()[0], "down", "node c")
    page.click(".action", "Drain b")
    page.expect(lambda: page.texts("#confirm"), ["Drain anyway"], "draining one of the last two nodes")
    page.click("#dismiss")
    page.inspect("dead-peer")

    def expect_stale():
        page.expect_text("#health.bad", "unknown: node a is not responding")
        page.expect_text(".stale .banner", "Stale data from")
        equal(page.texts(".region:not(.stale)"), [], "data that is not marked")

    def expect_recovery():
        page.expect(lambda: page.texts(".stale") + [page.text("#health").startswith("unknown")], [False], "recovery")

    # The results of a search do not refresh themselves.
    page.open(f"mail?to={ANN}")
    page.node.pause()
    expect_stale()
    equal(page.column("results", "To"), [ANN], "the stale results")
    page.node.resume()
    expect_recovery()

    page.open("overview")
    page.node.kill()
    expect_stale()
    page.inspect("dead-node", ["net::ERR_"])
    page.open("queue")
    equal(page.texts("table") + sorted(set(page.texts(".banner.bad"))), ["The node is not responding."], "another page")
    page.node.start()
    page.expect(lambda: BUSY in page.column("messages", "To") and not page.texts(".banner.bad"), True, "the queue")
    expect_recovery()


if __name__ == "__main__":
    isolate()
    with Stage() as shared_stage:
        main(sign_in, overview, time_zones, reports, search, message_actions, bulk_actions, router, cluster,
             suppressions, users, sender, domains, webhooks, alerts_and_unsubscribes, broadcasts, template_preview,
             template_data, connect, content, awkward_content, export_audit, nested_content, large_content,
             suppressed_message, drained_node,
             roles, layout, canaries, held_sender, incidents, silent_upstream, reported_delay, quarantined_message,
             outage)
