"""Checks that nothing in Tests/Integration imports a suite, unless that suite is in .ci/lint-exempt."""

import ast
import re
import sys
from collections.abc import Iterator
from pathlib import Path

import suites

LOADERS = {"__import__", "import_module", "run_module", "run_path"}


def is_python(path: Path) -> bool:
    return path.suffix == ".py" or "python" in path.read_text(encoding="utf-8").partition("\n")[0]


def imports(path: Path) -> Iterator[tuple[int, str]]:
    """The line and name of each module that a file imports, or loads by its name or path."""
    for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"), path)):
        match node:
            case ast.Import():
                yield from ((node.lineno, alias.name) for alias in node.names)
            case ast.ImportFrom(module=str(name)):
                yield node.lineno, name
            case ast.Call(func=ast.Name(id=loader) | ast.Attribute(attr=loader)) if loader in LOADERS:
                names = re.findall(r"([\w-]+)(?:\.py)?['\"]", ast.unparse(node))
                yield from ((node.lineno, name) for name in names)


def main() -> int:
    exempt = set(map(Path, Path(".ci/lint-exempt").read_text().splitlines()))
    forbidden = {name for name, path in suites.INTEGRATION.items() if path not in exempt}
    errors = [
        f"{path}:{line}: {name} is a suite; move what it shares to {suites.HELPERS}"
        for path in filter(is_python, suites.integration_files()) for line, name in imports(path) if name in forbidden]
    for error in errors:
        print(error)
    return 1 if errors else 0


if __name__ == "__main__":
    sys.exit(main())
