"""Headless Chromium for the tests, and helpers that wait for a page that keeps changing."""

import csv
import io
import os
import pwd
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from selenium import webdriver
from selenium.common.exceptions import ElementClickInterceptedException, StaleElementReferenceException
from selenium.webdriver.chromium.remote_connection import ChromiumRemoteConnection
from selenium.webdriver.common.by import By
from stage import Failed, can_connect
from support import equal, free_port, until


def isolate():
    """Restarts the suite in a network namespace that has only loopback, where that is permitted.

    Whatever its options, Chromium looks up the route to a public address to find out whether IPv6 works.
    """
    if "BATON_ISOLATED" in os.environ or subprocess.run(["unshare", "--net", "true"], capture_output=True).returncode:
        return
    os.environ["BATON_ISOLATED"] = "1"
    again = [sys.executable, *sys.argv]
    os.execvp("unshare", ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh", *again])


class Browser(webdriver.Remote):
    def __init__(self, stage):
        # Chromium's sandbox does not work for root. That user cannot enter the stage's directory.
        user = pwd.getpwnam("nobody") if os.geteuid() == 0 else pwd.getpwuid(os.geteuid())
        self.home, port = Path(tempfile.mkdtemp(prefix="baton-browser-")), free_port()
        stage.cleanups.append(lambda: shutil.rmtree(self.home, ignore_errors=True))
        os.chown(self.home, user.pw_uid, user.pw_gid)
        setpriv = ["setpriv", f"--reuid={user.pw_uid}", f"--regid={user.pw_gid}", "--clear-groups"]
        stage.spawn(
            [*(setpriv if os.geteuid() == 0 else []), "env", "-i", "PATH=/usr/bin:/bin", f"HOME={self.home}",
             f"TMPDIR={self.home}", "chromedriver", f"--port={port}"], f"{stage.directory}/chromedriver.log")
        until(lambda: can_connect(port), "chromedriver listens")
        options = webdriver.ChromeOptions()
        for argument in (
            "--headless", "--hide-scrollbars", "--disable-gpu", "--disable-dev-shm-usage", "--no-proxy-server",
            "--disable-background-networking", "--disable-component-update", "--disable-extensions", "--disable-sync",
            "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
        ):
            options.add_argument(argument)
        options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
        connection = ChromiumRemoteConnection(f"http://127.0.0.1:{port}", "goog", "chrome", ignore_proxy=True)
        super().__init__(connection, options=options)
        self.devtools("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(self.home))
        self.devtools("Emulation.setTimezoneOverride", timezoneId="UTC")
        self.emulate()

    def devtools(self, method, **parameters):
        return self.execute("executeCdpCommand", {"cmd": method, "params": parameters})["value"]

    def emulate(self, width=1280, scheme="light", height=900):
        """A real window cannot be narrower than 500 px."""
        self.devtools(
            "Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])
        # The page has handled the new size once it has drawn a frame.
        self.execute_async_script("requestAnimationFrame(() => setTimeout(arguments[0]))")

    def texts(self, selector):
        """The texts of the visible elements, read in one step."""
        return self.execute_script(
            "return [...document.querySelectorAll(arguments[0])].filter(e => e.checkVisibility())"
            ".map(e => e.innerText.trim())", selector)

    def text(self, selector):
        return "\n".join(self.texts(selector))

    def expect(self, read, expected, what):
        try:
            until(lambda: read() == expected, what)
        except Failed:
            equal(read(), expected, what)

    def expect_text(self, selector, part):
        try:
            until(lambda: part in self.text(selector), selector)
        except Failed:
            raise Failed(f"{selector} lacks {part!r}: {self.text(selector)!r:.600}") from None

    def click(self, selector, name=None):
        """Clicks the first enabled element that has this text or `aria-label`."""
        def clicked():
            element = self.execute_script(
                "const [selector, name] = arguments;"
                "return [...document.querySelectorAll(selector)].find(e => !e.disabled"
                "  && (e.closest('select') ?? e).checkVisibility()"
                "  && [null, e.textContent, e.ariaLabel].includes(name))",
                selector, name)
            try:
                return element and element.click() is None
            except (StaleElementReferenceException, ElementClickInterceptedException):
                return False  # The page changed in the meantime.

        until(clicked, f"{selector} {name or ''} can be clicked")

    def type(self, selector, text):
        field = until(lambda: self.find_elements(By.CSS_SELECTOR, selector), f"{selector} appears")[0]
        field.clear()
        field.send_keys(text)

    def press(self, *keys):
        self.switch_to.active_element.send_keys(*keys)

    def downloaded(self, name):
        path = self.home / name
        # The browser may reserve the name with an empty file, which the download then replaces.
        until(lambda: path.exists() and path.stat().st_size, f"{name} is downloaded")
        content = path.read_bytes()
        path.unlink()
        return content

    def downloaded_csv(self, name):
        return list(csv.DictReader(io.StringIO(self.downloaded(name).decode("utf-8-sig"), newline="")))
