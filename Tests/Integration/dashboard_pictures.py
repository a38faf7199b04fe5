"""Takes the manual's screenshots of the dashboard: /usr/bin/python3 Tests/Integration/dashboard_pictures.py

Three real nodes relay sample mail. Their clocks skip ahead, so that an hour of mail takes a few minutes.
"""

import base64
import math
import random
import struct
import time
from email.message import EmailMessage
from email.policy import SMTP
from pathlib import Path

from helpers.browser import Browser, isolate
from support import ROOT, Stage, Upstream, connect, free_port, local_answer, preloading, submit, until, write_file

TOKEN = "the-token-for-pictures-0123456789abcdefghij"
REPLIES = {"gone": "550 5.1.1 No such user", "full": "452 4.2.2 The mailbox is full"}
# Short enough that no lease expires.
STEP_SECONDS = 15
RECEIPT = """<body style="background: #f3f4f6; margin: 0; padding: 24px">
<div style="max-width: 480px; margin: auto; padding: 8px 28px 28px; background: white; border-radius: 8px">
<h2>Thank you for your order</h2><p>Order 1042 will leave our warehouse tomorrow.</p>
<table width="100%"><tr><td>Running shoes<td align="right">€89.00<tr><td>Shipping<td align="right">€4.90</table>
<p><a href="https://example.com/orders/1042">Track your order</a></div></body>"""


def reply(_, step, to):
    return REPLIES.get(to[:4]) if step == "RCPT" else None


def send_some(node, count, kinds):
    with connect(node) as client:
        for kind in random.choices(list(kinds), kinds.values(), k=count):
            number = random.randrange(10**6)
            to = f"{kind}{number}@{random.choice(['example.net', 'example.org'])}"
            client.sendmail("shop@example.com", [to], f"Subject: Order {number}\r\n\r\n{number}\r\n")


def relay_for_an_hour(nodes, shifts):
    for seconds in range(0, 3600, STEP_SECONDS):
        with shifts.open("r+b") as file:
            file.write(struct.pack("qq", 0, seconds))
        # The nodes need a moment to renew their leases, and then to deliver, before the clock skips again.
        time.sleep(0.3)
        count = round(12 + 5 * math.sin(seconds / 400) + random.uniform(-4, 4))
        send_some(random.choice(nodes), count, {"user": 100, "gone": 1, "full": 3 if seconds > 3300 else 0})
        time.sleep(0.3)


def queue_receipt(node):
    message = EmailMessage(SMTP)
    message["From"], message["To"] = "Shop <shop@example.com>", "full@example.net"
    message["Subject"] = "Your order 1042"
    message.set_content("Thank you for your order.")
    message.add_alternative(RECEIPT, subtype="html")
    submit(node, message.as_bytes(), "shop@example.com", [message["To"]])
    return until(lambda: next((
        one["id"] for one in local_answer(node, "queue")["messages"]
        if one["recipients"][0]["address"] == message["To"] and one["state"] == "retrying"), None), "it is deferred")


def save(browser, name, height):
    browser.emulate(height=height)
    image = browser.devtools("Page.captureScreenshot")["data"]
    Path(ROOT, "ops/docs", name).write_bytes(base64.b64decode(image))


def take_pictures(stage):
    browser, shifts = Browser(stage), Path(stage.directory, "shifts")
    shifts.write_bytes(bytes(16))
    cluster = stage.cluster([Upstream(stage, reply).port for _ in range(2)], lease="60s")
    token = write_file(stage, "token", TOKEN)
    for node in cluster.nodes:
        node.configuration["admin"] = {"listen": f"127.0.0.1:{free_port()}", "tokenFile": token}
        for upstream, name in zip(node.configuration["upstreams"], ("provider-1", "provider-2"), strict=True):
            upstream["name"] = name
        node.write()
    with preloading(stage, "clock", CLOCK_SHIFTS=str(shifts)):
        for node in cluster.nodes:
            node.launch()
    for node in cluster.nodes:
        # With so long a lease, a new cluster starts slowly.
        node.await_ready(300)
    relay_for_an_hour(cluster.nodes, shifts)
    receipt, url = queue_receipt(node), f"http://{node.configuration['admin']['listen']}/"
    browser.get(url)
    browser.type("#login input", TOKEN + "\n")
    browser.expect_text("main", "Where mail waits")
    browser.expect_text("main", "Time to delivery")
    save(browser, "dashboard.png", 808)
    browser.get(f"{url}#message/{receipt}")
    browser.click("button", "Show content")
    until(lambda: browser.execute_script("return frames[0]?.document.querySelector('h2')?.innerText"), "the preview")
    browser.execute_script("scrollTo(0, 0)")
    save(browser, "dashboard-message.png", 870)


if __name__ == "__main__":
    isolate()
    random.seed(1)
    with Stage() as picture_stage:
        take_pictures(picture_stage)
