"""Keys of a service."""

import pytest

from rosterd.settings import (
    Settings,
    load,
)
from tests.support.settings_files import Write, problems_of

NEEDS_PREFER = 'has a meaning only with prefer: name the tag of the zones there, as in prefer = "zone"'


class TestMistakes:
    """Each error has a sentence that begins with its key."""

    @pytest.mark.parametrize(
        ("key", "value"),
        [
            ("name", '"a b"'),
            ("name", '"a\\n"'),
            ("name", '"-a"'),
            ("name", '""'),
            ("hosts", '["a b"]'),
            ("hosts", '["a.example\\n"]'),
            ("hosts", '["a }"]'),
            ("balance", '"source"'),
            ("port", "0"),
            ("weight", "257"),
            ("server_maxconn", "0"),
            ("check", '{ method = "POST" }'),
            ("check", '{ path = "health" }'),
            ("check", '{ path = "/a b" }'),
            ("check", '{ path = "/a\\n" }'),
            ("check", '{ path = "/%" }'),
            ("check", "{ rise = 0 }"),
        ],
    )
    def test_invalid_value_of_a_service_is_refused(self, write: Write, key: str, value: str) -> None:
        """Each value is in HAProxy's configuration, or decides about it."""
        name = "" if key == "name" else "name = 'a'\n"
        (problem,) = problems_of(write(f"[[services]]\n{name}{key} = {value}"))
        assert problem.startswith(f"services[0].{key}")

    @pytest.mark.parametrize(
        ("keys", "problems"),
        [
            (
                "bind = ':81'",
                ["bind: is for mode tcp; HTTP services share proxy.http_bind, and hosts separates them"],
            ),
            (
                "mode = 'tcp'\nbind = ':81'\nhosts = ['a']",
                ["hosts: are for mode http: nothing else says which host is meant"],
            ),
            (
                "mode = 'tcp'\nbind = ':81'\ncheck = { path = '/' }",
                ["check: a check with mode tcp has no path: remove it, or change mode"],
            ),
            (
                "check = { send = 'x', expect = 'y' }",
                ["check: a check with mode http has no send and no expect: remove it, or change mode"],
            ),
            (
                "prefer = 'a b'",
                [
                    (
                        "prefer: 'a b' is not a name: write 1 to 64 letters, digits, '.', '_' and '-', a letter "
                        "or digit first"
                    )
                ],
            ),
            (
                "spill_below = 0.5",
                [f"spill_below: {NEEDS_PREFER}"],
            ),
            (
                "spill_priority = ['eu-2']",
                [f"spill_priority: {NEEDS_PREFER}"],
            ),
            (
                "prefer = 'zone'\nspill_priority = ['a', 'b', 'a']",
                ["spill_priority: names a more than once"],
            ),
            (
                "prefer = 'zone'\nbalance = 'first'",
                ["balance: first ignores the weights of servers, which prefer needs: choose another one"],
            ),
            (
                "mode = 'tcp'\nbind = ':81'\nerror_limit = 0.2",
                ["error_limit: is for mode http: HAProxy sees no errors in other protocols"],
            ),
            ("mode = 'udp'", ["mode: write 'http' or 'tcp'"]),
            (
                "mode = 'tcp'\nbind = 'a b'",
                ["bind: holds a blank, a quote, '#', a backslash or a control character: write it without them"],
            ),
            (
                "mode = 'tcp'\nhosts = ['a']\ncheck = { method = 'GET', path = '/' }",
                [
                    "hosts: are for mode http: nothing else says which host is meant",
                    "check: a check with mode tcp has no method and no path: remove it, or change mode",
                ],
            ),
        ],
    )
    def test_key_that_another_key_excludes_is_an_error(self, write: Write, keys: str, problems: list[str]) -> None:
        """All of them are reported at once, also beside errors in other services."""
        path = write(f"[[services]]\nname = 'a'\n{keys}\n[[services]]\nname = 'b'\nport = 0")
        assert problems_of(path) == [
            *(f"services[0].{problem}" for problem in problems),
            "services[1].port: must be at least 1",
        ]

    @pytest.mark.parametrize(
        ("host", "words"),
        [
            ("*", "'*' is every host: leave hosts out, and make the service the first one"),
            ("*example.org", "'*example.org': a wildcard is a first label alone, such as *.example.org"),
            ("www.*.org", "'www.*.org': a wildcard is a first label alone, such as *.example.org"),
            ("*.*.org", "'*.*.org': a wildcard is a first label alone, such as *.example.org"),
            ("*.", "'*.' is not a host name as clients send it"),
            ("a.example:80", "'a.example:80' is not a host name as clients send it, without a port"),
            ("a.example.", "'a.example.' ends with a dot, and clients send none: leave it out"),
            ("*.example.", "'*.example.' ends with a dot, and clients send none: leave it out"),
        ],
    )
    def test_invalid_host_is_an_error(self, write: Write, host: str, words: str) -> None:
        """The message shows a valid form."""
        (problem,) = problems_of(write(f"[[services]]\nname = 'a'\nhosts = ['{host}']\n"))
        assert problem.startswith(f"services[0].hosts[0]: {words}")

    @pytest.mark.parametrize("pattern", ["[a-z0-9-]{1,16}", "eu|us", r"v\d+\.\d+", "[^:]+", "a.?", r"[\w.]+|none"])
    def test_valid_pattern_of_a_tag_is_accepted(self, write: Write, pattern: str) -> None:
        """It is a regular expression without groups."""
        settings = load(write(f"[[services]]\nname = 'a'\ntags = {{ zone = '{pattern}' }}\n"))
        assert settings.services[0].tags == {"zone": pattern}

    @pytest.mark.parametrize(
        ("pattern", "words"),
        [
            ("(a+)+", "'(a+)+' is not made of letters"),
            ("a**", "'a**' is not made of letters"),
            ("", "'' is not made of letters"),
            ("a|", "'a|' is not made of letters"),
            ("[a-z]+[a-z]*[a-z]?[a-z]{1,9}", "'[a-z]+[a-z]*[a-z]?[a-z]{1,9}' has more than 3 repetitions"),
            ("[z-a]", "'[z-a]' is no regular expression: bad character range z-a"),
            ("a{3,1}", "'a{3,1}' is no regular expression: min repeat greater than max repeat"),
            ("a" * 201, "is longer than the limit of 200 characters"),
        ],
    )
    def test_pattern_that_is_invalid_or_could_be_slow_is_refused(self, write: Write, pattern: str, words: str) -> None:
        """Members choose the values, and none may keep the daemon busy."""
        (problem,) = problems_of(write(f"[[services]]\nname = 'a'\ntags = {{ zone = '{pattern}' }}\n"))
        assert problem.startswith(f"services[0].tags.zone: {words}")

    @pytest.mark.parametrize("name", ["items", "", "a b", "-a"])
    def test_tag_that_templates_cannot_use_is_refused(self, write: Write, name: str) -> None:
        """For example, `server.tags.items` is a method."""
        (problem,) = problems_of(write(f"[[services]]\nname = 'a'\ntags = {{ '{name}' = 'a' }}\n"))
        assert problem.startswith(f"services[0].tags: '{name}' ")


class TestMatches:
    """Which members a service matches."""

    def test_member_needs_every_tag_of_the_match(self) -> None:
        """It may have other tags."""
        service = Settings().services[0].model_copy(update={"match": {"role": "web", "tier": "gold"}})
        assert service.matches({"role": "web", "tier": "gold", "rack": "7"})
        assert not service.matches({"role": "web"})
        assert not service.matches({})
