"""The certificate copies for the next start of HAProxy, tested with a fake HAProxy."""

import asyncio
import shutil
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from rosterd.certificates.changes import Certificate
from rosterd.certificates.keeper import CertificateKeeper, read_copies
from rosterd.errors import ProxyUnreachable
from rosterd.paths import DEFAULT_CERTIFICATE
from rosterd.proxy.socket import HAProxySocket
from rosterd.settings import ProxySettings, Settings, TlsSettings
from rosterd.system.files import place_beside
from testbed.authority import authority
from tests.support.waiting import until


async def test_https_can_be_enabled_again_after_its_copies_were_deleted(tmp_path: Path) -> None:
    """The documentation advises to delete them when HTTPS is disabled."""
    folder = tmp_path / "certificates"
    folder.mkdir()
    (folder / "site.pem").write_bytes(authority().issue("www.example.org").bundle)
    proxy = ProxySettings(config_file=tmp_path / "haproxy.cfg")
    with_https, without = Settings(proxy=proxy, tls=TlsSettings(certificates=folder)), Settings(proxy=proxy)
    keeper = CertificateKeeper(HAProxySocket(tmp_path / "absent", 1.0), time.monotonic, time.time)
    await keeper.prepare(with_https)
    first = read_copies(proxy.tls_dir)
    await keeper.prepare(without)
    shutil.rmtree(proxy.tls_dir)
    await keeper.prepare(with_https)
    assert read_copies(proxy.tls_dir) == first
    assert DEFAULT_CERTIFICATE in first


async def started(folder):
    """Return a keeper of this folder, whose copies are beside it. No HAProxy answers."""
    keeper = CertificateKeeper(HAProxySocket(folder.with_name("absent"), 1.0), time.monotonic, time.time)
    await keeper.prepare(Settings(proxy=proxy_beside(folder), tls=TlsSettings(certificates=folder)))
    return keeper


def proxy_beside(folder):
    return ProxySettings(config_file=folder.with_name("haproxy.cfg"))


def empty_folder(folder, _copies):
    (folder / "site.pem").unlink()


def remove_folder(folder, _copies):
    shutil.rmtree(folder)


def block_copies(folder, copies):
    (folder / "other.pem").write_bytes(authority().issue("api.example.org").bundle)
    place_beside(copies / "copy").mkdir()  # file modes would not stop root


@pytest.mark.parametrize("damage", [empty_folder, remove_folder, block_copies])
@pytest.mark.parametrize("restarts", [False, True])
async def test_status_keeps_the_served_certificate_beside_an_error_of_the_folder(tmp_path, damage, restarts):
    """The verdict and the expiry alerts are computed from these rows."""
    folder = tmp_path / "certificates"
    folder.mkdir()
    (folder / "site.pem").write_bytes(authority().issue("www.example.org").bundle)
    await started(folder)  # makes the copies with which HAProxy starts
    keeper = await started(folder)
    (served,) = keeper.files
    damage(folder, proxy_beside(folder).tls_dir)
    if restarts:
        keeper = await started(folder)
    else:
        running = asyncio.create_task(keeper.run(lambda: None))
        await until(lambda: bool(keeper.files[0].error))
        running.cancel()
    problem, kept = keeper.files
    assert (problem.file, bool(problem.error)) == (str(folder), True)
    assert (kept.names, kept.expires_at, kept.error) == (served.names, served.expires_at, "")


async def test_placeholder_is_not_listed_as_a_certificate(tmp_path):
    folder = tmp_path / "certificates"
    folder.mkdir()
    for _ in range(2):  # the second start finds the placeholder
        assert [each.expires_at for each in (await started(folder)).files] == [None]


@dataclass(frozen=True, slots=True)
class RefusingHAProxy(HAProxySocket):
    """A HAProxy that has these certificates, by their paths, and refuses any other."""

    loaded: Mapping[str, Certificate]
    missing_answers: list[str]
    """Errors for the next questions, which get no answer."""
    questions: list[str] = field(default_factory=list)

    async def ask(self, line: str) -> str:
        """Answer one command."""
        self.questions.append(line)
        if self.missing_answers:
            raise ProxyUnreachable(self.missing_answers.pop())
        if line == "show ssl cert":
            return "\n".join(self.loaded)
        return "unable to load certificate from file" if line.startswith("set ssl cert") else ""

    async def ask_batch(self, lines: Sequence[str]) -> tuple[str, ...]:
        """Show certificates."""
        found = [self.loaded[line.removeprefix("show ssl cert ")] for line in lines]
        return tuple(f"Serial: {each.serial:X}\n" for each in found)


async def test_certificate_refused_by_haproxy_is_not_kept_for_its_next_start(tmp_path: Path) -> None:
    """This holds even if HAProxy did not answer the first question about it."""
    folder = tmp_path / "certificates"
    folder.mkdir()
    site = folder / "site.pem"
    site.write_bytes(authority().issue("www.example.org").bundle)
    proxy = ProxySettings(config_file=tmp_path / "haproxy.cfg")
    settings = Settings(proxy=proxy, tls=TlsSettings(certificates=folder))
    await CertificateKeeper(HAProxySocket(tmp_path / "absent", 1.0), time.monotonic, time.time).prepare(settings)
    before = read_copies(proxy.tls_dir)
    loaded = {str(proxy.tls_dir / path): copy for path, copy in before.items()}
    haproxy = RefusingHAProxy(tmp_path / "absent", 1.0, loaded, ["no answer in time"])
    keeper = CertificateKeeper(haproxy, time.monotonic, time.time)
    site.write_bytes(authority().issue("www.example.org").bundle)
    await keeper.prepare(settings)
    running = asyncio.create_task(keeper.run(lambda: None))
    await until(lambda: bool(haproxy.questions))
    assert keeper.reason_to_reload(worker=7) == ""
    await until(lambda: bool(keeper.reason_to_reload(worker=7) or keeper.files[0].error.startswith("HAProxy refuses")))
    running.cancel()
    assert keeper.files[0].error.startswith("HAProxy refuses it: unable to load")
    assert read_copies(proxy.tls_dir) == before
