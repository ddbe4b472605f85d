"""Variables of the environment: keys, sections, and variables that a container platform sets."""

import pytest

from rosterd.settings import (
    Settings,
    ignored_variables,
    load,
)
from tests.support.settings_files import Set, Write, messages_of, problems_of


class TestMistakes:
    """Each error has a sentence that begins with its key."""

    @pytest.mark.parametrize(
        ("variable", "value"),
        [
            ("ROSTERD_SERVICE_HOST", "10.96.0.7"),
            ("ROSTERD_SERVICE_PORT", "80"),
            ("ROSTERD_SERVICE_PORT_HTTP", "80"),
            ("ROSTERD_PORT", "tcp://10.96.0.7:80"),
            ("ROSTERD_PORT_80_TCP", "tcp://10.96.0.7:80"),
            ("ROSTERD_PORT_53_UDP", "udp://[fd00::7]:53"),
            ("ROSTERD_PORT_80_TCP_PROTO", "tcp"),
            ("ROSTERD_PORT_80_TCP_PORT", "80"),
            ("ROSTERD_PORT_80_TCP_ADDR", "fd00::7"),
            ("ROSTERD_ADMIN_SERVICE_HOST", "10.96.0.7"),
            ("ROSTERD_ADMIN_PORT_9780_TCP", "tcp://10.96.0.7:9780"),
            ("ROSTERD_NAME", "/web/rosterd"),
        ],
    )
    def test_variable_of_a_container_platform_is_ignored(self, set_variable: Set, variable: str, value: str) -> None:
        """It belongs to a service with the name rosterd, and is reported as ignored."""
        assert ignored_variables() == ()
        set_variable(variable, value)
        assert load(None) == Settings()
        assert ignored_variables() == (variable,)

    def test_variable_of_a_linked_container_is_ignored(self, set_variable: Set) -> None:
        """A link passes the environment of a container called rosterd on, and `ROSTERD_NAME` marks it."""
        set_variable("ROSTERD_ENV_PATH", "/usr/bin:/bin")
        assert problems_of(None)
        set_variable("ROSTERD_NAME", "/web/rosterd")
        assert load(None) == Settings()
        assert ignored_variables() == ("ROSTERD_ENV_PATH", "ROSTERD_NAME")

    @pytest.mark.parametrize(
        ("variable", "value"),
        [
            ("ROSTERD_PORT", "8080"),
            ("ROSTERD_PORT", "http://10.96.0.7:80"),
            ("ROSTERD_SERVICE_HOST", "example.org"),
            ("ROSTERD_NAME", "rosterd"),
            ("ROSTERD_PORTS_80_TCP", "tcp://10.96.0.7:80"),
        ],
    )
    def test_variable_that_a_person_wrote_is_an_error(self, set_variable: Set, variable: str, value: str) -> None:
        """Either its name or its value is one that a platform sets, but not both."""
        set_variable(variable, value)
        (problem,) = problems_of(None)
        assert problem.startswith(f"{variable}: there is no section ")
        assert "a key is given as ROSTERD_SECTION__KEY, with two underscores" in problem
        assert ignored_variables() == ()

    def test_unknown_key_in_the_environment_is_an_error(self, set_variable: Set) -> None:
        """The same applies to the file."""
        set_variable("ROSTERD_SERF__AUTHKEY", "x")
        (problem,) = problems_of(None)
        assert problem.startswith("serf.authkey (ROSTERD_SERF__AUTHKEY): there is no such key; ")
        assert problem.endswith("; did you mean serf.auth_key (ROSTERD_SERF__AUTH_KEY)?")

    def test_unknown_section_in_the_environment_is_an_error(self, set_variable: Set) -> None:
        """The library would ignore it, and a typing error would not be found."""
        set_variable("ROSTERD_PROXIES__BINARY", "x")
        assert problems_of(None) == [
            "ROSTERD_PROXIES__BINARY: there is no section proxies; did you mean ROSTERD_PROXY__BINARY?"
        ]

    def test_variable_with_one_underscore_instead_of_two_is_an_error(self, set_variable: Set) -> None:
        """The message shows the form of a key."""
        set_variable("ROSTERD_PROXY_BINARY", "x")
        (problem,) = problems_of(None)
        assert problem.startswith("ROSTERD_PROXY_BINARY: there is no section proxy_binary; ")
        assert "ROSTERD_SECTION__KEY" in problem

    def test_variable_of_a_key_overrides_that_of_its_section(self, write: Write, set_variable: Set) -> None:
        """Other keys are those of the file."""
        set_variable("ROSTERD_SERF__SEED_INTERVAL_S", "9")
        set_variable("ROSTERD_SERF", '{"seed_interval_s": 8, "seeds": ["10.0.0.2"]}')
        serf = load(write("[serf]\nseeds = ['10.0.0.1']\nrequest_timeout_s = 7")).serf
        assert (serf.seed_interval_s, serf.seeds, serf.request_timeout_s) == (9, ("10.0.0.2",), 7)

    def test_table_that_is_no_json_is_an_error(self, set_variable: Set) -> None:
        """The message has the variable and an example."""
        set_variable("ROSTERD_SERVICES", "nodes")
        (problem,) = problems_of(None)
        assert problem.startswith("ROSTERD_SERVICES: is not JSON")


def test_error_for_a_variable_that_overrides_the_file_names_only_the_variable(write: Write, set_variable: Set) -> None:
    set_variable("ROSTERD_POLICY__HOLD_S", "soon")
    (problem,) = messages_of(write("[policy]\nhold_s = 7"))
    assert problem.startswith("policy.hold_s (ROSTERD_POLICY__HOLD_S): ")


def test_error_for_a_section_as_json_names_its_variable(set_variable: Set) -> None:
    set_variable("ROSTERD_SERF", '{"seed": []}')
    assert messages_of(None) == ["serf.seed (ROSTERD_SERF): there is no such key; did you mean serf.seeds?"]
