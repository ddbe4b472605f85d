"""`rosterd top` in a real terminal and in a pipe, with and without a running daemon."""

import signal
import subprocess
import sys
import threading
from collections.abc import Mapping
from functools import partial
from pathlib import Path

import pytest

from testbed.balancer import Balancer
from testbed.reports import each_status
from tests.support.insight import answering
from tests.support.terminal import ENTER_SCREEN, HIDE_CURSOR, LEAVE_SCREEN, SHOW_CURSOR, Terminal

NO_DAEMON = "no rosterd responds at"


@pytest.fixture
def settings(tmp_path: Path) -> Path:
    """A settings file with an admin socket beside it."""
    path = tmp_path / "rosterd.toml"
    path.write_text(f'[admin]\nlisten = "{listen(path)}"\n', encoding="utf-8")
    return path


def listen(settings: Path) -> str:
    """Return the admin address in these settings."""
    return f"unix:{settings.parent}/admin.sock"


def command(settings: Path, *arguments: str) -> list[str]:
    """Return the command line of a live view."""
    return [sys.executable, "-m", "rosterd", "top", "--settings", str(settings), *arguments]


def top(
    settings: Path, *arguments: str, columns: int = 80, rows: int = 24, environ: Mapping[str, str] | None = None
) -> Terminal:
    """Run a live view in a terminal."""
    return Terminal(command(settings, "--interval", "0.1", *arguments), columns, rows, environ or {})


def piped(settings: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run a live view without a terminal."""
    return subprocess.run(
        command(settings, "--interval", "0.1", *arguments), capture_output=True, text=True, timeout=60, check=False
    )


def is_restored(terminal: Terminal) -> bool:
    """True if the terminal shows its cursor, the previous screen, and typed keys again."""
    output = terminal.output
    return (
        output.rfind(SHOW_CURSOR) > output.rfind(HIDE_CURSOR)
        and output.rfind(LEAVE_SCREEN) > output.rfind(ENTER_SCREEN)
        and terminal.echoes()
    )


def has(terminal: Terminal, text: str) -> bool:
    """True if the screen shows this text."""
    return any(text in line for line in terminal.screen())


def is_drawn(terminal: Terminal, frames: int, rows: int) -> bool:
    """True if there is a new frame, and it has so many lines."""
    return terminal.frames > frames and len(terminal.screen()) == rows


class TestInATerminal:
    """The view in a terminal, and its keys."""

    @pytest.mark.parametrize("key", ["q", "Q", "\x03"], ids=["q", "Q", "Ctrl-C"])
    def test_key_ends_the_view_and_restores_the_terminal(self, settings: Path, key: str) -> None:
        """The exit code is 0."""
        with answering(listen(settings), each_status), top(settings) as terminal:
            terminal.until(lambda: has(terminal, "kept: failed"), "the servers")
            assert not terminal.echoes()
            terminal.press(key)
            assert terminal.exit_code() == 0
            terminal.until(lambda: is_restored(terminal), "the restored terminal")
            assert "Traceback" not in terminal.output

    @pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
    def test_signal_ends_the_view_and_restores_the_terminal(self, settings: Path, number: signal.Signals) -> None:
        """A closed window sends SIGHUP."""
        with answering(listen(settings), each_status), top(settings) as terminal:
            terminal.until(lambda: has(terminal, "kept: failed"), "the servers")
            terminal.process.send_signal(number)
            assert terminal.exit_code() == 0
            terminal.until(lambda: is_restored(terminal), "the restored terminal")

    def test_other_keys_have_no_effect(self, settings: Path) -> None:
        """An arrow key is an escape sequence of several characters."""
        with answering(listen(settings), each_status), top(settings) as terminal:
            terminal.until(lambda: has(terminal, "kept: failed"), "the servers")
            terminal.press("x \x1b[A\n")
            frames = terminal.frames
            terminal.until(lambda: terminal.frames > frames + 3, "more frames")
            assert terminal.process.poll() is None
            terminal.press("q")
            assert terminal.exit_code() == 0

    def test_view_fits_any_size_of_the_window(self, settings: Path) -> None:
        """The view is drawn again at once when the window is resized."""
        with answering(listen(settings), each_status), top(settings, "--interval", "60") as terminal:
            terminal.until(lambda: has(terminal, "LATENCY"), "all columns")
            for columns, rows in ((40, 10), (12, 3), (200, 60), (80, 24)):
                frames = terminal.frames
                terminal.resize(columns, rows)
                terminal.until(partial(is_drawn, terminal, frames, rows), f"a frame of {rows} lines")
                assert max(map(len, terminal.screen())) <= columns
            assert has(terminal, "LATENCY")
            terminal.press("q")
            assert terminal.exit_code() == 0

    def test_no_color_turns_colours_off(self, settings: Path) -> None:
        """Each state is written as a word too."""
        colour = "\x1b[32m", "\x1b[1;31m", "\x1b[33m"
        for environ, coloured in (({}, True), ({"NO_COLOR": "1"}, False)):
            with answering(listen(settings), each_status), top(settings, environ=environ) as terminal:
                terminal.until(partial(has, terminal, "kept: failed"), "the servers")
                assert any(code in terminal.output for code in colour) is coloured
                terminal.press("q")
                assert terminal.exit_code() == 0

    def test_view_shows_that_no_daemon_answers_and_retries(self, settings: Path) -> None:
        """The last state stays on the screen, marked as old."""
        with top(settings) as terminal:
            terminal.until(lambda: has(terminal, NO_DAEMON), "the error")
            with answering(listen(settings), each_status):
                terminal.until(lambda: has(terminal, "kept: failed"), "the servers")
                assert not has(terminal, NO_DAEMON)
            terminal.until(lambda: has(terminal, NO_DAEMON), "the error again")
            assert has(terminal, "kept: failed")
            terminal.press("q")
            assert terminal.exit_code() == 0

    def test_suspended_view_returns_the_terminal_and_continues_later(self, settings: Path) -> None:
        """Ctrl-Z suspends the view."""
        with answering(listen(settings), each_status), top(settings) as terminal:
            terminal.until(lambda: has(terminal, "kept: failed"), "the servers")
            terminal.press("\x1a")
            terminal.until(lambda: state_of(terminal.process.pid) == "T", "the stopped process")
            terminal.until(lambda: is_restored(terminal), "the restored terminal")
            terminal.process.send_signal(signal.SIGCONT)
            terminal.until(lambda: terminal.output.count(ENTER_SCREEN) == 2, "the screen of the view again")
            terminal.until(lambda: has(terminal, "kept: failed"), "the servers")
            assert not terminal.echoes()
            terminal.press("q")
            assert terminal.exit_code() == 0
            terminal.until(lambda: is_restored(terminal), "the restored terminal")

    def test_view_with_a_number_of_frames_ends_by_itself(self, settings: Path) -> None:
        """The last frame stays on the terminal."""
        with answering(listen(settings), each_status), top(settings, "-n", "2") as terminal:
            assert terminal.exit_code() == 0
            terminal.until(lambda: is_restored(terminal), "the restored terminal")
            terminal.until(lambda: "kept: failed" in terminal.output.rpartition(LEAVE_SCREEN)[2], "the last frame")

    def test_view_in_a_dumb_terminal_prints_one_frame_that_fits_its_width(self, settings: Path) -> None:
        """Such a terminal has no escape sequences."""
        with (
            answering(listen(settings), each_status),
            top(settings, columns=60, environ={"TERM": "dumb"}) as terminal,
        ):
            assert terminal.exit_code() == 0
            terminal.until(lambda: "kept: unseen" in terminal.output, "the frame")
            assert "\x1b" not in terminal.output
            assert max(map(len, terminal.output.splitlines())) <= 60


class TestInAPipe:
    """The output for programs and files."""

    def test_one_frame_is_printed_without_escape_sequences(self, settings: Path) -> None:
        """Its lines are not clipped."""
        with answering(listen(settings), each_status):
            done = piped(settings)
        assert (done.returncode, done.stderr) == (0, "")
        assert "\x1b" not in done.stdout
        assert done.stdout.count("rosterd") == 1
        assert "kept: quarantined" in done.stdout

    def test_frames_are_separated_by_a_blank_line(self, settings: Path) -> None:
        """The option `-n` sets their number."""
        with answering(listen(settings), each_status):
            done = piped(settings, "-n", "3")
        assert done.returncode == 0
        assert done.stdout.count("\n\nrosterd") == 2

    def test_missing_daemon_is_an_error(self, settings: Path) -> None:
        """The error and its exit code are those of other commands."""
        done = piped(settings)
        assert (done.returncode, done.stdout) == (7, "")
        assert done.stderr.startswith(f"rosterd: {NO_DAEMON} unix:")

    def test_end_of_the_daemon_is_in_the_last_frame_and_the_exit_code(self, settings: Path) -> None:
        """The frames before are printed as usual."""
        with answering(listen(settings), each_status):
            process = subprocess.Popen(
                command(settings, "--interval", "0.5", "-n", "4"),
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                text=True,
            )
            assert process.stdout is not None
            first = process.stdout.readline()
        rest, stderr = process.communicate(timeout=60)
        assert "16:" in first or "UTC" in first
        assert "Showing data from" in rest
        assert (process.returncode, stderr.startswith(f"rosterd: {NO_DAEMON}")) == (7, True)

    @pytest.mark.parametrize("arguments", [["--interval", "0"], ["-n", "0"], ["-n", "x"]])
    def test_invalid_option_is_wrong_usage(self, settings: Path, arguments: list[str]) -> None:
        """The exit code is the usual one of shells."""
        done = piped(settings, *arguments)
        assert done.returncode == 2
        assert "Invalid value" in done.stderr


def state_of(pid: int) -> str:
    """Return the kernel's letter for the state of a process."""
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]


def test_view_shows_joins_traffic_and_crashes_of_a_running_daemon(tmp_path: Path) -> None:
    """All of it fits into 80 columns."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        with Terminal(
            [
                sys.executable,
                "-m",
                "rosterd",
                "top",
                "--interval",
                "0.2",
                "--settings",
                str(balancer.daemon.settings_file),
            ],
            columns=80,
            rows=24,
            environ={},
        ) as terminal:
            terminal.until(lambda: has(terminal, "down 0/0"), "the empty service")
            web = balancer.add_web(name="web-top")
            terminal.until(lambda: has(terminal, "web-top joined"), "the join among the changes")
            terminal.until(lambda: has(terminal, "healthy 1/1"), "the server")
            balancer.wait_served(web)
            waiting = threading.Thread(target=balancer.get, kwargs={"path": "/wait/10"})
            waiting.start()
            terminal.until(
                lambda: any(" healthy 1/1 1 " in " ".join(line.split()) for line in terminal.screen()),
                "the running request",
            )
            waiting.join()
            web.server.kill()
            terminal.until(lambda: has(terminal, "not serving"), "the failed service")
            terminal.press("q")
            assert terminal.exit_code() == 0
            terminal.until(lambda: is_restored(terminal), "the restored terminal")
