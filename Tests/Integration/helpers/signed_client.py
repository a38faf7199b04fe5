"""A client of the sending API that authenticates as each provider's SDK does."""

import base64
import hashlib
import hmac
import http.client
import json
import time
import urllib.parse
from contextlib import closing
from dataclasses import dataclass

from support import command, equal, until


def quote(text):
    return urllib.parse.quote(text, safe="")


@dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    text: str

    @property
    def json(self):
        return json.loads(self.text)


class Client:
    """Creates an API key on the node, and waits until it works on every port."""

    def __init__(self, node, ports, name="shop", options=("--sender", "example.com")):
        added = command(node, "key", "add", name, "--ses", "--json", *options)
        equal(added.returncode, 0, added.stderr)
        self.key, self.key_id = (json.loads(added.stdout)[field] for field in ("key", "accessKeyId"))
        for self.port in reversed(ports):
            until(lambda: self.call("GET", "/v3/scopes").status == 200, "the key is known")

    def request(self, method, target, body, headers):
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)) as connection:
            connection.request(method, target, body, headers)
            response = connection.getresponse()
            return Response(response.status, response.headers, response.read().decode())

    def call(self, method, target, body=None, headers=None):
        """With a bearer token, as SendGrid, Resend and Baton's own API."""
        headers = headers or {"Authorization": f"Bearer {self.key}"}
        body = None if body is None else json.dumps(body)
        return self.request(method, target, body, {"Content-Type": "application/json", **headers})

    def mailgun(self, method, target):
        return self.call(
            method, target, None, {"Authorization": "Basic " + base64.b64encode(f"api:{self.key}".encode()).decode()}
        )

    def postmark(self, method, target, body=None):
        return self.call(method, target, body, {"X-Postmark-Server-Token": self.key})

    def ses(self, method, path, body=b"", query=(), headers=None, secret=None, signed_body=None):
        """Signs with Signature Version 4. `path` is percent-encoded, as in the URL."""
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        scope = f"{now[:8]}/eu-west-1/ses/aws4_request"
        query = "&".join(f"{name}={value}" for name, value in sorted((quote(a), quote(b)) for a, b in query))
        canonical = "\n".join(
            [
                method,
                urllib.parse.quote(path),
                query,
                f"host:127.0.0.1:{self.port}",
                f"x-amz-date:{now}",
                "",
                "host;x-amz-date",
                hashlib.sha256(signed_body or body).hexdigest(),
            ]
        )
        text = f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"
        proof = f"AWS4{secret or self.key}".encode()
        for step in [*scope.split("/"), text]:
            proof = hmac.digest(proof, step.encode(), "sha256")
        return self.request(
            method,
            path + (query and f"?{query}"),
            body,
            {
                "Content-Type": "application/x-www-form-urlencoded" if path == "/" else "application/json",
                "X-Amz-Date": now,
                **(headers or {}),
                "Authorization": f"AWS4-HMAC-SHA256 Credential={self.key_id}/{scope}, "
                f"SignedHeaders=host;x-amz-date, Signature={proof.hex()}",
            },
        )
