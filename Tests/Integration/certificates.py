#!/usr/bin/env python3
"""Renewed certificates load without a reload, and the expiry warning follows their lifetime."""

import json
import os
import shutil
import ssl
import subprocess
import time
from pathlib import Path

from helpers.service import Service
from support import (
    ROOT,
    Stage,
    Upstream,
    check,
    command,
    connect,
    equal,
    free_port,
    main,
    submit,
    until,
    write_file,
)
from tiers import declare

AUTHORITY = (
    "[ca]\ndefault_ca=own\n[own]\ndatabase=index\nserial=serial\ndefault_md=sha256\npolicy=any\n"
    "[any]\ncommonName=supplied\n"
)


def issue(stage, name, age=1, left=89, host="localhost"):
    """Writes a self-signed pair to the directory `name`, and returns the certificate. Times are in days."""
    folder = Path(stage.directory, name)
    folder.mkdir()
    (folder / "ca.cnf").write_text(AUTHORITY)
    (folder / "index").touch()
    start, end = (time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + days * 86400)) for days in (-age, left))
    for words in (
        f"req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={host} -keyout tls.key -out request",
        "ca -batch -config ca.cnf -selfsign -rand_serial -notext -keyfile tls.key -in request -outdir . -out tls.crt "
        f"-startdate {start} -enddate {end}",
    ):
        subprocess.run(["openssl", *words.split()], cwd=folder, check=True, capture_output=True)
    return ssl.PEM_cert_to_DER_cert((folder / "tls.crt").read_text())


def pair(stage, name):
    return {
        "certificateFile": f"{stage.directory}/{name}/tls.crt",
        "privateKeyFile": f"{stage.directory}/{name}/tls.key",
    }


def link(stage, name):
    """Points `live` to a directory, as Kubernetes updates a mounted secret."""
    os.symlink(name, f"{stage.directory}/next")
    os.replace(f"{stage.directory}/next", f"{stage.directory}/live")


def server_context(stage, name):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*pair(stage, name).values())
    return context


def presented(node, port=None, host="localhost"):
    """The certificate of an HTTPS port, or of the SMTP listener for this server name."""
    if port:
        return ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate(("127.0.0.1", port), timeout=60))
    with connect(node) as client:
        client._host = host
        client.starttls()
        return client.sock.getpeercert(True)


@declare("all")
def renewal():
    """every listener and upstream loads a renewed pair; broken pairs and edits of the configuration are not loaded"""
    with Stage() as stage:
        first, second = issue(stage, "first", host="first"), issue(stage, "second")
        faults = {
            name: issue(stage, name, host=name) for name in ("mismatched", "truncated", "missing", "early", "public")
        }
        link(stage, "first")
        context, clients = server_context(stage, "first"), []
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_verify_locations(cadata=first + second)

        def script(session, step, _):
            if step == "MAIL":
                clients.append(session.connection.getpeercert(True))

        upstream = Upstream(stage, script, tls=context)
        admin = {"listen": f"127.0.0.1:{free_port()}", "tokenFile": write_file(stage, "token", "a-long-admin-token")}
        node = Service(stage, feedback=True, upstream=upstream, admin=admin).node
        settings = node.configuration
        sections = [settings[name] for name in ("admin", "api", "tracking", "feedback")]
        for section in [*sections, settings["smtp"], settings["upstreams"][0]]:
            section.update(pair(stage, "live"))
        settings["smtp"]["certificates"] = [pair(stage, name) for name in faults]
        settings["smtp"]["listeners"][0]["tls"] = "optional"
        settings["upstreams"][0].update(tls="required", maximumMessagesPerConnection=1)
        node.write()
        node.start()

        def all_present(expected):
            ports = [None] + [int(section["listen"].split(":")[1]) for section in sections]
            until(lambda: all(presented(node, port) == expected for port in ports), "each listener has the certificate")
            clients.clear()
            submit(node, f"Subject: {time.time()}\r\n\r\nhello\r\n")
            equal(until(lambda: clients, "the upstream gets mail"), [expected], "the client certificate")

        all_present(first)
        session = connect(node)
        session.starttls()
        settings["smtp"]["relayFrom"] = ["192.0.2.1"]
        node.write()
        root = Path(stage.directory)
        matching = issue(stage, "matching", host="mismatched")
        shutil.copy(root / "matching/tls.crt", root / "mismatched")
        for name in ("truncated", "missing", "early", "public"):
            shutil.rmtree(root / name)
            if name != "missing":
                issue(stage, name, host=name, age=-1 if name == "early" else 1)
        with open(root / "truncated/tls.crt", "a") as chain:
            chain.write(ssl.DER_cert_to_PEM_cert(first)[:200])
        (root / "public/tls.key").chmod(0o644)
        link(stage, "second")
        all_present(second)
        equal(session.noop()[0], 250, "the reply in a session from before the renewal")

        def reported():
            problems = [one for one in node.status()["problems"] if one["name"] == "certificate-unusable"]
            return {name for name in faults if f"/{name}/tls." in json.dumps(problems)}

        until(lambda: reported() == set(faults), "each broken pair is a problem", 60)
        equal({name: presented(node, host=name) for name in faults}, faults, "the certificates of the broken pairs")
        shutil.copy(root / "matching/tls.key", root / "mismatched")
        until(lambda: presented(node, host="mismatched") == matching, "the completed pair is loaded")
        until(lambda: "mismatched" not in reported(), "its problem ends")
        until(lambda: node.log().count("certificate-loaded") >= 2, "the renewals are logged")
        equal(node.log().count("certificate-loaded"), 2, "logged renewals")


def expiry():
    """status, check and doctor judge a certificate by its lifetime, also on an HTTP listener and at an upstream"""
    with Stage() as stage:
        issue(stage, "first")
        link(stage, "first")
        upstream = Upstream(stage, tls=server_context(stage, "first"))
        node = stage.node([upstream.port], api={"listen": f"127.0.0.1:{free_port()}", **pair(stage, "live")})
        node.configuration["upstreams"][0].update(tls="required", maximumMessagesPerConnection=1)
        node.write()
        node.start()
        for lifetime, left, state in (
            (6, 2, "ok"),
            (6, 1, "warning"),
            (6, 0.2, "critical"),
            (45, 13, "ok"),
            (90, 13, "warning"),
            (90, 2, "critical"),
            (365, 15, "ok"),
        ):
            name = f"{left}-of-{lifetime}"
            issue(stage, name, lifetime - left, left)
            link(stage, name)
            upstream.tls = server_context(stage, name)
            equal(command(node, "reload").returncode, 0, "exit status of reload")
            submit(node, f"Subject: {name}\r\n\r\nhello\r\n")
            upstream.find(name.encode())
            equal(json.loads(command(node, "check", "certificates", "--json").stdout)["state"], state, name)
            for problem in ("certificate-expiry", "upstream-certificate"):
                equal(problem in node.problems(), state != "ok", f"{problem} at {name}")
            (line,) = [line for line in command(node, "doctor").stdout.splitlines() if " certificate  " in line]
            equal(line.split()[0].lower(), {"ok": "pass", "warning": "warn", "critical": "fail"}[state], line)
            (metric,) = [
                line for line in node.get("/metrics")[1].splitlines() if line.startswith(b"baton_certificate_lifetime")
            ]
            equal(round(float(metric.split()[1]) / 86400), lifetime, "the lifetime in the metrics")


@declare("all")
def expired():
    """the listener's certificate degrades the cluster at its expiry, until it is renewed"""
    with Stage() as stage:
        issue(stage, "short", left=20 / 86400)
        issue(stage, "long")
        link(stage, "short")
        node = stage.node([Upstream(stage).port], api={"listen": f"127.0.0.1:{free_port()}", **pair(stage, "live")})
        node.start()

        def severities():
            problems = json.loads(command(node, "status", "--json").stdout)["problems"]
            return [problem["severity"] for problem in problems if problem["name"] == "certificate-expiry"]

        equal(severities(), ["warning"], "before the expiry")
        until(lambda: severities() == ["degraded"], "the certificate has expired", 60)
        link(stage, "long")
        until(lambda: not severities(), "the problem ends")


@declare(needs="prometheus")
def prometheus():
    """the alert follows the lifetime, and still fires for a node without that metric"""
    with Stage() as stage:
        tests = [
            {
                "interval": "1m",
                "input_series": [
                    {"series": f'baton_certificate_{name}_seconds{{file="a"}}', "values": str(days * 86400)}
                    for name, days in (("lifetime", lifetime), ("expiry_timestamp", left))
                    if days
                ],
                "promql_expr_test": [
                    {
                        "expr": 'count(ALERTS{alertname="BatonCertificateExpires"})',
                        "eval_time": "1m",
                        "exp_samples": [{"labels": "{}", "value": 1}] * fires,
                    }
                ],
            }
            for lifetime, left, fires in ((6, 2, 0), (6, 1, 1), (90, 13, 1), (365, 15, 0), (None, 13, 1))
        ]
        plan = json.dumps({"rule_files": [f"{ROOT}/ops/prometheus/baton.rules.yml"], "tests": tests})
        done = subprocess.run(
            ["promtool", "test", "rules", write_file(stage, "plan.yml", plan)],
            capture_output=True,
            text=True,
            check=False,
        )
        check(done.returncode == 0, done.stdout + done.stderr)


if __name__ == "__main__":
    main(renewal, expiry, expired, prometheus)
