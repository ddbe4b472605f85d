"""The tested versions, their sources, and the check of the running version."""

import os
import re
import sys
from pathlib import Path

import pytest

from compose.containers.apt_sources import Source
from testbed.programs.packages import Archive, FetchFailedError, settings_of, sources_of
from testbed.programs.versions import HAPROXY, SERF, DebianSuite, LockedWheel, haproxy_branch, serf_version
from testbed.versions import UnexpectedVersion, require_haproxy, require_serf
from tests.fixtures.haproxy import __file__ as fixtures

TREE = Path(__file__).parents[3]
ARCHIVE = Archive("http://mirror.example/debian", Path("/keys.gpg"))


@pytest.mark.parametrize(
    ("text", "branch"),
    [
        ("HAProxy version 2.6.12-1+deb12u4 2026/10/17 - https://haproxy.org/\n", "2.6"),
        ("HAProxy version 2.8.25-5cf5d0683 2026/06/26 - https://haproxy.org/", "2.8"),
        ("HAProxy version 3.5-dev3 2026/06/26 - https://haproxy.org/", "3.5"),
        ("3.4.7-1", "3.4"),
        ("", ""),
        ("haproxy: cannot execute", ""),
    ],
)
def test_branch_of_haproxy_is_read(text: str, branch: str) -> None:
    """The text may be the output of the program or the version in the status."""
    assert haproxy_branch(text) == branch


@pytest.mark.parametrize(
    ("text", "version"), [("0.9.4~ds1-1+b13", "0.9.4"), ("1:0.10.1-1+b16\n", "0.10.1"), ("", ""), ("none", "")]
)
def test_version_of_serf_is_that_of_its_package(text: str, version: str) -> None:
    """Epoch and revision are left out."""
    assert serf_version(text) == version


def test_package_sources_are_signed_and_may_be_outdated() -> None:
    """A suite whose libraries come from another one has both sources."""
    assert sources_of(DebianSuite("experimental", also=("unstable",)), ARCHIVE) == (
        "deb [signed-by=/keys.gpg check-valid-until=no] http://mirror.example/debian experimental main\n"
        "deb [signed-by=/keys.gpg check-valid-until=no] http://mirror.example/debian unstable main\n"
    )


def test_only_the_network_settings_of_apt_are_kept() -> None:
    """The machine's proxy is kept. Its hooks, its sources and its permission for unsigned packages are not."""
    machine = (
        'Acquire::http::Proxy "http://proxy.example:3128";\n'
        'Acquire::https::Verify-Peer "true";\n'
        'Acquire::AllowInsecureRepositories "1";\n'
        'APT::Update::Post-Invoke:: "rm -f /var/cache/apt/archives/*.deb";\n'
        'Dir::State "var/lib/apt";\n'
    )
    lines = settings_of(Path("/work"), machine).splitlines()
    assert lines[-2:] == ['Acquire::http::Proxy "http://proxy.example:3128";', 'Acquire::https::Verify-Peer "true";']
    assert 'Dir::State "/work";' in lines
    assert not [line for line in lines if "Insecure" in line or "Invoke" in line or "var/lib" in line]


KEYS = (Path("/no/such.gpg"), Path(__file__))
SOURCE = Source("http://own.example/debian", ("bookworm",), ("main",))


def test_mirror_is_that_of_apt_unless_the_variable_is_set() -> None:
    """The first keyring that exists is used."""
    named = {"DEBIAN_MIRROR": "http://mirror.example/debian/"}
    assert Archive.choose(named, [SOURCE], KEYS) == Archive("http://mirror.example/debian", KEYS[1])
    assert Archive.choose({}, [SOURCE], KEYS) == Archive("http://own.example/debian", KEYS[1])


def test_missing_mirror_or_keyring_is_an_error_with_the_remedy() -> None:
    """The remedy is a variable to set or a package to install."""
    with pytest.raises(FetchFailedError, match="DEBIAN_MIRROR="):
        Archive.choose({}, [], KEYS)
    with pytest.raises(FetchFailedError, match="install the package debian-archive-keyring"):
        Archive.choose({}, [SOURCE], KEYS[:1])


def test_every_version_is_documented() -> None:
    """The page on versions has a row for each."""
    page = (TREE / "docs" / "reference" / "limits.md").read_text(encoding="utf-8")
    rows = re.findall(r"(?m)^\| (HAProxy|Serf) \| ([\d.]+) \| (.*) \|$", page)
    assert [version for name, version, _ in rows if name == "HAProxy"] == [*HAPROXY.versions]
    assert [version for name, version, _ in rows if name == "Serf"] == [*SERF.versions]
    for name, version, where in rows:
        source = (HAPROXY if name == "HAProxy" else SERF).sources[version]
        assert (source.package if isinstance(source, LockedWheel) else source.name) in where


@pytest.mark.parametrize("version", sorted(path.name for path in Path(fixtures).parent.iterdir() if path.is_dir()))
def test_recorded_answers_are_of_tested_versions(version: str) -> None:
    """The answers of the fake HAProxy can then be compared with those of the real one."""
    assert version in HAPROXY.versions or version == "__pycache__"


def test_unexpected_version_of_haproxy_is_an_error() -> None:
    """The whole branch is compared: 3.4 is not 3.40."""
    require_haproxy("Name: HAProxy\nVersion: 3.4.7-1\n", "3.4")
    require_haproxy("Name: HAProxy\nVersion: 2.6.12-1+deb12u4\n", "")
    for running in ("2.6.12-1+deb12u4", "3.40.1", ""):
        with pytest.raises(UnexpectedVersion, match=r"EXPECT_HAPROXY=3\.4"):
            require_haproxy(f"Name: HAProxy\nVersion: {running}\n", "3.4")


def test_unexpected_serf_program_is_an_error(tmp_path: Path) -> None:
    """The executable file of the process is compared."""
    require_serf(os.getpid(), sys.executable)
    require_serf(os.getpid(), "")
    with pytest.raises(UnexpectedVersion, match="EXPECT_SERF="):
        require_serf(os.getpid(), str(tmp_path / "serf"))
