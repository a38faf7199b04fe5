#!/usr/bin/python3
"""Follows the manual's start pages, guides and procedures, and checks that each achieves what it says."""

import json
import re
import shlex
from pathlib import Path

from event_shapes import SHAPES, Event
from helpers.dovecot import Dovecot
from helpers.first_tutorials import follow_first_message, follow_one_node, publish
from helpers.flowing_mail import Flow, expect_only
from helpers.service import Endpoint
from helpers.tutorial_site import HOME, SERVICES, TENANT, Site
from pages import Page
from postfix import Postfix
from support import ROOT, Upstream, check, equal, main, until
from tiers import declare

NEEDS = "root knot dkimpy"
PUBLIC = "--public-name mail.example.com --certificate-file fullchain.pem --key-file privkey.pem"
HOSTS = ("10.0.0.1", "10.0.0.2", "10.0.0.3")
UNKNOWN_USER = "550 5.1.1 User unknown"
# Runs the service of compose.yaml on the machine itself.
DOCKER = """#!/bin/sh -e
case "$*" in
"compose up --wait")
    cp -r secrets /run/secrets
    xargs -a variables sh -c 'exec env "$@" baton serve' sh >>/run/baton.log 2>&1 &
    baton wait ;;
"compose exec baton "*) shift 3; exec "$@" ;;
*) exit 1 ;;
esac
"""


def relay(site, options=""):
    """The node of one-node.md, from which the guides continue."""
    machine = site.machine().install()
    machine.run(f"baton setup --provider sendgrid --password-file - --bounce-from postmaster@example.com {options} "
                "--start && baton wait")
    return machine


def cluster(site):
    first, *others = (site.machine(host).install() for host in HOSTS)
    first.run(f"baton setup --hosts {','.join(HOSTS)} --provider sendgrid --password-file - --start")
    invitation = first.run("baton setup --print invitation").strip()
    for machine in others:
        machine.run(f"baton setup {invitation} --start")
    first.run("baton wait --for can-lose-one --timeout 2m")
    return first


def send(machine, text, sender="shop@example.com"):
    machine.run(f"printf 'Subject: x\\n\\n{text}\\n' | baton sendmail -f {sender} ann@example.net")


def await_links(machine):
    until(lambda: machine.execute("curl https://mail.example.com/healthz")[0] == 0, "the node has its key for links")


def reject(provider, reply, condition):
    provider.script = lambda *request: reply if condition(*request) else provider.answer(*request)


@declare("all", needs="binutils xz")
def install():
    """Real packages of the program under test are made, installed and removed"""
    with Site() as site, Page("start/install.md", site) as page:
        machine = site.machine()
        machine.run(f"rm /run/bin/apt; cd '{ROOT}'; cp -r README.md Sources cluster ops ~")
        machine.add_tool("dpkg-deb", '#!/bin/sh\nDPKG_DEB_COMPRESSOR_LEVEL=0 exec /usr/bin/dpkg-deb "$@"')
        page.follow("apt install")
        machine.run("mv .build/packages/* .")
        page.follow("apt purge")
        machine.run("test -f $(grep -oP '^Documentation=.*file:\\K\\S+' /lib/systemd/system/baton.service)")
        page.follow("systemctl disable")
        machine.run("baton setup --provider sendgrid --password-file - --start && baton wait")
        send(machine, "from the archive")
        site.sendgrid.find(b"from the archive")
        page.follow()
        equal(machine.run("find /etc /opt /usr/bin /usr/local/bin /var/lib -maxdepth 1 -name baton"), "", "remains")


def first_message():
    """Two messages arrive without a provider, one of them after an outage and a restart"""
    with Site() as site:
        follow_first_message(Page("start/first-message.md", site))


def one_node():
    """The tutorial leads from the installation to a message that dkimpy verifies"""
    with Site() as site:
        follow_one_node(Page("start/one-node.md", site))


@declare("all")
def three_hosts():
    """A message goes through the balancer and the cluster to the main provider"""
    with Site(public_address="10.0.0.9") as site:
        for host in HOSTS:
            site.machine(host).install()
        with Page("start/three-hosts.md", site) as page:
            page.follow("curl")
            site.machine().run("baton wait --for can-lose-one --timeout 2m")
            await_links(site.machine())
        site.ses.find(b"My first message")


@declare("all")
def containers():
    """The variables and secrets of compose.yaml give a working relay"""
    with Site() as site:
        machine = site.machine()
        compose = Path(ROOT, "ops/container/compose.yaml").read_text().replace("smtp.example.com", "smtp.sendgrid.net")
        variables = re.findall(r"(?m)^ +(BATON_\w+): (\S+)", compose)
        machine.file(f"{HOME}/variables").write_text("\n".join(map("=".join, variables)))
        machine.add_tool("docker", DOCKER)
        machine.run('ln -s "$BATON_BINARY" /run/bin/baton')
        Page("start/containers.md", site).follow()
        equal(site.sendgrid.recipients(), ["ann@example.net"], "recipients")


@declare("all", needs="postfix")
def postfix():
    """Baton takes over the port and the relay host of a running Postfix"""
    with Site() as site:
        upstream, machine = Upstream(site, at=(SERVICES, 25)), site.machine().install()
        machine.file("/etc/postfix/main.cf").write_text(
            f"compatibility_level = 3.6\nrelayhost = [{SERVICES}]\nmynetworks = 127.0.0.0/8\ninet_protocols = ipv4\n")
        machine.run("cp /usr/share/postfix/master.cf.dist /etc/postfix/master.cf; rm -rf /var/spool/postfix/*")
        machine.run("touch /etc/aliases; newaliases; systemctl restart postfix")
        Page("start/postfix.md", site).follow()
        machine.run("swaks --server 127.0.0.1:25 --from shop@example.com --to ann@example.net --body converted")
        check(b"Postfix" not in upstream.find(b"converted").content, "Postfix still has the port")


@declare("all")
def providers():
    """Each provider's command writes a valid configuration"""
    with Site() as site:
        machine = site.machine().install()
        Page("guides/providers.md", site).follow()
        routing = machine.execute("baton upstreams explain --to ann@example.net --header 'List-Unsubscribe: <x>'")[1]
        check(re.search(r"(?m)^bulk ", routing), f"list mail does not use the broadcast stream: {routing}")


def start_tenant(site, connector):
    """Postfix takes mail for example.com from anybody, and relays only for the connector's addresses."""
    def listen(directory):
        with open(f"{directory}/etc/master.cf", "a") as services:
            services.write(f"{SERVICES}:25 inet n - n - - smtpd\n")

    site.names[TENANT] = SERVICES
    return Postfix(site, prepare=listen, settings=f"""
mynetworks = {" ".join(connector)}
relay_domains = example.com
relay_transport = capture
smtpd_peername_lookup = no
smtpd_tls_security_level = may
smtpd_tls_chain_files = {site.certificate[1]} {site.certificate[0]}
smtpd_relay_restrictions = permit_mynetworks, permit_auth_destination,
  check_client_access static:{{{{550 5.7.64 TenantAttribution; Relay Access Denied}}}}, reject
""")


@declare("all", needs="postfix")
def connector():
    """With one of three nodes missing from the connector, no external mail bounces, and status names that node"""
    with Site() as site, Page("guides/microsoft-and-google.md", site) as page:
        tenant = start_tenant(site, HOSTS[:2])
        first = cluster(site)
        (_, setup), = page.remaining[0].commands
        page.follow("upstreams test")
        for host in HOSTS[1:]:
            site.machine(host).run(setup)
        first.run("baton wait --for can-lose-one --timeout 2m")
        page.follow()
        for number in range(10):
            for host in HOSTS:
                for to in "colleague@example.com", f"customer{number}@example.net":
                    site.machine(host).run(f"echo 'Subject: A scan' | baton sendmail -f scans@example.com {to}")
        until(lambda: sum(b"A scan" in mail for mail in tenant.captured()) == 60, "all mail has arrived", 120)
        equal(json.loads(first.execute("baton find --state bounced --json")[1])["mail"], [], "bounced mail")

        def named_nodes():
            problems = json.loads(first.execute("baton status --json")[1])["problems"]
            return [name for one in problems if one["name"] == "upstream-unreachable-here" for name in one["nodes"]]

        equal(until(named_nodes, "status names a node"), ["node-10-0-0-3"], "the named nodes")
        tenant.command("postconf", "-e", f"mynetworks = {' '.join(HOSTS)}")
        tenant.postfix("reload")
        test = "baton upstreams test first --every-node --from scans@example.com --to ann@example.org"
        until(lambda: first.execute(test)[0] == 0, "the tenant relays for all nodes")
        until(lambda: not named_nodes(), "status no longer names the node")


def fallback():
    """The fallback carries the test and the mail of a real outage, but no other; routes then divide the mail"""
    with Site() as site:
        machine = relay(site)
        Page("guides/fallback.md", site).follow()
        site.ses.find(b"Subject: Delivery check")
        send(machine, "afterwards")
        site.sendgrid.find(b"afterwards")
        site.sendgrid.is_down = True
        send(machine, "in an outage")
        site.ses.find(b"in an outage")
        Page("guides/routes.md", site).follow()


@declare("all", needs="dovecot")
def inbox():
    """The canary is found in the seed mailbox"""
    with Site() as site:
        mailbox, accept = Dovecot(site, (SERVICES, 993), site.certificate), site.sendgrid.script

        def deliver(session, step, argument):
            if step == ".":
                results = b"Authentication-Results: mx.example.net; spf=pass; dkim=pass; dmarc=pass\r\n"
                mailbox.deliver(session.sender, session.recipients[0], results + session.content)
            return accept(session, step, argument)

        site.sendgrid.script, site.names["imap.example.net"] = deliver, SERVICES
        relay(site)
        Page("guides/inbox.md", site).follow()


@declare("all")
def domains():
    """The printed records pass the check"""
    with Site() as site, Page("guides/domains.md", site) as page:
        relay(site)
        page.follow("domain check")
        publish(site, page.printed)


@declare("all")
def provider_feedback():
    """A signed event at the printed URL turns a delivery into a bounce"""
    with Site() as site, Page("guides/provider-feedback.md", site) as page:
        machine, recipient = relay(site), "nobody@example.net"
        page.follow("baton sendmail")
        url = re.search(r"https://\S+/feedback/\w+", page.printed)[0]
        page.follow("baton find")
        until(lambda: " delivered " in machine.execute(f"baton find --to {recipient}")[1], "it is delivered")
        event = Event("bounce/bounce", recipient, UNKNOWN_USER, *site.sendgrid.accepted[recipient])
        body = json.dumps(SHAPES["sendgrid"](event))
        headers = [f"-H{name}: {value}" for name, value in site.sendgrid.credentials(body.encode()).items()]
        machine.run(shlex.join(["curl", url, "-d", body, *headers]))


@declare("all")
def direct_delivery():
    """Mail reaches the recipient's MX host"""
    with Site() as site:
        receiver = Upstream(site, at=(SERVICES, 25))
        site.dns.zone("example.net", f"@ MX 10 mx\nmx A {SERVICES}\n")
        relay(site)
        site.configure('dns: { trustAnchorFile: "off" },\n')
        Page("guides/direct-delivery.md", site).follow()
        receiver.find(b"Subject: Direct")


@declare("all")
def printers():
    """A provider that rejects the printer's sender accepts its mail, and other senders stay as they are"""
    with Site() as site:
        reject(site.sendgrid, "550 5.7.1 Sender not verified",
               lambda session, step, _: step == "MAIL" and session.sender.endswith(".lan"))
        relay(site).run("rm -f /etc/aliases")
        Page("guides/printers.md", site).follow()
        scan = site.sendgrid.find(b"swaks")
        equal([scan.sender, scan.parsed()["From"]], ["scans@example.com"] * 2, "the printer's senders")
        equal(site.sendgrid.find(b"Subject: Cron").sender, "root@example.com", "cron's sender")


@declare("all")
def applications():
    """A key logs in on port 587, and is limited and rotated; the certificate is replaced"""
    with Site() as site:
        relay(site)
        Page("guides/applications.md", site).follow()
        Page("operate/certificates.md", site).follow()


@declare("all")
def aliases():
    """The alias and the archive get their mail, and the customer gets none"""
    with Site() as site:
        relay(site)
        Page("guides/aliases.md", site).follow()
        equal([to.partition("@")[0] for to in site.sendgrid.recipients()], ["ann", "archive", "oncall", "staging"],
              "recipients")


@declare("all")
def http_api():
    """An application sends over HTTP, also with a template, and gets events"""
    with Site() as site:
        relay(site)
        endpoint, values = Endpoint(site, port=8000, host=SERVICES), {}
        for page in (Page("guides/http-api.md", site), Page("guides/receiving-events.md", site),
                     Page("guides/using-templates.md", site)):
            page.values = values
            page.follow()
        site.sendgrid.find(b"Welcome, Ann")
        until(lambda: any(b"ann@example.net" in post.body for post in endpoint.posts), "the webhook gets an event")


@declare("all")
def opens_and_clicks():
    """A click on the delivered link appears in the report"""
    with Site() as site, Page("guides/opens-and-clicks.md", site) as page:
        machine = relay(site)
        page.follow("curl")
        await_links(machine)
        page.follow("baton report")
        html = site.sendgrid.find(b"Subject: News").parsed().get_body().get_content()
        link = re.search(r"https://mail.example.com/[^'\"]+", html)[0]
        target = machine.run(f"curl -A 'Mozilla/5.0 Firefox/128.0' -o /dev/null -w '%{{redirect_url}}' '{link}'")
        equal(target, "https://example.com/sale", "the link's target")


@declare("all")
def campaign():
    """The commands lead from a CSV file to a report"""
    with Site() as site:
        await_links(relay(site, f"--services tracking {PUBLIC}"))
        Page("guides/campaign.md", site).follow()
        site.sendgrid.find(b"Hello there")


@declare("all")
def imports():
    """Those who declined or left are excluded"""
    with Site() as site:
        machine = relay(site)
        Page("guides/imports.md", site).follow()
        equal(sorted(re.findall(r"(\w+)@", machine.run("baton unsubscribes export"))), ["bob", "chris"], "excluded")
        machine.run("baton suppressions list gone@example.net")


def troubleshooting():
    """The reader finds out why a message bounced, and the next one arrives"""
    with Site() as site:
        reject(site.sendgrid, UNKNOWN_USER, lambda _, step, to: step == "RCPT" and to == "ann@example.net")
        machine = relay(site)
        send(machine, "to a missing mailbox")
        Page("operate/troubleshooting.md", site).follow()
        site.sendgrid.script = site.sendgrid.answer
        send(machine, "to the new mailbox")
        site.sendgrid.find(b"to the new mailbox")


@declare("all")
def operation():
    """Alerts arrive, settings change, the dashboard accepts its token, and cron's backup works"""
    with Site() as site:
        machine, endpoint = relay(site), Endpoint(site, port=8000, host=SERVICES)
        Page("operate/monitoring.md", site).follow()
        check(any(post.path == "/hooks/ops" for post in endpoint.posts), "the chat got no alert")
        Page("operate/settings.md", site).follow()
        Page("operate/backup.md", site).follow()
        *_, user, job = machine.run("cat /etc/cron.d/baton-backup").split(maxsplit=6)
        machine.run(shlex.join(["runuser", "-u", user, "--", "sh", "-c", job]))
        Page("operate/dashboard.md", site).follow()
        machine.run('curl -H "Authorization: Bearer $(cat /etc/baton/admin.token)" http://127.0.0.1:7480/api/v1/me')


@declare("full")
def stopping_mail():
    """Under flowing mail, the recipes for wrong invoices and a leaked key lose no good message, and send no bad one"""
    with Site() as site, Page("operate/stopping-mail.md", site) as page:
        machine = relay(site, "--services api")
        billing = machine.run("baton key add billing --sender example.com").strip()
        shop = machine.run("baton key add shop --sender example.com").strip()

        def post(key, message):
            return machine.execute(f"curl -H 'Authorization: Bearer {key}' -d '{json.dumps(message)}' "
                                   "http://127.0.0.1:8025/api/v1/messages")[0] == 0

        machine.run("baton queue hold --to-domain paused.example.net --yes")
        page.follow("rule list")
        wrong = [Flow(post, billing, "invoice", domain) for domain in ("example.net", "paused.example.net")]
        receipts = Flow(post, billing, "receipt", "paused.example.net")
        page.follow("reputation cancel")
        printed = machine.run("baton queue release --to-domain paused.example.net --yes")
        check("stay stopped" in printed, f"the end of the colleague's pause: {printed}")
        for flow in wrong:
            flow.stop()

        page.follow("key rotate")
        spam, resets = Flow(post, shop, "prize"), Flow(post, shop, "reset")
        page.follow("queue release")
        resets.key = page.values["KEY"]
        resets.await_more()
        page.follow()
        spam.stop()
        expect_only([receipts, resets], site.sendgrid.recipients,
                    lambda: json.loads(machine.run("baton queue list --json"))["matched"])


@declare("all")
def maintenance():
    """A node of a cluster is restarted, and its package is installed again"""
    with Site() as site:
        machine = cluster(site)
        Page("operate/restarts.md", site).follow()
        machine.add_tool("dpkg", "#!/bin/sh\nexec tar -c -C / ./usr/bin/baton")
        Page("operate/upgrading.md", site).follow()
        send(machine, "afterwards")
        site.sendgrid.find(b"afterwards")


@declare("all")
def hosts():
    """A dead host's mail survives while hosts are replaced, added, removed and forgotten"""
    with Site() as site, Page("operate/hosts.md", site) as page:
        first = cluster(site)
        site.machine(HOSTS[2]).run("baton queue hold --to-domain example.net --yes")
        send(site.machine(HOSTS[2]), "from the dead host")
        site.machine(HOSTS[2]).destroy()
        page.follow("node forget")
        site.machine(HOSTS[2]).destroy()
        until(lambda: "node-down" in first.execute("baton status")[1], "the host is reported as down")
        page.follow()
        until(lambda: first.execute("baton leases")[0] == 0, "all mail has an owner")
        first.run("baton queue release --to-domain example.net --yes")
        site.sendgrid.find(b"from the dead host")


if __name__ == "__main__":
    main(install, first_message, one_node, three_hosts, containers, postfix, providers, connector, fallback, inbox,
         domains, provider_feedback, direct_delivery, printers, applications, aliases, http_api, opens_and_clicks,
         campaign, imports, troubleshooting, operation, stopping_mail, maintenance, hosts)
