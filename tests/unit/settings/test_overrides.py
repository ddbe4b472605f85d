"""Override files: their precedence, the place that an error names, and their last good copy."""

import asyncio
import json

import pytest

from rosterd.config.editing.good_overrides import GOOD_OVERRIDES, GoodOverrides, first_settings
from rosterd.errors import SettingsError
from rosterd.settings import load
from rosterd.system.state_writer import StateWriters


@pytest.fixture
def files(tmp_path, monkeypatch):
    base, first, second = (tmp_path / f"{name}.toml" for name in ("base", "first", "second"))
    base.write_text(f'[proxy]\nstate_dir = "{tmp_path}"\nretries = 1\nmaxconn = 100\n[[services]]\nname = "base"\n')
    monkeypatch.setenv("ROSTERD_OVERRIDES", f"{first}:{second}")
    return base, first, second


def test_later_source_replaces_a_key_or_a_whole_list(files, monkeypatch):
    base, first, second = files
    assert load(base).proxy.retries == 1
    first.write_text('[proxy]\nretries = 2\n[[services]]\nname = "first"\n')
    second.write_text("[proxy]\nretries = 3\n")
    settings = load(base)
    assert (settings.proxy.retries, settings.proxy.maxconn) == (3, 100)
    assert [service.name for service in settings.services] == ["first"]
    monkeypatch.setenv("ROSTERD_PROXY__RETRIES", "4")
    assert load(base).proxy.retries == 4


@pytest.mark.parametrize("text", ['[proxy]\nretries = "many"\n', "[proxy]\nretrys = 1\n", "[[services]]\nport = 1\n"])
def test_error_names_the_file_with_the_mistake(files, text):
    base, first, second = files
    first.write_text(text)
    second.write_text("[proxy]\nmaxconn = 200\n")
    with pytest.raises(SettingsError) as raised:
        load(base)
    assert [file for file in files if str(file) in str(raised.value)] == [first]


def test_missing_folder_and_dangling_link_are_errors(files, monkeypatch):
    base, first, _ = files
    first.symlink_to("nowhere")
    with pytest.raises(SettingsError, match="cannot be read"):
        load(base)
    monkeypatch.setenv("ROSTERD_OVERRIDES", str(base.parent / "unmounted" / "rosterd.toml"))
    with pytest.raises(SettingsError, match="unmounted"):
        load(base)


def test_last_good_settings_have_the_new_values_of_keys_that_need_a_restart(files):
    base, first, _ = files
    first.write_text("[proxy]\nretries = 2\n")
    asyncio.run(GoodOverrides(base.parent, StateWriters()).keep(load(base).overrides))
    first.write_text('[proxy]\nretries = 3\n[log]\nlevel = "debug"\n')
    found = first_settings(base)
    assert (found.newest.proxy.retries, found.last_good.proxy.retries, found.last_good.log.level) == (3, 2, "debug")


@pytest.mark.parametrize("copy", [json.dumps({"version": 2, "files": {}}), "{", "[]"])
def test_newer_or_damaged_copy_is_neither_used_nor_replaced(files, copy):
    base, first, _ = files
    (base.parent / GOOD_OVERRIDES).write_text(copy)
    asyncio.run(GoodOverrides(base.parent, StateWriters()).keep(load(base).overrides))
    assert (base.parent / GOOD_OVERRIDES).read_text() == copy
    first.write_text("[proxy\n")
    with pytest.raises(SettingsError, match="is not TOML"):
        first_settings(base)
