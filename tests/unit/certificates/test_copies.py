"""Copies of the certificates on disk, from which HAProxy starts."""

from pathlib import Path

from rosterd.certificates.changes import changes_of_copies, path_of
from rosterd.certificates.keeper import read_copies, write_copies
from rosterd.certificates.pem import read_certificate
from rosterd.paths import CERTIFICATES, DEFAULT_CERTIFICATE
from testbed.authority import authority

SITE = read_certificate(authority().issue("www.example.org").bundle)
COPIES = {path_of("site.pem"): SITE, DEFAULT_CERTIFICATE: SITE}


def test_copies_are_read_as_they_were_written(tmp_path: Path) -> None:
    directory = tmp_path / "haproxy.cfg.tls"
    assert read_copies(directory) == {}
    assert write_copies(directory, COPIES, changes_of_copies(COPIES, {})) == COPIES
    assert read_copies(directory) == COPIES
    remaining = {DEFAULT_CERTIFICATE: SITE}
    write_copies(directory, remaining, changes_of_copies(remaining, COPIES))
    assert read_copies(directory) == remaining


def test_copies_are_readable_by_owner_and_group_only(tmp_path: Path) -> None:
    """The copies have the private keys."""
    write_copies(tmp_path / "tls", COPIES, changes_of_copies(COPIES, {}))
    modes = {path.stat().st_mode & 0o777 for path in tmp_path.rglob("*") if path.is_file()}
    assert modes == {0o640}
    assert (tmp_path / "tls").stat().st_mode & 0o777 == 0o750


def test_copy_that_would_prevent_a_start_of_haproxy_is_removed(tmp_path: Path) -> None:
    """A crash of the machine can leave such a file."""
    write_copies(tmp_path, COPIES, changes_of_copies(COPIES, {}))
    (tmp_path / CERTIFICATES / "damaged.pem").write_text("damaged", encoding="ascii")
    (tmp_path / path_of("site.pem")).write_text("damaged", encoding="ascii")
    found = read_copies(tmp_path)
    assert found == {DEFAULT_CERTIFICATE: SITE}
    write_copies(tmp_path, COPIES, changes_of_copies(COPIES, found))
    assert {path.name for path in (tmp_path / CERTIFICATES).iterdir()} == {"site.pem"}
    assert read_copies(tmp_path) == COPIES


def test_haproxy_can_start_before_the_first_certificate_exists(tmp_path: Path) -> None:
    assert list(write_copies(tmp_path, {}, {})) == [DEFAULT_CERTIFICATE]
    assert list(read_copies(tmp_path)) == [DEFAULT_CERTIFICATE]
