#!/usr/bin/env python3
"""The shipped Prometheus rules page for failures but not for maintenance, and the Grafana dashboard has data.

Most tests scrape real nodes once in each state, and let promtool replay these scrapes for minutes or hours.
"""

import json
import re
import subprocess
import threading
import time
from pathlib import Path
from urllib.parse import urlencode

from helpers.sender_holds import HOLD, Mailboxes, invoice, send_all
from helpers.service import ANN, Endpoint, notices, request
from stage import can_connect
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
    succeed,
    until,
    write_file,
)
from tiers import declare

NEEDS = "prometheus"
RULES = f"{ROOT}/ops/prometheus/baton.rules.yml"
MESSAGE = b"Subject: Hello\r\n\r\nHello\r\n"
# The machine that runs the tests may cause these.
FIRING = 'ALERTS{alertstate="firing", alertname!~"BatonDiskFills|BatonSlowDisk", name!="disk-slow"}'


def scrape(*nodes):
    """The values by series, with the labels that Prometheus adds."""
    values = {}
    for node in nodes:
        code, body = node.get("/metrics")
        target = f'job="baton",instance="{node.name}:7481"'
        values[f"up{{{target}}}"] = int(code == 200)
        for name, labels, value in re.findall(r"^(\w+)(?:\{(.*)\})? (\S+)$", body.decode(), re.MULTILINE):
            values[f"{name}{{{target},{labels}}}"] = value
    return values


def replay(stage, timeline, expected):
    """Repeats each scrape of the timeline for its number of minutes, and then compares the results of the queries."""
    used = Path(RULES).read_text() + " ".join(expected)
    names = {series for values, _ in timeline for series in values if series.partition("{")[0] in used}

    def samples(series):
        return " ".join(
            f"{values[series]}+0x{minutes - 1}" if series in values else "stale" + " _" * (minutes - 1)
            for values, minutes in timeline)

    end = f"{sum(minutes for _, minutes in timeline) - 1}m"
    test = {
        "interval": "1m",
        "input_series": [{"series": series, "values": samples(series)} for series in sorted(names)],
        "promql_expr_test": [
            {"expr": query, "eval_time": end, "exp_samples": [{"labels": one, "value": 1} for one in results]}
            for query, results in expected.items()],
    }
    plan = write_file(stage, "plan.yml", json.dumps({"rule_files": [RULES], "tests": [test]}))
    done = subprocess.run(["promtool", "test", "rules", plan], capture_output=True, text=True, check=False)
    check(done.returncode == 0, done.stdout + done.stderr)


def expect_pages(stage, timeline, *names):
    query = f'group by (alertname) (last_over_time({FIRING[:-1]}, severity="page"}}[1d]))'
    replay(stage, timeline, {query: [f'{{alertname="{name}"}}' for name in names]})


def expect_no_alert(stage, timeline):
    replay(stage, timeline, {f"last_over_time({FIRING}[1d])": []})


def await_metric(nodes, line):
    for node in nodes:
        until(lambda node=node: f"\n{line}\n" in node.get("/metrics")[1].decode(), f"{node.name} has {line}", 60)


def await_health(nodes):
    await_metric(nodes, "baton_nodes_may_fail 1")
    await_metric(nodes, "baton_degraded 0")


def drain(node, nodes, *options):
    succeed(node, "drain", *options)
    await_metric(nodes, f'baton_drained{{peer="{node.name}"}} 1')


def kill(node, survivors):
    node.kill()
    await_metric(survivors, f'baton_peer_up{{peer="{node.name}"}} 0')


def maintenance():
    """A drain and a stop cause no alert, unless the drain is forgotten or another node dies"""
    with Stage() as stage:
        nodes = a, b, c = stage.cluster([Upstream(stage).port]).start().nodes
        await_health(nodes)
        healthy = scrape(*nodes)
        drain(c, nodes)
        drained = scrape(*nodes)
        c.stop()
        await_metric([a, b], 'baton_peer_up{peer="c"} 0')
        stopped = scrape(*nodes)
        expect_no_alert(stage, [(healthy, 5), (drained, 30), (stopped, 180), (drained, 20), (healthy, 20)])
        # The node may stop before Prometheus has seen it drained.
        expect_no_alert(stage, [(healthy, 5), (stopped, 30), (healthy, 20)])
        for forgotten in drained, stopped:
            expect_pages(stage, [(healthy, 5), (forgotten, 245)], "BatonDrainForgotten")

        kill(b, [a])
        await_metric([a], "baton_ready 0")
        expect_pages(
            stage, [(healthy, 5), (stopped, 10), (scrape(*nodes), 10)],
            "BatonDown", "BatonNodeDown", "BatonNotReady", "BatonNotDelivering", "BatonDegraded")


def death():
    """A dead node pages, also during another's drain, and all nodes together open one ticket for it"""
    with Stage() as stage:
        nodes = a, b, c = stage.cluster([Upstream(stage).port]).start().nodes
        await_health(nodes)
        healthy = scrape(*nodes)
        kill(c, [a, b])
        timeline = [(healthy, 5), (scrape(*nodes), 10)]
        expect_pages(stage, timeline, "BatonDown", "BatonNodeDown", "BatonDegraded")
        ticket = 'ALERTS{alertname="BatonProblem", alertstate="firing", name="node-down", severity="ticket"}'
        replay(stage, timeline, {ticket: [ticket]})
        drain(b, [a, b], "--yes")
        await_metric([a], "baton_ready 1")
        expect_pages(stage, [(healthy, 5), (scrape(*nodes), 10)], "BatonDown", "BatonNodeDown")


def slow_drain():
    """A drain may wait for its clients, but pages if the handover does not end"""
    with Stage() as stage:
        has_arrived, may_reply = threading.Event(), threading.Event()
        stage.cleanups.append(may_reply.set)

        def hang(_, step, __):
            if step == ".":
                has_arrived.set()
                may_reply.wait()

        nodes = _, _, c = stage.cluster([Upstream(stage, hang).port]).start().nodes
        await_health(nodes)
        healthy = scrape(*nodes)
        with connect(c) as client:
            client.sendmail("app@example.com", [ANN], MESSAGE)
            until(has_arrived.is_set, "the message is in flight")
            client.mail("app@example.com")
            drain(c, nodes, "--no-wait", "--timeout", "2h")
            await_metric([c], "baton_ready 0")
            waiting = scrape(*nodes)
        await_metric([c], "baton_handing_over 1")
        stuck = scrape(*nodes)
        expect_pages(stage, [(healthy, 5), (waiting, 60), (stuck, 10), (healthy, 5)])
        expect_pages(stage, [(healthy, 5), (stuck, 20)], "BatonDrainStuck")


def last_node():
    """A drain pages if no other node accepts the mail"""
    with Stage() as stage:
        node = stage.node([Upstream(stage).port]).start()
        drain(node, [node], "--yes")
        expect_pages(stage, [(scrape(node), 10)], "BatonNotReady")


def held_sender():
    """Baton's hold on all mail of a sender pages, also during a drain; a loop's hold and an operator's do not"""
    with Stage() as stage:
        nodes = a, _, c = stage.cluster([Mailboxes(stage).port], **HOLD).start().nodes
        pager = Endpoint(stage)
        await_health(nodes)
        succeed(a, "alert", "add", "pager", "--url", pager.url, "--allow-private", "--severity", "degraded")
        send_all(a, ANN, (invoice() for _ in range(60)))
        await_metric(nodes, 'baton_problem{name="sender-held"} 1')
        expect_pages(stage, [(scrape(*nodes), 10)])

        for number in range(40):
            to = [f"{'real' if n % 2 else 'gone'}{number}-{n}@example.net" for n in range(10)]
            submit(a, f"Subject: Offer {number}\r\n\r\nHello\r\n".encode(), to=to)
        await_metric(nodes, 'baton_problem_degraded{name="sender-held"} 1')
        equal(command(a, "status").returncode, 1, "the exit status of status")
        equal(until(lambda: notices(pager, "sender-held"), "Baton's own alert"), ["client/127.0.0.1 firing"], "alerts")
        expect_pages(stage, [(scrape(*nodes), 10)], "BatonDegraded")
        drain(c, nodes)
        expect_pages(stage, [(scrape(*nodes), 10)], "BatonDegraded")

        succeed(a, "reputation", "hold", "--client", "127.0.0.1", "--reason", "looking into it")
        await_metric(nodes[:2], "baton_degraded 0")
        expect_pages(stage, [(scrape(*nodes), 10)])


def panel_queries():
    """Grafana's $__rate_interval is at least four times a query's minimum step, or else the data source's 15 s."""
    panels = json.loads(Path(ROOT, "ops/grafana/baton.json").read_text())["panels"]
    return [target["expr"].replace("$__rate_interval", {"1m": "4m", None: "1m"}[target.get("interval")])
            for panel in panels for target in panel["targets"]]


def send_and_refuse(node):
    submit(node, MESSAGE)
    with connect(node) as client:
        client.ehlo()
        equal(client.docmd("MAIL", "FROM:<app@example.com> SIZE=99999999999")[0], 552, "the reply to a huge message")
    node.await_empty()


def dashboard():
    """Each query of the dashboard has data with one scrape a minute"""
    with Stage() as stage:
        nodes = stage.cluster([Upstream(stage).port]).start().nodes
        send_and_refuse(nodes[0])
        until(lambda: any("clock_offset" in series for series in scrape(*nodes)), "the clocks are compared")
        # A graph's points fall between the scrapes.
        queries = {f"group(last_over_time(({query})[1m:50s]))": ["{}"] for query in panel_queries()}
        replay(stage, [(scrape(*nodes), 10)], queries)


class Prometheus:
    """With its default intervals of one minute."""

    def __init__(self, stage, nodes):
        self.port = free_port()
        targets = [node.configuration["health"]["listen"] for node in nodes]
        job = {"job_name": "baton", "static_configs": [{"targets": targets}]}
        settings = write_file(stage, "prometheus.yml", json.dumps({"rule_files": [RULES], "scrape_configs": [job]}))
        options = [f"--config.file={settings}", f"--storage.tsdb.path={stage.directory}/prometheus"]
        options += [f"--web.listen-address=127.0.0.1:{self.port}"]
        stage.spawn(["prometheus", *options], f"{stage.directory}/prometheus.log")
        until(lambda: can_connect(self.port) and request(self.port, "GET", "/-/ready").status == 200, "Prometheus")

    def query(self, text):
        response = request(self.port, "GET", "/api/v1/query?" + urlencode({"query": text}))
        return [series["metric"] for series in json.loads(response.body)["data"]["result"]]

    def fired(self):
        return {alert["alertname"] for alert in self.query(f"last_over_time({FIRING}[1h])")}


@declare("all", minutes=20)
def real_time():
    """A running Prometheus stays quiet while a drained node is stopped, and pages once it is resumed but still down"""
    with Stage() as stage:
        cluster = stage.cluster([Upstream(stage).port])
        for node in cluster.nodes:
            node.configuration["health"] = {"listen": f"127.0.0.1:{free_port()}"}
            node.write()
        nodes = a, _, c = cluster.start().nodes
        send_and_refuse(a)
        prometheus = Prometheus(stage, nodes)
        until(lambda: len(prometheus.query("baton_node_info")) == 3, "all nodes are scraped", 120)
        succeed(c, "drain")
        c.stop()
        # Longer than a scrape, an evaluation and the five minutes of BatonDegraded.
        time.sleep(7.5 * 60)
        equal(prometheus.fired(), set(), "alerts during the maintenance")
        equal([query for query in panel_queries() if not prometheus.query(query)], [], "queries without data")
        succeed(a, "resume", "c")
        until(lambda: {"BatonDown", "BatonNodeDown"} <= prometheus.fired(), "the pages", 240)


if __name__ == "__main__":
    main(maintenance, death, slow_drain, last_node, held_sender, dashboard, real_time)
