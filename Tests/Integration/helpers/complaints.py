"""Gives nodes a listener for feedback, and reports complaints to it."""

import json
import urllib.request

from support import free_port, write_file


def enable_feedback(stage, nodes):
    """Returns the nodes' ports for feedback."""
    ports, secret = [free_port() for _ in nodes], write_file(stage, "feedback.secret", "a-secret-for-feedback\n")
    for node, port in zip(nodes, ports, strict=True):
        node.configuration["feedback"] = {"listen": f"127.0.0.1:{port}"}
        node.configuration["upstreams"][0]["feedback"] = {"type": "plain", "secretFile": secret}
        node.write()
    return ports


def complain(port, message_id, recipient, kind="complained"):
    event = {"event": kind, "messageId": message_id, "recipient": recipient}
    request = urllib.request.Request(
        f"http://127.0.0.1:{port}/feedback/up1",
        json.dumps(event).encode(),
        {"Authorization": "Bearer a-secret-for-feedback", "Content-Type": "application/json"},
    )
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
        return json.load(response)["unmatched"] == 0
