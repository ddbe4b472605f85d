"""Each installed package is checked against a hash, and so are the packages that build it.

An installation uses a lock file with `--require-hashes` and only wheels, since pip fetches the build requirements of a
source distribution without a hash. A folder is built without an index, in the present environment (`--no-index
--no-deps --no-build-isolation`).
"""

import ast
import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from testbed.markdown import Page

TREE = Path(__file__).resolve().parents[2]
OTHERS = {".git", ".venv", ".run", ".programs", ".fresh", "wheels", "build", "dist", "__pycache__"}
SUFFIXES = {"", ".sh", ".yaml", ".yml", ".toml", ".cfg", ".conf", ".service", ".md", ".py"}
INSTALLING = {"install", "download", "wheel"}
COMMAND = re.compile(r"\bpip[0-9.]*[\"']?(?: -\S+)* (?:install|download|wheel)\b")
WRAPPER = re.compile(r"^\s*(?P<name>\w+)\(\) \{.*\"\$@\"")


def is_hashed(words: str) -> bool:
    """True if pip installs nothing without a hash with this command line."""
    from_lock = "--require-hashes" in words and "--only-binary" in words
    from_folder = all(option in words for option in ("--no-index", "--no-deps", "--no-build-isolation"))
    return from_lock or from_folder


def unhashed_in_shell(text: str) -> Iterator[str]:
    """Yield each shell command that installs something without a hash; for a function, its calls are checked."""
    lines = text.replace("\\\n", " ").splitlines()
    for line in lines:
        if not COMMAND.search(line) or is_hashed(line):
            continue
        wrapper = WRAPPER.search(line)
        if wrapper is None:
            yield line
        else:
            calls = [call for call in lines if re.match(rf"\s*{wrapper['name']} ", call)]
            yield from (call for call in calls if not is_hashed(call))


def unhashed_in_python(text: str) -> Iterator[str]:
    """Yield each command in Python code that installs something without a hash.

    A function may make the command in steps, so all of its strings are checked. A command may also be one string.
    """
    for function, node in nodes(ast.parse(text)):
        if isinstance(node, ast.Constant) and isinstance(node.value, str):
            hashed = not COMMAND.search(node.value) or is_hashed(node.value)
        elif isinstance(node, ast.Call | ast.List | ast.Tuple) and runs_pip(own_strings(node)):
            hashed = is_hashed(" ".join(strings(function)))
        else:
            hashed = True
        if not hashed:
            yield ast.unparse(node)


def nodes(tree: ast.Module) -> Iterator[tuple[ast.AST, ast.AST]]:
    """Yield each node of a module that is no docstring, with the function around it."""
    waiting: list[tuple[ast.AST, ast.AST]] = [(tree, tree)]
    while waiting:
        function, node = waiting.pop()
        yield function, node
        inner = node if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) else function
        waiting += [(inner, child) for child in ast.iter_child_nodes(node) if not is_docstring(child)]


def is_docstring(node: ast.AST) -> bool:
    """True for a string that is a statement."""
    return isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)


def strings(node: ast.AST) -> list[str]:
    """Return all strings below a node."""
    return [one.value for one in ast.walk(node) if isinstance(one, ast.Constant) and isinstance(one.value, str)]


def own_strings(node: ast.Call | ast.List | ast.Tuple) -> list[str]:
    """Return the strings that are arguments or elements of this node itself."""
    parts = node.args if isinstance(node, ast.Call) else node.elts
    return [part.value for part in parts if isinstance(part, ast.Constant) and isinstance(part.value, str)]


def runs_pip(words: list[str]) -> bool:
    """True if pip installs or fetches something with these words."""
    return "pip" in words and bool(INSTALLING.intersection(words[words.index("pip") :]))


def files() -> Iterator[Path]:
    """Yield the files of the tree that may have commands."""
    for folder, folders, names in os.walk(TREE):
        folders[:] = [name for name in folders if name not in OTHERS and not name.endswith("cache")]
        paths = (Path(folder, name) for name in names)
        yield from (path for path in paths if path.suffix in SUFFIXES and path != Path(__file__))


def unhashed(path: Path) -> list[str]:
    """Return the commands of a file that install something without a hash."""
    text = path.read_text(encoding="utf-8", errors="replace")
    if "pip" not in text:
        return []
    if path.suffix == ".py":
        return list(unhashed_in_python(text))
    if path.suffix == ".md":
        return [line for block in Page(path).blocks for line in unhashed_in_shell(block.text)]
    return list(unhashed_in_shell(text))


def test_nothing_is_installed_without_a_hash() -> None:
    """This holds for documentation, images, scripts and tests."""
    found = {str(path.relative_to(TREE)): commands for path in files() if (commands := unhashed(path))}
    assert not found


def test_commands_are_found_in_each_kind_of_file() -> None:
    """Otherwise the test before could not fail."""
    seen = {
        str(path.relative_to(TREE))
        for path in files()
        if "--require-hashes" in path.read_text(encoding="utf-8", errors="replace")
    }
    assert seen >= {
        "compose/setup",
        "compose/install-packages",
        "compose/containers/images.py",
        "docs/setups/by-hand.md",
    }


@pytest.mark.parametrize(
    "text",
    [
        "pip install rosterd",
        "/opt/venv/bin/pip install --require-hashes -r requirements/balancer.lock",
        "/opt/venv/bin/pip install --no-deps .",
        "python -m pip --quiet install \\\n  --only-binary :all: -r balancer.lock",
        'pip() { "$venv/bin/python" -m pip install --quiet "$@" </dev/null; }\npip --no-deps --editable .',
    ],
)
def test_shell_command_without_hashes_is_found(text: str) -> None:
    """This includes commands whose build requirements have no hash, and calls of a function."""
    assert list(unhashed_in_shell(text))


@pytest.mark.parametrize(
    "text",
    [
        'run([sys.executable, "-m", "pip", "install", "--quiet", "rosterd"])',
        'def f():\n    command = ["pip", "download"]\n    command += ["--only-binary", ":all:"]',
        'def f():\n    runs("pip", "install", "--no-index", "--no-deps", folder)',
        'NEEDED = "pip install --no-deps ."',
    ],
)
def test_python_command_without_hashes_is_found(text: str) -> None:
    """The command is a list, a list that is made in steps, arguments, or one string."""
    assert list(unhashed_in_python(text))
