"""Small file systems for the nodes of a test, mounted in a private mount namespace."""

import errno
import os
import subprocess
import sys

from stage import Skipped

ISOLATED = "BATON_PRIVATE_MOUNTS"


def isolate():
    """Restarts the script in a mount namespace of its own, where permitted, so that no mount outlives it."""
    if ISOLATED in os.environ or subprocess.run(["unshare", "--mount", "true"], capture_output=True).returncode:
        return
    os.execvpe("unshare", ["unshare", "--mount", sys.executable, *sys.argv], {**os.environ, ISOLATED: "1"})


class SmallDisk:
    """An empty ext4 file system at `path`, without blocks reserved for root. The script must call `isolate` first."""

    def __init__(self, stage, path, size):
        if ISOLATED not in os.environ:
            raise Skipped("it needs root, and a machine that allows mount namespaces")
        self.path, self.size = path, size
        os.mkdir(path, 0o700)
        self.mount()
        stage.cleanups.insert(0, self.unmount)

    def mount(self):
        image = f"{self.path}.image"
        with open(image, "wb") as file:
            file.truncate(self.size)
        subprocess.run(["mkfs.ext4", "-q", "-m", "0", "-b", "4096", image], check=True)
        done = subprocess.run(["mount", "-o", "loop", image, self.path], capture_output=True, text=True)
        os.unlink(image)
        if done.returncode:
            raise Skipped(f"it needs a loop device: {done.stderr.strip()}")
        os.rmdir(f"{self.path}/lost+found")
        os.chmod(self.path, 0o700)

    def unmount(self):
        subprocess.run(["umount", "--lazy", self.path], check=True)

    def replace(self):
        self.unmount()
        self.mount()

    def free(self):
        status = os.statvfs(self.path)
        return status.f_bavail * status.f_frsize

    def used(self):
        status = os.statvfs(self.path)
        return (status.f_blocks - status.f_bfree) * status.f_frsize

    def fill(self, leaving=0):
        """Takes the free space, as another program on the same disk would."""
        with open(f"{self.path}/ballast", "ab") as file:
            while (size := self.free() - leaving) > 0:
                try:
                    os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, size)
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise
                    return
