#!/usr/bin/env python3
"""What status says about mail, and what a node tests by itself: idle upstreams, feedback, domains and the spool."""

import json
import os
import socket
import ssl
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path

from helpers.hosted_provider import SECRET, Provider
from nameserver import NameServer
from stage import free_port
from support import BATON, Stage, Upstream, certificate, check, command, equal, main, submit, until, write_file
from tiers import declare

OFTEN = {"checkInterval": "5s"}
TIERS = [{"upstreams": ["main"], "fallback": ["spare"]}]


def entry(name, port, **more):
    return {"name": name, "address": [f"127.0.0.1:{port}"], "tls": "off", **more}


def mail(node, to="ann@example.net", sender="app@example.com"):
    submit(node, f"From: {sender}\r\nSubject: {time.monotonic()}\r\n\r\nHello\r\n", sender, [to])


def become_usual(node, sender):
    for _ in range(2):
        mail(node, sender=sender)
    node.await_empty()


def doctor(node, name):
    lines = json.loads(command(node, "doctor", "--json").stdout)["lines"]
    return [f"{line['result']} {line['text']}" for line in lines if line["check"] == name]


def await_problem(node, name):
    return until(lambda: node.problems().get(name), f"status shows {name}", 90)


def await_none(node):
    until(lambda: (node.status() or {}).get("problems") == [], "the problems end", 90)


def tls_context(stage):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*certificate(stage))
    return context


@declare("all")
def outage():
    """a provider's outage on three nodes is one problem, and reads as "not delivering" everywhere"""
    with Stage() as stage:
        replies = {".": "451 4.3.0 Temporary service failure"}
        upstream = Upstream(stage, lambda _, step, __: replies.get(step))
        nodes = stage.cluster([upstream.port], routing={"targetDelay": "5s"}).start().nodes
        for number in range(45):
            mail(nodes[number % 3], f"r{number}@{('gmail.com', 'a.example', 'b.example', 'c.example')[number % 4]}")
        for node in nodes:
            until(lambda node=node: b"baton_delivering 0" in node.get("/metrics")[1], "the metrics show the outage", 60)
        a = nodes[0]
        until(lambda: a.status()["flow"]["all"]["waiting"] == 45, "all mail is overdue")
        until(lambda: [problem.get("upstream") for problem in a.status()["problems"]] == ["up1"], "one problem shows")
        check(a.status()["summary"].startswith("degraded: accepting, not delivering"), a.status()["summary"])
        for sample in b"baton_in_time_ratio 0", b"baton_accepted_ratio 1", b'baton_problem{name="delivery-stalled"} 1':
            check(sample + b"\n" in a.get("/metrics")[1], f"no metric {sample}")
        equal([command(a, *words).returncode for words in (["check", "delivery"], ["wait"])], [1, 0], "check and wait")
        equal(a.get("/readyz")[0], 200, "readiness")
        replies.clear()
        command(a, "upstreams", "reset", "up1")
        until(lambda: len(upstream.mail) == 45, "the advice makes the mail leave", 90)
        await_none(a)
        nodes[2].kill()
        await_problem(a, "node-down")
        equal(command(a, "check", "delivery").returncode, 0, "check delivery without a node")


@declare("basic")
def deferred_clients():
    """deferrals of known clients count, and those of strangers do not"""
    with Stage() as stage:
        limits = {"maximumConnections": 2, "maximumConnectionsPerAddress": 2, "relayFrom": ["127.0.0.1/32"]}
        node = stage.node([Upstream(stage).port], smtp=limits).start()
        mail(node)

        def greeting(source):
            client = socket.create_connection(("127.0.0.1", node.port), 30, (source, 0))
            stage.cleanups.append(client.close)
            return client.recv(3)

        until(lambda: node.status()["nodes"][0]["clientConnections"] == 0, "the first client has left")
        equal([greeting("127.0.0.1") for _ in range(2)], [b"220"] * 2, "greetings")
        equal([greeting("127.0.0.9") for _ in range(3)], [b"421"] * 3, "greetings of a stranger")
        equal([greeting("127.0.0.1") for _ in range(3)], [b"421"] * 3, "greetings beyond the limit")
        problem = await_problem(node, "submissions-deferred")
        check(problem["summary"].startswith("3 of 4") and "Too many connections" in problem["says"], problem)


@declare("basic")
def fallback():
    """a fallback's wrong password is tried once, a new one at once, and then its senders, without any mail"""
    with Stage() as stage:
        steps = []

        def script(session, step, line):
            steps.append(step)
            if step == "AUTH" and not session.login.endswith("right"):
                return "535 5.7.8 Authentication failed"
            return "553 5.7.1 Not your address" if step == "MAIL" and "@other." in line else None

        spare = Upstream(stage, script, ["AUTH PLAIN"], tls_context(stage))
        login = {"tls": "required", "user": "me", "passwordFile": write_file(stage, "password", "wrong"),
                 "address": [f"127.0.0.1:{spare.port}", f"localhost:{spare.port}"]}
        upstreams = [entry("main", Upstream(stage).port), entry("spare", spare.port, **login)]
        node = stage.node([], upstreams=upstreams, routes=TIERS, delivery=OFTEN).start()
        equal(await_problem(node, "upstream-login-failed")["says"], "535 5.7.8 Authentication failed", "the reply")
        become_usual(node, "app@example.com")
        become_usual(node, "app@other.example")
        equal(steps.count("AUTH"), 1, "failed logins")
        os.rename(write_file(stage, "new", "right"), login["passwordFile"])
        equal(await_problem(node, "sender-rejected")["summary"],
              "spare rejects the sender app@other.example in a check", "the finding")
        check("upstream-login-failed" not in node.problems(), "the login is still reported")
        check("UNTESTED  spare: delivery" in command(node, "status").stdout, "status hides what is untested")
        check(not {"RCPT", "DATA"} & set(steps), "a check began a message")


@declare("all")
def shared_account():
    """only two nodes of three keep trying a refused login"""
    with Stage() as stage:
        spare = Upstream(stage, lambda _, step, __: step == "AUTH" and "535 5.7.8 No", ["AUTH PLAIN"],
                         tls_context(stage))
        login = {"tls": "required", "user": "me", "passwordFile": write_file(stage, "password", "wrong")}
        nodes = stage.cluster([], upstreams=[entry("spare", spare.port, **login)]).start().nodes
        equal(doctor(nodes[0], "login")[0][:4], "fail", "doctor, which tries on every node")
        until(lambda: await_problem(nodes[2], "upstream-login-failed")["nodes"] == ["a", "b"], "c stops trying")
        check("accepting, not delivering" in nodes[1].status()["summary"], nodes[1].status()["summary"])


@declare("all")
def tls_mistakes():
    """doctor names a wrong TLS mode, and status an idle upstream's expiring certificate"""
    with Stage() as stage:
        context, plain = tls_context(stage), Upstream(stage)
        expired = subprocess.run(["openssl", "x509", "-in", f"{stage.directory}/tls.pem", "-days", "0",
                                  "-signkey", f"{stage.directory}/tls.key"], capture_output=True, text=True, check=True)
        context.load_cert_chain(write_file(stage, "old.pem", expired.stdout), f"{stage.directory}/tls.key")
        # Like a port with implicit TLS, it waits for the client to speak.
        waiting = socket.create_server(("127.0.0.1", free_port()))
        stage.cleanups.append(waiting.close)
        node = stage.node([], upstreams=[
            entry("a", plain.port, tls="required", implicitTls=True), entry("b", waiting.getsockname()[1]),
            entry("c", plain.port, tls="required"), entry("d", Upstream(stage, tls=context).port, tls="required"),
        ]).start()
        equal(await_problem(node, "upstream-certificate")["subject"], "d", "the upstream")
        advice = ["remove implicitTls", "set implicitTls: true", "use a port with STARTTLS", "pass d: connected"]
        for line, words in zip(doctor(node, "session"), advice, strict=True):
            check(words in line, f"{words!r} is not in {line!r}")


def feedback():
    """refused, unmatched and missing events are problems; strangers and a declared provider cause none"""
    with Stage() as stage:
        quiet, full = Provider(stage, "quiet"), Provider(stage, "full")
        quiet.feedback["failuresOnly"] = True
        routes = [{"recipientDomain": [f"{name}.example"], "upstreams": [name]} for name in ("quiet", "full")]
        address = f"127.0.0.1:{free_port()}"
        node = stage.node([], upstreams=[quiet.settings(), full.settings()], routes=routes, delivery=OFTEN,
                          feedback={"listen": address}).start()

        def post(recipient, secret):
            body = json.dumps([{"event": "bounced", "remoteId": "unknown", "recipient": recipient}]).encode()
            request = urllib.request.Request(
                f"http://{address}/feedback/quiet", body, {"Authorization": f"Bearer {secret}"})
            for _ in range(3):
                try:
                    urllib.request.urlopen(request, timeout=30).close()
                except urllib.error.HTTPError as error:
                    equal(error.code, 403, "the response")

        def failing():
            return [one["summary"] for one in node.status()["problems"] if one["name"] == "feedback-failing"]

        for name in "quiet", "full":
            for number in range(3):
                mail(node, f"r{number}@{name}.example")
        equal([text[:23] for text in until(failing, "a problem appears")], ["full has confirmed none"], "the problems")
        full.report(node, "r0@full.example", "delivered")
        post("somebody@quiet.example", "a guess")
        post("somebody@quiet.example", SECRET)
        equal(failing(), [], "the problems after a report, a stranger and another application")
        equal([line[:4] for line in doctor(node, "feedback")], ["warn", "pass"], "doctor")
        post("R1@quiet.example", SECRET)
        check("match no message" in str(failing()), failing())
        post("r1@quiet.example", "an old secret")
        check("are refused" in str(failing()), failing())
        quiet.report(node, "r1@quiet.example", "bounced", "550 5.1.1 No such user")
        equal(failing(), [], "the problems after an event that works")


@declare("all", needs="knot")
def domains():
    """SPF is checked for each upstream on a sender's route, and a DNS failure is a problem only if it lasts"""
    with Stage() as stage:
        records = '@ TXT "v=spf1 ip4:203.0.113.1 {} -all"\n_dmarc TXT "v=DMARC1; p=reject"\n'
        dns = NameServer(stage, dict.fromkeys(["example.com", "example.org"], records.format("")))
        port = Upstream(stage).port
        node = stage.node(
            [], upstreams=[entry("main", port, spf=["ip4:203.0.113.1"]), entry("spare", port, spf=["ip4:203.0.113.2"])],
            routes=[{"senderDomain": ["example.org"], "upstreams": ["main"]}, *TIERS], delivery=OFTEN,
            dns={"servers": [f"127.0.0.1:{dns.port}"]}).start()
        for domain in "example.net", "example.org", "example.com":
            become_usual(node, f"app@{domain}")

        def failed():
            problems = json.loads(command(node, "status", "--json").stdout)["problems"]
            return {problem["subject"]: problem["summary"] for problem in problems if problem["name"] == "check-failed"}

        summary = until(lambda: failed().get("example.com"), "SPF fails")
        check("example.com does not authorize spare" in summary, summary)
        until(lambda: [line[:4] for line in doctor(node, "domain")] == ["fail", "warn", "warn"], "all are checked", 90)
        check("unknown" in doctor(node, "domain")[1], doctor(node, "domain"))
        dns.zone("example.com", records.format("ip4:203.0.113.2"))
        until(lambda: list(failed()) == ["example.net"], "only the domain without an answer is reported", 90)
        check("unknown" in failed()["example.net"], failed())


@declare("all", needs="root")
def spool():
    """a sendmail command that cannot reach the node is a problem, and so is its old mail"""
    with Stage() as stage:
        upstream, directory = Upstream(stage), f"{stage.directory}/spool"
        node = stage.node([upstream.port], delivery=OFTEN)
        for name in "spool", "etc":
            os.mkdir(f"{stage.directory}/{name}")
        settings = write_file(stage, "etc/baton-sendmail.conf", f"spool {directory}\n")
        etc = f"{stage.directory}/etc"
        private_etc = ["unshare", "-m", "sh", "-c", f'cp /etc/ld.so.cache {etc} && mount -B {etc} /etc && exec "$@"']
        node.process = stage.spawn([*private_etc, "-", BATON, "serve", "--config", node.path], node.log_path)
        check("set server in" in await_problem(node, "check-failed")["summary"], node.problems())
        write_file(stage, settings, f"spool {directory}\nserver 127.0.0.1:{free_port()}\n")
        write_file(stage, "etc/aliases", "webmaster: root\nroot: ops@example.com\n")
        original = Path(settings).read_text()
        for key, diverts in ("domain", True), ("origin", False):
            write_file(stage, settings, f"{original}{key} example.com\n")
            equal("webmaster@example.com" in command(node, "doctor").stdout, diverts, f"a warning with {key}")
        sendmail = [BATON, "sendmail", "-C", settings]
        subprocess.run([*sendmail, "ann@example.net"], input=b"Subject: cron\n\n", capture_output=True, check=True)
        await_none(node)
        os.rename(f"{directory}/{os.listdir(directory)[0]}", f"{directory}/{int(time.time() - 200) * 1000}-a")
        check("1 message is stuck" in await_problem(node, "check-failed")["summary"], node.problems())
        write_file(stage, settings, f"spool {directory}\nserver 127.0.0.1:{node.port}\n")
        subprocess.run([*sendmail, "-q"], check=True)
        upstream.find(b"cron")
        await_none(node)


@declare("all", minutes=20)
def trickle():
    """no problem appears on three nodes with a fallback and feedback, at one message a minute"""
    with Stage() as stage:
        provider, spare = Provider(stage, "main"), Upstream(stage, tls=tls_context(stage))
        cluster = stage.cluster(
            [], upstreams=[provider.settings(), entry("spare", spare.port, tls="required")], routes=TIERS)
        for node in cluster.nodes:
            node.configuration["feedback"] = {"listen": f"127.0.0.1:{free_port()}"}
            node.write()
        nodes = cluster.start().nodes
        await_none(nodes[0])
        for minute in range(12):
            mail(nodes[minute % 3], f"r{minute}@example.net")
            provider.report(nodes[0], f"r{minute}@example.net", "delivered")
            for node in nodes * 4:
                time.sleep(5)
                equal(node.status()["problems"], [], f"the problems in minute {minute}")
        equal([upstream["untested"] for upstream in nodes[0].status()["upstreams"]], [[], ["delivery"]], "untested")


def absent_peer():
    """an address in cluster.peers without a node is reported until a reload removes it"""
    with Stage() as stage:
        cluster = stage.cluster([Upstream(stage).port], delivery=OFTEN)
        cluster.start()
        node, absent = cluster.nodes[0], f"127.0.0.1:{free_port()}"
        peers = node.configuration["cluster"]["peers"]

        def reload(addresses):
            node.configuration["cluster"]["peers"] = addresses
            node.write()
            equal(command(node, "reload").returncode, 0, "the status of reload")

        reload([*peers, absent])
        check(absent in await_problem(node, "check-failed")["summary"], "the address is not named")
        reload([*peers, absent])
        check("check-failed" in node.problems(), "a reload without a change ended the problem")
        reload(peers)
        check("check-failed" not in node.problems(), "the removed address is still reported")


main(outage, deferred_clients, fallback, shared_account, tls_mistakes, feedback, domains, spool, trickle, absent_peer)
