"""The questions of `rosterd init` in a real terminal."""

import sys

from tests.support.terminal import Terminal

ASK = """
from rosterd.cli.setup.balancer_setup import undone_on_failure
from rosterd.cli.setup.first_settings import Choices, ask
from rosterd.settings import Settings

with undone_on_failure() as undo:
    undo.callback(print, "undone")
    print(ask(Choices(), Settings(), {"10.0.0.5": "eth0", "10.1.0.5": "eth1"}, input))
    undo.pop_all()
"""


def terminal() -> Terminal:
    return Terminal([sys.executable, "-c", ASK], columns=100, rows=24, environ={})


def until_shown(terminal: Terminal, text: str) -> None:
    """Wait until the program has printed this."""
    terminal.until(lambda: text in terminal.output, text)


def test_questions_show_defaults_and_accept_typed_values() -> None:
    with terminal() as shown:
        for question, answer in (
            ("eth0 10.0.0.5, eth1 10.1.0.5 [10.0.0.5]: ", "eth1"),
            ("Port for clients [80]: ", "8080"),
            ("Role of the web nodes [backend]: ", ""),
            ("Port of their web servers [3000]: ", ""),
        ):
            until_shown(shown, question)
            shown.press(f"{answer}\n")
        assert shown.exit_code() == 0
        until_shown(shown, "Choices(address='10.1.0.5', http_port=8080, role='backend', node_port=3000")


def test_ctrl_c_and_the_end_of_the_input_undo_all_changes() -> None:
    for end in (Terminal.interrupt, lambda shown: shown.press("\x04")):
        with terminal() as shown:
            until_shown(shown, "]: ")
            end(shown)
            assert shown.exit_code() == 1
            until_shown(shown, "undone")
            until_shown(shown, "interrupted\r\nthe machine is as it was")
