"""Finds the suites that cover changed files. Run as a program, it checks the table in coverage.tsv."""

import re
import subprocess
import sys
from fnmatch import fnmatchcase
from pathlib import Path

import suites

TABLE = Path(__file__).with_name("coverage.tsv")


def git(*words: str) -> list[str]:
    done = subprocess.run(["git", *words], stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"ops/test: git {' '.join(words)} failed")
    return done.stdout.split("\0")[:-1]


def files(revision: str) -> list[str]:
    """The files that differ from this revision, including deleted and untracked ones."""
    changed = git("diff", "-z", "--name-only", "--no-renames", revision, "--")
    return sorted({*changed, *git("ls-files", "-z", "--others", "--exclude-standard")})


def rules() -> list[tuple[str, list[str]]]:
    rows = (line.split("\t") for line in TABLE.read_text().splitlines() if line and not line.startswith("#"))
    return [(pattern, names.split()) for pattern, names in rows]


def mention(path: Path) -> re.Pattern[str]:
    name = re.escape(path.stem)
    if path.parent == suites.HELPERS:
        return re.compile(rf"^from helpers(?:\.| import (?:\([^)]*|.*)\b){name}\b", re.MULTILINE)
    # Tests preload a C file by its name alone.
    use = f'"{name}"' if path.suffix == ".c" else rf"^(?:from|import) {name}\b"
    return re.compile(rf'{use}|Integration/{re.escape(path.name)}"', re.MULTILINE)


def users(path: Path) -> set[str]:
    """The integration suites that import or name this file of theirs, directly or not."""
    texts = {file: file.read_text() for file in suites.integration_files()}
    found, new = {path}, [path]
    while new:
        pattern = mention(new.pop())
        for other, text in texts.items():
            if other not in found and pattern.search(text):
                found.add(other)
                new.append(other)
    return {name for name, file in suites.INTEGRATION.items() if file in found}


def covering(paths: list[str]) -> list[str]:
    names: set[str] = set()
    table = rules()
    for path in map(Path, paths):
        names.update(next((names for pattern, names in table if fnmatchcase(str(path), pattern)), []))
        match path.parts:
            case ("Tests", "Integration", *_):
                names |= users(path)
            case ("Tests", target, *_):
                names.add(target)
            case ("Sources", "Service", subject, target, *_):
                names |= {f"{subject}Tests", f"{target}Tests"}
            case ("Sources", _, target, *_):
                names.add(f"{target}Tests")
    return [name for name in suites.NAMES if name in names]


def main() -> int:
    table, paths = rules(), git("ls-files", "-z", "--cached", "--others", "--exclude-standard")
    first_match = {path: next((pattern for pattern, _ in table if fnmatchcase(path, pattern)), None) for path in paths}
    named = {name for _, names in table for name in names}
    errors = [f"no pattern matches {path}" for path, pattern in first_match.items()
              if not pattern and path.startswith("Sources/")]
    errors += [f"{pattern} applies to no file" for pattern, _ in table if pattern not in first_match.values()]
    errors += [f"{name} is not a suite" for name in sorted(named - set(suites.NAMES))]
    errors += [f"no pattern leads to the suite {name}" for name in suites.INTEGRATION if name not in named]
    for error in errors:
        print(f"{TABLE.name}: {error}")
    return 1 if errors else 0


if __name__ == "__main__":
    sys.exit(main())
