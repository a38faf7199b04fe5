"""Issues an OAuth 2 access token to Baton, and tells Dovecot whose it is (RFC 7662)."""

import json
import os
import tempfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from support import free_port, write_file


class TokenServer(ThreadingHTTPServer):
    def __init__(self, stage, user):
        super().__init__(("127.0.0.1", free_port()), Handler)
        self.user, self.token = user, os.urandom(700).hex()
        url = f"http://127.0.0.1:{self.server_port}"
        self.client_settings = {"tokenUrl": f"{url}/token", "clientId": "baton",
                                "clientSecretFile": write_file(stage, "client.secret", "secret")}
        descriptor, path = tempfile.mkstemp(dir="/tmp")
        with open(descriptor, "w") as file:
            file.write(f"introspection_url = {url}/introspect\nintrospection_mode = post\n"
                       "active_attribute = active\nactive_value = true\n")
        os.chmod(path, 0o644)
        self.dovecot_settings = f"auth_mechanisms = xoauth2\npassdb {{\n  driver = oauth2\n  args = {path}\n}}"
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        stage.cleanups += [Path(path).unlink, self.server_close, self.shutdown]

    def revoke(self):
        """Returns the old token."""
        old, self.token = self.token, os.urandom(700).hex()
        return old


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        form, token = self.rfile.read(int(self.headers["Content-Length"])).decode(), self.server.token
        answers = {"/token": {"access_token": token, "token_type": "Bearer", "expires_in": 3600},
                   "/introspect": {"active": token in form, "email": self.server.user}}
        body = json.dumps(answers[self.path]).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass
