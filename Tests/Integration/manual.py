#!/usr/bin/env python3
"""The manual as the packages install it."""

import re
import subprocess
from pathlib import Path

from support import ROOT, Stage, check, equal, main


def links():
    """Every relative link in the packaged manual has a target"""
    with Stage() as stage:
        subprocess.run([f"{ROOT}/ops/packaging/manual", stage.directory], check=True)
        targets = [
            page.parent / link
            for page in Path(stage.directory).rglob("*.md")
            for link in re.findall(r"\]\(([^)#:]+)[)#]", page.read_text())
        ]
        check(targets, "the manual has no links")
        equal([str(target) for target in targets if not target.exists()], [], "dead links")
        return f"{len(targets)} links"


if __name__ == "__main__":
    main(links)
