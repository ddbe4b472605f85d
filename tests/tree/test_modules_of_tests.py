"""Rules for the tests themselves: shared code is in `testbed` and `tests/support`."""

import re
from pathlib import Path

TREE = Path(__file__).parents[2]
FOLDERS = ("compose", "demo", "testbed", "tests", "tools", "webapp")
ASKED_EVENT = re.compile(r"\b(?:events|wait_event|only_event)\(\s*\"([\w.]+)\"")
LISTED_EVENT = re.compile(r"`(\w+\.[\w.]+)`")
IMPORT_OF_A_TEST = re.compile(r"^\s*(?:from|import) [\w.]*\btest_\w+(?: import| as|$)", re.MULTILINE)


def test_no_module_imports_a_test_module() -> None:
    """So a test module can be moved, split or run alone."""
    assert IMPORT_OF_A_TEST.search("from tests.tree.test_docs import README\n")
    sources = [path for folder in FOLDERS for path in sorted((TREE / folder).rglob("*.py"))]
    assert Path(__file__) in sources
    assert [str(path) for path in sources if IMPORT_OF_A_TEST.search(path.read_text(encoding="utf-8"))] == []


def test_each_log_event_in_the_tests_exists() -> None:
    """A test that expects no event of a misspelt name could not fail."""
    listed = set(LISTED_EVENT.findall((TREE / "docs" / "reference" / "log-events.md").read_text(encoding="utf-8")))
    tests = (path.read_text(encoding="utf-8") for path in sorted((TREE / "tests").rglob("*.py")))
    asked = {name for text in tests for name in ASKED_EVENT.findall(text)}
    assert "proxy.reloaded" in asked
    assert asked <= listed
