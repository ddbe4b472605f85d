"""Settings of several sections or services that exclude each other."""

import pytest

from rosterd.settings import (
    load,
)
from tests.support.settings_files import Write, problems_of


class TestMistakes:
    """Each error has a sentence that begins with its key."""

    @pytest.mark.parametrize(
        ("text", "problem"),
        [
            ("[[services]]\nname = 'a'\nmode = 'tcp'\nbind = '*:80'", "services[0].bind: port 80 is proxy.http_bind's"),
            ("[proxy]\nstats_bind = ':80-90'", "proxy.stats_bind: port 80 is proxy.http_bind's"),
            (
                "[proxy]\nhttp_bind = ':80,:443'\n[tls]\ncertificates = '/tls'",
                "tls.bind: port 443 is proxy.http_bind's",
            ),
            ("[proxy]\nruntime_bind = '127.0.0.1:9780'", "admin.listen: port 9780 is proxy.runtime_bind's"),
            (
                (
                    "services = [{name = 'a', mode = 'tcp', bind = ':7,10.0.0.1:8-9'}, "
                    "{name = 'b', mode = 'tcp', bind = '10.0.0.1:9,:7'}, {name = 'c', mode = 'tcp', bind = ':80,:7'}]"
                ),
                (
                    "services[1].bind: port 9 is services[0].bind's; "
                    "services[2].bind: port 80 is proxy.http_bind's; services[2].bind: port 7 is services[0].bind's"
                ),
            ),
        ],
    )
    def test_port_that_two_keys_use_is_an_error(self, write: Write, text: str, problem: str) -> None:
        """HAProxy would bind it twice, and connections would go to either. Only the first common port is reported."""
        assert [each.replace(": choose another one", "") for each in problems_of(write(text))] == [problem]

    @pytest.mark.parametrize("key", ["prefer = 'zone'", "panic_ratio = 0.5", "slow_start_s = 30", "error_limit = 0.2"])
    def test_shares_need_changes_at_run_time(self, write: Write, key: str) -> None:
        """Otherwise each change of health would need a reload."""
        (problem,) = problems_of(write(f"[proxy]\napply_mode = 'reload'\n[[services]]\nname = 'a'\n{key}"))
        assert problem.startswith(
            "services: a has prefer, panic_ratio, slow_start_s or error_limit: they need proxy.apply_mode"
        )

    def test_tls_needs_certificates(self, write: Write) -> None:
        """Without them, the other keys of the section have no effect."""
        assert problems_of(write("[tls]\nmin_version = '1.3'")) == [
            "tls: certificates is missing: it names the folder of PEM files, such as /etc/rosterd/tls"
        ]

    def test_same_port_at_another_address_is_valid(self, write: Write) -> None:
        """The more specific address takes precedence, and all addresses of IPv6 do not include those of IPv4."""
        text = "services = [{name = 'a', mode = 'tcp', bind = '10.0.0.1:80,[::]:80,name:80'}]"
        assert load(write(text)).services[0].bind == "10.0.0.1:80,[::]:80,name:80"

    def test_only_http_services_need_host_names(self, write: Write) -> None:
        """The number and order of TCP services do not matter."""
        services = [
            "{name = 'a', mode = 'tcp', bind = ':1'}",
            "{name = 'b'}",
            "{name = 'c', mode = 'tcp', bind = ':2'}",
            "{name = 'd', hosts = ['d']}",
        ]
        assert len(load(write(f"services = [{', '.join(services)}]")).services) == 4

    def test_wildcard_of_two_services_is_an_error(self, write: Write) -> None:
        """The comparison ignores case."""
        file = write("services = [{name = 'a', hosts = ['*.x.org']}, {name = 'b', hosts = ['*.X.org']}]")
        assert problems_of(file) == [
            (
                "services[1].hosts: host *.x.org already leads to a: "
                "remove it from one place, or give b other hosts or paths"
            )
        ]
