#!/usr/bin/python3
"""OAuth 2 logins at an upstream, against a token endpoint built on oauthlib."""

import json
import re
import ssl
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

from oauthlib.oauth2 import RequestValidator, Server
from support import Stage, Upstream, certificate, check, command, equal, free_port, main, submit, until, write_file
from tiers import declare

NEEDS = "oauthlib"

MESSAGE = b"Subject: test\r\n\r\nHello\r\n"
SECRET = "s3cret~with&odd=bytes +%é"
SCOPE = "https://outlook.office365.com/.default"


class Provider(RequestValidator):
    """An authorization server, and an SMTP server that accepts only its unexpired tokens, at every command."""

    def __init__(self, stage, lifetime=3600):
        self.expiry, self.issued, self.refresh_tokens = {}, [], ["1//first"]
        self.requests, self.rejected, self.failure, self.used = 0, [], None, set()
        self.oauth = Server(self, token_expires_in=lifetime)
        self.certificate, key = certificate(stage)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.certificate, key)
        self.smtp = Upstream(stage, self.reply, offers=["PIPELINING", "AUTH XOAUTH2"], tls=context)
        self.http = ThreadingHTTPServer(("127.0.0.1", free_port()), TokenEndpoint)
        self.http.socket = context.wrap_socket(self.http.socket, server_side=True)
        self.http.provider = self
        threading.Thread(target=self.http.serve_forever, args=(0.05,), daemon=True).start()
        stage.cleanups += [self.http.server_close, self.http.shutdown]

    def settings(self, stage, **oauth):
        return {
            "name": "up1",
            "address": [f"localhost:{self.smtp.port}"],
            "caFile": self.certificate,
            "user": "relay@example.com",
            "oauth": {
                "tokenUrl": f"https://localhost:{self.http.server_port}/token",
                "clientId": "baton",
                "clientSecretFile": write_file(stage, "client.secret", SECRET + "\n"),
                "caFile": self.certificate,
                **oauth,
            },
        }

    def reply(self, session, step, _):
        if step not in ("AUTH", "MAIL"):
            return None
        token = re.fullmatch("user=relay@example.com\1auth=Bearer (.*)\1\1", session.login)[1]
        if self.expiry.get(token, 0) > time.monotonic():
            self.used.add(token)
            return None
        self.rejected.append(step)
        return "535 5.7.3 Authentication unsuccessful" if step == "AUTH" else "530 5.7.57 Client not authenticated"

    def authenticate_client(self, request):
        request.client = SimpleNamespace(client_id=request.client_id)
        return (request.client_id, request.client_secret) == ("baton", SECRET)

    def validate_grant_type(self, *_):
        return True

    def get_default_scopes(self, *_):
        return []

    def validate_scopes(self, client_id, scopes, *_):
        return scopes == [SCOPE]

    def get_original_scopes(self, *_):
        return ["https://mail.google.com/"]

    def validate_refresh_token(self, token, *_):
        return token == self.refresh_tokens[-1]

    def save_bearer_token(self, token, _):
        self.expiry[token["access_token"]] = time.monotonic() + token["expires_in"]
        self.issued.append(token["access_token"])
        if "refresh_token" in token:
            self.refresh_tokens.append(token["refresh_token"])

    def check_hidden(self, node):
        visible = node.log() + json.dumps(node.status(), ensure_ascii=False) + command(node, "doctor").stdout
        secrets = ["s3cret", *self.issued, *self.refresh_tokens]
        equal([secret for secret in secrets if secret in visible], [], "secrets in the log, status or doctor")


class TokenEndpoint(BaseHTTPRequestHandler):
    def do_POST(self):
        provider = self.server.provider
        provider.requests += 1
        form = self.rfile.read(int(self.headers["Content-Length"])).decode()
        if provider.failure:
            headers, (status, body) = {}, provider.failure(form)
        else:
            url = f"https://localhost{self.path}"
            headers, body, status = provider.oauth.create_token_response(url, "POST", form, dict(self.headers))
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.send_header("Content-Length", str(len(body.encode())))
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_):
        pass


def provider_error(node):
    return node.problems().get("oauth-failed", {}).get("says") or ""


@declare("all")
def expiry_and_outage():
    """Mail flows through three token expiries and an outage of the token endpoint, and nothing bounces"""
    with Stage() as stage:
        provider = Provider(stage, lifetime=4)
        cluster = stage.cluster([], upstreams=[provider.settings(stage, scope=SCOPE)]).start()
        sent = []

        def send_until(condition, what):
            def send():
                sent.append(f"user{len(sent)}@example.net")
                submit(cluster.nodes[len(sent) % 3], MESSAGE, to=sent[-1:])
                time.sleep(0.05)
                return condition()

            until(send, what, 90)

        def expired():
            return [token for token in list(provider.used) if provider.expiry[token] < time.monotonic()]

        send_until(lambda: len(expired()) >= 9, "three tokens for each node were used and have expired")
        provider.failure = lambda _: (503, '{"error": "temporarily_unavailable", "error_description": "AADSTS90033"}')
        send_until(
            lambda: "upstream-down" in cluster.nodes[0].problems() and cluster.nodes[0].queued() > 5, "mail waits"
        )
        check(
            "temporarily_unavailable: AADSTS90033" in command(cluster.nodes[1], "status").stdout, "status has no error"
        )
        provider.failure = None
        cluster.await_empty(120)
        equal(sorted(mail.recipients[0] for mail in provider.smtp.mail), sorted(sent), "recipients")
        until(lambda: "oauth-failed" not in cluster.nodes[0].problems(), "the problem ends", 60)
        for node in cluster.nodes:
            provider.check_hidden(node)
        return f"{len(sent)} messages, {len(provider.issued)} tokens, {len(provider.rejected)} rejected commands"


def refresh_token():
    """A revoked access token is replaced after a 535, by the newest refresh token or that of a changed file"""
    with Stage() as stage:
        provider = Provider(stage)
        settings = provider.settings(stage, refreshTokenFile=write_file(stage, "refresh", "1//first\r\n"))
        node = stage.node([], upstreams=[{**settings, "idleTimeout": "0s"}]).start()
        for count in 1, 2:
            submit(node, MESSAGE)
            node.await_empty()
            equal((len(provider.smtp.mail), provider.requests), (count, 1), "messages and token requests")
        until(lambda: not provider.smtp.sessions, "the connection is closed")
        provider.expiry.clear()
        submit(node, MESSAGE)
        node.await_empty()
        equal((provider.rejected, provider.requests), (["AUTH"], 2), "rejections and token requests")
        check("upstream-down" not in node.log(), "one rejected token took the upstream down")

        node.stop()
        node.start()
        until(lambda: "invalid_grant" in provider_error(node), "status shows that the file's token is outdated")
        write_file(stage, "refresh", provider.refresh_tokens[-1])
        until(lambda: not provider_error(node), "the new file is used without a reload", 60)
        provider.check_hidden(node)


def endpoint_errors():
    """Each failure of the token endpoint shows in status before any mail is sent, without the secret"""
    with Stage() as stage:
        provider = Provider(stage)
        settings = provider.settings(stage, scope=SCOPE)
        node = stage.node([], upstreams=[settings]).start()
        wrong = write_file(stage, "wrong.secret", "s3cret-wrong")
        cases = [
            ({"clientSecretFile": wrong}, None, "HTTP 401: invalid_client"),
            ({"scope": "other"}, None, "invalid_scope"),
            ({"tokenUrl": f"http://127.0.0.1:{free_port()}/"}, None, "onnect"),
            ({"tokenUrl": f"https://127.0.0.1:{provider.http.server_port}/"}, None, "certificate"),
            ({}, lambda form: (400, json.dumps({"error": f"bad\x1b[2J\r\n{form} {SECRET}"})), "client_secret=[secret]"),
            ({}, lambda _: (502, "<html>Bad gateway</html>"), "HTTP 502"),
            ({}, lambda _: (200, '{"access_token": "a\\u0001b"}'), "not printable"),
            ({}, lambda _: (200, " " * 300_000), "larger"),
        ]
        for number, (changes, provider.failure, expected) in enumerate(cases):
            changed = {**settings, "weight": number + 2, "oauth": {**settings["oauth"], **changes}}
            node.configuration["upstreams"] = [changed]
            node.write()
            command(node, "reload").check_returncode()
            until(lambda expected=expected: expected in provider_error(node), f"status shows {expected!r}")
            check("s3cret" not in node.log() + provider_error(node), f"the secret is visible after {expected!r}")
            check(provider_error(node).isprintable(), "the error has control characters")


def configuration():
    """Incomplete and unsafe OAuth settings are rejected by name"""
    with Stage() as stage:
        settings = Provider(stage).settings(stage)
        cases = [
            ({"tokenUrl": "http://login.example.com/token"}, "oauth.tokenUrl"),
            ({"tokenUrl": "https://app:s3cret@login.example.com/token"}, "oauth.tokenUrl"),
            ({"clientId": None}, "oauth.clientId"),
            ({"refreshTokenFile": "absent"}, "oauth.refreshTokenFile"),
            ({"clientSecretFile": write_file(stage, "public", "x", 0o644)}, "oauth.clientSecretFile"),
        ]
        for changes, key in cases:
            oauth = {name: value for name, value in {**settings["oauth"], **changes}.items() if value}
            status, text = stage.node([], upstreams=[{**settings, "oauth": oauth}]).run_to_end()
            check(status != 0 and f"upstreams[0].{key}" in text and "s3cret" not in text, f"{changes}: {text}")


if __name__ == "__main__":
    main(expiry_and_outage, refresh_token, endpoint_errors, configuration)
