"""The output of a command in a container is whole, or there is an error."""

import pytest

from rosterd_ctl.remote.engine import FAILURES, describe_error
from tests.unit.ctl.exec_engine import engine_with, frame


@pytest.mark.parametrize("length", [1, 5000, 300_000])
def test_output_that_arrives_with_the_header_is_whole(length):
    stream = frame(b"x" * length) + frame(b"warning", 2) + frame(b"end")
    with engine_with(lambda *_: (stream, 3)) as engine:
        assert engine.execute("web", ["report"]) == (3, "x" * length + "end", "warning")


@pytest.mark.parametrize(
    ("stream", "exit_code"),
    [(b"", None), (frame(b"half"), None), (frame(b"whole")[:-1], 0), (frame(b"half") + frame(b"rest")[:3], 0)],
)
def test_stream_that_closes_before_the_command_or_within_a_frame_is_an_error(stream, exit_code):
    with engine_with(lambda *_: (stream, exit_code)) as engine, pytest.raises(FAILURES) as raised:
        engine.execute("web", ["report"])
    assert engine.url in describe_error(raised.value)


def test_input_arrives_with_its_end():
    content = bytes(range(256)) * 4000
    with engine_with(lambda _, received: (frame(received), 0)) as engine:
        assert engine.execute_binary("web", ["cat"], sent=content) == (0, content, b"")
