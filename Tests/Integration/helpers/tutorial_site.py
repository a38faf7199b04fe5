"""The network that the manual's examples assume: machines on 10.0.0.x, two providers and a name server.

All of it is in namespaces without a way out. A machine sees this system's files, but its changes to them are private.
"""

import ctypes
import os
import re
import shutil
import subprocess
import tempfile
import textwrap
from pathlib import Path

from nameserver import NameServer
from pages import converse
from support import BATON, ROOT, Stage, equal, until
from tutorial_support import HOSTS, SYSTEMCTL, PresetProvider, certificate_for

CLONE_NEWNET = 0x40000000
FIRST, SERVICES = "10.0.0.1", "10.0.0.100"
PROVIDERS = {"sendgrid": "10.0.0.101", "ses": "10.0.0.102"}
TENANT = "example-com.mail.protection.outlook.com"
PASSWORD = "the password of the examples"
HOME = "/run/home"

BOOT = f"""
mount -t tmpfs -o mode=755 none /run
for directory in /etc /opt /usr /var; do
    mkdir -p /run/upper$directory /run/work$directory
    mount -t overlay overlay -o lowerdir=$directory,upperdir=/run/upper$directory,workdir=/run/work$directory $directory
done
rm -rf /etc/baton* /var/lib/baton /var/spool/baton /usr/bin/baton /usr/local/bin/baton /etc/hosts /etc/resolv.conf
mkdir /run/bin {HOME}
touch /run/baton.log "$2"
mount --bind "$2" /run/baton.log
hostname "$1"
ip link set lo up
sleep infinity &
touch "$2.booted"
wait
"""
# Installs the program under test as the packages would. The test of install.md uses the real apt and packages.
APT = f"""#!/bin/sh -e
cd '{ROOT}/ops/packaging'
version=$("$BATON_BINARY" version | grep -oE '[0-9]+[.][0-9.]+' | head -n 1)
case "$*" in
"install ./baton_${{version}}_amd64.deb")
    if [ ! -e /usr/bin/baton ]; then
        touch /usr/bin/baton
        mount --bind -o ro "$BATON_BINARY" /usr/bin/baton
        install -D baton.json5 /etc/baton/baton.json5
    fi
    sh postinst configure
    systemctl restart baton ;;
"install ./baton-sendmail_${{version}}_all.deb")
    install sendmail/sendmail /usr/sbin/sendmail
    install -m 644 sendmail/sendmail.conf /etc/baton-sendmail.conf
    sh sendmail/postinst configure ;;
*) echo "no such package: $*"; exit 1 ;;
esac
"""
SERVICE_MANAGER = """#!/bin/sh -e
case "$*" in
"restart haproxy") haproxy -D -n 400 -f /etc/haproxy/haproxy.cfg ;;
"restart postfix") ! postfix status || postfix stop; postfix start ;;
"disable --now postfix") postfix stop ;;
"disable --now baton" | "stop baton") baton-service stop ;;
"start baton" | "restart baton" | "enable --now baton") baton-service restart ;;
*) echo "unexpected: systemctl $*"; exit 1 ;;
esac
"""


class Machine:
    home = HOME

    def __init__(self, site, address):
        self.site, self.address = site, address
        descriptor, log = tempfile.mkstemp(".log", f"{address}-", site.directory)
        os.close(descriptor)
        name = f"relay{address.rpartition('.')[2]}.example.com"
        self.boot(name, log)
        self.link = f"to{self.pid}"
        ip(f"link add {self.link} master wire up type veth peer name eth0 netns {self.pid}")
        names = {"localhost": "127.0.0.1", name: address, **site.names}
        self.file("/etc/hosts").write_text("".join(f"{at} {host}\n" for host, at in names.items()))
        self.file("/etc/resolv.conf").write_text(f"nameserver {SERVICES}\n")
        shutil.copyfile(site.certificate[0], self.file("/etc/ssl/certs/ca-certificates.crt"))
        for path in site.certificate:
            shutil.copy(path, self.file(self.home))
        self.file(f"{self.home}/.curlrc").write_text("silent\nshow-error\nfail-with-body\n")
        # A machine that replaces another has its hardware address too, which the neighbours have cached.
        hardware = f"02:00:00:00:00:{int(address.rpartition('.')[2]):02x}"
        self.run(f"ip address add {address}/24 dev eth0 && ip link set eth0 address {hardware} up")

    def boot(self, name, log):
        unshare = ["unshare", "--mount", "--net", "--uts", "--pid", "--kill-child", "--mount-proc"]
        self.process = self.site.spawn([*unshare, "bash", "-ec", BOOT, "boot", name, log], log)
        until(Path(f"{log}.booted").exists, f"{self.address} has started")
        self.pid = self.process.pid
        processes = f"/proc/{self.pid}/ns/pid_for_children"
        self.enter = ["nsenter", f"--target={self.pid}", "--mount", "--net", "--uts", f"--pid={processes}"]
        for tool, script in {"apt": APT, "systemctl": SERVICE_MANAGER, "baton-service": SYSTEMCTL}.items():
            self.add_tool(tool, script)

    def file(self, path):
        return Path(f"/proc/{self.pid}/root{path}")

    def add_tool(self, name, script):
        self.file(f"/run/bin/{name}").write_text(script)
        self.file(f"/run/bin/{name}").chmod(0o755)

    def execute(self, line):
        environment = {"PATH": "/run/bin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": self.home,
                       "LANG": "C.UTF-8", "BATON_BINARY": str(Path(BATON).resolve())}
        secrets = [self.site.secret(option) for option in re.findall(r"--[\w-]+-file -(?!\S)|Ctrl-D", line)]
        return converse([*self.enter, "bash", "-e", "-o", "pipefail", "-c", f"cd\n{line}"], environment, secrets)

    def run(self, line):
        status, output = self.execute(line)
        equal(status, 0, f"{line} ({output})")
        return output

    def install(self):
        version = re.search(r"\d+\.[\d.]+", self.run('"$BATON_BINARY" version'))[0]
        self.run(f"apt install ./baton_{version}_amd64.deb")
        return self

    def destroy(self):
        ip(f"link delete {self.link}")
        self.process.kill()
        self.process.wait()
        del self.site.machines[self.address]


class Site(Stage):
    def __init__(self, public_address=FIRST):
        super().__init__()
        equal(ctypes.CDLL(None).unshare(CLONE_NEWNET), 0, "the result of unshare")
        ip("link set lo up")
        ip("link add wire address 02:00:00:00:01:00 up type bridge")
        for address in (SERVICES, *PROVIDERS.values()):
            ip(f"address add {address}/24 dev wire")
        self.machines = {}
        self.names = {"mail.example.com": public_address} | {HOSTS[name]: at for name, at in PROVIDERS.items()}
        self.certificate = certificate_for(self, "DNS:mail.example.com", "DNS:imap.example.net", f"DNS:{TENANT}")
        self.sendgrid, self.ses = (PresetProvider(self, name, at, self.certificate) for name, at in PROVIDERS.items())
        self.sendgrid.password = self.ses.password = PASSWORD
        zones = dict.fromkeys(["example.com", "example.net", "0.0.10.in-addr.arpa"], "")
        self.dns = NameServer(self, zones, 53, SERVICES)

    def machine(self, address=FIRST):
        if address not in self.machines:
            self.machines[address] = Machine(self, address)
        return self.machines[address]

    def secret(self, option):
        if option == "--feedback-file -":
            return "".join(Path(self.sendgrid.feedback["publicKeyFile"]).read_text().splitlines()[1:-1])
        return PASSWORD

    def execute(self, address, line):
        machine = self.machine(address if address and address[0].isdigit() else FIRST)
        if remote := re.fullmatch(r"ssh root@(\S+) (.*) > (\S+)", line):
            machine.file(remote[3]).write_text(self.machine(remote[1]).run(remote[2]))
            return 0, ""
        result = machine.execute(line)
        if line.endswith("--start") and result[0] == 0 and not machine.file("/etc/baton/cluster.secret").exists():
            # A reader takes longer to type the next command than the node to become ready.
            machine.run("baton wait")
        return result

    def configure(self, settings):
        """Replaces these top-level keys in the first machine's file. A line `// …` keeps what the key had."""
        path = self.machine().file("/etc/baton/baton.json5")
        text = path.read_text()
        for entry in re.split(r"(?m)^(?=\w+:)", settings)[1:]:
            key = entry.partition(":")[0]
            old = re.search(rf"(?m)^  {key}: (?:[\[{{]\n((?s:.*?))^  [\]}}].*|.*)\n", text)
            before, mark, after = textwrap.indent(entry, "  ").partition("    // …\n")
            new = before + (old[1] if mark else "") + after
            start, end = old.span() if old else (text.rindex("}"),) * 2
            text = text[:start] + new + text[end:]
        path.write_text(text)


def ip(words):
    subprocess.run(["ip", *words.split()], check=True)
