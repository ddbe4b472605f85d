"""What an edit of the settings changes, and what of it applies to a running daemon."""

import pytest

from rosterd.settings import (
    NEEDS_RESTART,
    Settings,
    changed_keys,
    keep_what_needs_restart,
    load,
    needs_restart,
)
from rosterd.settings.schema import sharing_unchanged
from tests.support.settings_files import Write


class TestChanges:
    """What an edit changes, and what of it applies to a running daemon."""

    def test_same_file_read_twice_has_no_changes(self) -> None:
        """Otherwise each look at the file would be an edit."""
        assert changed_keys(load(None), load(None)) == ()

    def test_changes_are_named_by_section_and_key(self, write: Write) -> None:
        """All services together count as one key."""
        new = load(write("[proxy]\nretry_on = 'all'\n[policy]\nhold_s = 1\n[[services]]\nname = 'other'"))
        assert changed_keys(Settings(), new) == ("proxy.retry_on", "policy.hold_s", "services")

    def test_changed_secret_is_named_without_its_value(self, write: Write) -> None:
        """The values are compared, and only the key is reported."""
        one, other = load(write("[serf]\nauth_key = 'a'")), load(write("[serf]\nauth_key = 'b'"))
        assert changed_keys(one, other) == ("serf.auth_key",)

    @pytest.mark.parametrize(
        "key", ["serf.rpc_address", "admin.listen", "log.level", "proxy.config_file", "proxy.binary"]
    )
    def test_some_changes_need_a_restart(self, key: str) -> None:
        """These keys are for connections, listeners and paths that the daemon keeps."""
        assert needs_restart(key)

    @pytest.mark.parametrize(
        "key", ["proxy.http_bind", "proxy.retry_on", "policy.hold_s", "reload.debounce_s", "services"]
    )
    def test_most_changes_need_no_restart(self, key: str) -> None:
        """They apply a moment after the edit."""
        assert not needs_restart(key)

    def test_keys_that_need_a_restart_exist(self) -> None:
        """Otherwise a renamed key would be applied without the restart that it needs."""
        for key in NEEDS_RESTART:
            section, _, name = key.partition(".")
            field = Settings.model_fields[section]
            assert not name or name in getattr(field.annotation, "model_fields", {})

    def test_changes_that_need_a_restart_are_left_out(self, write: Write) -> None:
        """The rest of the edit applies, also in the same section."""
        old = Settings()
        new = load(write("[proxy]\nbinary = 'x'\nretry_on = 'all'\n[serf]\nrpc_address = 'h:1'\n[policy]\nhold_s = 1"))
        kept = keep_what_needs_restart(old, new)
        assert changed_keys(old, kept) == ("proxy.retry_on", "policy.hold_s")
        assert kept.proxy.binary == old.proxy.binary
        assert kept.serf == old.serf

    def test_edit_without_keys_that_need_a_restart_applies_as_it_is(self) -> None:
        """Nothing is left out of it."""
        assert keep_what_needs_restart(Settings(), Settings()) == Settings()


def test_edit_shares_only_the_services_that_are_written_alike():
    def settings_with(*keys):
        return Settings(services=[{"name": f"s{n}", "hosts": [f"s{n}.test"], **each} for n, each in enumerate(keys)])

    old = settings_with({}, {"match": {"a": "1", "b": "2"}}, {"check": {}}, {"port": 80})
    new = settings_with({}, {"match": {"b": "2", "a": "1"}}, {"check": {"method": "GET"}}, {"port": 81}, {})
    shared = sharing_unchanged(old, new)
    assert (shared, shared.model_fields_set) == (new, new.model_fields_set)
    assert [one is other for one, other in zip(old.services, shared.services, strict=False)] == [True] + [False] * 3


def test_edit_shares_a_path_that_is_not_utf8():
    old, new = (Settings(proxy={"state_dir": "/srv/\udcff"}) for _ in range(2))
    assert sharing_unchanged(old, new).proxy is old.proxy


@pytest.mark.parametrize(
    ("written", "is_edit"),
    [
        ({"proxy": {"drain_timeout_s": 30}}, True),
        ({"services": [{"name": "nodes", "port": 3000}]}, True),
        ({"proxy": {"connect_timeout_s": 4}}, False),
    ],
)
def test_writing_a_default_is_an_edit_only_if_the_key_acts_by_being_written(written, is_edit):
    before, after = Settings(), Settings.model_validate(written)
    assert before.model_dump() == after.model_dump()
    assert (before != after) is is_edit
