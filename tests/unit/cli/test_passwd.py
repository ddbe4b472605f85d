import subprocess

import pytest
from click.testing import CliRunner

from rosterd.cli import app


@pytest.mark.parametrize(
    ("piped", "password", "warns"),
    [
        ("gr\u00fcn\r\n".encode("utf-8-sig"), "gr\u00fcn", False),
        (b"two words\n\n", "two words", False),
        (b"secret \r\n", "secret ", True),
        (b'"secret"\n', '"secret"', True),
        ("secret\u200b".encode(), "secret\u200b", True),
    ],
)
def test_password_is_what_an_editor_shows_or_has_a_warning(tmp_path, piped, password, warns):
    result = CliRunner().invoke(app, ["passwd", str(tmp_path / "users"), "ada"], piped)

    hashed = (tmp_path / "users").read_text().removeprefix("ada:")
    openssl = ["openssl", "passwd", "-6", "-salt", hashed.split("$")[2], password]
    assert hashed == subprocess.check_output(openssl, text=True)
    assert bool(result.stderr) is warns


def test_password_that_no_browser_sends_is_refused(tmp_path):
    result = CliRunner().invoke(app, ["passwd", str(tmp_path / "users"), "ada"], "gr\u00fcn".encode("cp1252"))
    assert (result.exit_code, (tmp_path / "users").exists()) == (1, False)
