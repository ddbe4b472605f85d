"""HAProxy changes its certificates at run time, and the daemon reads its answers correctly."""

import asyncio
import subprocess
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa

from rosterd.certificates.changes import Certificate, CopyChange, Loaded, changes_of_copies, marker_of, path_of
from rosterd.certificates.keeper import (
    CertificateRefused,
    change_certificate,
    loaded_certificates,
    read_copies,
    write_copies,
)
from rosterd.certificates.pem import read_certificate
from rosterd.paths import CERTIFICATES, DEFAULT_CERTIFICATE
from rosterd.proxy.socket import HAProxySocket
from testbed.authority import authority
from testbed.handshake import certificate_shown
from testbed.haproxy_process import HAProxyProcess

AUTHORITY = authority()
INTERMEDIATE = AUTHORITY.issue_authority("Intermediate")
FIRST, SECOND = (read_certificate(INTERMEDIATE.issue("www.example.org").bundle) for _ in range(2))
PATH = path_of("site.pem")


@dataclass(frozen=True, slots=True)
class Running:
    """A HAProxy that serves HTTPS with the copies in a directory."""

    socket: HAProxySocket
    directory: Path
    address: str

    def loaded(self) -> dict[str, Loaded]:
        """Return the certificates that HAProxy has loaded."""
        return dict(asyncio.run(loaded_certificates(self.socket, self.directory)))

    def change(self, path: str, change: CopyChange, certificate: Certificate | None = None) -> None:
        """Change a certificate in HAProxy."""
        asyncio.run(change_certificate(self.socket, self.directory, path, change, certificate))


@contextmanager
def running(directory: Path, sites: Mapping[str, Certificate], without: Iterable[str] = ()) -> Iterator[Running]:
    """Start HAProxy with these copies and the placeholder as its default certificate."""
    haproxy, copies = HAProxyProcess(directory), directory / "tls"
    write_copies(copies, sites, changes_of_copies(sites, {}))
    for path in without:
        (copies / path).unlink()
    bind = f"bind {haproxy.address}:8443 ssl crt {copies / DEFAULT_CERTIFICATE} crt {copies / CERTIFICATES}"
    haproxy.config.write_text(haproxy.text("s", "frontend tls", f"    {bind}"), encoding="utf-8")
    haproxy.start()
    try:
        yield Running(HAProxySocket(haproxy.runtime_socket, 30.0), copies, haproxy.address)
    finally:
        haproxy.stop()


@pytest.fixture
def haproxy(tmp_path: Path) -> Iterator[Running]:
    """Start HAProxy."""
    with running(tmp_path, {}) as found:
        yield found


@pytest.mark.parametrize("file", ["site.pem", "site.crt", "www.example.key"])
def test_certificate_is_added_replaced_and_removed(haproxy: Running, file: str) -> None:
    before, path = haproxy.loaded(), path_of(file)
    assert list(before) == [DEFAULT_CERTIFICATE]
    for change, certificate in (CopyChange.ADD, FIRST), (CopyChange.REPLACE, SECOND):
        haproxy.change(path, change, certificate)
        assert haproxy.loaded() == {**before, path: Loaded(certificate.serial, (certificate.fingerprint, 2))}
    haproxy.change(path, CopyChange.REMOVE)
    assert haproxy.loaded() == before
    haproxy.change(DEFAULT_CERTIFICATE, CopyChange.REPLACE, FIRST)
    assert haproxy.loaded() == {DEFAULT_CERTIFICATE: Loaded(FIRST.serial, (FIRST.fingerprint, 2))}


@pytest.mark.parametrize(
    ("key", "form"),
    [
        ("rsa-pss", ""),
        ("rsa-pss -pkeyopt rsa_pss_keygen_md:sha384 -pkeyopt rsa_pss_keygen_mgf1_md:sha384", ""),
        ("ed25519", "-addtrust serverAuth -trustout"),
    ],
)
def test_uncommon_key_is_served_from_the_copy_and_renewed(tmp_path: Path, key: str, form: str) -> None:
    def openssl(arguments: str) -> bytes:
        return subprocess.run(["openssl", *arguments.split()], cwd=tmp_path, capture_output=True, check=True).stdout

    def made() -> tuple[Certificate, bytes]:
        openssl(f"req -x509 -newkey {key} -nodes -subj /CN=www.example.org -keyout key -out crt")
        certificate = read_certificate(openssl(f"x509 -in crt {form}"), (tmp_path / "key").read_bytes())
        return certificate, openssl("x509 -in crt -outform DER")

    (first, first_der), (second, second_der) = made(), made()
    assert read_certificate(first.pem) == first
    with running(tmp_path, {DEFAULT_CERTIFICATE: first}) as haproxy:
        assert certificate_shown((haproxy.address, 8443), "www.example.org") == first_der
        haproxy.change(DEFAULT_CERTIFICATE, CopyChange.REPLACE, second)
        assert certificate_shown((haproxy.address, 8443), "www.example.org") == second_der


def test_certificate_that_haproxy_cannot_use_is_refused_and_changes_nothing(haproxy: Running) -> None:
    key = rsa.generate_private_key(65537, 1024)  # noqa: S505  it must be refused
    weak = replace(FIRST, pem=AUTHORITY.issue("www.example.org", key=key).bundle)
    before = haproxy.loaded()
    for path, change in (PATH, CopyChange.ADD), (DEFAULT_CERTIFICATE, CopyChange.REPLACE):
        with pytest.raises(CertificateRefused) as refused:
            haproxy.change(path, change, weak)
        assert refused.value.is_invalid
        assert "BEGIN" not in str(refused.value)
        assert haproxy.loaded() == before
    haproxy.change(PATH, CopyChange.ADD, FIRST)


def test_large_certificates_are_recognised_without_a_crash_of_haproxy(tmp_path: Path) -> None:
    """HAProxy 2.6 crashes if its buffer ends within the fingerprint that it shows: these sizes are near that."""
    sites = {path_of(f"{more}.pem"): with_names(185, more) for more in range(40, 140, 3)}
    sites |= {path_of("small.pem"): with_names(130), DEFAULT_CERTIFICATE: with_names(440)}
    with running(tmp_path, sites) as haproxy:
        loaded = haproxy.loaded()
        assert read_copies(haproxy.directory) == sites
    assert loaded.keys() == sites.keys()
    for path, certificate in sites.items():
        assert loaded[path].matches(certificate)
        assert not loaded[path].matches(FIRST)
        assert loaded[path].expires_at == certificate.expires_at


def test_largest_certificate_for_the_runtime_api_is_taken(haproxy: Running) -> None:
    largest = next(each for each in map(with_names, range(140, 0, -1)) if not each.is_large)
    haproxy.change(PATH, CopyChange.ADD, largest)
    assert haproxy.loaded()[PATH] == Loaded(largest.serial, (largest.fingerprint, 2))


def test_large_copy_of_an_earlier_release_is_recognised_by_its_serial(tmp_path: Path) -> None:
    """It has no marker, and HAProxy cuts its response before the fingerprint."""
    large = with_names(440)
    with running(tmp_path, {PATH: large}, without=[marker_of(PATH, large)]) as haproxy:
        loaded = haproxy.loaded()[PATH]
    assert loaded == Loaded(large.serial, None)
    assert (loaded.matches(large), loaded.matches(FIRST)) == (True, False)


def with_names(long: int, short: int = 0) -> Certificate:
    names = [f"{'h' * 60}.{number:03}.example.org" for number in range(long)] + ["a.b"] * short
    return read_certificate(INTERMEDIATE.issue("a", also=names).bundle)
