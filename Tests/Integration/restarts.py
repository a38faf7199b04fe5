#!/usr/bin/env python3
"""Planned restarts: real clients behind the example HAProxy configuration, and each step of a drain."""

import http.client
import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from stage import BATON, can_connect
from support import ROOT, Stage, Upstream, certificate, check, command, connect, equal, free_port, main, succeed, until
from tiers import declare

HAPROXY = shutil.which("haproxy", path="/usr/sbin:/usr/local/sbin:/usr/bin")
MESSAGE = "From: shop@example.com\r\nSubject: Notice\r\n\r\nHello\r\n"

# Each client sends to NAME-NUMBER@example.net every PAUSE seconds until the file STOP exists. It prints a line for each
# message, and never retries one.
PYTHON = """
import itertools, os, time
NAME, STOP, PAUSE, numbers = os.environ["NAME"], os.environ["STOP"], float(os.environ["PAUSE"]), itertools.count()
def attempt(send):
    to = f"{NAME}-{next(numbers)}@example.net"
    try:
        send(to)
        print("sent", to, flush=True)
    except Exception as error:
        print("failed", to, repr(error), flush=True)
    time.sleep(PAUSE)
"""
DJANGO = PYTHON + """
from django.conf import settings
from django.core import mail
settings.configure(EMAIL_HOST="127.0.0.1", EMAIL_PORT=int(os.environ["SMTP"]))
mail.DNS_NAME._fqdn = "app.example.com"
while not os.path.exists(STOP):
    with mail.get_connection() as connection:
        end = time.monotonic() + 10
        while time.monotonic() < end and not os.path.exists(STOP):
            attempt(lambda to: mail.send_mail("Notice", "Hello", "shop@example.com", [to], connection=connection))
"""
KEEP_ALIVE = PYTHON + """
import http.client, json
connection = http.client.HTTPConnection("127.0.0.1", int(os.environ["API"]))
def send(to):
    body = json.dumps({"from": "shop@example.com", "to": to, "subject": "Notice", "text": "Hello"})
    try:
        connection.request("POST", "/api/v1/messages", body, {"Authorization": "Bearer " + os.environ["KEY"]})
        response = connection.getresponse()
    except OSError:
        connection.close()
        raise
    text = response.read()
    assert response.status < 300, text
while not os.path.exists(STOP):
    attempt(send)
"""
PHP = r"""
for ($number = 0; !file_exists(getenv('STOP')); $number++) {
    $to = getenv('NAME') . "-$number@example.net";
    try { $send($to); echo "sent $to\n"; } catch (Exception $error) { echo "failed $to {$error->getMessage()}\n"; }
    usleep((int) (getenv('PAUSE') * 1e6));
}"""
SYMFONY = r"""
require '/usr/share/php/Symfony/Component/Mailer/autoload.php';
$transport = Symfony\Component\Mailer\Transport::fromDsn(
    'smtp://127.0.0.1:' . getenv('SMTP') . '?verify_peer=0OPTIONS');
$send = fn ($to) => $transport->send(
    (new Symfony\Component\Mime\Email())->from('shop@example.com')->to($to)->subject('Notice')->text('Hello'));
""" + PHP
PHPMAILER = r"""
require '/usr/share/php/libphp-phpmailer/autoload.php';
$mail = new PHPMailer\PHPMailer\PHPMailer(true);
$mail->isSMTP();
[$mail->Host, $mail->Port] = ['127.0.0.1', (int) getenv('SMTP')];
[$mail->SMTPKeepAlive, $mail->SMTPAutoTLS] = [true, USES_TLS];
$mail->SMTPOptions = ['ssl' => ['verify_peer' => false, 'verify_peer_name' => false]];
[$mail->From, $mail->Subject, $mail->Body] = ['shop@example.com', 'Notice', 'Hello'];
$send = function ($to) use ($mail) { $mail->clearAddresses(); $mail->addAddress($to); $mail->send(); };
""" + PHP
NODEMAILER = """
const {NAME, STOP, PAUSE, SMTP} = process.env;
const pool = require("nodemailer").createTransport(
  {pool: true, host: "127.0.0.1", port: SMTP, name: "app.example.com", tls: {rejectUnauthorized: false}});
(async () => {
  for (let number = 0; !require("fs").existsSync(STOP); number++) {
    const to = `${NAME}-${number}@example.net`;
    await pool.sendMail({from: "shop@example.com", to, subject: "Notice", text: "Hello"}).then(
      () => console.log("sent", to), error => console.log("failed", to, error.message));
    if (PAUSE > 0) await new Promise(resolve => setTimeout(resolve, PAUSE * 1000));
  }
  pool.close();
})();
"""
CLIENTS = {
    "django": (0.2, "/usr/bin/python3", "-c", DJANGO),
    "django-slow": (1.5, "/usr/bin/python3", "-c", DJANGO),
    # With its defaults, Symfony reconnects only after 100 messages.
    "symfony": (0.02, "php", "-r", SYMFONY.replace("OPTIONS", "")),
    "symfony-slow": (1, "php", "-r", SYMFONY.replace("OPTIONS", "&ping_threshold=0")),
    "phpmailer": (0.1, "php", "-r", PHPMAILER.replace("USES_TLS", "false")),
    "phpmailer-tls": (1, "php", "-r", PHPMAILER.replace("USES_TLS", "true")),
    "nodemailer": (0, "node", "-e", NODEMAILER),
    "nodemailer-slow": (0.5, "node", "-e", NODEMAILER),
    "http": (0.1, "/usr/bin/python3", "-c", KEEP_ALIVE),
    "http-slow": (2, "/usr/bin/python3", "-c", KEEP_ALIVE),
}


def listen(node, *sections):
    """Gives the node these HTTP listeners, and returns their ports."""
    ports = {section: free_port() for section in sections}
    for section, port in ports.items():
        node.configuration.setdefault(section, {})["listen"] = f"127.0.0.1:{port}"
    node.write()
    return ports


def get(connection, path, **headers):
    connection.request("GET", path, headers=headers)
    response = connection.getresponse()
    response.read()
    return response


def status(port, path, **headers):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
    try:
        return get(connection, path, **headers).status
    finally:
        connection.close()


def add_key(nodes, ports):
    key = json.loads(succeed(nodes[0], "key", "add", "shop", "--sender", "example.com", "--json"))["key"]
    for port in ports:
        until(lambda port=port: status(port, "/api/v1/messages/none", Authorization=f"Bearer {key}") != 401,
              "the key works")
    return key


def start_balancer(stage, nodes, ports):
    """Runs cluster/examples/haproxy.cfg with loopback addresses. Returns its ports for SMTP and for the sending API."""
    text = Path(ROOT, "cluster/examples/haproxy.cfg").read_text().replace("maxconn 20000", "maxconn 200")
    smtp, api = free_port(), free_port()
    text = text.replace("bind :2525", f"bind 127.0.0.1:{smtp}").replace("bind :8025", f"bind 127.0.0.1:{api}")
    text = text.replace("127.0.0.1:7499", f"127.0.0.1:{free_port()}")
    text = text.replace("shutdown-sessions send-proxy-v2", "shutdown-sessions send-proxy-v2 source 127.0.0.9")
    for number, (node, own) in enumerate(zip(nodes, ports, strict=True), 1):
        text = text.replace(f"10.0.0.{number}:7481", f"127.0.0.1:{own['health']}")
        text = text.replace(f"10.0.0.{number}:2525", f"127.0.0.1:{node.port}")
        text = text.replace(f"10.0.0.{number}:8025", f"127.0.0.1:{own['api']}")
    equal(re.findall(r"^ +(?:server \S+|bind) (?!127\.0\.0\.1:).*", text, re.M), [], "addresses outside loopback")
    Path(stage.directory, "haproxy.cfg").write_text(text)
    stage.spawn([HAPROXY, "-db", "-f", f"{stage.directory}/haproxy.cfg"], f"{stage.directory}/haproxy.log")
    until(lambda: can_connect(api), "HAProxy listens")
    return smtp, api


class Applications:
    def __init__(self, stage, smtp, api, key):
        self.directory = Path(stage.directory)
        shared = [f"SMTP={smtp}", f"API={api}", f"KEY={key}", f"STOP={self.directory}/stop"]
        self.processes = [
            stage.spawn(["env", "NODE_PATH=/usr/share/nodejs", *shared, f"NAME={name}", f"PAUSE={pause}", *words],
                        self.directory / f"{name}.out")
            for name, (pause, *words) in CLIENTS.items()]

    def lines(self, name):
        return (self.directory / f"{name}.out").read_text().splitlines()

    def await_progress(self):
        before = {name: len(self.lines(name)) for name in CLIENTS}
        for name, count in before.items():
            until(lambda name=name, count=count: len(self.lines(name)) > count, f"{name} sends", 60)

    def balancer_verdicts(self):
        log = (self.directory / "haproxy.log").read_text()
        verdicts = re.findall(r"^Server ready/. is .*", log, re.M)
        return "".join(f"\n      {line}" for line in verdicts)

    def finish(self):
        """Returns the recipients of all messages; fails unless every one was sent."""
        (self.directory / "stop").touch()
        for process in self.processes:
            process.wait(60)
        failures = {name: [line for line in self.lines(name) if not line.startswith("sent ")] for name in CLIENTS}
        check(not any(failures.values()), "".join(
            f"\n      {name}: {len(lines)} of {len(self.lines(name))}, first: {lines[0][:200]}"
            for name, lines in failures.items() if lines) + self.balancer_verdicts())
        equal([process.returncode for process in self.processes], [0] * len(CLIENTS), "the clients' exit statuses")
        return [line.split()[1] for name in CLIENTS for line in self.lines(name)]


def roll(is_drained):
    with Stage() as stage:
        upstream, (pem, private) = Upstream(stage), certificate(stage)
        cluster = stage.cluster([upstream.port], smtp={"certificateFile": pem, "privateKeyFile": private})
        for node in cluster.nodes:
            node.configuration["smtp"]["listeners"][0] |= {"tls": "optional", "proxyProtocol": ["127.0.0.9/32"]}
            node.configuration["smtp"]["relayFrom"] = ["127.0.0.1"]
        ports = [listen(node, "health", "api") for node in cluster.nodes]
        key = add_key(cluster.start().nodes, [own["api"] for own in ports])
        applications = Applications(stage, *start_balancer(stage, cluster.nodes, ports), key)
        for node in cluster.nodes:
            applications.await_progress()
            succeed(node, "wait", "--for", "can-lose-one", "--timeout", "50s")
            if is_drained:
                succeed(node, "drain", "--yes")
            node.stop()
            node.launch()
            if is_drained:
                until(lambda node=node: command(node, "resume").returncode == 0, f"{node.name} is resumed")
            node.await_ready()
        applications.await_progress()
        sent = applications.finish()
        cluster.await_empty()
        arrived = Counter(recipient for mail in upstream.mail for recipient in mail.recipients)
        equal((Counter(sent) - arrived, arrived - Counter(sent)), ({}, {}), "lost and repeated messages")
        return len(sent)


@declare("all", needs="django php nodemailer")
def rolling_restart():
    """Django, Symfony, PHPMailer, nodemailer and a keep-alive HTTP client lose no send in a rolling restart"""
    # Both clusters spend most of the time waiting for their clients.
    with ThreadPoolExecutor() as pool:
        by_signal, by_drain = pool.map(roll, (False, True))
    return f"{by_signal:,} messages with SIGTERM, {by_drain:,} with drain"


def begin_message(node, tls=False):
    """Returns a session that has sent half of a message."""
    client = connect(node)
    if tls:
        client.starttls(context=ssl._create_unverified_context())
    client.ehlo()
    equal([client.mail("shop@example.com")[0], client.rcpt("ann@example.net")[0], client.docmd("DATA")[0]],
          [250, 250, 354], "replies")
    client.send(MESSAGE)
    return client


def drain_state(node):
    return json.loads(node.get(f"/api/v1/nodes/{node.name}/drain")[1])


@declare("all")
def balancer_notices():
    """A node that reports not ready accepts new sessions until its balancer has had time to notice"""
    with Stage() as stage:
        cluster = stage.cluster([stage.sink().port], delivery={"drainTimeout": "10m"})
        node = cluster.nodes[0]
        health = listen(node, "health")["health"]
        cluster.start()
        client = begin_message(node)
        for pause in 2, 0:
            equal(status(health, "/readyz"), 200, "readiness")
            time.sleep(pause)  # The balancer's interval.
        node.process.send_signal(signal.SIGTERM)
        until(lambda: node.get("/readyz")[0] == 404, "the node reports that it drains")
        equal(status(health, "/readyz"), 404, "readiness")
        with connect(node) as late:
            late.sendmail("shop@example.com", "ann@example.net", MESSAGE)
        check(drain_state(node)["drain"]["awaitsBalancer"], "the node does not wait for the balancer")
        until(lambda: not can_connect(node.port), "new sessions are refused")
        equal(client.docmd(".")[0], 250, "the reply to the first session")
        client.quit()
        equal(node.process.wait(30), 0, "exit status")


def http_listeners():
    """Every HTTP listener completes a request that is arriving at SIGTERM, and closes its connection"""
    with Stage() as stage:
        token = Path(stage.directory, "token")
        token.touch(0o600)
        token.write_text(os.urandom(16).hex())
        node = stage.node([stage.sink().port], delivery={"drainTimeout": "10m"}, admin={"tokenFile": str(token)},
                          tracking={"url": "https://links.example.com"})
        ports = listen(node, "api", "tracking", "admin", "feedback")
        node.configuration["upstreams"][0]["feedback"] = {"type": "plain", "secretFile": str(token)}
        node.write()
        key = add_key([node.start()], [ports["api"]])
        until(lambda: status(ports["tracking"], "/healthz") == 200, "links work")
        mail = json.dumps({"from": "shop@example.com", "to": "ann@example.net", "subject": "Notice", "text": "Hello"})
        requests = {"api": ("/api/v1/messages", key, mail, 202), "tracking": ("/none", "", "{}", 404),
                    "admin": ("/api/v1/reload", token.read_text(), "{}", 200),
                    "feedback": ("/feedback/up1", token.read_text(), "[]", 200)}
        connections = {name: http.client.HTTPConnection("127.0.0.1", ports[name], timeout=30) for name in requests}
        for name, (path, secret, body, _) in requests.items():
            headers = {"Authorization": f"Bearer {secret}", "Content-Length": len(body)}
            connections[name].request("POST", path, body[:1], headers)
        node.process.send_signal(signal.SIGTERM)
        until(lambda: node.get("/readyz")[0] == 404, "the node reports that it drains")
        equal(status(ports["tracking"], "/healthz"), 404, "the tracking listener's health")
        until(lambda: not drain_state(node)["drain"]["awaitsBalancer"], "only clients are left")
        for name, (_, _, body, expected) in requests.items():
            shown = [client["listener"] for client in drain_state(node)["drain"]["busy"]]
            check(f"{name}.listen" in shown, f"{name} is not among {shown}")
            connections[name].send(body[1:].encode())
            response = connections[name].getresponse()
            equal((response.status, response.getheader("Connection")), (expected, "close"), f"the response of {name}")
        equal(node.process.wait(30), 0, "exit status")


@declare("basic")
def waits_longer():
    """drain shows busy connections, waits longer with --timeout, delivers meanwhile, and can be cancelled"""
    with Stage() as stage:
        upstream = Upstream(stage)
        node = stage.node([upstream.port], delivery={"drainTimeout": "1s"}).start()
        for timeout in "25h", "10ms", "soon":
            error = command(node, "drain", "--yes", "--timeout", timeout).stderr
            check("timeout: expected a duration" in error, f"{timeout} is not rejected: {error}")
        client = begin_message(node)
        succeed(node, "drain", "--yes", "--no-wait", "--timeout", "1m")
        shown = command(node, "drain", "--check").stdout
        check(f"127.0.0.1 on 127.0.0.1:{node.port}, 0 sent" in shown, f"the session is not shown: {shown}")
        succeed(node, "drain", "--no-wait", "--timeout", "1h")
        left = drain_state(node)["drain"]["secondsLeft"]
        check(left > 3000, f"the drain was not extended: {left} s")
        until(lambda: drain_state(node)["drain"]["secondsLeft"] < left - 1, "drainTimeout has passed")
        equal(client.docmd(".")[0], 250, "the reply during the drain")
        client.mail("shop@example.com")
        upstream.find(b"Hello")
        with subprocess.Popen([BATON, "drain", "--config", node.path], stdout=subprocess.PIPE) as waiting:
            until(lambda: b"waiting up to" in waiting.stdout.readline(), "the command follows the drain")
            succeed(node, "resume")
            equal(waiting.wait(30), 1, "the exit status of a drain that is cancelled")
        node.await_ready()
        equal((client.rcpt("bob@example.net")[0], client.data(MESSAGE)[0]), (250, 250), "the replies after resume")
        client.quit()
        check("a is drained" in succeed(node, "drain", "--yes"), "the second drain does not finish")


def stalled_client():
    """A client that is stalled in DATA gets 421 when the drain times out"""
    with Stage() as stage:
        pem, private = certificate(stage)
        node = stage.node([stage.sink().port], delivery={"drainTimeout": "1s"},
                          smtp={"certificateFile": pem, "privateKeyFile": private})
        node.configuration["smtp"]["listeners"][0]["tls"] = "optional"
        node.write()
        node.start()
        for stop in (lambda: succeed(node, "drain", "--yes")), node.stop:
            clients = [begin_message(node, tls) for tls in (False, True, False)]
            # A large message is written to the journal while it arrives.
            clients[2].send(("x" * 998 + "\r\n") * 3000)
            stop()
            equal([client.getreply()[0] for client in clients], [421] * 3, "replies")
            if node.process.poll() is None:
                succeed(node, "resume")
                node.await_ready()


def idle_connections():
    """Idle connections are closed instead of holding up a drain"""
    with Stage() as stage:
        node = stage.node([stage.sink().port], delivery={"drainTimeout": "10m"})
        api = http.client.HTTPConnection("127.0.0.1", listen(node, "api")["api"], timeout=30)
        client = connect(node.start())
        client.sendmail("shop@example.com", "ann@example.net", MESSAGE)
        get(api, "/api/v1/openapi.json")
        succeed(node, "drain", "--yes")
        equal((client.getreply()[0], api.sock.recv(1)), (421, b""), "what the idle clients read")
        node.stop()


if __name__ == "__main__":
    main(balancer_notices, http_listeners, waits_longer, stalled_client, idle_connections, rolling_restart)
