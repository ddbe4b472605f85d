"""Where a question appears, on a real terminal."""

import os
import select
from contextlib import contextmanager, redirect_stderr, redirect_stdout

import pytest

from rosterd_ctl.console import confirm


@contextmanager
def output_in(file):
    with open(file, "w", encoding="utf-8") as log, redirect_stdout(log), redirect_stderr(log):  # noqa: PTH123
        yield


@pytest.mark.parametrize("access", [os.O_RDWR, os.O_RDONLY])
def test_question_reaches_the_terminal_while_the_output_is_in_a_file(tmp_path, monkeypatch, access):
    screen, device = os.openpty()
    os.write(screen, b"y\n")
    with os.fdopen(os.open(os.ttyname(device), access | os.O_NOCTTY)) as keyboard, output_in(tmp_path / "log"):
        monkeypatch.setattr("sys.stdin", keyboard)
        confirm(["a loss"], yes=False)
    shown = b""
    while b"[y/N]" not in shown:
        assert select.select([screen], [], [], 30)[0], shown
        shown += os.read(screen, 4096)
    os.close(screen)
    os.close(device)
    assert b"a loss" in shown
    assert (tmp_path / "log").read_text() == "attention: a loss\n"
