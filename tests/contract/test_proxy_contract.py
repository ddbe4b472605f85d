"""HAProxy's behaviour on which rosterd relies: the same tests run on the fakes and on a real HAProxy."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from rosterd.errors import ProxyError, ProxyGarbled, ProxyUnreachable, ReloadFailed
from rosterd.model import Running
from rosterd.proxy import socket as proxy_socket
from rosterd.proxy.reload import Master, ReloadProof
from rosterd.proxy.socket import HAProxySocket, observe
from testbed.haproxy_process import BINARY, running_haproxy
from testbed.versions import first_line, require_haproxy
from tests.contract.subjects import KINDS, Subject, socket_of, subject
from tests.support.haproxy_fake import HAProxyFake, Mood

WITHIN_S = 60.0
POLL_S = 0.01
SOCKET_S = 5.0
"""The limit of a question that is repeated. HAProxy 2.6 sends no answer when it executes itself again."""


@pytest.fixture(params=KINDS)
async def haproxy(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Subject]:
    """A HAProxy with the structure `first` and no servers."""
    async with subject(request.param, tmp_path) as found:
        yield found


@pytest.fixture
async def fake(tmp_path: Path) -> AsyncIterator[HAProxyFake]:
    """A fake that can misbehave."""
    async with subject("fake 3.0", tmp_path) as found:
        assert isinstance(found, HAProxyFake)
        yield found


def master_of(haproxy: Subject, reload_deadline_s: float = WITHIN_S) -> Master:
    """Return a client for the master of `haproxy`, with long deadlines."""
    return Master(socket_of(haproxy, haproxy.master_socket, WITHIN_S), reload_deadline_s)


def runtime_of(haproxy: Subject, deadline_s: float = WITHIN_S) -> HAProxySocket:
    """Return a client for the runtime socket of `haproxy`."""
    return socket_of(haproxy, haproxy.runtime_socket, deadline_s)


async def proven(haproxy: Subject, proof: ReloadProof) -> Running:
    """Return the state of the worker of a proof.

    The workers share the runtime socket until the old one has closed its listener, so the old one may answer until
    then.
    """
    async with asyncio.timeout(WITHIN_S):
        while True:
            with contextlib.suppress(ProxyUnreachable):
                running = await observe(runtime_of(haproxy, SOCKET_S))
                if running.pid == proof.worker_pid:
                    return running
            await asyncio.sleep(POLL_S)


def test_running_haproxy_has_the_version_of_the_program(tmp_path: Path) -> None:
    """It is also the version that the tests are meant to run on."""
    with running_haproxy(tmp_path) as process:
        info = process.ask("show info")
    version = first_line(BINARY, "-v").split()[2]
    assert f"\nVersion: {version}\n" in info
    require_haproxy(info)


async def test_runtime_socket_answers_with_the_worker_that_the_master_lists(haproxy: Subject) -> None:
    """The answer has the structure of the file too."""
    running = await observe(runtime_of(haproxy))
    processes = await master_of(haproxy).processes()
    assert running.structure == "first"
    assert running.backends == {}
    assert [worker.pid for worker in processes.workers] == [running.pid]
    assert processes.old_workers == ()


async def test_master_forwards_questions_to_the_worker(haproxy: Subject) -> None:
    """This works without the worker's own socket."""
    running = await observe(runtime_of(haproxy))
    haproxy.runtime_socket.unlink()
    assert await master_of(haproxy).observe() == running


async def test_successful_reload_is_proven_by_its_new_worker(haproxy: Subject) -> None:
    """The proof has the pid of the new worker, which then answers on the runtime socket."""
    master = master_of(haproxy)
    before = await master.processes()
    haproxy.config.write_text(haproxy.text("second"), encoding="utf-8")
    proof = await master.reload(before)
    assert proof.worker_pid != before.workers[0].pid
    assert (await proven(haproxy, proof)).structure == "second"
    assert (await master.processes()).reloads == before.reloads + 1


async def test_failed_reload_raises_an_error_and_keeps_the_old_worker(haproxy: Subject) -> None:
    """A valid file can be loaded afterwards."""
    master = master_of(haproxy)
    before = await master.processes()
    haproxy.config.write_text(haproxy.text("second", "bogus"), encoding="utf-8")
    with pytest.raises(ReloadFailed):
        await master.reload(before)
    after = await master.processes()
    assert after.failed == 1
    assert [worker.pid for worker in after.workers] == [worker.pid for worker in before.workers]
    assert (await observe(runtime_of(haproxy))).structure == "first"

    haproxy.config.write_text(haproxy.text("third"), encoding="utf-8")
    proof = await master.reload(after)
    assert (await proven(haproxy, proof)).structure == "third"


async def test_each_of_many_reloads_is_proven_by_a_worker_of_its_own(haproxy: Subject) -> None:
    master = master_of(haproxy)
    pids = set()
    for number in range(5):
        haproxy.config.write_text(haproxy.text(f"number{number}"), encoding="utf-8")
        proof = await master.reload(await master.processes())
        pids.add(proof.worker_pid)
        assert (await proven(haproxy, proof)).structure == f"number{number}"
    assert len(pids) == 5


async def test_stopped_haproxy_is_unreachable(haproxy: Subject) -> None:
    """The error names the socket."""
    await haproxy.stop() if isinstance(haproxy, HAProxyFake) else haproxy.stop()
    for question in (master_of(haproxy).processes, master_of(haproxy).observe):
        with pytest.raises(ProxyUnreachable, match=r"master\.sock"):
            await question()
    with pytest.raises(ProxyUnreachable, match=r"run\.sock"):
        await observe(runtime_of(haproxy))


# --- a HAProxy that misbehaves ----------------------------------------------------------------------------------


async def test_missing_answer_is_an_error_at_the_deadline(fake: HAProxyFake) -> None:
    """The error names the socket, the question and the deadline."""
    fake.mood = Mood.SILENT
    with pytest.raises(ProxyUnreachable, match=r"run\.sock did not answer 'show info.*' within 0.1 s"):
        await observe(runtime_of(fake, deadline_s=0.1))


async def test_content_of_a_file_is_not_in_the_error(fake: HAProxyFake) -> None:
    """It may be a private key."""
    fake.mood = Mood.SILENT
    with pytest.raises(ProxyUnreachable, match=r"did not answer 'set ssl cert /a\.pem' within") as unreachable:
        await runtime_of(fake, deadline_s=0.1).ask("set ssl cert /a.pem <<\nsecret\n")
    assert "secret" not in str(unreachable.value)


async def test_endless_answer_is_an_error(fake: HAProxyFake) -> None:
    """The reader must not fill the memory."""
    fake.mood = Mood.ENDLESS
    with pytest.raises(ProxyUnreachable, match=f"more than {proxy_socket.MAX_ANSWER} bytes"):
        await observe(runtime_of(fake))


@pytest.mark.parametrize("mood", [Mood.CUT_SHORT, Mood.GARBLED])
async def test_incomplete_or_wrong_answer_is_an_error(fake: HAProxyFake, mood: Mood) -> None:
    fake.mood = mood
    with pytest.raises(ProxyGarbled):
        await observe(runtime_of(fake))
    with pytest.raises(ProxyGarbled):
        await master_of(fake).processes()


async def test_reload_without_a_proof_fails_at_the_deadline(fake: HAProxyFake) -> None:
    """The master accepts the command and does nothing."""
    master = master_of(fake, reload_deadline_s=0.2)
    before = await master.processes()
    fake.mood = Mood.IGNORES_RELOAD
    with pytest.raises(ReloadFailed, match=r"did not prove a reload within 0.2 s"):
        await master.reload(before)


@pytest.mark.parametrize("mood", [Mood.SILENT, Mood.CUT_SHORT, Mood.GARBLED])
async def test_reload_by_a_master_that_misbehaves_fails(fake: HAProxyFake, mood: Mood) -> None:
    master = master_of(fake, reload_deadline_s=0.3)
    before = await master.processes()
    fake.mood = mood
    with pytest.raises((ReloadFailed, ProxyGarbled)) as caught:
        await master.reload(before)
    assert isinstance(caught.value, ProxyError)


async def test_path_without_a_socket_is_unreachable(tmp_path: Path) -> None:
    """The error names the path of a plain file, of a missing one, and one that is too long for a socket."""
    (tmp_path / "plain").touch()
    for name in ("plain", "missing", "x" * 200):
        with pytest.raises(ProxyUnreachable, match=name):
            await HAProxySocket(tmp_path / name, deadline_s=1.0).ask("show info")
