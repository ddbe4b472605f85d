"""All errors in the settings are reported at once, each in a sentence that begins with its key."""

import pytest

from tests.support.settings_files import Set, Write, messages_of, problems_of

NOT_HOST_AND_PORT = (
    "is not host:port: write both, without a scheme and with a port from 1 to 65535, as in 127.0.0.1:80 or [::1]:80"
)


class TestMistakes:
    """Each error has a sentence that begins with its key."""

    def test_all_mistakes_are_reported_at_once(self, write: Write, set_variable: Set) -> None:
        """They are from all sections, from the file and the environment, and from nested keys."""
        set_variable("ROSTERD_ADMIN__LISTEN", "nowhere")
        set_variable("ROSTERD_NONSENSE__KEY", "1")
        path = write(
            """
            typo = 1
            [serf]
            rpc_address = "localhost"
            seeds = ["10.0.0.1", "a b"]
            request_timeout_s = 0
            secret = "x"
            [proxy]
            retry_on = "sometimes"
            runtime_bind = "0.0.0.0:9999"
            [policy]
            hold_s = 100
            max_hold_s = 10
            [[services]]
            name = "web"
            [[services]]
            name = "a b"
            port = 65536
            match = {}
            """
        )
        assert [problem.partition(": ")[0] for problem in problems_of(path)] == [
            "ROSTERD_NONSENSE__KEY",
            "serf.rpc_address",
            "serf.seeds[1]",
            "serf.request_timeout_s",
            "serf.secret",
            "proxy.runtime_bind",
            "proxy.retry_on",
            "policy",
            "admin.listen (ROSTERD_ADMIN__LISTEN)",
            "services[1].name",
            "services[1].match",
            "services[1].port",
            "typo",
        ]

    @pytest.mark.parametrize(
        ("text", "problem"),
        [
            ("typo = 1", "typo: there is no such key"),
            ("[proxy]\nbin = 'x'", "proxy.bin: there is no such key; did you mean proxy.binary?"),
            (
                "[serf]\nrpc_address = 'x'",
                "serf.rpc_address: 'x' " + NOT_HOST_AND_PORT,
            ),
            ("[serf]\nrpc_address = 'x:0'", "serf.rpc_address: 'x:0' " + NOT_HOST_AND_PORT),
            ("[serf]\nseeds = ['[::1']", "serf.seeds[0]: '[::1' is not a host, host:port or [IPv6]:port"),
            ("[serf]\nauth_key = ''", "serf.auth_key: is empty; without it, no key is used"),
            ("[admin]\nlisten = 'unix:'", "admin.listen: the path is missing behind unix:"),
            (
                "[admin]\nhosts = ['balancer:9780']",
                (
                    "admin.hosts[0]: 'balancer:9780' is not a host name without a port, "
                    "such as balancer or www.example.org"
                ),
            ),
            (
                "[policy]\nhold_s = 9\nmax_hold_s = 8",
                "policy: max_hold_s (8) is less than hold_s (9): raise it",
            ),
            (
                "[proxy]\nruntime_bind = '10.0.0.1:9999'",
                (
                    "proxy.runtime_bind: '10.0.0.1:9999' is not on loopback, and every client of it controls HAProxy: "
                    "write 127.0.0.1"
                ),
            ),
            ("[proxy]\nconfig_file = ''", "proxy.config_file: names no file: write its path"),
            (
                "[proxy]\nruntime_socket = 'haproxy.sock'",
                "proxy.runtime_socket: is not absolute, and HAProxy would take it for a host name: begin it with /",
            ),
            (
                "services = []",
                "services: there is none: add a section [[services]] or [[declared]], or leave the key out",
            ),
            ("[[services]]\nname = 'stats'", "services[0].name: stats is the name of a frontend: choose another one"),
            (
                "[[services]]\nname = 'traffic'",
                "services[0].name: traffic is the name of a frontend: choose another one",
            ),
            (
                "[[services]]\nname = 'a'\nmatch = {}",
                "services[0].match: at least one tag, or every member would serve, this balancer included",
            ),
            (
                "[[services]]\nname = 'a'\n[[services]]\nname = 'a'\nhosts = ['b']",
                "services: the name a is given twice: rename one",
            ),
            (
                "services = [{name = 'a', hosts = ['x']}, {name = 'a', hosts = ['X']}, {name = 'c'}]",
                (
                    "services: the name a is given twice: rename one; services[1].hosts: host x already leads to a: "
                    "remove it from one place, or give a other hosts or paths"
                ),
            ),
        ],
    )
    def test_each_mistake_is_one_sentence(self, write: Write, text: str, problem: str) -> None:
        """The sentence has the key, the problem and the remedy."""
        assert problems_of(write(text)) == [problem]

    @pytest.mark.parametrize(
        ("text", "problem"),
        [
            ("policy = { networks = '10.0.0.0/8' }", 'policy.networks: it is a list, such as ["a", "b"]'),
            ("serf = 3", "serf: it is a section of keys"),
            ("[services]\nname = 'a'", "services: it is a list of sections: write [[services]], in two brackets"),
            ("services = [{ name = 'a', hosts = 'b' }]", 'services[0].hosts: it is a list, such as ["a", "b"]'),
            (
                "services = [{ name = 'a', match = 'b' }]",
                'services[0].match: it is a table, such as { role = "backend" }',
            ),
        ],
    )
    def test_error_names_types_as_in_a_settings_file(self, write: Write, text: str, problem: str) -> None:
        """The library's names of types are those of Python."""
        assert problems_of(write(text)) == [problem]


def test_error_for_a_key_in_the_file_has_the_path_of_the_file(write: Write) -> None:
    path = write("[serf]\nadress = 'x'\n[policy]\nhold_s = -1\n[[services]]\nname = 'a'\ncheck = { pth = '/' }")
    assert [problem.partition(": ")[0] for problem in messages_of(path)] == [
        f"serf.adress ({path})",
        f"policy.hold_s ({path})",
        f"services[0].check.pth ({path})",
    ]


def test_error_for_keys_from_file_and_environment_names_both_sources(write: Write, set_variable: Set) -> None:
    set_variable("ROSTERD_POLICY__MAX_HOLD_S", "8")
    path = write("[policy]\nhold_s = 9")
    assert messages_of(path) == [
        f"policy (ROSTERD_POLICY__MAX_HOLD_S, {path}): max_hold_s (8) is less than hold_s (9): raise it"
    ]


@pytest.mark.parametrize(
    ("text", "nearest"),
    [
        ("[serf]\nadress = 'x'", "serf.rpc_address"),
        ("[proxy]\nhold_s = 1", "policy.hold_s"),
        ("[polcy]\nhold_s = 1", "policy"),
        ("[[services]]\nname = 'a'\ncheck = { pth = '/' }", "services[0].check.path"),
    ],
)
def test_error_for_an_unknown_key_suggests_the_nearest_one(write: Write, text: str, nearest: str) -> None:
    (problem,) = messages_of(write(text))
    assert problem.endswith(f": there is no such key; did you mean {nearest}?")


@pytest.mark.parametrize(
    ("line", "remedy"),
    [
        ('canary_percent = "5%"', "write 5 for"),
        ('server_timeout_s = "10m"', "write seconds"),
        ('port = "http"', "whole number"),
        ('strip_path = "maybe"', "true or false"),
        ('protocol = "grpc"', '"h2"'),
    ],
)
def test_value_of_the_wrong_kind_has_a_remedy(write, line, remedy):
    (problem,) = problems_of(write(f'[[services]]\nname = "app"\n{line}'))
    assert remedy in problem
