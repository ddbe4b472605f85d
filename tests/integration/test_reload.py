"""Installation of configurations into a real HAProxy, which serves all the time: checks, reloads and restores."""

import asyncio
import contextlib
import os
import signal
import socket
import time
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from rosterd.errors import (
    ConfigFileError,
    ConfigRefused,
    ProxyBinaryError,
    ProxyDied,
    ProxyUnreachable,
    ReloadFailed,
    ReloadPostponed,
    StartRefused,
)
from rosterd.model import Running
from rosterd.proxy.config_check import check
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.installer import Checker, Installer
from rosterd.proxy.reload import Master
from rosterd.proxy.socket import HAProxySocket, observe
from rosterd.proxy.validation import VALIDATION_HOLDS_S
from testbed.frozen import freeze
from testbed.haproxy_process import BINARY, HAProxyProcess, running_haproxy
from testbed.loopback import free_address, free_port
from tests.support.waiting import until

WITHIN_S = 60.0
"""Long enough for a busy machine."""

SOCKET_S = 5.0
"""The limit of a question that may get no answer. HAProxy 2.6 sends none when it executes itself again."""

PAGE = "http-request return status 200 content-type text/plain string"


@pytest.fixture
def haproxy(tmp_path: Path) -> Iterator[HAProxyProcess]:
    """A HAProxy that answers each request with `first`."""
    with running_haproxy(tmp_path, f"{PAGE} first") as process:
        yield process


@pytest.fixture
def file(haproxy: HAProxyProcess, tmp_path: Path) -> ConfigFile:
    """HAProxy's configuration file."""
    (tmp_path / "state").mkdir()
    return ConfigFile(haproxy.config, tmp_path / "state")


@pytest.fixture
def installer(haproxy: HAProxyProcess, file: ConfigFile) -> Installer:
    """An installer for this HAProxy."""
    return installer_of(haproxy, file)


def installer_of(
    haproxy: HAProxyProcess, file: ConfigFile, binary: str = BINARY, socket_s: float = WITHIN_S
) -> Installer:
    """Return an installer that checks with `binary`."""
    master = Master(HAProxySocket(haproxy.master_socket, deadline_s=socket_s), WITHIN_S)
    return Installer(file, Checker(binary, deadline_s=WITHIN_S), master, time.monotonic)


def page(haproxy: HAProxyProcess) -> str:
    """Return the page that a client gets on a new connection."""
    with socket.create_connection((haproxy.address, haproxy.port), timeout=WITHIN_S) as client:
        client.sendall(b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        answer = b""
        while chunk := client.recv(65536):
            answer += chunk
    return answer.decode().rpartition("\r\n\r\n")[2]


async def serves(haproxy: HAProxyProcess, text: str) -> None:
    """Wait until clients get this page: an old worker may accept connections until it has closed its listeners."""
    await until(lambda: page(haproxy) == text)


async def running(haproxy: HAProxyProcess) -> Running:
    """Return the state of the newest worker; an old one may answer until it has closed its listeners."""
    newest = (await applier_master(haproxy).processes()).workers[0].pid
    async with asyncio.timeout(WITHIN_S):
        runtime = HAProxySocket(haproxy.runtime_socket, deadline_s=SOCKET_S)
        while True:
            with contextlib.suppress(ProxyUnreachable):
                if (found := await observe(runtime)).pid == newest:
                    return found
            await asyncio.sleep(0.005)


async def until_finished(haproxy: HAProxyProcess) -> None:
    """Wait until no old worker is left."""
    async with asyncio.timeout(WITHIN_S):
        while (await applier_master(haproxy).processes()).old_workers:  # noqa: ASYNC110  no event announces their end
            await asyncio.sleep(0.05)


async def structure(haproxy: HAProxyProcess) -> str:
    """Return the structure digest of the running HAProxy."""
    return (await running(haproxy)).structure


def has_no_candidate(haproxy: HAProxyProcess) -> bool:
    """True if no candidate was left beside the file."""
    return [path.name for path in haproxy.config.parent.glob("*haproxy.cfg*")] == [haproxy.config.name]


async def test_valid_text_is_installed_and_served(
    haproxy: HAProxyProcess, file: ConfigFile, installer: Installer
) -> None:
    """The file, the last good copy and the running HAProxy have the new text."""
    text = haproxy.text("second", f"{PAGE} second")
    applied = await installer.reload(text, 99)
    assert await structure(haproxy) == "second"
    await serves(haproxy, "second")
    assert file.read() == file.read_good() == text
    assert applied.proof.worker_pid == (await running(haproxy)).pid
    assert min(applied.check_s, applied.install_s, applied.reload_s) > 0
    assert has_no_candidate(haproxy)


@pytest.mark.parametrize(("later_s", "checks"), [(0.1, 1), (VALIDATION_HOLDS_S, 2)])
async def test_text_that_was_just_written_is_not_checked_again(haproxy, file, tmp_path, later_s, checks):
    calls, binary, now = tmp_path / "calls", tmp_path / "counting", [0.0]
    binary.write_text(f'#!/bin/sh\necho >>{calls}\nexec {BINARY} "$@"\n', encoding="utf-8")
    binary.chmod(0o755)
    installer = Installer(file, Checker(str(binary), WITHIN_S), applier_master(haproxy), lambda: now[0])
    text = haproxy.text("second", f"{PAGE} second")
    await installer.follow(text)
    now[0] += later_s
    await installer.reload(text, 99)
    await serves(haproxy, "second")
    assert len(calls.read_text(encoding="utf-8")) == checks


async def test_text_that_haproxy_refuses_is_not_installed(
    haproxy: HAProxyProcess, file: ConfigFile, installer: Installer
) -> None:
    """The error is HAProxy's own message with name and line of the file; HAProxy serves as before."""
    before = file.read()
    with pytest.raises(ConfigRefused) as refused:
        await installer.reload(haproxy.text("second", "bogus line"), 99)
    line = haproxy.text("second").count("\n") + 1
    expected = f"parsing [{haproxy.config}:{line}] : unknown keyword 'bogus' in 'backend' section"
    assert str(refused.value) == expected
    assert file.read() == before
    assert page(haproxy) == "first"
    assert haproxy.pid == (await applier_master(haproxy).processes()).master_pid
    assert (await applier_master(haproxy).processes()).reloads == 0
    assert has_no_candidate(haproxy)


async def test_text_without_a_last_newline_is_refused(haproxy: HAProxyProcess, installer: Installer) -> None:
    """It may have been cut short."""
    with pytest.raises(ConfigRefused, match="Missing LF on last line"):
        await installer.reload(haproxy.text("second").rstrip("\n"), 99)


async def test_failed_reload_restores_the_last_good_text(
    haproxy: HAProxyProcess, file: ConfigFile, installer: Installer
) -> None:
    """`-c` does not bind addresses. HAProxy keeps its worker, and a restart would read the last good text."""
    good = haproxy.text("second", f"{PAGE} second")
    await installer.reload(good, 99)
    with pytest.raises(ReloadFailed, match="cannot bind UNIX socket"):
        await installer.reload(haproxy.text("third", f"{PAGE} third", "frontend more", unbindable(haproxy)), 99)
    assert file.read() == file.read_good() == good
    assert await structure(haproxy) == "second"
    await serves(haproxy, "second")
    await installer.reload(haproxy.text("fourth", f"{PAGE} fourth"), 99)
    await serves(haproxy, "fourth")
    assert has_no_candidate(haproxy)


async def test_reload_that_ends_haproxy_fails_at_once(
    haproxy: HAProxyProcess, file: ConfigFile, installer: Installer
) -> None:
    """Up to 3.0 the master ends with its new worker. At the deadline, the error would be `ReloadUnproven`."""
    survives = haproxy.version > (3, 0)
    good = haproxy.text("second", f"{PAGE} second")
    await installer.reload(good, 99)
    with pytest.raises(ReloadFailed) as failed:
        await installer.reload(deadly(haproxy), 99)
    assert "Cannot chroot(/non existent)" in str(failed.value)
    assert file.read() == file.read_good() == good
    assert isinstance(failed.value, StartRefused if survives else ProxyDied)
    if not survives:
        await until(haproxy.has_ended)  # the master may still be ending when its new worker is gone
        haproxy.start()
    assert await structure(haproxy) == "second"
    await serves(haproxy, "second")


async def test_stopped_worker_ends_with_a_master_that_a_reload_ends(
    haproxy: HAProxyProcess, file: ConfigFile, installer: Installer
) -> None:
    """Up to 3.0 the master would wait for the worker without end, which has the listeners and answers no client.

    Newer masters survive, and the old worker serves again when it is continued.
    """
    survives = haproxy.version > (3, 0)
    await installer.reload(haproxy.text("second", f"{PAGE} second"), 99)
    (worker,) = (await applier_master(haproxy).processes()).workers
    freeze(worker.pid)
    try:
        with pytest.raises(ReloadFailed):  # it waits in vain for an answer of the stopped worker
            await installer_of(haproxy, file, socket_s=SOCKET_S).reload(deadly(haproxy), 99)
        if not survives:
            await until(lambda: haproxy.has_ended() or not is_stopped(worker.pid))
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(worker.pid, signal.SIGCONT)
    if survives:
        assert not haproxy.has_ended()
        await serves(haproxy, "second")


async def test_program_sections_are_checked_in_master_worker_mode(
    haproxy: HAProxyProcess, installer: Installer
) -> None:
    """They are valid only in this mode, must be allowed explicitly from 3.1 on, and do not exist since 3.3."""
    text = haproxy.text("second", f"{PAGE} second", "program sleeper", "command /bin/sleep 60")
    if (3, 1) <= haproxy.version < (3, 3):
        with pytest.raises(ConfigRefused, match="'program' section is deprecated"):
            await installer.reload(text, 99)
        text = text.replace("global\n", "global\n    expose-deprecated-directives\n", 1)
    if haproxy.version < (3, 3):
        await installer.reload(text, 99)
        assert await structure(haproxy) == "second"
    else:
        with pytest.raises(ConfigRefused, match="unknown keyword 'program'"):
            await installer.reload(text, 99)


async def test_error_of_a_failed_reload_without_a_reason_names_the_log_of_the_supervisor(
    haproxy: HAProxyProcess, file: ConfigFile, tmp_path: Path
) -> None:
    """HAProxy 2.6 returns no reason."""
    elsewhere = tmp_path / "supervisor.log"
    elsewhere.write_text("[ALERT]    (7) : an older one\n", encoding="utf-8")
    master = Master(HAProxySocket(haproxy.master_socket, deadline_s=WITHIN_S), WITHIN_S, elsewhere)
    installer = Installer(file, Checker(BINARY, deadline_s=WITHIN_S), master, time.monotonic)
    with pytest.raises(ReloadFailed) as failed:
        await installer.reload(haproxy.text("third", "frontend more", unbindable(haproxy)), 99)
    if haproxy.version < (2, 7):
        assert str(failed.value) == f"HAProxy could not load the file and gave no reason: it is in {elsewhere}"
    else:
        assert "cannot bind UNIX socket" in str(failed.value)


async def test_check_finds_relative_files_in_haproxys_directory(haproxy: HAProxyProcess, tmp_path: Path) -> None:
    """A check in another directory would refuse a valid text."""
    (tmp_path / "page.http").write_text("HTTP/1.0 503 Away\r\n\r\n", encoding="utf-8")
    path = tmp_path / "candidate.cfg"
    path.write_text(haproxy.text("second", "errorfile 503 page.http"), encoding="utf-8")
    with pytest.raises(ConfigRefused, match=r"page\.http"):
        await check(BINARY, path, deadline_s=WITHIN_S, directory=tmp_path.parent)
    await check(BINARY, path, deadline_s=WITHIN_S, directory=tmp_path)


async def test_removed_runtime_socket_is_restored_by_two_reloads(
    haproxy: HAProxyProcess, file: ConfigFile, installer: Installer
) -> None:
    """The first worker has a temporary socket: a new worker inherits the old one's sockets, even removed ones."""
    good = haproxy.text("second", f"{PAGE} second")
    haproxy.runtime_socket.unlink()
    await installer.reload_by(good.replace("run.sock", "run.sock.aside"), good, 99)
    assert await structure(haproxy) == "second"
    assert file.read() == file.read_good() == good


async def test_last_good_text_is_restored_if_the_second_of_two_reloads_fails(
    haproxy: HAProxyProcess, file: ConfigFile, installer: Installer
) -> None:
    """HAProxy has been reloaded once with the intermediate text by then."""
    good = haproxy.text("second", f"{PAGE} second")
    await installer.reload(good, 99)
    haproxy.runtime_socket.unlink()
    with pytest.raises(ConfigRefused):
        await installer.reload_by(good.replace("run.sock", "run.sock.aside"), haproxy.text("third", "bogus line"), 99)
    assert file.read() == file.read_good() == good
    await serves(haproxy, "second")


async def test_port_in_use_is_found_before_the_reload(
    haproxy: HAProxyProcess, file: ConfigFile, installer: Installer
) -> None:
    """A failed reload would make the old worker refuse clients for a moment. The error names file and line."""
    good = haproxy.text("second", f"{PAGE} second")
    await installer.reload(good, 99)
    await until_finished(haproxy)
    before = await applier_master(haproxy).processes()
    with taken_port() as (address, port), pytest.raises(ConfigRefused, match=rf"haproxy.cfg:17.*{port} is taken"):
        await installer.reload(haproxy.text("third", f"{PAGE} third", "frontend more", f"bind {address}:{port}"), 99)
    assert await applier_master(haproxy).processes() == before
    assert file.read() == good
    assert has_no_candidate(haproxy)


async def test_port_that_haproxy_has_by_a_variable_is_not_taken_for_another_programs(
    haproxy: HAProxyProcess, file: ConfigFile, installer: Installer
) -> None:
    port = free_port(haproxy.address)
    for structure, address in ("second", f"${{ADDRESS-{haproxy.address}}}"), ("third", haproxy.address):
        text = haproxy.text(structure, f"{PAGE} {structure}", "frontend more", f'bind "{address}:{port}"')
        await installer.reload(text, 99)
    assert file.read() == text


async def test_reload_is_postponed_while_there_are_too_many_old_workers(
    haproxy: HAProxyProcess, installer: Installer
) -> None:
    """An old worker lives until its last client has closed its connection."""
    text = haproxy.text("patient").replace("timeout client 5s", "timeout client 5m")
    await installer.reload(text.replace("hard-stop-after 5s", "hard-stop-after 5m"), 99)
    await until_finished(haproxy)
    with socket.create_connection((haproxy.address, haproxy.port), timeout=WITHIN_S) as client:
        client.sendall(b"GET / HTTP/1.1\r\nHost: x\r\n")  # the request stays incomplete
        await until(lambda: "traffic,FRONTEND,,,1," in haproxy.ask("show stat"))
        await installer.reload(haproxy.text("second"), 1)
        with pytest.raises(ReloadPostponed, match="1 of at most 1 old workers"):
            await installer.reload(haproxy.text("third"), 1)
        assert await structure(haproxy) == "second"
    await until_finished(haproxy)
    await installer.reload(haproxy.text("third"), 1)
    assert await structure(haproxy) == "third"


async def test_failed_reload_without_a_good_copy_restores_the_previous_text(
    haproxy: HAProxyProcess, file: ConfigFile, installer: Installer
) -> None:
    """The first reload after the daemon has taken over a running HAProxy may fail."""
    before = file.read()
    with taken_port() as (address, port), pytest.raises(ReloadFailed):
        await installer.reload(haproxy.text("second", "frontend more", f"bind {address}:{port}"), 99)
    assert file.read() == before
    assert file.read_good() is None


async def test_file_keeps_mode_and_owner_over_successful_and_refused_reloads(
    haproxy: HAProxyProcess, installer: Installer
) -> None:
    haproxy.config.chmod(0o604)
    await installer.reload(haproxy.text("second"), 99)
    with contextlib.suppress(ConfigRefused):
        await installer.reload(haproxy.text("third", "bogus"), 99)
    after = haproxy.config.stat()
    assert (after.st_mode & 0o777, after.st_uid) == (0o604, os.geteuid())


async def test_unchanged_text_is_reloaded_without_a_write(
    haproxy: HAProxyProcess, file: ConfigFile, installer: Installer
) -> None:
    """The running HAProxy may be older than its file."""
    text = haproxy.text("second")
    file.write(text)
    inode = haproxy.config.stat().st_ino
    applied = await installer.reload(text, 99)
    assert await structure(haproxy) == "second"
    assert haproxy.config.stat().st_ino == inode
    assert applied.install_s == 0.0


async def test_file_is_updated_without_a_reload(
    haproxy: HAProxyProcess, file: ConfigFile, installer: Installer
) -> None:
    """The text becomes the last good one only when HAProxy is known to run it."""
    text = haproxy.text("second")
    await installer.follow(text)
    assert file.read() == text
    assert file.read_good() is None
    assert (await applier_master(haproxy).processes()).reloads == 0
    await installer.confirm(text)
    assert file.read_good() == text
    with pytest.raises(ConfigRefused):
        await installer.follow(haproxy.text("third", "bogus"))
    assert file.read() == text
    assert has_no_candidate(haproxy)


async def test_reload_of_a_stopped_haproxy_fails_before_the_file_is_written(
    haproxy: HAProxyProcess, file: ConfigFile, installer: Installer
) -> None:
    """An update without a reload prepares the file for the next start."""
    before = file.read()
    haproxy.stop()
    text = haproxy.text("second", f"{PAGE} second")
    with pytest.raises(ProxyUnreachable, match=r"master\.sock"):
        await installer.reload(text, 99)
    assert file.read() == before
    await installer.follow(text)
    haproxy.start()
    await serves(haproxy, "second")


async def test_reload_succeeds_although_its_good_copy_cannot_be_written(
    haproxy: HAProxyProcess, tmp_path: Path
) -> None:
    installer = installer_of(haproxy, ConfigFile(haproxy.config, tmp_path / "nowhere"))
    await installer.reload(haproxy.text("second"), 99)
    assert await structure(haproxy) == "second"


async def test_cancellation_during_the_check_leaves_the_old_file(
    haproxy: HAProxyProcess, file: ConfigFile, tmp_path: Path
) -> None:
    """The check is killed, and its candidate is removed."""
    before = file.read()
    slow = script(tmp_path / "slow", f"touch {tmp_path}/started; sleep 600")
    task = asyncio.create_task(installer_of(haproxy, file, slow).reload(haproxy.text("second"), 99))
    await until((tmp_path / "started").exists)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert file.read() == before
    assert has_no_candidate(haproxy)


async def test_cancellation_after_the_installation_leaves_the_new_file(
    haproxy: HAProxyProcess, file: ConfigFile, installer: Installer
) -> None:
    """The file is complete and checked, but does not count as the last good one without a proof."""
    text = haproxy.text("second")
    task = asyncio.create_task(installer.reload(text, 99))
    await until(lambda: file.read() == text)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert file.read() == text
    assert file.read_good() is None
    assert has_no_candidate(haproxy)


async def test_error_of_a_failed_restore_has_both_reasons(haproxy: HAProxyProcess, installer: Installer) -> None:
    """They are the failure of the reload, and that of the restore."""
    await installer.reload(haproxy.text("second"), 99)
    good = haproxy.config.parent / "state" / "haproxy.cfg.good"
    good.unlink()
    good.mkdir()
    with pytest.raises(ConfigFileError, match=r"could not be put back.*directory"):
        await installer.reload(haproxy.text("third", "frontend more", unbindable(haproxy)), 99)
    await until(lambda: page(haproxy).startswith("<html>"))


# --- the program itself -----------------------------------------------------------------------------------------


async def test_check_returns_the_warnings_of_an_accepted_text(tmp_path: Path) -> None:
    path = tmp_path / "haproxy.cfg"
    address = free_address(8080)
    path.write_text(f"defaults\n    mode http\nfrontend f\n    bind {address}:8080\n", encoding="utf-8")
    (warning,) = await check(BINARY, path, deadline_s=WITHIN_S)
    assert warning.startswith("missing timeouts for frontend 'f'.\n")


def has_ended(pid_file: Path) -> bool:
    try:
        return psutil.Process(int(pid_file.read_text(encoding="utf-8"))).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:  # also if it ends while it is read
        return True


async def test_check_that_hangs_is_killed_with_its_children(tmp_path: Path) -> None:
    """The deadline holds although a child of the program keeps its output open."""
    hanging = script(tmp_path / "hanging", f"sleep 600 & echo $! > {tmp_path}/child; wait")
    child = tmp_path / "child"
    child.touch()
    async with asyncio.timeout(WITHIN_S):
        while not child.read_text():  # on a busy machine, the program can be killed before it has a child
            with pytest.raises(ProxyBinaryError, match=r"did not end within 0\.5 s and was killed"):
                await check(hanging, tmp_path / "haproxy.cfg", deadline_s=0.5)
    await until(lambda: has_ended(child))


@pytest.mark.parametrize("turns", range(8))
async def test_check_that_is_cancelled_while_it_starts_leaves_no_process(turns: int, tmp_path: Path) -> None:
    """The cancellation comes at each step of the start. A child of the program is killed too."""
    slow = script(
        tmp_path / "slow", f"sleep 600 & echo $! > {tmp_path}/child.new; mv {tmp_path}/child.new {tmp_path}/child; wait"
    )
    task = asyncio.create_task(check(slow, tmp_path / "haproxy.cfg", deadline_s=60.0))
    for _ in range(turns):
        await asyncio.sleep(0)
    time.sleep(0.1)  # noqa: ASYNC251  the loop must not run while the program starts its child
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    if (tmp_path / "child").exists():
        await until(lambda: has_ended(tmp_path / "child"))


async def test_error_names_a_program_that_cannot_be_run(tmp_path: Path) -> None:
    """The file is missing, is not executable, or is no program."""
    plain = tmp_path / "plain"
    plain.touch(mode=0o644)
    junk = tmp_path / "junk"
    junk.write_bytes(b"\x7fELF nothing")
    junk.chmod(0o755)
    for program, reason in ((tmp_path / "missing", "No such file"), (plain, "Permission"), (junk, "format")):
        with pytest.raises(ProxyBinaryError, match=rf"{program.name}.*cannot be run: .*{reason}"):
            await check(str(program), tmp_path / "haproxy.cfg", deadline_s=WITHIN_S)


async def test_crash_of_the_program_is_no_refusal_of_the_text(tmp_path: Path) -> None:
    """The error has the signal."""
    crashing = script(tmp_path / "crashing", "kill -SEGV $$")
    with pytest.raises(ProxyBinaryError, match="ended by signal 11"):
        await check(crashing, tmp_path / "haproxy.cfg", deadline_s=WITHIN_S)


async def test_refusal_without_a_known_message_has_the_whole_output_or_the_exit_code(tmp_path: Path) -> None:
    with pytest.raises(ConfigRefused, match=r"^what a mess$"):
        await check(script(tmp_path / "talks", "echo what a mess; exit 1"), tmp_path / "x", deadline_s=WITHIN_S)
    with pytest.raises(ConfigRefused, match="ended with code 3"):
        await check(script(tmp_path / "mute", "exit 3"), tmp_path / "x", deadline_s=WITHIN_S)


async def test_program_with_endless_output_is_killed_at_the_deadline(tmp_path: Path) -> None:
    with pytest.raises(ProxyBinaryError, match="did not end"):
        await check(script(tmp_path / "chatty", "exec yes"), tmp_path / "x", deadline_s=0.3)


# --- helpers ----------------------------------------------------------------------------------------------------


def applier_master(haproxy: HAProxyProcess) -> Master:
    """Return the master of `haproxy`."""
    return Master(HAProxySocket(haproxy.master_socket, deadline_s=WITHIN_S), reload_deadline_s=WITHIN_S)


def script(path: Path, body: str) -> str:
    """Write a shell script and return its path."""
    path.write_text(f"#!/bin/sh\n{body}\n", encoding="utf-8")
    path.chmod(0o755)
    return str(path)


def unbindable(haproxy: HAProxyProcess) -> str:
    """Return a line that `haproxy -c` accepts and no worker can start with; the escape prevents a trial before."""
    return f"bind unix@{haproxy.config.parent}/absent/the\\ page.sock"


def is_stopped(pid: int) -> bool:
    """True if a process exists and is stopped."""
    try:
        return ") T " in (Path("/proc") / str(pid) / "stat").read_text(encoding="utf-8")
    except FileNotFoundError, ProcessLookupError:
        return False


def deadly(haproxy: HAProxyProcess) -> str:
    """Return a text that `haproxy -c` accepts and that ends each worker; the escape prevents a trial before."""
    return haproxy.text("deadly", f"{PAGE} deadly").replace("global\n", "global\n    chroot /non\\ existent\n")


@contextlib.contextmanager
def taken_port() -> Iterator[tuple[str, int]]:
    """Listen on a port meanwhile, so that HAProxy cannot."""
    address = free_address()
    with socket.socket() as taken:
        taken.bind((address, 0))
        taken.listen()
        yield address, taken.getsockname()[1]
