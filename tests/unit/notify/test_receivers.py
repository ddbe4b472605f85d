"""URLs as people write them. No error may show one."""

import pytest

from rosterd.errors import SettingsError
from rosterd.notify.receivers import read_receivers
from rosterd.settings import load
from rosterd.settings.notify import NotifySettings

URL = "json://127.0.0.1/s3cr3t/#ops?to=a,b"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_file_may_have_comments_blanks_and_repeats(tmp_path, encoding):
    (tmp_path / "urls").write_bytes(f"# ours\r\n\r\n  {URL}  # chat\r\n{URL}\r\n{URL}2".encode(encoding))
    read = read_receivers(NotifySettings(urls_file=tmp_path / "urls"))
    assert ([each.url for each in read.of_messages], read.mistakes) == ([URL, f"{URL}2"], ())
    assert "s3cr3t" not in repr(read)


@pytest.mark.parametrize(
    "line", ['"{0}"', "- {0}", "URL={0}", "{0},{0}", "{0} x", "{0},", "{0}\u200b", "{0}${{TOKEN}}"]
)
def test_wrong_line_is_named_by_its_number(tmp_path, line):
    (tmp_path / "urls").write_text(f"{URL}\n{line.format(URL)}\n")
    read = read_receivers(NotifySettings(urls_file=tmp_path / "urls"))
    (mistake,) = read.mistakes
    assert "line 2" in mistake
    assert "s3cr3t" not in mistake
    assert len(read.of_messages) == 1


@pytest.mark.parametrize(
    "text", ["", "# none", URL, "http://h/{host}", "http://h:x/", "http://[h/", "http://a\nhttp://b"]
)
def test_wrong_heartbeat_is_refused(tmp_path, text):
    (tmp_path / "url").write_text(text)
    read = read_receivers(NotifySettings(heartbeat_url_file=tmp_path / "url"))
    assert (read.of_heartbeat, len(read.mistakes)) == (None, 1)


@pytest.mark.parametrize(
    "keys",
    [
        'urls = "URL"',
        "urls = [URL]",
        'url = ["URL"]',
        'urls = [["URL"]]',
        'urls_file = "URL"',
        'heartbeat_url_file = "URL"',
        'heartbeat_url = ["URL"]',
        '["URL"]',
        '["URL"]\n["URL"]',
        'urls = ["URL"]\nurls_file = "/urls"',
        'heartbeat_url = "URL"\nheartbeat_url_file = "/url"',
        "after_s = 5",
    ],
)
def test_error_about_the_settings_shows_no_url(tmp_path, keys):
    (tmp_path / "rosterd.toml").write_text(f"[notify]\n{keys.replace('URL', URL)}\n")
    with pytest.raises(SettingsError) as error:
        load(tmp_path / "rosterd.toml")
    assert "s3cr3t" not in str(error.value)
