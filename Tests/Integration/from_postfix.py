#!/usr/bin/python3
"""`baton setup --from-postfix`: mail takes the same way as through real Postfix, or the difference is listed."""

import functools
import ipaddress
import os
import re
import smtplib
import ssl
import subprocess
from pathlib import Path

from helpers.postfix_comparison import Comparison, Delivery, Letter, convert
from pages import commands
from postfix import Postfix
from stage import can_connect
from support import BATON, Stage, Upstream, certificate, check, equal, free_port, main, until, write_file
from tiers import declare

NEEDS = "root postfix"

APP = "app@example.com"
MASTER = "smtp inet n - n - - smtpd\nsmtp unix - - n - - smtp\nrelay unix - - n - - smtp\nerror unix - - n - - error\n"


def same(comparison, letters, deliveries):
    before, after, report = comparison.run(letters)
    equal(sorted(before - after, key=str), [], f"only through Postfix (Baton: {sorted(after - before, key=str)})")
    equal(sorted(after - before, key=str), [], "only through Baton")
    equal(sum(event[1] != "accepted" for event in before), deliveries, "deliveries")
    return report


def narrower(comparison, letters, recipients):
    """Baton accepts and delivers nothing that Postfix did not, and reaches exactly these recipients."""
    before, after, report = comparison.run(letters)
    equal(sorted(after - before, key=str), [], f"only through Baton (Postfix: {sorted(before - after, key=str)})")
    equal(sorted(event.recipient for event in after if isinstance(event, Delivery)), sorted(recipients), "recipients")
    return report


def listed(report, *parts):
    equal([part for part in parts if part not in report], [], f"missing from\n{report}")


def routing():
    """Transport maps, sender-dependent relay hosts and passwords, TLS policies and the fallback relay"""
    with Stage() as stage:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(*certificate(stage))
        comparison = Comparison(stage, """
            relayhost = [127.0.0.1]:@main@
            smtp_fallback_relay = [127.0.0.1]:@spare@
            transport_maps = hash:@dir@/transport
            sender_dependent_relayhost_maps = hash:@dir@/relays
            sender_dependent_default_transport_maps = inline:{@bulk.example=slow:[127.0.0.1]:@bulk@}
            smtp_sender_dependent_authentication = yes
            smtp_sasl_auth_enable = yes
            smtp_sasl_security_options = noanonymous
            smtp_sasl_password_maps = hash:@dir@/passwords
            smtp_tls_security_level = encrypt
            smtp_tls_policy_maps = hash:@dir@/tls""", {
            "transport": """
                corp.example smtp:[127.0.0.1]:@corp@
                .corp.example :[127.0.0.1]:@branch@
                lab.corp.example :
                down.example smtp:[127.0.0.1]:@closed@""",
            "relays": "@shop.example [127.0.0.1]:@shop@\nboss@shop.example DUNNO",
            "passwords": """
                [127.0.0.1]:@main@ relay:main secret:1
                @shop.example shop:shop-secret
                ann@example.com ann:ann-secret
                [unused.example]:587 old:unused-secret""",
            "tls": "[127.0.0.1]:@corp@ none"}, "slow unix - - n - - smtp\n -o smtp_sasl_auth_enable=no\n", tls)
        senders = [APP, "ann@example.com", "sales@shop.example", "boss@shop.example", "news@bulk.example", ""]
        domains = ["example.net", "corp.example", "a.corp.example", "lab.corp.example", "down.example"]
        report = same(comparison, [Letter(sender, f"to@{domain}") for sender in senders for domain in domains], 30)
        listed(report, "key [unused.example]:587: not converted")
        check("secret" not in report + comparison.configuration, "a password is shown")
        equal({path.stat().st_mode & 0o777 for path in Path(stage.directory).glob("*.password")}, {0o600}, "modes")


def rewriting():
    """Canonical, virtual, local and generic maps, masquerading and always_bcc"""
    with Stage() as stage:
        comparison = Comparison(stage, """
            relayhost = [127.0.0.1]:@main@
            myorigin = host.example
            mydestination = host.example, localhost
            recipient_delimiter = +
            alias_maps = hash:@dir@/aliases
            virtual_alias_maps = hash:@dir@/virtual
            sender_canonical_maps = regexp:@dir@/senders
            smtp_generic_maps = hash:@dir@/generic
            masquerade_domains = masked.example
            always_bcc = archive@example.org""", {
            "aliases": "postmaster: root\nroot: ops@example.com, oncall@example.net",
            "virtual": """
                ops@example.com ann@example.com, team@example.com
                team@example.com team@example.com bob@example.com
                @old.example @example.com
                @all.example catch@all.example
                www dev@example.net""",
            "senders": r"""
                /^(.*)@legacy\.example$/ ${1}@example.com
                /^(cron|backup)@.*$/ jobs@example.com""",
            "generic": "web@host.example shop@example.com\n@inner.example @example.com\n"
                       "jobs@example.com it@example.com"})
        recipients = ["postmaster@localhost", "root", "OPS@example.com", "team+x@example.com", "ops@old.example",
                      "zoe@old.example", "x+y@all.example", "www@host.example", "to@inner.example"]
        senders = ["zed@legacy.example", "jobs@legacy.example", "cron@any.example", "web", "web@host.example",
                   "x@inner.example", "y@a.masked.example", ""]
        letters = [Letter(APP, to) for to in recipients] + [Letter(sender, "to@example.net") for sender in senders]
        letters.append(Letter("web@host.example", "to@example.net", author="help@example.com"))
        same(comparison, letters, 47)


def staging():
    """A transport map that rejects other recipients, and a catch-all alias"""
    letters = [Letter(APP, "qa@example.com customer@example.net")]
    with Stage() as stage:
        same(Comparison(stage, "transport_maps = hash:@dir@/transport", {
            "transport": "example.com smtp:[127.0.0.1]:@main@\n* error:staging"}), letters, 1)
    with Stage() as stage:
        # This master.cf does not define the transport.
        settings = "default_transport = discard:\ntransport_maps = inline:{example.com=smtp:[127.0.0.1]:9}"
        listed(convert(stage, directory(stage, settings), "--dry-run").stdout, 'allow: ["example.com"]')
    with Stage() as stage:
        same(Comparison(stage, """
            relayhost = [127.0.0.1]:@main@
            virtual_alias_maps = regexp:@dir@/virtual
            smtp_header_checks = regexp:@dir@/headers
            sender_canonical_maps = static:relay@example.com""", {
            "virtual": "/@example\\.com$/ @example.com\n/.+@.+/ trap@example.com",
            "headers": "/^From:.*/ REPLACE From: Staging <staging@example.com>"}), letters, 2)


def local_mail():
    """sendmail completes addresses with myorigin, and aliases and sender maps apply to the result"""
    letters = [Letter("root", to, is_local=True) for to in ("root", "root@localhost", "www", "backup")]
    for origin in "example.com", "host.example":
        with Stage() as stage:
            comparison = Comparison(stage, f"""
                relayhost = [127.0.0.1]:@main@
                myorigin = {origin}
                mydestination = host.example, localhost
                alias_maps = hash:@dir@/aliases
                virtual_alias_maps = inline:{{www=web@example.net}}, regexp:@dir@/virtual
                sender_canonical_maps = inline:{{root=cron@example.org}}""", {
                "aliases": "root: ops@example.net", "virtual": "/^backup@/ storage@example.net"})
            listed(same(comparison, [*letters, Letter(APP, "www")], 5), f"origin {origin}")


def bounces():
    """Bounces have the same sender, From, upstream and login"""
    for settings in (
        "myorigin = example.org\nsender_dependent_relayhost_maps = inline:{<>=[127.0.0.1]:@other@}",
        "smtp_generic_maps = inline:{@postfix.test.invalid=relay@example.com}",
        "sender_canonical_maps = regexp:@dir@/addresses\nheader_checks = regexp:@dir@/headers",
        """sender_canonical_maps = regexp:@dir@/all
        sender_canonical_classes = envelope_sender
        smtp_header_checks = regexp:@dir@/headers
        sender_dependent_relayhost_maps = inline:{shop@example.com=[127.0.0.1]:@other@}""",
    ):
        with Stage() as stage:
            comparison = Comparison(stage, f"relayhost = [127.0.0.1]:@main@\n{settings}", {
                "all": "/.+/ shop@example.com", "addresses": "/.+@.+/ app@example.org",
                "headers": "/^From:.*/ REPLACE From: shop@example.com"})
            same(comparison, [Letter(APP, "gone@example.net")], 1)


def connections():
    """Connections have the same source address, EHLO name, TLS and login"""
    with Stage() as stage:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(*certificate(stage))
        # Postfix never binds to an interface in 127.0.0.0/8.
        subprocess.run(["ip", "address", "add", "10.77.0.1/32", "dev", "lo"], check=True)
        stage.cleanups.append(lambda: subprocess.run(["ip", "address", "del", "10.77.0.1/32", "dev", "lo"], check=True))
        comparison = Comparison(stage, """
            relayhost = [127.0.0.1]:@main@
            inet_interfaces = 10.77.0.1
            transport_maps = inline:{corp.example=corp:[127.0.0.1]:@corp@}
            smtp_tls_security_level = encrypt
            smtp_sasl_auth_enable = yes
            smtp_sasl_security_options = noanonymous
            smtp_sasl_password_maps = static:apikey:secret""",
            services="corp unix - - n - - smtp -o smtp_bind_address=127.0.0.7 -o smtp_helo_name=out.example.com\n",
            tls=tls)
        report = same(comparison, [Letter(APP, "to@example.net to@corp.example")], 2)
        listed(report, *(f"[127.0.0.1]:{comparison.values[name]}: has a login" for name in ("main", "corp")))


def unsent_mail():
    """Baton rejects the recipients and senders whose mail Postfix does not send on"""
    with Stage() as stage:
        comparison = Comparison(stage, """
            relayhost = [127.0.0.1]:@main@
            recipient_delimiter = +
            mydestination = host.example
            alias_maps = hash:@dir@/aliases
            relocated_maps = inline:{moved@example.net=elsewhere}
            virtual_alias_maps = hash:@dir@/virtual
            transport_maps = hash:@dir@/transport
            sender_dependent_default_transport_maps = hash:@dir@/senders""", {
            "aliases": "ops: nobody-here@host.example, oncall@example.net",
            "senders": "@test.example discard:\nok@test.example DUNNO\nlab@example.com discard:",
            "virtual": "alias.example anything\nann@alias.example ann@example.net",
            "transport": """
                old.example discard:
                .old.example capture:
                new.old.example :
                kept@old.example smtp:[127.0.0.1]:@other@
                bob@example.net discard:
                boss@example.net smtp:[127.0.0.1]:@other@"""})
        sent = ["to@example.net", "to@new.old.example", "kept@old.example", "kept+x@old.example", "to@bold.example"]
        unsent = ["to@OLD.example", "to@a.old.example", "bob@example.net", "bob+x@example.net", '"bob"@example.net',
                  "boss@example.net", "nobody-here@host.example", "moved+x@example.net", "zoe@alias.example",
                  "nobody-here@[127.0.0.1]"]
        letters = [Letter(APP, " ".join([*sent, *unsent, "ops@host.example", "ann@alias.example"])),
                   Letter("app@test.example", "one@example.net"), Letter("lab+x@example.com", "one@example.net"),
                   Letter("ok@test.example", "two@example.net")]
        narrower(comparison, letters, [*sent, "oncall@example.net", "ann@example.net", "two@example.net"])
    with Stage() as stage:
        comparison = Comparison(stage, "relayhost = [127.0.0.1]:@main@\ntransport_maps = hash:@dir@/transport", {
            "transport": "example.com :\n* local:nobody-here"})
        narrower(comparison, [Letter(APP, "qa@example.com customer@example.net")], ["qa@example.com"])


def unconverted_stops():
    """What may stop or redirect mail, but cannot be converted, keeps Baton from sending that mail"""
    tables = {"negated": "!/@example\\.com$/ discard:\n", "loose": "/@example\\.org/ discard:\n",
              "hold": "/^Received:/ HOLD\n", "warn": "/^X-[a-z]:/ WARN\n",
              "inner": "if /^To:/\n/@example/ REDIRECT qa@example.com\nendif\n",
              "trap": "/^(.*)@(.*)$/ $1.$2@trap.example\n", "subdomains": "/@.*\\.example\\.org$/ qa@example.com\n"}
    tables["names"] = "/^info@/ OK\n"
    relay = "parent_domain_matches_subdomains =\nrelay_domains = a.example\nrelay_recipient_maps = "
    unchecked = relay + "inline:{ann@a.example=OK}\nsmtpd_reject_unlisted_recipient = no\nsmtpd_recipient_restrictions="
    for settings, expected in (
        ("", []),
        ("header_checks = regexp:/etc/postfix/warn", []),
        ("sender_canonical_maps = regexp:/etc/postfix/trap", []),
        ("transport_maps = regexp:/etc/postfix/negated", ["!*", "*"]),
        ("transport_maps = mysql:/etc/postfix/x.cf", ["!*", "*"]),
        ("sender_dependent_default_transport_maps = regexp:/etc/postfix/negated", ["!*", "*"]),
        ("virtual_alias_maps = regexp:/etc/postfix/trap", ["!*", "*"]),
        ("mydestination = ldap:/etc/postfix/x.cf", ["!*", "*"]),
        ("header_checks = regexp:/etc/postfix/hold\nalways_bcc = copy@example.com", ["copy@example.com", "!*", "*"]),
        ("header_checks = regexp:/etc/postfix/inner", ["!*", "*"]),
        ("virtual_alias_maps = regexp:/etc/postfix/subdomains", ["!*.example.org", "*"]),
        ("transport_maps = regexp:/etc/postfix/loose", ["!example.org*?", "!example.org", "*"]),
        ("mydestination = localhost\nrecipient_canonical_maps = static:tester@localhost", ["nobody.invalid"]),
        ("defer_transports = smtp", ["nobody.invalid"]),
        ("content_filter = discard:", ["nobody.invalid"]),
        ("sender_dependent_default_transport_maps = inline:{<>=discard:}", ["!*", "*"]),
        ("sender_dependent_default_transport_maps = inline:{<>=smtp:[other.example]}", []),
        ("sender_dependent_default_transport_maps = inline:{null=error:}\ntransport_maps = inline:{a.example=:, "
         "*=error:}\nempty_address_default_transport_maps_lookup_key = null", ["!*", "a.example"]),
        (relay + "ldap:/etc/postfix/x.cf", ["!a.example", "*"]),
        (relay + "regexp:/etc/postfix/names", ["info@a.example", "!a.example", "*"]),
        (relay + "static:all", []),
        (relay + "ldap:/etc/postfix/x.cf\nrelay_domains =", []),
        (relay + "static:all\nrelay_domains = ldap:/etc/postfix/x.cf", ["!*", "*"]),
        (unchecked + "permit_mynetworks reject_unlisted_recipient", []),
        (unchecked + "reject_unlisted_recipient permit_mynetworks", ["ann@a.example", "!a.example", "*"]),
        ("transport_maps = inline:{old.example.com=error:}\nsmtpd_recipient_restrictions = "
         "check_recipient_access inline:{example.com=OK} reject", ["!old.example.com", "example.com", "*.example.com"]),
    ):
        with Stage() as stage:
            allows(stage, directory(stage, f"mydestination =\n{settings}", **tables), expected, settings)


def allows(stage, source, expected, case):
    """recipients.allow has these items. If they reject everybody, and only then, setup's last line says so."""
    done = convert(stage, source)
    found = re.search(r"allow: \[(.*?)\]", Path(stage.directory, "baton.json5").read_text(), re.DOTALL)
    equal(re.findall(r'"(.*?)"', found[1]) if found else [], expected, case)
    last = done.stderr.strip().split("\n")[-1]
    equal(['remove "!*"' in text for text in (done.stdout, last)], ["!*" in expected] * 2, f"the remedy for {case}")
    equal("rejects all recipients" in last, "!*" in expected or expected == ["nobody.invalid"], f"warning for {case}")


def filters():
    """Milters and content filters stop all mail, but an OpenDKIM that signs does not"""
    back = "127.0.0.1:10025 inet n - n - - smtpd -o content_filter=\n"
    signer = "Socket inet:8891@localhost\n"
    for settings, services, opendkim_conf, stops in (
        ("smtpd_milters = inet:localhost:11332", "", None, True),
        ("non_smtpd_milters = unix:clamav.sock", "", None, True),
        ("smtpd_milters = inet:localhost:8891, inet:localhost:18891", "", signer, True),
        ("smtpd_milters = inet:localhost:8891", "", signer + "Mode v\n", True),
        ("smtpd_milter_maps = inline:{10.0.0.1=unix:scan}", "", None, True),
        ("", "587 inet n - n - - smtpd -o smtpd_milters=unix:scan\n", signer, True),
        ("content_filter = smtp:[127.0.0.1]:10024", back, None, True),
        ("", "587 inet n - n - - smtpd -o content_filter=scan:\n", None, True),
        ("smtpd_proxy_filter = 127.0.0.1:10024", "", None, True),
        ("smtpd_milters = unix:scan\nvirtual_alias_maps = static:qa@example.com", "", None, True),
        ("", back, None, False),
        ("smtpd_milters = { inet:localhost:8891, default_action=accept }\nnon_smtpd_milters = $smtpd_milters\n"
         "smtpd_milter_maps = inline:{10.0.0.1=DISABLE}", "", signer, False),
        ("dkim = inet:localhost:8891", "587 inet n - n - - smtpd -o smtpd_milters=$dkim\n", signer, False),
        ("smtpd_milters = inet:localhost:12301", "", "Mode sv\n", False),
        ("smtpd_milters = local:opendkim/opendkim.sock", "", None, False),
    ):
        with Stage() as stage:
            os.mkdir(f"{stage.directory}/default")
            write_file(stage, "default/opendkim", '#SOCKET=inet:11332\nSOCKET="inet:12301@localhost" # ours\n')
            if opendkim_conf:
                write_file(stage, "opendkim.conf", opendkim_conf)
            source = directory(stage, f"mydestination =\n{settings}", MASTER + services)
            allows(stage, source, ["!*", "nobody.invalid" if "qa@" in settings else "*"] if stops else [],
                   settings + services)


def relay_recipients():
    """Only the known users of relay_domains get mail, and other domains are not affected"""
    with Stage() as stage:
        comparison = Comparison(stage, """
            relayhost = [127.0.0.1]:@main@
            recipient_delimiter = +
            relay_domains = corp.example, open.example, old.example
            relay_recipient_maps = hash:@dir@/users
            virtual_alias_maps = inline:{info@corp.example=ann@corp.example, self@corp.example=self@corp.example}
            smtp_generic_maps = inline:{@old.example=@example.net}""", {
            "users": "ann@corp.example OK\nbob@sub.corp.example x\n@open.example OK\neve@old.example OK"})
        known = ["ANN@corp.example", "ann+x@corp.example", "bob@sub.corp.example", "info@corp.example",
                 "self@corp.example", "any@open.example", "eve@old.example", "any@example.net"]
        unknown = ["bob@corp.example", "anna@corp.example", "ann@sub.corp.example", "any@sub.open.example",
                   "zoe@old.example"]
        same(comparison, [Letter(APP, to) for to in known + unknown], len(known))


def clients():
    """Negated networks, a client access table and a stricter second listener"""
    with Stage() as stage:
        comparison = Comparison(stage, """
            relayhost = [127.0.0.1]:@main@
            mynetworks = !127.0.1.5, 127.0.0.1, 127.0.1.0/24, 127.0.2.0/24
            smtpd_client_restrictions = check_client_access hash:@dir@/clients""",
            {"clients": "127.0.2 REJECT\n127.0.2.7 OK\n127.0.3.1 OK"},
            "127.0.0.1:@second@ inet n - n - - smtpd\n -o mynetworks=127.0.1.4\n")
        sources = ["127.0.0.1", "127.0.0.2", "127.0.1.4", "127.0.1.5", "127.0.1.6", "127.0.2.6", "127.0.2.7",
                   "127.0.3.1"]
        letters = [Letter(APP, "to@example.net", client) for client in sources]
        report = same(comparison, [*letters, Letter(APP, "to@example.net", port="second")], 4)
        listed(report, f"127.0.0.1:{comparison.values['second']}: not converted")


def allow_lists():
    """Networks from a file and a table, and access tables that permit only some senders and recipients"""
    with Stage() as stage:
        comparison = Comparison(stage, """
            relayhost = [127.0.0.1]:@main@
            mynetworks = @dir@/networks, hash:@dir@/hosts
            smtpd_sender_restrictions = check_sender_access hash:@dir@/senders, reject
            smtpd_recipient_restrictions = check_recipient_access regexp:@dir@/recipients""", {
            "networks": "# The office\n!127.0.1.5\n127.0.0.1 127.0.1.0/24",
            "hosts": "127.0.2.7 OK",
            "senders": "example.com OK",
            "recipients": "/@example\\.net$/ OK\n/^qa@example\\.org$/ OK\n/.*/ REJECT"})
        letters = [Letter(APP, "to@example.net", f"127.0.{host}") for host in ("1.4", "1.5", "2.7", "2.8")]
        senders = ["app@sub.example.com", "app@notexample.com", "app@example.org"]
        letters += [Letter(sender, "to@example.net") for sender in senders]
        letters.append(Letter(APP, "to@example.net to@sub.example.net qa@example.org customer@example.org"))
        listed(same(comparison, letters, 5), "accepts the null sender", "also applies to alias targets")


def relay_domains():
    """Clients that may send only to relay_domains"""
    for restrictions, domains in (("reject_unauth_destination, permit_mynetworks, reject", "hash:@dir@/domains"),
                                  ("permit_auth_destination, reject", "example.net")):
        with Stage() as stage:
            comparison = Comparison(stage, f"""
                relayhost = [127.0.0.1]:@main@
                mynetworks = 127.0.0.0/24
                relay_domains = {domains}
                smtpd_client_restrictions = permit_mynetworks, reject
                smtpd_relay_restrictions = {restrictions}""", {"domains": "example.net OK"})
            recipients = "to@example.net to@a.example.net to@notexample.net to%example.org@example.net"
            same(comparison, [Letter(APP, recipients, client) for client in ("127.0.0.2", "127.0.1.2")], 2)


def rejected_senders():
    """Tables of rejected senders, with exceptions, in Postfix's search order"""
    with Stage() as stage:
        comparison = Comparison(stage, """
            relayhost = [127.0.0.1]:@main@
            recipient_delimiter = +
            smtpd_sender_restrictions = check_sender_access hash:@dir@/keys, check_sender_access regexp:@dir@/more""", {
            "keys": """
                old.example REJECT closed
                ops@old.example OK
                lab.old.example DUNNO
                spam@example.com 550 5.7.1 no
                root@ REJECT
                @example.com REJECT""",
            "more": r"/^cron@|\.invalid$/ REJECT"})
        senders = [APP, "", "a@old.example", "a@b.OLD.example", "a@bold.example", "ops@old.example", "a@b.invalid",
                   "ops+x@old.example", "root@lab.old.example", "cron@lab.old.example", "root+x@example.com",
                   "Spam+x@example.com", '"spam"@example.com', "spammer@example.com"]
        listed(same(comparison, [Letter(sender, "to@example.net") for sender in senders], 7), "never matches")


def header_checks():
    """IGNORE and PREPEND leave the same fields"""
    with Stage() as stage:
        comparison = Comparison(stage, "relayhost = [127.0.0.1]:@main@\nheader_checks = regexp:@dir@/checks", {
            "checks": r"""
                /^Received:\sfrom .*\[127\.0\.0\.1\]|^Received:.*\[10\./ IGNORE
                /^\s*X-Spam/ IGNORE
                /^(User-Agent|Organization|X-Set):/ IGNORE
                /^X-Priority:\s*1/ STRIP
                /^Subject:/ PREPEND X-Set: relay
                /^Subject:/ PREPEND X-Never: reached
                /^From:.*@shop\.example/ PREPEND X-Tenant: shop"""})
        header = ("Return-Path: <old@example.com>\r\nReceived: from a\r\n\t([10.0.0.1]) by b\r\n"
                  "Received: from c ([192.0.2.1]) by a\r\nX-Spam-Score: 1\r\nORGANIZATION: x\r\nX-Set: mine\r\n"
                  "X-Priority:1\r\nX-Priority: 3\r\n")
        letters = [Letter(sender, "to@example.net", header=header) for sender in (APP, "a@shop.example")]
        listed(same(comparison, letters, 2), "line 6: not converted")
        own = (b"date:", b"message-id:", b"received: by postfix.test.invalid", b"x-baton-hops: 1")
        for copies in comparison.copies.values():
            before, after = ([field for field in sorted(re.split(rb"\r\n(?![ \t])", copy))
                              if not field.lower().startswith(own)] for copy in copies)
            equal(after, before, "fields")


@declare("all", needs="opendkim dkimpy")
def opendkim():
    """Baton signs with the keys that OpenDKIM chose"""
    import dkim

    senders = [APP, "a@sub.example.com", "a@example.org", "a@sub.example.org", "a@notexample.com"]
    tables = "KeyTable {0}/keys\nSigningTable "
    for settings, signing, count in (
        ("Domain example.com,example.org\nSelector one # since May\nKeyFile {0}/example.com\nSubDomains yes", "", 4),
        (tables + "refile:{0}/signing", "*@example.com com\n*@*.example.org org\n*@example.org org\n", 3),
        (tables + "{0}/signing", "# By domain\nExample.com com\n.example.org org\nexample.org org\n", 3),
    ):
        with Stage() as stage:
            port, key = free_port(), Path(certificate(stage)[1]).read_text()
            comparison = Comparison(stage, f"relayhost = [127.0.0.1]:@main@\nsmtpd_milters = inet:127.0.0.1:{port}")
            traditional = subprocess.check_output(["openssl", "genrsa", "-traditional", "1024"], text=True)
            inline = "".join(traditional.splitlines()[1:-1])
            write_file(stage, "example.com", key)
            write_file(stage, "keys", f"com %:one:{stage.directory}/%\norg example.org:two:{inline}\n")
            write_file(stage, "signing", signing)
            comparison.postfix.write("opendkim.conf", f"Mode s\nSocket inet:{port}@127.0.0.1\nRequireSafeKeys no\n"
                                                      f"{settings.format(stage.directory)}\n")
            stage.spawn(["opendkim", "-f", "-x", f"{comparison.postfix.directory}/opendkim.conf"],
                        f"{stage.directory}/opendkim.log")
            until(functools.partial(can_connect, port), "OpenDKIM listens")
            report = same(comparison, [Letter(sender, "to@example.net") for sender in senders], 5)
            check("milters" not in report and inline[:40] not in report + comparison.configuration, report)
            signed = [copies for copies in comparison.copies.values() if b"DKIM-Signature" in b"".join(copies)]
            equal(len(signed), count, "signed messages")
            for before, after in signed:
                equal(*(sorted(re.findall(rb"\s[ds]=[\w.]+;", copy)) for copy in (after, before)), "signatures")
                public = subprocess.check_output(["openssl", "pkey", "-pubout"], text=True,
                                                 input=key if b"s=one;" in after else traditional)
                record = "p=" + "".join(public.splitlines()[1:-1])
                check(dkim.verify(after, dnsfunc=lambda *_, text=record, **__: text.encode()), "invalid signature")


@declare("all")
def many_aliases():
    """15,000 aliases go into a file of their own"""
    with Stage() as stage:
        table = "\n".join(f"first.last{n}@department.example.com first.last{n}@mail.example.net" for n in range(15000))
        comparison = Comparison(stage, "relayhost = [127.0.0.1]:@main@\nvirtual_alias_maps = hash:@dir@/virtual",
                                {"virtual": table})
        same(comparison, [Letter(APP, f"first.last{n}@department.example.com") for n in (0, 14999, 15000)], 3)


def directory(stage, settings, master=MASTER, **tables):
    path = Path(stage.directory, "postfix")
    path.mkdir(exist_ok=True)
    base = "compatibility_level = 3.6\nmyhostname = relay.example.com\nrelayhost = [smtp.example.com]:587\n"
    for name, text in {"main.cf": f"{base}{settings}\n", "master.cf": master, **tables}.items():
        (path / name).write_text(text)
        os.utime(path / name, (1e9, 1e9))
    return str(path)


def never_wider():
    """What cannot be evaluated leaves clients out, and says so"""
    own = "mynetworks = 10.0.0.0/24\n"
    tables = {"blocked": "spam@example.com HOLD\n", "names": "bad.example.com REJECT\n10.0.0.1 OK\n",
              "networks": "10.0.0.0/25 REJECT\n10.9.0.0/16 OK\n", "twice": "10.0.0.1 OK\n10.0.0.1 REJECT\n",
              "mac": "a@example.com REJECT\rb@example.com REJECT\r",
              "comma": "10.0.0 OK, reject\n", "mixed": "10.7 OK\nbad.example.com REJECT\n"}
    for settings, expected, note in (
        ("mynetworks_style = subnet\ninet_protocols = ipv4", ["127.0.0.0/8"], ""),
        ("mynetworks = 10.1.0.0/16 !bad.example.com 10.0.0.0/8", ["10.1.0.0/16"], "!bad.example.com"),
        ("mynetworks = 10.0.0.5/8 10.1.0.0/16", [], "10.0.0.5/8"),
        ("mynetworks = !mysql:/etc/postfix/x.cf 10.0.0.0/8", [], "mysql"),
        (own + "smtpd_relay_restrictions = permit_sasl_authenticated, reject", [], ""),
        (own + "smtpd_relay_restrictions = permit_mynetworks", [], "without a reject"),
        (own + "smtpd_sender_restrictions = check_sender_access texthash:/etc/postfix/blocked", [], "/24 may not"),
        (own + "smtpd_client_restrictions = check_client_access texthash:/etc/postfix/names", [], "/24 may not"),
        (own + "smtpd_client_restrictions = check_client_access hash:/etc/postfix/missing", [], "No such file"),
        (own + "smtpd_client_restrictions = check_client_access cidr:/etc/postfix/networks", ["10.0.0.128/25"], ""),
        (own + "smtpd_client_restrictions = check_client_access texthash:/etc/postfix/twice", [], "duplicate key"),
        (own + "smtpd_client_restrictions = check_client_access texthash:/etc/postfix/comma", [], "/24 may not"),
        (own + "smtpd_relay_restrictions = check_client_access texthash:/etc/postfix/mixed reject", [], "10.7.0.0/16"),
        (own + "relay_domains = example.com\nsmtpd_relay_restrictions = check_client_access inline:{10.0.0.1=OK} "
         "reject_unauth_destination", ["10.0.0.1/32"], "may no longer send to relay_domains"),
        (own + "relay_domains = !a.example.com example.com\nsmtpd_relay_restrictions = reject_unauth_destination", [],
         "10.0.0.0/24 may no longer"),
        (own + "smtpd_sender_restrictions = check_sender_access texthash:/etc/postfix/mac", [], "end in CR"),
        (own + "smtpd_data_restrictions = check_policy_service unix:policy", [], "check_policy_service"),
        (own + "smtpd_client_restrictions = permit_mynetworks reject_rbl_client x.example", ["10.0.0.0/24"], "rbl"),
        (own + "smtpd_tls_security_level = encrypt", [], "requires TLS"),
        (own + "smtpd_upstream_proxy_protocol = haproxy", [], "--balancer"),
        (own + "master_service_disable = inet", [], "no SMTP server"),
    ):
        with Stage() as stage:
            done = convert(stage, directory(stage, settings, **tables), "--dry-run")
            networks = re.findall(r'"(.*?)"', re.search(r"relayFrom: \[(.*?)\]", done.stdout, re.DOTALL)[1])
            equal(list(map(ipaddress.ip_network, networks)), list(map(ipaddress.ip_network, expected)), settings)
            listed(done.stderr, note)
    with Stage() as stage:
        source = directory(stage, own, MASTER.replace("smtpd", "smtpd\n  -omynetworks=10.0.0.5"))
        listed(convert(stage, source, status=1).stderr, "master.cf, line 1", "-o NAME=VALUE")
        source = directory(stage, own + "relay_domains = example.com\nsmtpd_sasl_auth_enable = yes\n"
                           "smtpd_relay_restrictions = permit_sasl_authenticated reject_unauth_destination "
                           "check_policy_service unix:policy")
        listed(convert(stage, source, "--dry-run", "--relay-from", "10.0.0.0/24").stdout, 'authentication: "required"')


def listeners():
    """TLS, logins and limits of master.cf's listeners; every other setting is listed"""
    with Stage() as stage:
        pem, key = certificate(stage)
        port, second = free_port(), free_port()
        source = directory(stage, f"""\
inet_interfaces = loopback-only
inet_protocols = ipv4
smtpd_tls_cert_file = {pem}
smtpd_tls_key_file = {key}
smtpd_tls_security_level = may
message_size_limit = 100000
relayhost = [127.0.0.1]:{free_port()}
smtpd_milters = unix:dkim
biff = no
smtp_sasl_password_maps = static:me:secret
smtp_sasl_pasword_maps = static:me:secret
virtual_alias_maps = regexp:/etc/postfix/virtual, ldap:/etc/postfix/ldap.cf""", f"""\
{port} inet n - n - - smtpd
{second} inet n - n - - smtpd -o smtpd_tls_security_level=encrypt -o smtpd_sasl_auth_enable=yes
  -o smtpd_relay_restrictions=permit_sasl_authenticated,reject -o content_filter=scan:
smtp unix - - n - - smtp
""", virtual="/^[a-f]+@example\\.com$/ ann@example.com\n")
        report = convert(stage, source).stdout
        listed(report, "smtpd_milters = unix:dkim", f"{second}/inet/content_filter", "virtual, line 1", "ldap:",
               "smtp_sasl_password_maps: not converted", "smtp_sasl_pasword_maps", "Not needed in Baton: biff")
        check("secret" not in report, "a password is shown")
        check(Path(stage.directory, "postfix-differences.txt").read_text() in report, "the saved list differs")
        node = stage.node([])
        node.path = f"{stage.directory}/baton.json5"
        node.start()
        for number, expected in (port, 250), (second, 530):
            with smtplib.SMTP("127.0.0.1", number, "app.example.com", 30) as client:
                client.starttls()
                client.ehlo()
                equal((client.esmtp_features["size"], client.mail(APP)[0]), ("100000", expected), "SIZE and MAIL")
        listed(convert(stage, source, status=1).stderr, "--replace")


def transport_settings():
    """Direct delivery, certificate verification, limits, postscreen and client certificates become valid settings"""
    screened = MASTER.replace("- - smtpd", "- 1 postscreen\nsmtpd pass - - n - - smtpd")
    with Stage() as outer:
        pem, key = certificate(outer)
        for main_cf, master, expected, note in (
            ("relayhost =\nsmtp_tcp_port = 2526\nsmtp_tls_security_level = dane\n"
             "smtp_destination_concurrency_limit = 3\nsmtp_destination_rate_delay = 1s", MASTER,
             ['type: "mx"', "port: 2526", 'tls: "opportunistic"', "maximumConnectionsPerDomain: 3"],
             "smtp_destination_rate_delay = 1s"),
            ("relayhost =\ninet_protocols = ipv4\nsmtp_tls_policy_maps = inline:{.bank.example=encrypt}", MASTER,
             ['recipientDomain: ["*.bank.example"], upstreams: ["direct_2"]',
              '"direct_2", type: "mx", tls: "required"'], "both IPv4 and IPv6"),
            ("sender_dependent_default_transport_maps = inline:{<>=discard:}", MASTER, ["send: false"], "no bounces"),
            ("smtp_destination_rate_delay = 5s\nsmtp_destination_recipient_limit = 7\nsmtp_helo_name = out.example.com",
             MASTER, ['rate: "12 messages/m"', "maximumRecipients: 7", 'helo: "out.example.com"'], ""),
            (f"smtp_tls_CAfile = {pem}\nsmtp_tls_policy_maps = static:{{secure match=mx.example.org ciphers=high}}",
             MASTER, ['tls: "verify"', 'serverName: "mx.example.org"', f'caFile: "{pem}"'], "ciphers=high"),
            ("relayhost = smtp.example.com:465\nsmtp_tls_wrappermode = yes\nsmtp_tls_security_level = encrypt\n"
             f"smtp_tls_chain_files = {key}, {pem}", MASTER,
             ['tls: "required"', "implicitTls: true", 'certificateFile: "client.pem"'], "if that has MX records"),
            (f"smtpd_tls_chain_files = {key}, {pem}\nsmtpd_tls_security_level = encrypt\nsmtpd_tls_req_ccert = yes\n"
             f"smtpd_tls_CAfile = {pem}\nsmtpd_recipient_limit = 200", MASTER,
             ['clientCertificate: "required"', f'clientCaFile: "{pem}"', "maximumRecipients: 200"], ""),
            ("smtp_sasl_auth_enable = yes\nsmtp_sasl_password_maps = static:me:/etc/tokens/me", MASTER, [], "XOAUTH2"),
            ("smtp_sasl_auth_enable = yes\nsmtp_sasl_password_maps = static:me:/abc", MASTER, ["passwordFile"], ""),
            ("", screened, ['address: "0.0.0.0:25"'], "the tests of postscreen"),
            ("postscreen_access_list = reject", screened, ["relayFrom: []"], "postscreen_access_list may reject"),
        ):
            with Stage() as stage:
                # setup checks the result as a node would, and fails if it is invalid.
                listed(convert(stage, directory(stage, main_cf, master)).stdout, note)
                listed(Path(stage.directory, "baton.json5").read_text(), *expected)


def errors():
    """A missing directory, a broken main.cf and an invalid result leave nothing behind"""
    with Stage() as stage:
        listed(convert(stage, f"{stage.directory}/none", status=1).stderr, "none/main.cf: No such file")
        listed(convert(stage, directory(stage, "relayhost [a.example]"), status=1).stderr, "main.cf, line 4")
        listed(convert(stage, directory(stage, "relayhost = [a.example]:none"), status=1).stderr, "next hop")
        source = directory(stage, "myhostname = a_b\nsmtp_sasl_auth_enable = yes\nsmtp_sasl_password_maps = static:a:b")
        convert(stage, source, status=1)
        equal(os.listdir(stage.directory), ["postfix"], "files")
        done = subprocess.run(
            ["unshare", "-m", "sh", "-c", 'mount -t tmpfs none /usr/sbin && exec "$@"', "-", BATON, "setup",
             "--from-postfix", source, "--directory", stage.directory], capture_output=True, text=True, check=False)
        listed(done.stderr, "postconf is not installed")


def old_queue():
    """The guide's commands move deferred and held mail from Postfix to Baton"""
    with Stage() as stage:
        postfix = Postfix(stage, relay_to=free_port(), settings="always_bcc = archive@example.org")
        with smtplib.SMTP("127.0.0.1", postfix.port, "app.example.com", 30) as client:
            for name in "ann", "bob":
                client.sendmail(APP, f"{name}@example.net", f"Subject: {name}\r\n\r\nHello\r\n")
        until(lambda: postfix.command("postqueue", "-j").count('"deferred"') == 2, "both are deferred")
        postfix.command("postsuper", "-h", re.search(r'"queue_id": "(\w+)"', postfix.command("postqueue", "-j"))[1])
        upstream = Upstream(stage)
        node = stage.node([upstream.port], recipients={"archive": "archive@example.org"}).start()
        lines = [line for _, line in commands("start/postfix.md") if "baton" not in line]
        script = "\n".join(lines).replace("[127.0.0.1]:2525", f"[127.0.0.1]:{node.port}")
        script = script.replace("systemctl restart postfix", "postfix stop; postfix start")
        done = subprocess.run(["sh", "-ec", script], env={**os.environ, "MAIL_CONFIG": f"{postfix.directory}/etc"},
                              check=False, capture_output=True, text=True)
        equal(done.returncode, 0, f"the commands ({done.stderr}{postfix.log()})")
        check(not can_connect(postfix.port), "Postfix has closed its port")
        until(lambda: upstream.mail, "the deferred message arrives")
        postfix.command("postsuper", "-H", "ALL")
        postfix.command("postqueue", "-f")
        postfix.await_empty()
        node.await_empty()
        equal(sorted(to for mail in upstream.mail for to in mail.recipients),
              ["ann@example.net", "archive@example.org", "archive@example.org", "bob@example.net"], "recipients")


main(routing, rewriting, staging, local_mail, bounces, connections, unsent_mail, unconverted_stops, filters,
     relay_recipients, clients, allow_lists, relay_domains, rejected_senders, header_checks, opendkim, many_aliases,
     never_wider, listeners, transport_settings, errors, old_queue)
