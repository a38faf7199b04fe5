#!/usr/bin/env python3
"""Which TLS versions and cipher suites a listener accepts from old devices."""

import signal
import ssl
import warnings

from support import Stage, Upstream, certificate, connect, equal, free_port, main, until

warnings.simplefilter("ignore", DeprecationWarning)


def start(stage):
    """Returns a node whose main port has optional TLS, and a second port that requires it."""
    node, strict = stage.node([Upstream(stage).port]), free_port()
    pem, key = certificate(stage)
    node.configuration["smtp"].update(certificateFile=pem, privateKeyFile=key, listeners=[
        {"address": f"127.0.0.1:{node.port}", "tls": "optional"},
        {"address": f"127.0.0.1:{strict}", "tls": "required"}])
    node.write()
    node.start()
    return node, strict


def negotiate(node, version, suites, port=None, name=None):
    """Returns the negotiated suite, or None if the server rejects the handshake."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.minimum_version = context.maximum_version = ssl.TLSVersion[version]
    context.set_ciphers(suites + ":@SECLEVEL=0")
    client = connect(node, port)
    client.ehlo()
    equal(client.docmd("STARTTLS")[0], 220, "reply to STARTTLS")
    try:
        with context.wrap_socket(client.sock, server_hostname=name) as secured:
            return secured.cipher()[0]
    except ssl.SSLError:
        return None


def suites():
    """old TLS 1.2 suites are a last resort, and only where TLS is optional"""
    with Stage() as stage:
        node, strict = start(stage)
        modern = "ECDHE-RSA-AES128-GCM-SHA256"
        for name in None, "localhost":
            for suite in "AES128-GCM-SHA256", "ECDHE-RSA-AES128-SHA", "AES256-SHA256", "AES128-SHA":
                equal(negotiate(node, "TLSv1_2", suite, name=name), suite, "optional TLS")
                equal(negotiate(node, "TLSv1_2", f"{suite}:{modern}", name=name), modern, "the preferred suite")
                equal(negotiate(node, "TLSv1_2", suite, strict, name), None, "required TLS")
        equal(negotiate(node, "TLSv1_2", "aNULL:eNULL:DHE"), None, "anonymous, unencrypted and DHE suites")


def versions():
    """TLS 1.0 and 1.1 need minimumTlsVersion, which a reload applies"""
    with Stage() as stage:
        node, strict = start(stage)

        def accepted(port=None, name=None):
            return [version for version in ("TLSv1", "TLSv1_1") if negotiate(node, version, "ECDHE+AES", port, name)]

        equal(accepted(), [], "by default")
        for minimum, expected in ("1.0", ["TLSv1", "TLSv1_1"]), ("1.1", ["TLSv1_1"]), ("1.2", []):
            node.configuration["smtp"]["listeners"][0]["minimumTlsVersion"] = minimum
            node.write()
            node.process.send_signal(signal.SIGHUP)
            until(lambda expected=expected: accepted() == expected, f"the minimum is {minimum}")
            equal(accepted(name="localhost"), expected, "with SNI")
            equal(accepted(strict), [], "on the other listener")


if __name__ == "__main__":
    main(suites, versions)
