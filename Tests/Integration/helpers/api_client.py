"""A node with the sending API, and a client of it."""

import http.client
import json
from contextlib import closing

from support import command, equal, free_port, until

MESSAGE = {"from": "shop@example.com", "to": "ann@example.net", "text": "hello"}
KEY = "a-key-for-the-sending-api"


class APIClient:
    def __init__(self, node, key=KEY):
        """Enables the API of a node that has not started yet."""
        self.node, self.port, self.key = node, free_port(), key
        node.configuration["api"] = {"listen": f"127.0.0.1:{self.port}"}
        node.write()

    def post(self, path, body, headers=None):
        """Sends a string as a form and anything else as JSON; returns the status and the response text."""
        kind, body = ("x-www-form-urlencoded", body) if isinstance(body, str) else ("json", json.dumps(body))
        headers = {"Authorization": f"Bearer {self.key}", "Content-Type": f"application/{kind}", **(headers or {})}
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)) as connection:
            connection.request("POST", path, body, headers)
            response = connection.getresponse()
            return response.status, response.read().decode()

    def get(self, path, key=None):
        """Returns the status and the JSON body."""
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)) as connection:
            connection.request("GET", path, headers={"Authorization": f"Bearer {key or self.key}"})
            response = connection.getresponse()
            return response.status, json.load(response)


class API(APIClient):
    def __init__(self, stage, upstream, key=KEY, **settings):
        super().__init__(stage.node([upstream.port], **settings), key)
        self.node.start()
        added = command(self.node, "key", "add", "shop", "--sender", "example.com", "--take-over", stdin=key)
        equal(added.returncode, 0, added.stderr)
        until(lambda: self.post("/api/v1/messages", {})[0] != 401, "the key is known")
