#!/usr/bin/python3
"""The dashboard in headless Chromium, against a real node.

The tests share one node and one browser, because starting them takes most of the time. If BATON_SCREENSHOTS names a
directory, a screenshot of each view is saved there.
"""

import functools
import json
import os
import pwd
import shutil
import subprocess
import sys
import tempfile
from urllib.parse import urlencode

from selenium import webdriver
from selenium.common.exceptions import StaleElementReferenceException, WebDriverException
from selenium.webdriver.common.by import By
from stage import Failed, can_connect
from support import Skipped, Stage, Upstream, check, command, equal, free_port, main, submit, until, write_file

MARKUP = "<img src=x onerror=alert(1)>"
ANN, GONE, BUSY, QUOTED = "ann@example.net", "gone@example.net", "busy@example.org", f'"{MARKUP}"@example.net'
REPLIES = {GONE: f"550 5.1.1 no such user {MARKUP}", BUSY: f"450 4.2.1 mailbox busy {MARKUP}"}
TOKENS = {"olga": "the-token-of-an-operator-0123456789", "rita": "the-token-of-a-reader-0123456789abc"}


def start_browser(stage):
    if not shutil.which("chromedriver"):
        raise Skipped("Debian's chromium-driver is not installed")
    # Chromium's sandbox does not work for root. That user cannot enter the stage's directory.
    user = pwd.getpwnam("nobody") if os.geteuid() == 0 else pwd.getpwuid(os.geteuid())
    home, port = tempfile.mkdtemp(prefix="baton-browser-"), free_port()
    stage.cleanups.append(lambda: shutil.rmtree(home, ignore_errors=True))
    os.chown(home, user.pw_uid, user.pw_gid)
    setpriv = ["setpriv", f"--reuid={user.pw_uid}", f"--regid={user.pw_gid}", "--clear-groups"]
    stage.spawn(
        [*(setpriv if os.geteuid() == 0 else []), "env", "-i", "PATH=/usr/bin:/bin", f"HOME={home}", f"TMPDIR={home}",
         "chromedriver", f"--port={port}"], f"{stage.directory}/chromedriver.log")
    until(lambda: can_connect(port), "chromedriver listens")
    options = webdriver.ChromeOptions()
    for argument in (
        "--headless", "--window-size=1280,1400", "--disable-gpu", "--disable-dev-shm-usage", "--no-proxy-server",
        "--disable-background-networking", "--disable-component-update", "--disable-extensions", "--disable-sync",
        "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ):
        options.add_argument(argument)
    options.ignore_local_proxy_environment_variables()
    options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
    return webdriver.Remote(f"http://127.0.0.1:{port}", options=options)


class Dashboard:
    """A node with delivered, bounced and deferred mail, and a browser on its dashboard."""

    def __init__(self, stage):
        self.browser, port = start_browser(stage), free_port()
        upstream = Upstream(stage, lambda _, step, to: REPLIES.get(to) if step == "RCPT" else None)
        users = [{"name": name, "role": role, "tokenFile": write_file(stage, name, TOKENS[name])}
                 for name, role in (("olga", "operate"), ("rita", "read"))]
        self.url = f"http://127.0.0.1:{port}/"
        self.node = stage.node(
            [upstream.port], admin={"listen": f"127.0.0.1:{port}", "users": users}, history={"subjects": True}).start()
        for subject, sender, recipient in (
            ("Invoice", "app@example.com", ANN), ("Welcome", "", GONE), ("Reminder", "app@example.com", BUSY),
            (MARKUP, "app@example.com", QUOTED),
        ):
            submit(self.node, f"From: app@example.com\r\nSubject: {subject}\r\n\r\nx\r\n".encode(), sender, [recipient])
        states = ["delivered", "deferred", "bounced", "delivered"]
        until(lambda: [row["state"] for row in self.get("mail")["mail"]] == states, "the history is complete")
        self.ids = {row["recipient"]: row["id"] for row in self.get("mail")["mail"]}

    def get(self, path):
        return json.loads(self.node.get(f"/api/v1/{path}")[1])

    def texts(self, selector):
        """The texts of the visible elements, read in one step because the overview keeps replacing them."""
        return self.browser.execute_script(
            "return [...document.querySelectorAll(arguments[0])].filter(e => e.checkVisibility())"
            ".map(e => e.textContent)", selector)

    def column(self, table, title):
        return self.texts(f'#{table} td[data-label="{title}"]')

    def figures(self):
        return dict(zip(self.texts(".figures dt"), self.texts(".figures dd"), strict=True))

    def expect(self, read, expected, what):
        try:
            until(lambda: read() == expected, what, 15)
        except Failed:
            equal(read(), expected, what)

    def click(self, selector, text=None):
        def clicked():
            try:
                for element in self.browser.find_elements(By.CSS_SELECTOR, selector):
                    if text in (None, element.text):
                        element.click()
                        return True
            except StaleElementReferenceException:
                pass  # The overview was refreshed.
            return False

        until(clicked, f"{selector} {text or ''} can be clicked", 15)

    def type(self, selector, text):
        field = until(lambda: self.browser.find_elements(By.CSS_SELECTOR, selector), f"{selector} appears", 15)[0]
        field.clear()
        field.send_keys(text)

    def open(self, fragment, user="olga"):
        """Loads the page as a user who has logged in before."""
        self.browser.get(f"{self.url}healthz")
        self.browser.execute_script("sessionStorage.setItem('token', arguments[0])", TOKENS.get(user, ""))
        self.browser.get_log("browser")
        self.browser.get(f"{self.url}#{fragment}")
        until(lambda: self.texts("main section"), f"{fragment} is shown", 15)

    def confirm(self, reason=""):
        self.type("#reason", reason)
        self.click("#confirm")

    def inspect(self, name, failed_requests=()):
        """Checks for injected elements and console errors, other than requests with these expected statuses."""
        if directory := os.environ.get("BATON_SCREENSHOTS"):
            self.browser.save_screenshot(f"{directory}/{name}.png")
        equal(self.browser.find_elements(By.TAG_NAME, "img"), [], f"{name}: elements made from untrusted text")
        for word in "undefined", "NaN", "[object":
            check(word not in self.texts("body")[0], f"{name} shows {word}")
        errors = [entry["message"] for entry in self.browser.get_log("browser") if entry["level"] == "SEVERE"]
        equal([error for error in errors if not any(f"status of {status}" in error for status in failed_requests)], [],
              f"{name}: console errors")


shared = functools.cache(lambda: Dashboard(shared_stage))


def browser_test(test):
    @functools.wraps(test)
    def run():
        try:
            test(shared())
        except WebDriverException as error:
            raise Failed(f"{type(error).__name__}: {error.msg}") from None

    return run


@browser_test
def login(page):
    """only a valid token shows data, and the login survives a reload"""
    page.open("queue", user=None)
    equal((page.texts("#views"), page.texts("#notice")), ([], [""]), "navigation and notice before the login")
    for wrong in "a-wrong-token", "not-latin-1-€":
        page.type("#login input", wrong + "\n")
        until(lambda: page.texts("#notice.bad:not(:empty)") and page.texts("#login"), f"{wrong} is rejected", 15)
        equal(page.texts("#views, table"), [], "data shown for a wrong token")
    page.inspect("login", [401])
    page.type("#login input", TOKENS["olga"] + "\n")
    page.expect(lambda: page.column("messages", "To"), [BUSY], "the requested view after the login")
    page.browser.refresh()
    page.expect(lambda: page.column("messages", "To"), [BUSY], "the view after a reload")
    page.inspect("logged-in")


@browser_test
def views(page):
    """the overview, the queue and the report show the node's data"""
    page.open("overview")
    figures = page.figures()
    equal([figures[name] for name in ("messages", "accepted", "delivered", "bounced")], ["1", "4", "2", "1"], "figures")
    equal(page.column("nodes", "Name") + page.column("nodes", "State"), ["a", "serving"], "nodes")
    equal(page.column("upstreams", "Name") + page.column("upstreams", "State"), ["up1", "up"], "upstreams")
    equal(page.column("journals", "Owner"), ["a"] * len(page.node.status()["journals"]), "journals")
    equal(page.texts("#health"), [page.node.status()["summary"]], "the summary")
    page.inspect("overview")

    page.click("#views a[href='#queue']")
    page.expect(lambda: page.column("groups", "Messages"), ["1"], "the queue by destination")
    equal(page.column("messages", "Message"), [page.ids[BUSY]], "queued messages")
    equal(page.column("messages", "Last reply"), [REPLIES[BUSY]], "the last reply")
    page.inspect("queue")
    page.click("main nav a", "from")
    page.expect(lambda: page.column("groups", "from"), ["example.com"], "the queue by sender")
    page.browser.execute_script("document.getElementById('skip').click()")
    equal(page.browser.current_url, f"{page.url}#queue?by=from", "the URL after the skip link")

    page.click("#views a[href='#report']")
    page.click("main nav a", "node")
    page.expect(lambda: page.column("totals", "node"), ["a"], "the report by node")
    totals = [page.column("totals", title) for title in ("Accepted", "Delivered", "Deferred", "Bounced", "Waiting")]
    equal(totals, [["4"], ["2"], ["1"], ["1"], ["1"]], "totals")
    equal([MARKUP in reply for reply in page.column("causes", "Last reply")], [True, True], "causes")
    check(page.texts("svg rect"), "the chart has no bars")
    page.inspect("report")


@browser_test
def search(page):
    """a search leads to a message's history and SMTP transcript, with markup shown as text"""
    page.open("mail")
    page.click("form[role=search] button")
    page.expect(lambda: page.column("results", "To"), [QUOTED, BUSY, GONE, ANN], "all mail")
    equal(page.column("results", "Subject"), [MARKUP, "Reminder", "Welcome", "Invoice"], "subjects")
    page.inspect("mail")
    page.type("[name=since]", "whenever\n")
    until(lambda: page.texts("#notice.bad:not(:empty)") and not page.texts("#results"), "the query is rejected", 15)
    page.inspect("mail-rejected", [400])
    page.type("[name=since]", "1h")
    page.click("[name=state] option", "bounced")
    page.type("[name=to]", "@example.net\n")
    page.expect(lambda: page.column("results", "To"), [GONE], "bounced mail to one domain")

    page.click("#results a")
    events = [event["text"] for event in page.get(f"trace/{page.ids[GONE]}")["events"]]
    check(any(MARKUP in event for event in events), f"the history lacks the reply: {events}")
    page.expect(lambda: page.texts(".history p"), events, "the history")
    equal(page.texts(".action"), [], "actions for a finished message")
    page.click("#show-transcript")
    page.expect(lambda: f"< {REPLIES[GONE]}" in "".join(page.texts("#transcript pre")), True, "the transcript")
    page.inspect("message")

    page.open("mail?" + urlencode({"subject": MARKUP}))
    equal(page.browser.find_element(By.NAME, "subject").get_property("value"), MARKUP, "the search field")
    page.click("#results a")
    page.expect(lambda: QUOTED in "".join(page.texts("h1")), True, "the recipient in the heading")
    page.inspect("quoted-address")
    page.browser.get(f"{page.url}#message/{'0' * 26}")
    until(lambda: page.texts("#notice.bad:not(:empty)") and not page.texts("h1"), "an unknown ID is reported", 15)
    page.inspect("unknown-message", [404])


@browser_test
def actions(page):
    """an action needs confirmation, takes effect, and appears in the audit log with its reason"""
    page.open(f"message/{page.ids[BUSY]}")
    page.click(".action", "Cancel")
    page.inspect("confirmation")
    page.click("#dismiss")
    page.click(".action", "Hold")
    page.confirm(MARKUP)
    page.expect(lambda: page.texts(".action"), ["Release", "Cancel", "Bounce"], "actions for a held message")
    equal((page.figures()["state"], page.get("queue")["messages"][0]["state"]), ("held", "held"), "the state")
    check(page.texts("#notice.good:not(:empty)"), "success is not reported")
    page.inspect("held")
    # Escape must not repeat the previous confirmation.
    page.click(".action", "Bounce")
    page.type("#reason", webdriver.Keys.ESCAPE)
    page.click("#views a[href='#changes']")
    page.expect(lambda: page.column("entries", "Action"), ["queue hold"], "the audit log")
    equal(page.column("entries", "User") + page.column("entries", "Reason"), ["olga", MARKUP], "user and reason")
    page.inspect("audit")


@browser_test
def problems(page):
    """the overview refreshes itself; an operator can fix a problem there, and a read-only user has no buttons"""
    page.open("overview", user="rita")
    command(page.node, "upstreams", "disable", "up1", "--reason", MARKUP).check_returncode()
    until(lambda: "upstream-off" in "".join(page.texts(".problem b")), "the problem appears", 15)
    equal(page.texts(".action"), [], "a reader's actions on problems")
    page.open(f"message/{page.ids[BUSY]}", user="rita")
    equal((page.figures()["delivered"], page.texts(".action")), ("0 of 1", []), "a reader's view of a message")
    page.inspect("reader")

    page.open("overview")
    page.inspect("problem")
    page.click(".problem .action")
    page.confirm()
    page.expect(lambda: page.column("upstreams", "State"), ["up"], "the upstream after the action")
    equal(page.node.status()["disabledUpstreams"], [], "disabled upstreams")
    page.inspect("problem-fixed")


@browser_test
def outage(page):
    """the page fits wide and narrow windows, and reports a node that stops responding"""
    for width, view in (1280, "mail?since=1h"), (500, "mail?since=1h"), (500, "overview"):
        page.browser.set_window_size(width, 1400)
        page.open(view)
        overflow = "return [...document.querySelectorAll('html, section')].some(e => e.scrollWidth > e.clientWidth)"
        equal(page.browser.execute_script(overflow), False, f"{view} overflows {width} px")
        page.inspect(f"{view.split('?')[0]}-{width}")
    page.node.kill()
    until(lambda: page.texts("#health.bad"), "the outage is reported", 15)


def isolate():
    """Restarts the suite in a network namespace that has only loopback, where that is permitted.

    Whatever its options, Chromium looks up the route to a public address to find out whether IPv6 works.
    """
    if "BATON_ISOLATED" in os.environ or subprocess.run(["unshare", "--net", "true"], capture_output=True).returncode:
        return
    os.environ["BATON_ISOLATED"] = "1"
    os.execvp("unshare", ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh", *sys.argv])


if __name__ == "__main__":
    isolate()
    with Stage() as shared_stage:
        main(login, views, search, actions, problems, outage)
