"""The daemon's address for commands.

It is found even if other settings are invalid, because the daemon keeps running.
"""

from pathlib import Path

import pytest

from rosterd.cli.queries import admin_of, checked_admin_of
from rosterd.errors import SettingsError


def settings(tmp_path: Path, text: str) -> Path:
    """Write a settings file."""
    file = tmp_path / "rosterd.toml"
    file.write_text(text)
    return file


def test_valid_settings_give_the_address_without_a_warning(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert admin_of(settings(tmp_path, '[admin]\nlisten = "127.0.0.9:81"\n')).listen == "127.0.0.9:81"
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize(
    "mistake",
    ["foo = 1", "[proxy]\nfoo = 1", "[[services]]\nname = 'nodes'\nport = 99999", "[serf]\nauth_key_file = '/absent'"],
)
def test_mistake_in_another_setting_is_a_warning(
    tmp_path: Path, mistake: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """The address is known, so the command asks the daemon. All settings are checked only if it does not answer."""
    file = settings(tmp_path, f"{mistake}\n" if mistake == "foo = 1" else "")
    with file.open("a") as more:
        more.write('[admin]\nlisten = "127.0.0.9:81"\n')
        more.write("" if mistake == "foo = 1" else f"{mistake}\n")
    assert admin_of(file).listen == "127.0.0.9:81"
    assert capsys.readouterr().err == ""
    assert checked_admin_of(file).listen == "127.0.0.9:81"
    assert "the settings are not valid; querying 127.0.0.9:81" in capsys.readouterr().err


@pytest.mark.parametrize("text", ["[admin", "[admin]\nlisten = 1\n", "admin = 1\n"])
def test_unreadable_address_is_an_error_with_all_mistakes(tmp_path: Path, text: str) -> None:
    with pytest.raises(SettingsError):
        admin_of(settings(tmp_path, f"{text}\n"))


@pytest.mark.parametrize(
    ("variable", "value"),
    [
        ("ROSTERD_ADMIN__LISTEN", "127.0.0.8:82"),
        ("rosterd_admin__listen", "127.0.0.8:82"),
        ("ROSTERD_ADMIN", '{"listen": "127.0.0.8:82"}'),
    ],
)
def test_environment_takes_precedence_over_the_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, variable: str, value: str
) -> None:
    """This holds for each form of variable that the daemon accepts, and for a broken file."""
    monkeypatch.setenv(variable, value)
    file = settings(tmp_path, 'foo = 1\n[admin]\nlisten = "127.0.0.9:81"\n')
    assert admin_of(file).listen == "127.0.0.8:82"


@pytest.mark.parametrize(
    "text",
    [
        "# every key has its default",
        '[admin]\nlisten = "unix:/run/x"\n',
        '[admin]\nlisten = "127.0.0.9:81"\ntls_certificate_file = "/etc/x.pem"\n',
        '[admin]\ntls_certificate_file = ""\n',
    ],
)
def test_address_read_alone_equals_that_of_the_checked_settings(tmp_path: Path, text: str) -> None:
    """Commands must use the address at which the daemon listens."""
    assert admin_of(settings(tmp_path, text)) == checked_admin_of(settings(tmp_path, text))
