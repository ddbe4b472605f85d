"""Keys of the section `proxy`."""

import pytest

from tests.support.settings_files import Write, problems_of


class TestMistakes:
    """Each error has a sentence that begins with its key."""

    @pytest.mark.parametrize(
        "bind", ["10.0.0.1:9999", "0.0.0.0:9999", "[::]:9999", "[2001:db8::1]:9999", "*:9999", ":9999"]
    )
    def test_runtime_port_must_be_on_loopback(self, write: Write, bind: str) -> None:
        """Every program that reaches it controls HAProxy."""
        (problem,) = problems_of(write(f"[proxy]\nruntime_bind = '{bind}'"))
        assert problem.startswith("proxy.runtime_bind: ")

    @pytest.mark.parametrize(
        "key",
        [
            "http_bind",
            "stats_bind",
            "runtime_bind",
            "user",
            "group",
            "runtime_socket",
            "syslog_socket",
            "error_503_file",
        ],
    )
    @pytest.mark.parametrize(
        "text", ["/a b", "/a\\nserver evil 10.9.9.9:80", '/a\\"', "/a'", "/a#b", "/a\\\\b", "/a\\u0000"]
    )
    def test_value_for_the_configuration_must_be_one_word(self, write: Write, key: str, text: str) -> None:
        """No blank, quote, comment or line break may get into HAProxy's configuration."""
        (problem,) = problems_of(write(f'[proxy]\n{key} = "{text}"'))
        assert problem.startswith(f"proxy.{key}: holds a blank, a quote")
