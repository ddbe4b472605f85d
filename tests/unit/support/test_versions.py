"""The version of Serf in reports is that of its Debian package."""

from pathlib import Path

import pytest

from testbed.versions import serf_in_path

SERF = "#!/bin/sh\necho 0.8.2-dev\n"
DPKG_QUERY = """#!/bin/sh
case $1 in
    --search) echo "serf: $2" ;;
    --show) echo "0.10.1-2+b3" ;;
esac
"""
NO_PACKAGE = "#!/bin/sh\necho 'no path found matching pattern' >&2\nexit 1\n"


@pytest.mark.parametrize(
    ("dpkg_query", "version"), [(DPKG_QUERY, "0.10.1"), (NO_PACKAGE, "0.8.2-dev"), ("", "0.8.2-dev")]
)
def test_serf_has_the_version_of_its_package(
    dpkg_query: str, version: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The program itself has reported 0.8.2-dev for years. That version is used only without a package."""
    for name, text in {"serf": SERF, "dpkg-query": dpkg_query}.items():
        if text:
            (tmp_path / name).write_text(text, encoding="utf-8")
            (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert serf_in_path() == version
