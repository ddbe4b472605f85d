"""What HAProxy's end of a connection sees after the caller has given up."""

import asyncio
import socket
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from rosterd.errors import ProxyUnreachable
from rosterd.model import SetWeight
from rosterd.proxy.late_answers import MAX_CONNECTIONS
from rosterd.proxy.socket import HAProxySocket, carry_out, observe

LONG_ANSWER = b"x" * 2_000_000  # more than a socket buffers

GIVES_UP_AND_EXITS = """
import asyncio, pathlib, sys
from rosterd.proxy import late_answers
from rosterd.proxy.socket import HAProxySocket, observe

async def main():
    poll = asyncio.create_task(observe(HAProxySocket(pathlib.Path(sys.argv[1]), 60)))
    await asyncio.to_thread(sys.stdin.read)

late_answers.WAIT_AT_EXIT_S = float(sys.argv[2])
asyncio.run(main())
print("exits", flush=True)
"""


@pytest.fixture
def listener(tmp_path):
    """Like a frozen HAProxy, it lets connections queue up."""
    with socket.socket(socket.AF_UNIX) as made:
        made.settimeout(60)
        made.bind(str(tmp_path / "s"))
        made.listen(2 * MAX_CONNECTIONS)
        yield made


@pytest.fixture
def impatient(listener):
    return HAProxySocket(Path(listener.getsockname()), 0.05)


def is_read(connection, answer=LONG_ANSWER):
    with connection:
        connection.settimeout(60)
        try:
            connection.sendall(answer)
        except ConnectionError:
            return False
        return True


async def test_late_answer_to_a_poll_is_read_to_its_end(listener, impatient):
    with pytest.raises(ProxyUnreachable):
        await observe(impatient)
    await asyncio.sleep(0)  # the transport closes in the next turn of the loop
    assert is_read(listener.accept()[0])


async def test_late_commands_are_dropped_and_have_no_full_poll_among_them(listener, impatient):
    with pytest.raises(ProxyUnreachable):
        await carry_out(impatient, [SetWeight("nodes", "web", 5)])
    await asyncio.sleep(0)  # the transport closes in the next turn of the loop
    connection, _ = listener.accept()
    assert b"show servers" not in connection.recv(1000)
    assert not is_read(connection)


@pytest.mark.parametrize(("lines", "within_s"), [(1, "0.05"), (100, "0.05"), (101, "0.1"), (3_000, "0.25")])
async def test_long_batch_gets_more_time_up_to_a_limit(impatient, lines, within_s):
    with pytest.raises(ProxyUnreachable, match=f"within {within_s} s"):
        await impatient.ask_batch(["show info"] * lines)


async def test_number_of_open_connections_has_a_limit(listener, impatient):
    polls = [observe(impatient) for _ in range(MAX_CONNECTIONS + 3)]
    await asyncio.gather(*polls, return_exceptions=True)
    await asyncio.sleep(0)  # the transport closes in the next turn of the loop
    assert 0 < sum(is_read(listener.accept()[0], b"x") for _ in polls) <= MAX_CONNECTIONS


@pytest.mark.parametrize("answers", [True, False])
def test_exit_waits_for_the_answer_but_not_for_ever(listener, answers):
    command = sys.executable, "-c", GIVES_UP_AND_EXITS, listener.getsockname(), "60" if answers else "0.1"
    with ExitStack() as stack:
        program = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        connection = stack.enter_context(listener.accept()[0])
        assert b"show servers state" in connection.recv(1000)
        program.stdin.close()
        assert program.stdout.readline() == b"exits\n"
        if answers:
            assert is_read(connection)
        assert program.wait(60) == 0
