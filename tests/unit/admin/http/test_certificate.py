"""The admin interface with TLS, as used by programs, commands and attackers."""

import asyncio
import os
import ssl
import subprocess
import time
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest
from structlog.testing import capture_logs

from rosterd.admin.client import ask, follow
from rosterd.admin.http.certificate import ListenerCertificate, certificate_of
from rosterd.admin.http.limits import ConnectionLimits
from rosterd.admin.http.listener import INTERVAL_S
from rosterd.admin.server import Access
from rosterd.errors import DaemonUnreachable, SettingsError
from rosterd.settings import AdminSettings
from testbed.loopback import free_port
from testbed.reports import EARLY, at_work
from tests.support.certificate import Certificate as Made
from tests.support.insight import insight, serving
from tests.support.waiting import WITHIN_S, until

SMALL = ConnectionLimits(max_connections=3, head_s=30.0, idle_s=30.0)


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Made:
    """A certificate for loopback, and its key."""
    return Made.make(tmp_path_factory.mktemp("tls"), "balancer", "127.0.0.1")


@pytest.fixture
def admin(made: Made) -> AdminSettings:
    """Settings of an interface with TLS."""
    return AdminSettings(
        listen=f"127.0.0.1:{free_port()}", tls_certificate_file=made.certificate, tls_key_file=made.key
    )


def access(admin: AdminSettings) -> Access:
    """Return the access rules that the daemon derives from these settings."""
    return Access(certificate=certificate_of(admin))


async def test_client_that_trusts_the_certificate_gets_an_answer(admin: AdminSettings, made: Made) -> None:
    async with (
        serving(admin.listen, insight(at_work), access=access(admin)),
        aiohttp.ClientSession() as session,
        session.get(f"https://{admin.listen}/healthz", ssl=made.client_context()) as response,
    ):
        assert await response.json() == {"alive": True}


async def test_commands_require_the_certificate_of_the_settings(admin: AdminSettings, tmp_path: Path) -> None:
    """Another certificate and a daemon without TLS are both refused."""
    other = Made.make(tmp_path, "other", "127.0.0.1")
    async with serving(admin.listen, insight(at_work), access=access(admin)):
        assert "services" in await asyncio.to_thread(ask, admin, "/v1/status", WITHIN_S)
        with pytest.raises(DaemonUnreachable):
            await asyncio.to_thread(
                ask, admin.model_copy(update={"tls_certificate_file": other.certificate}), "/v1/status"
            )
        with pytest.raises(DaemonUnreachable):
            await asyncio.to_thread(ask, AdminSettings(listen=admin.listen), "/v1/status")
    async with serving(admin.listen, insight(at_work)):
        with pytest.raises(DaemonUnreachable):
            await asyncio.to_thread(next, follow(admin, ""))


async def test_silent_tls_handshakes_do_not_lock_out_a_new_client(admin: AdminSettings, open_connection) -> None:
    """Clients that connect and send nothing use up all connections. The oldest one is closed for a new client."""
    host, port = admin.listen.split(":")
    async with serving(admin.listen, insight(lambda: EARLY), SMALL, access(admin)):
        silent = [await open_connection(host, int(port)) for _ in range(2 * SMALL.max_connections)]
        assert await asyncio.to_thread(ask, admin, "/healthz", WITHIN_S) == {"alive": True}
        reader, _ = silent[0]
        async with asyncio.timeout(30):
            assert await reader.read() == b""


async def test_silent_tls_handshake_ends_at_the_deadline_for_a_request_head(
    admin: AdminSettings, open_connection
) -> None:
    host, port = admin.listen.split(":")
    async with serving(admin.listen, insight(lambda: EARLY), replace(SMALL, head_s=0.2), access(admin)):
        reader, _ = await open_connection(host, int(port))
        async with asyncio.timeout(30):
            assert await reader.read() == b""


async def test_tls_handshakes_of_many_clients_are_spread_over_time(admin: AdminSettings, made: Made) -> None:
    """Each handshake uses time of the event loop, which joins of members need too."""
    host, port = admin.listen.split(":")
    clients = 20

    async def connect() -> None:
        _, writer = await asyncio.open_connection(host, int(port), ssl=made.client_context())
        writer.close()

    async with serving(admin.listen, insight(at_work), access=access(admin)):
        began_at = time.monotonic()
        await asyncio.gather(*(connect() for _ in range(clients)))
        assert time.monotonic() - began_at >= (clients - 1) * INTERVAL_S


async def test_request_without_tls_gets_no_answer(admin: AdminSettings, open_connection) -> None:
    """No answer may be readable on the network."""
    host, port = admin.listen.split(":")
    async with serving(admin.listen, insight(lambda: EARLY), access=access(admin)):
        reader, writer = await open_connection(host, int(port))
        writer.write(b"GET /healthz HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
        async with asyncio.timeout(30):
            assert b"alive" not in await reader.read()


# --- renewal ----------------------------------------------------------------------------------------------------


async def test_renewed_certificate_is_used_without_a_restart(tmp_path: Path) -> None:
    """During a renewal, certificate and key do not match for a moment, and the old ones stay in use."""
    first, second = Made.make(tmp_path, "first", "127.0.0.1"), Made.make(tmp_path, "second", "127.0.0.1")
    certificate = ListenerCertificate(first.certificate, first.key)
    before = certificate.context
    with capture_logs() as logged:
        following = asyncio.create_task(certificate.follow(interval_s=0.01))
        second.certificate.replace(first.certificate)
        await until(lambda: "certificate.rejected" in [line["event"] for line in logged])
        assert certificate.context is before
        second.key.replace(first.key)
        await until(lambda: "certificate.renewed" in [line["event"] for line in logged])
    assert certificate.context is not before
    following.cancel()


async def test_renewed_certificate_that_was_unreadable_is_read_again(tmp_path: Path) -> None:
    """A hook may correct the permissions later, which changes neither the time nor the size of the file.

    Root may read every file, so the test corrects a letter instead.
    """
    first, second = Made.make(tmp_path, "first", "127.0.0.1"), Made.make(tmp_path, "second", "127.0.0.1")
    bundle = tmp_path / "bundle.pem"
    bundle.write_text(first.bundle)
    certificate = ListenerCertificate(bundle, None)
    before = certificate.context
    with capture_logs() as logged:
        following = asyncio.create_task(certificate.follow(interval_s=0.01))
        bundle.write_text(second.bundle.replace("BEGIN", "BEG1N"))
        written = bundle.stat()
        await until(lambda: "certificate.rejected" in [line["event"] for line in logged])
        bundle.write_text(second.bundle)
        os.utime(bundle, ns=(written.st_atime_ns, written.st_mtime_ns))
        await until(lambda: "certificate.renewed" in [line["event"] for line in logged])
    assert certificate.context is not before
    following.cancel()


# --- mistakes ---------------------------------------------------------------------------------------------------


def problem_of(certificate: Path, key: Path | None = None) -> str:
    """Return the problem reported for these files."""
    with pytest.raises(SettingsError) as caught:
        ListenerCertificate(certificate, key)
    (problem,) = caught.value.problems
    return problem


def test_mistake_in_a_certificate_setting_is_reported_with_the_remedy(made: Made, tmp_path: Path) -> None:
    absent, text = tmp_path / "absent.pem", tmp_path / "text.pem"
    text.write_text("no certificate")
    other = Made.make(tmp_path, "other", "127.0.0.1")
    assert problem_of(absent).startswith(f"admin.tls_certificate_file {absent}: cannot be read: No such file")
    assert problem_of(made.certificate, absent).startswith(f"admin.tls_key_file {absent}: cannot be read: No such file")
    for problem in (problem_of(text), problem_of(made.certificate), problem_of(made.certificate, other.key)):
        assert "is named in admin.tls_key_file" in problem


def test_key_with_a_passphrase_is_refused(made: Made, tmp_path: Path) -> None:
    """OpenSSL would ask for the passphrase on the terminal, and the daemon would wait for it."""
    locked = tmp_path / "locked.key"
    command = ["openssl", "pkey", "-in", str(made.key), "-aes256", "-passout", "pass:long enough", "-out", str(locked)]
    subprocess.run(command, check=True, capture_output=True, timeout=60)
    assert "without a passphrase" in problem_of(made.certificate, locked)


def test_certificate_and_key_may_share_a_file(made: Made, tmp_path: Path) -> None:
    """HAProxy uses such files too."""
    bundle = tmp_path / "bundle.pem"
    bundle.write_text(made.bundle)
    assert isinstance(ListenerCertificate(bundle, None).context, ssl.SSLContext)


@pytest.mark.parametrize(
    ("given", "remedy"),
    [
        ({"listen": "unix:/run/a.sock", "tls_certificate_file": "a.pem"}, "leave this key out, or listen at host:port"),
        ({"tls_key_file": "a.key"}, "name its file in tls_certificate_file"),
    ],
)
def test_contradictory_tls_settings_are_refused(given: dict[str, str], remedy: str) -> None:
    with pytest.raises(ValueError, match=remedy):
        AdminSettings.model_validate(given)
