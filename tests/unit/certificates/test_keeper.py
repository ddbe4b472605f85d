"""The certificate copies for the next start of HAProxy, tested with a fake HAProxy."""

from __future__ import annotations

import asyncio
import shutil
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from rosterd.certificates.changes import Certificate
from rosterd.certificates.keeper import CertificateKeeper, read_copies
from rosterd.errors import ProxyUnreachable
from rosterd.paths import DEFAULT_CERTIFICATE
from rosterd.proxy.socket import HAProxySocket
from rosterd.settings import ProxySettings, Settings, TlsSettings
from tests.support.authority import authority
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
