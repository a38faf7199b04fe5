"""Follows the first two tutorials with the .deb of .build/packages, the real apt and the real systemd.

Each boots a fresh Debian with systemd-nspawn, in the closed network of helpers/tutorial_site.py. It needs root,
mmdebstrap, systemd-container, Knot and dkimpy. The suite `packages` runs it with /usr/bin/python3.
"""

import atexit
import contextlib
import functools
import glob
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from helpers.first_tutorials import follow_first_message, follow_one_node
from helpers.tutorial_site import FIRST, Machine, Site
from pages import Page
from support import ROOT, check, main, until
from tiers import declare


@functools.cache
def fresh_system():
    """A root with systemd, the package in /root, and its libraries only in apt's cache."""
    root = tempfile.mkdtemp(prefix="baton-")
    atexit.register(shutil.rmtree, root)
    subprocess.run([f"{ROOT}/ops/packaging/root", root], check=True)
    (built,) = glob.glob(f"{root}/tmp/baton_*.deb")
    package = shutil.move(built, f"{root}/root").removeprefix(root)
    # In a container image, this file makes apt empty its cache.
    Path(root, "etc/apt/apt.conf.d/docker-clean").unlink(missing_ok=True)
    # apt discards an answer that is typed before its question.
    Path(root, "etc/apt/apt.conf.d/assume-yes").write_text('APT::Get::Assume-Yes "true";\n')
    apt = ["chroot", root, "env", "-u", "TMPDIR", "DEBIAN_FRONTEND=noninteractive", "apt-get", "install", "-qq"]
    # An installed system has tzdata, which would otherwise ask for the time zone.
    for packages in ["systemd", "iproute2", "ca-certificates", "tzdata"], ["--download-only", package]:
        done = subprocess.run([*apt, *packages], capture_output=True, text=True, check=False)
        check(done.returncode == 0, f"apt cannot install {packages}: {done.stderr}")
    return root


class Container(Machine):
    """A machine that boots a copy of this root."""

    home = "/root"

    def __init__(self, site, root):
        self.root = f"{site.directory}/root"
        subprocess.run(["cp", "--archive", root, self.root], check=True)
        super().__init__(site, FIRST)

    def boot(self, name, log):
        Path(self.root, "etc/hostname").write_text(f"{name}\n")
        options = ["--quiet", "--boot", "--private-network", "--register=no", "--keep-unit", "--link-journal=no"]
        options += ["--console=passive", f"--machine=baton-{os.getpid()}", f"--directory={self.root}"]
        self.process = self.site.spawn(["systemd-nspawn", *options], log)
        self.site.cleanups.append(self.shut_down)
        find_init = ["pgrep", "--parent", str(self.process.pid), "--exact", "systemd"]
        self.pid = int(until(lambda: subprocess.run(find_init, capture_output=True, check=False).stdout, "it boots"))
        self.enter = ["nsenter", f"--target={self.pid}", "--all"]
        until(lambda: self.execute("systemctl is-active multi-user.target")[0] == 0, "it has booted", 120)

    def shut_down(self):
        self.process.terminate()
        self.process.wait()
        shutil.rmtree(f"/run/systemd/nspawn/propagate/baton-{os.getpid()}", ignore_errors=True)


@contextlib.contextmanager
def site_with_systemd():
    # A site has no way out, so apt must have finished before.
    root = fresh_system()
    with Site() as site:
        site.machines[FIRST] = Container(site, root)
        yield site


@declare("all", minutes=20)
def first_message():
    """ops/docs/start/first-message.md works under systemd"""
    with site_with_systemd() as site:
        follow_first_message(Page("start/first-message.md", site))


@declare("all", minutes=20)
def one_node():
    """ops/docs/start/one-node.md works under systemd"""
    with site_with_systemd() as site:
        follow_one_node(Page("start/one-node.md", site))


if __name__ == "__main__":
    main(first_message, one_node)
