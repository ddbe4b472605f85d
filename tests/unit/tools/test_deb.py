"""The parts of `make deb` that run no program."""

from pathlib import Path

import pytest

from tests.support.packages import TREE
from tools.deb import changelog_of, merge, supported_pythons


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, encoding="utf-8")


def test_package_is_built_for_each_python_in_the_metadata() -> None:
    pythons = supported_pythons((TREE / "setup.cfg").read_text(encoding="utf-8"))
    assert pythons == ["3.11", "3.12", "3.13", "3.14", "3.15"]


def test_wheels_for_two_pythons_are_merged(tmp_path: Path) -> None:
    """The names of compiled modules include the version of Python. Files about the wheel itself are left out."""
    for python in ("311", "313"):
        folder = tmp_path / python
        write(folder / "fast" / "__init__.py", "")
        write(folder / "fast" / f"_c.cpython-{python}-x86_64-linux-gnu.so", python)
        write(folder / "fast-1.0.dist-info" / "METADATA", "Name: fast")
        write(folder / "fast-1.0.dist-info" / "WHEEL", python)
    merge([tmp_path / "311", tmp_path / "313"], tmp_path / "site")
    assert sorted(path.name for path in (tmp_path / "site").rglob("*") if path.is_file()) == [
        "METADATA",
        "__init__.py",
        "_c.cpython-311-x86_64-linux-gnu.so",
        "_c.cpython-313-x86_64-linux-gnu.so",
    ]


def test_module_that_differs_between_pythons_is_an_error(tmp_path: Path) -> None:
    """The package would be wrong for one of them."""
    for python in ("311", "313"):
        write(tmp_path / python / "one.py", python)
    with pytest.raises(RuntimeError, match=r"one\.py differs"):
        merge([tmp_path / "311", tmp_path / "313"], tmp_path / "site")


def test_changelog_has_the_version_and_the_date() -> None:
    text = changelog_of("1.2.3", "Tue, 22 Dec 2026 15:00:00 +0000")
    assert text.startswith("rosterd (1.2.3) unstable; ")
    assert text.endswith("  Tue, 22 Dec 2026 15:00:00 +0000\n")
