"""The layouts of certificate folders, and the verdict on settings that name one."""

from collections.abc import Mapping
from pathlib import Path

import pytest

from rosterd.certificates import folder
from rosterd.certificates.admission import Admission
from rosterd.certificates.changes import changes_of_copies, path_of
from rosterd.certificates.keeper import write_copies
from rosterd.certificates.pem import read_certificate
from rosterd.errors import SettingsError
from rosterd.settings import ProxySettings, Settings, TlsSettings
from testbed.authority import authority

ROOT = authority()
SITE = ROOT.issue_authority("Intermediate").issue("www.example.org")
CHAIN, KEY = SITE.pem + SITE.chain, SITE.key_pem


def settings_with(directory: Path, files: Mapping[str, bytes], name: str = "tls", **tls: object) -> Settings:
    (directory / name).mkdir(exist_ok=True)
    for file, content in files.items():
        (directory / name / file).write_bytes(content)
    proxy = ProxySettings(config_file=directory / "haproxy.cfg")
    return Settings(proxy=proxy, tls=TlsSettings(certificates=directory / name, **tls))


@pytest.mark.parametrize(
    ("name", "files"),
    [
        ("a.pem", {"a.pem": CHAIN, "a.pem.key": KEY}),
        ("a.crt", {"a.crt": CHAIN, "a.key": KEY, "ca.crt": ROOT.pem, "ca.pem": ROOT.pem}),
        ("a.crt", {"a.crt": SITE.bundle}),
        ("a.pem", {"a.pem": SITE.bundle, "a.crt": b"stale", "a.key": b"stale", "b.crt": CHAIN}),
        ("_.a.crt", {"_.a.crt": CHAIN, "_.a.key": KEY, "_.a.issuer.crt": SITE.chain, "_.a.json": b"{}"}),
        ("a.crt", {"a.crt": SITE.pem, "a.key": KEY, "a.issuer.crt": SITE.chain}),
    ],
    ids=["HAProxy", "with a CA", "key inside", "leftovers", "lego", "lego --no-bundle"],
)
async def test_layout_gives_the_whole_certificate(tmp_path: Path, name: str, files: Mapping[str, bytes]) -> None:
    found = await Admission().checked(settings_with(tmp_path, files))
    assert [each.file for each in found.files] == [name]
    assert found.copies[path_of(name)] == read_certificate(SITE.bundle)


@pytest.mark.parametrize(
    ("files", "error"),
    [
        ({"a.crt": CHAIN, "private.key": KEY}, "a.crt: it has no private key"),
        ({"a.pem": SITE.bundle, "b.pem": CHAIN}, "b.pem: it has no private key"),
        ({"a.crt": CHAIN, "a.key": ROOT.key_pem}, "a.crt: the key is not that of"),
        ({"a.crt": CHAIN, "a.key": KEY + b" " * 2**20}, r"a.crt: a.key has \d+ bytes, the limit is 1 MiB"),
    ],
)
async def test_error_names_file_and_cause(tmp_path: Path, files: Mapping[str, bytes], error: str) -> None:
    with pytest.raises(SettingsError, match=error):
        await Admission().checked(settings_with(tmp_path, files))


async def test_number_of_certificates_is_limited(tmp_path: Path) -> None:
    settings = settings_with(tmp_path, {"a.pem": SITE.bundle})
    (first,) = tmp_path.rglob("a.pem")  # noqa: ASYNC240  nothing else runs
    for number in range(folder.MAX_SOURCES):
        first.with_name(f"{number}.pem").hardlink_to(first)
    with pytest.raises(SettingsError, match="10001 certificates, the limit is 10000"):
        await Admission().checked(settings)


async def test_broken_link_of_certbot_is_an_error(tmp_path: Path) -> None:
    SITE.save_as_certbot(tmp_path, "site")
    (tmp_path / "archive/site/privkey1.pem").unlink()
    with pytest.raises(SettingsError, match=r"live/site: privkey\.pem cannot be read"):
        await Admission().checked(settings_with(tmp_path, {}, "live"))


async def test_first_start_serves_the_good_files(tmp_path: Path) -> None:
    settings = settings_with(tmp_path, {"a.pem": SITE.bundle, "b.pem": b"damaged"})
    assert await Admission().at_start(settings) == settings


async def test_redirect_waits_for_a_certificate_unless_clients_need_one(tmp_path: Path) -> None:
    assert not (await Admission().at_start(settings_with(tmp_path, {}))).tls.redirect
    assert (await Admission().at_start(settings_with(tmp_path, {}, client_ca_file="/ca.pem"))).tls.redirect


async def test_empty_folder_does_not_replace_one_in_use(tmp_path: Path) -> None:
    applied = settings_with(tmp_path, {"a.pem": SITE.bundle})
    copies = (await Admission().checked(applied)).copies
    write_copies(applied.proxy.tls_dir, copies, changes_of_copies(copies, {}))
    applied.proxy.config_file.write_text(f"bind :443 ssl crt {applied.proxy.tls_dir}", encoding="utf-8")
    with pytest.raises(SettingsError, match="it has no certificate"):
        await Admission().of_edit(settings_with(tmp_path, {}, "empty"), applied)
