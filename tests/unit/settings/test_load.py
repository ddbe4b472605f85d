"""Settings from a file and the environment, and secrets."""

import json
from pathlib import Path

import pytest

from rosterd.errors import SettingsError
from rosterd.settings import (
    Settings,
    load,
)
from tests.support.settings_files import Set, Write, problems_of

SECRET = "correct horse battery staple"  # noqa: S105  a test's own


class TestSources:
    """The sources of values, and their order."""

    def test_defaults_alone_are_valid(self) -> None:
        """They have one service, with nodes on port 3000."""
        settings = load(None)
        assert [service.name for service in settings.services] == ["nodes"]
        assert settings.services[0].match == {"role": "backend"}
        assert settings.services[0].port == 3000
        assert settings.serf.host_port == ("127.0.0.1", 7373)
        assert settings.proxy.runtime_bind is None

    def test_file_overrides_the_defaults(self, write: Write) -> None:
        """Keys that are not in the file keep their defaults."""
        settings = load(write("[proxy]\nbinary = '/opt/haproxy'\n"))
        assert settings.proxy.binary == "/opt/haproxy"
        assert settings.proxy.http_bind == ":80"

    def test_environment_takes_precedence_over_the_file(self, write: Write, set_variable: Set) -> None:
        """This applies to each key alone: the other keys of the section are those of the file."""
        set_variable("ROSTERD_PROXY__BINARY", "from-environment")
        settings = load(write("[proxy]\nbinary = 'from-file'\nhttp_bind = ':8080'\n"))
        assert (settings.proxy.binary, settings.proxy.http_bind) == ("from-environment", ":8080")

    def test_text_of_a_variable_is_converted_to_the_type_of_its_key(self, set_variable: Set) -> None:
        """Empty text is None where a key may be None."""
        set_variable("ROSTERD_POLICY__HOLD_S", "7.5")
        set_variable("ROSTERD_PROXY__RUNTIME_BIND", "")
        set_variable("ROSTERD_PROXY__MAXCONN", "")
        set_variable("ROSTERD_PROXY__SYSLOG_SOCKET", "")
        settings = load(None)
        assert settings.policy.hold_s == 7.5
        assert (settings.proxy.runtime_bind, settings.proxy.maxconn, settings.proxy.syslog_socket) == (None, None, None)

    def test_empty_variables_for_https_count_as_absent(self, set_variable: Set) -> None:
        """So a container can pass all of them on."""
        absent = ("DEFAULT_CERTIFICATE", "HSTS_MAX_AGE_S", "CLIENT_CA_FILE", "ACME_CHALLENGE")
        for key in absent:
            set_variable(f"ROSTERD_TLS__{key}", "")
        set_variable("ROSTERD_TLS__CERTIFICATES", "/tls")
        tls = load(None).tls
        assert [getattr(tls, key.lower()) for key in absent] == [None] * len(absent)

    def test_variable_has_a_list_as_json(self, set_variable: Set) -> None:
        """Lists and tables are set as a whole."""
        services = [
            {"name": "web", "match": {"role": "web"}},
            {"name": "api", "hosts": ["api.example"], "check": {"path": "/up"}},
        ]
        set_variable("ROSTERD_SERVICES", json.dumps(services))
        set_variable("ROSTERD_SERF__SEEDS", '["10.0.0.1", "seed.example:7946"]')
        settings = load(None)
        assert [service.name for service in settings.services] == ["web", "api"]
        assert settings.services[1].check.path == "/up"
        assert settings.serf.seeds == ("10.0.0.1", "seed.example:7946")

    def test_variables_of_other_programs_are_ignored(self, set_variable: Set) -> None:
        """The variable with the path of the settings file is no key either."""
        set_variable("ROSTERD_SETTINGS", "/etc/rosterd/rosterd.toml")
        set_variable("PROXY__BINARY", "x")
        set_variable("BINARY", "x")
        assert load(None) == Settings()

    def test_settings_are_frozen(self) -> None:
        """The settings in force must not change."""
        with pytest.raises(ValueError, match="frozen"):
            load(None).policy.hold_s = 1  # type: ignore[misc]


class TestUnreadable:
    """Settings files that cannot be read."""

    def test_missing_file_is_an_error_with_its_path(self, tmp_path: Path) -> None:
        """The message also has the reason."""
        assert problems_of(tmp_path / "absent.toml") == [
            f"{tmp_path}/absent.toml: cannot be read: No such file or directory"
        ]

    def test_directory_is_no_settings_file(self, tmp_path: Path) -> None:
        """The message says what to do."""
        assert problems_of(tmp_path) == [
            f"{tmp_path}: cannot be read: it is a directory: put a regular file in its place"
        ]

    def test_file_that_is_no_toml_is_an_error_with_its_line(self, write: Write) -> None:
        """The parser reports the line."""
        path = write("[proxy]\nbinary = \n")
        (problem,) = problems_of(path)
        assert problem.startswith(f"{path}: is not TOML: Invalid value (at line 2, column 10): write ")

    @pytest.mark.parametrize("value", ["[" * 5000 + "]" * 5000, "9" * 5000], ids=["nesting", "number"])
    def test_value_that_python_refuses_is_an_error_of_the_file(self, value: str, write: Write) -> None:
        """The user must not get a traceback."""
        path = write(f"a = {value}\n")
        (problem,) = problems_of(path)
        assert problem.startswith(f"{path}: is not TOML: ")

    def test_empty_file_is_an_error(self, write: Write) -> None:
        """A full disk may leave such a file. With the default of every key, services and HTTPS would end."""
        with pytest.raises(SettingsError, match=r"\.toml: is empty; for a default of every key, write a comment"):
            load(write("\n"))
        assert load(write("# defaults\n")).proxy == Settings().proxy

    def test_file_that_is_no_text_is_an_error_with_the_line(self, tmp_path: Path) -> None:
        """The number leads to the place in the file."""
        path = tmp_path / "rosterd.toml"
        path.write_bytes(b"# caf\xe9\n")
        assert problems_of(path) == [f"{path}: is not UTF-8 (line 1): save it as UTF-8"]


class TestSecrets:
    """The auth key of the agent."""

    def test_secret_is_readable_by_its_own_method(self, write: Write) -> None:
        """So it is not read by accident."""
        key = load(write(f"[serf]\nauth_key = '{SECRET}'")).serf.auth_key
        assert key is not None
        assert key.get_secret_value() == SECRET

    def test_secret_is_read_from_a_file(self, tmp_path: Path, set_variable: Set) -> None:
        """The newline that editors add at the end is removed."""
        (tmp_path / "key").write_text(f"{SECRET}\n", encoding="utf-8")
        set_variable("ROSTERD_SERF__AUTH_KEY_FILE", str(tmp_path / "key"))
        key = load(None).serf.auth_key
        assert key is not None
        assert key.get_secret_value() == SECRET

    @pytest.mark.parametrize("own_file", [True, False])
    def test_secret_is_never_shown(self, tmp_path: Path, write: Write, own_file: bool) -> None:  # noqa: FBT001  a parameter of the test
        """This covers every form in which settings might be printed or logged."""
        (tmp_path / "key").write_text(SECRET, encoding="utf-8")
        line = f"auth_key_file = '{tmp_path}/key'" if own_file else f"auth_key = '{SECRET}'"
        settings = load(write(f"[serf]\n{line}"))
        for shown in (repr(settings), str(settings), repr(settings.serf), f"{settings.serf.auth_key}"):
            assert SECRET not in shown
        assert SECRET not in settings.model_dump_json()
        assert SECRET not in str(settings.model_dump())

    def test_error_messages_do_not_contain_the_secret(self, write: Write, set_variable: Set) -> None:
        """The error may be in the key itself or beside it."""
        in_the_key = problems_of(write(f"[serf]\nauth_key = ['{SECRET}']"))
        beside_it = problems_of(write(f"[serf]\nauth_key = '{SECRET}'\nx = 1"))
        set_variable("ROSTERD_SERF", f'{{"auth_key": "{SECRET}"')
        for problems in (in_the_key, beside_it, problems_of(None)):
            assert problems
            assert SECRET not in "\n".join(problems)

    def test_key_and_key_file_exclude_each_other(self, tmp_path: Path, write: Write) -> None:
        """It would be unclear which one applies."""
        path = write(f"[serf]\nauth_key = '{SECRET}'\nauth_key_file = '{tmp_path}/key'")
        assert problems_of(path) == ["serf.auth_key: auth_key and auth_key_file exclude each other: remove one"]

    @pytest.mark.parametrize(
        ("content", "problem"),
        [
            (None, "cannot be read: No such file or directory"),
            (b" \n", "is empty"),
            (b"\xff\xfe", "is not UTF-8: save it as UTF-8"),
        ],
    )
    def test_file_without_a_valid_key_is_an_error(
        self, tmp_path: Path, write: Write, content: bytes | None, problem: str
    ) -> None:
        """The message names the file without its content. Other errors of the section are reported as well."""
        key = tmp_path / "key"
        if content is not None:
            key.write_bytes(content)
        path = write(f"[serf]\nauth_key_file = '{key}'\nseed_interval_s = 0")
        assert problems_of(path) == [
            f"serf.auth_key: auth_key_file {key} {problem}",
            "serf.seed_interval_s: must be at least 0.001",
        ]


def test_option_of_the_library_is_no_key(tmp_path: Path) -> None:
    """This option would make the library read the command line and end the process."""
    file = tmp_path / "rosterd.toml"
    file.write_text('_cli_parse_args = ["--help"]\n', encoding="utf-8")
    with pytest.raises(SettingsError, match=r"^_cli_parse_args \(.*rosterd.toml\): there is no such key$"):
        load(file)
