"""Runs a command in a terminal, and answers its questions."""

import os
import pty
import select
import subprocess
import termios

from support import BATON, check, equal, until


class Running:
    """A command whose input and output are a terminal, or whose output is a pipe."""

    def __init__(self, stage, *words, is_terminal=True, columns=0):
        own, theirs = pty.openpty() if is_terminal else os.pipe()
        if columns:
            termios.tcsetwinsize(theirs, (24, columns))
        self.process = subprocess.Popen(
            [BATON, *words], stdin=theirs if is_terminal else subprocess.DEVNULL, stdout=theirs, stderr=theirs,
            env={**os.environ, "COLUMNS": ""})
        os.close(theirs)
        self.file, self.output, self.position = open(own, "r+b" if is_terminal else "rb", buffering=0), b"", 0
        stage.cleanups += [self.file.close, self.process.wait, self.process.kill]

    def read(self):
        """Returns the output after the last expected text."""
        while select.select([self.file], [], [], 0)[0]:
            try:
                chunk = self.file.read(65536)
            except OSError:
                break  # A terminal reports the end of the output as EIO.
            if not chunk:
                break
            self.output += chunk
        return self.output[self.position:]

    def expect(self, text):
        until(lambda: self.process.poll() is not None or text.encode() in self.read(), f"the output has {text!r}")
        check(text.encode() in self.read(), f"the command ended without {text!r}: {self.output!r}")
        self.position += self.read().index(text.encode()) + len(text.encode())

    def answer(self, prompt, line):
        self.expect(prompt)
        self.file.write(f"{line}\n".encode())

    def finish(self, status):
        """Waits for this exit status, and returns all output."""

        def has_ended():
            self.read()
            return self.process.poll() is not None

        until(has_ended, "the command ends")
        self.read()
        equal(self.process.returncode, status, f"exit status after {self.output!r}")
        return self.output.decode()
