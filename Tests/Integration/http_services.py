#!/usr/bin/env python3
"""Attachment types and delivery status in the sending API, and the HTTP client of the CLI."""

import json
import os
import socket
import subprocess

from helpers.api_client import API, MESSAGE
from support import BATON, Stage, Upstream, command, equal, free_port, main, until, write_file


def attachment_types():
    """An attachment without a type gets the one in /etc/mime.types"""
    expected = {
        "a.PDF": "application/pdf",
        "b.docx": "application/vnd.openxmlformats-officedocument.wordprocessingml.document",
        "c.webp": "image/webp",
        "d.eml": "application/octet-stream",
        "e.no-such-type": "application/octet-stream",
        "declared.docx": "application/octet-stream",
    }
    files = [{"filename": name, "content": "eA=="} for name in expected]
    files[-1]["content_type"] = "application/octet-stream"
    with Stage() as stage:
        upstream = Upstream(stage)
        status, body = API(stage, upstream).post("/emails", {**MESSAGE, "subject": "files", "attachments": files})
        equal(status, 200, body)
        parts = upstream.find(b"files").parsed().iter_attachments()
        equal({part.get_filename(): part.get_content_type() for part in parts}, expected, "types")


def delivery_status():
    """A key sees the status of its own messages only, from the history or else from the queue"""
    other = "another-key-for-the-sending-api"
    for settings, state in [({}, "deferred"), ({"history": {"retention": "off"}}, "waiting")]:
        with Stage() as stage:
            upstream = Upstream(stage, lambda _, step, __: "451 4.2.0 try later" if step == "RCPT" else None)
            api = API(stage, upstream, **settings)
            added = command(api.node, "key", "add", "other", "--sender", "*", "--take-over", stdin=other)
            equal(added.returncode, 0, added.stderr)
            until(lambda api=api: api.get("/v3/scopes", other)[0] == 200, "the other key is known")
            path = "/api/v1/messages/" + json.loads(api.post("/api/v1/messages", MESSAGE)[1])["id"]

            def is_reported(api=api, path=path, state=state):
                (recipient,) = api.get(path)[1]["recipients"]
                return recipient["state"] == state and "try later" in recipient.get("reply", "")

            until(is_reported, f"the recipient is {state}, with the upstream's reply")
            equal(api.get(path, other)[0], 404, "another key's message")
            equal(api.get("/api/v1/messages/" + "0" * 26)[0], 404, "an unknown id")


def proxy_variables():
    """The CLI does not send its token to a proxy that the environment names"""
    with Stage() as stage, socket.create_server(("127.0.0.1", 0)) as proxy:
        port, token = free_port(), write_file(stage, "token", "a-token-for-the-admin-api")
        node = stage.node([Upstream(stage).port], admin={"listen": f"127.0.0.1:{port}", "tokenFile": token}).start()
        url = f"http://127.0.0.1:{proxy.getsockname()[1]}"
        environment = {**os.environ, "http_proxy": url, "all_proxy": url, "no_proxy": "", "NO_PROXY": ""}
        for target in [["--config", node.path], ["--node", f"http://127.0.0.1:{port}", "--token-file", token]]:
            # The proxy never responds, so a request through it would time out.
            result = subprocess.run(
                [BATON, "nodes", "--json", *target], env=environment, capture_output=True, timeout=20, check=True)
            equal(json.loads(result.stdout)["from"], "a", "the responding node")


if __name__ == "__main__":
    main(attachment_types, delivery_status, proxy_variables)
