"""Types of values in the settings."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from rosterd.settings import (
    Settings,
    load,
    split_host_port,
)
from tests.support.settings_files import Write, problems_of


class TestMistakes:
    """Each error has a sentence that begins with its key."""

    @pytest.mark.parametrize("value", ["nan", "inf", "-1", "0", "0.0005", "86401", "'soon'"])
    def test_duration_outside_its_range_is_refused(self, write: Write, value: str) -> None:
        """The minimum is HAProxy's millisecond, and the maximum is a day."""
        (problem,) = problems_of(write(f"[proxy]\nconnect_timeout_s = {value}"))
        assert problem.startswith("proxy.connect_timeout_s: ")

    def test_some_durations_may_be_0(self, write: Write) -> None:
        """These mean a reload at once, and no hold."""
        settings = load(write("[reload]\ndebounce_s = 0\n[policy]\nhold_s = 0\nmax_hold_s = 0"))
        assert (settings.reload.debounce_s, settings.policy.hold_s) == (0, 0)


class TestHostPort:
    """Host and port from the text `host:port`."""

    @pytest.mark.parametrize(
        ("text", "parts"),
        [
            ("127.0.0.1:7373", ("127.0.0.1", 7373)),
            ("localhost:1", ("localhost", 1)),
            ("[::1]:65535", ("::1", 65535)),
        ],
    )
    def test_host_and_port_are_read(self, text: str, parts: tuple[str, int]) -> None:
        """The host is a name, an IPv4 address, or an IPv6 address in brackets."""
        assert split_host_port(text) == parts

    @pytest.mark.parametrize(
        "text",
        [
            "",
            "host",
            ":80",
            "host:",
            "::1:80",
            "[]:80",
            "[host]:80",
            "[::1:80",
            "host]:80",
            "host:http",
            "host:123456",
            "host:0",
            "a:²",
            "a b:80",
            "a/b:80",
            "a..b:80",
            f"{'a' * 64}:80",
        ],
    )
    def test_invalid_host_and_port_are_refused(self, text: str) -> None:
        """The message quotes the text."""
        with pytest.raises(ValueError, match="is not"):
            split_host_port(text)

    @given(st.text())
    def test_any_text_without_a_port_is_refused(self, text: str) -> None:
        """No text causes another exception than a ValueError."""
        with pytest.raises(ValueError, match="is not"):
            split_host_port(text.replace(":", " "))

    @given(st.from_regex(r"[A-Za-z0-9_-]{1,63}(\.[A-Za-z0-9_-]{1,63})?", fullmatch=True), st.integers(-1, 100_000))
    @example("::1", 65_535)
    @example("www.example.org", 65_536)
    @example("10.0.0.1", 0)
    def test_port_is_valid_from_1_to_65535(self, host: str, port: int) -> None:
        """The host does not matter."""
        text = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        if 1 <= port <= 65_535:
            assert split_host_port(text) == (host, port)
        else:
            with pytest.raises(ValueError, match="is not"):
                split_host_port(text)


def test_network_that_can_match_no_member_is_refused() -> None:
    """Addresses of members are never IPv4 written as IPv6."""
    with pytest.raises(ValueError, match="write it as IPv4"):
        Settings.model_validate({"policy": {"networks": ["::ffff:10.0.0.0/104"]}})
