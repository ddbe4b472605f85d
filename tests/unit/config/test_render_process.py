"""The loop of the rendering process, run in the test's process: requests are sent before it starts."""

import pickle
import socket

import pytest

from rosterd.config.render_process import serve
from rosterd.config.rendering.render_child import ERROR, LENGTH, TEXTS
from rosterd.config.revision import trial_of
from rosterd.config.templates.template import MAX_FRAME, Template
from rosterd.config.templates.template_types import Variables
from rosterd.config.templates.template_variables import PROBE
from rosterd.settings import Settings

VARIABLES = trial_of(Settings())[:2]


def answers(*requests: tuple[Template, tuple[Variables, ...], int]) -> list[tuple[bytes, list[str]]]:
    """Return the kind and the texts of each answer."""
    ours, theirs = socket.socketpair()
    with ours, theirs:
        for request in requests:
            pickled = pickle.dumps((*request, None))
            ours.sendall(LENGTH.pack(len(pickled)) + pickled)
        ours.shutdown(socket.SHUT_WR)
        serve(theirs)
        theirs.shutdown(socket.SHUT_WR)
        with ours.makefile("rb") as stream:
            found = []
            while kind := stream.read(1):
                (count,) = LENGTH.unpack(stream.read(LENGTH.size))
                lengths_and_texts = [
                    stream.read(LENGTH.unpack(stream.read(LENGTH.size))[0]).decode() for _ in range(count)
                ]
                found.append((kind, lengths_and_texts))
            return found


def test_each_request_is_answered_in_order_until_the_parent_ends() -> None:
    """The answer has a text for each set of variables. A mistake in a template does not end the process."""
    good = Template("good.j2", "{{ structure }}|{{ services[0].servers | length }}")
    broken = Template("broken.j2", "\n{{ nonsense }}")
    found = answers((good, VARIABLES, MAX_FRAME), (broken, VARIABLES, MAX_FRAME), (good, VARIABLES[:1], MAX_FRAME))
    assert found == [
        (TEXTS, [f"{PROBE}|0", f"{PROBE}|3"]),
        (
            ERROR,
            ["broken.j2:2: 'nonsense' is undefined", "broken.j2:2: this line cannot be rendered; run `rosterd check`"],
        ),
        (TEXTS, [f"{PROBE}|0"]),
    ]


@pytest.mark.parametrize(
    ("source", "max_text", "error"),
    [
        ("{{ 'x' * 10 }}", 9, "t.j2: the rendered configuration is longer than 9 characters"),
        # No machine has that much memory, so the kernel refuses it at once.
        ("{{ 'x' * 2 ** 62 }}", MAX_FRAME, "t.j2: rendering takes more than 512 MiB of memory"),
    ],
    ids=["text", "memory"],
)
def test_text_beyond_a_limit_is_an_error_of_the_template(source: str, max_text: int, error: str) -> None:
    """The parent gets a message and no partial text."""
    ((kind, (message, _)),) = answers((Template("t.j2", source), VARIABLES[:1], max_text))
    assert kind == ERROR
    assert error.removeprefix("t.j2") in message
    assert message.startswith("t.j2")
