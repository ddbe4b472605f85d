"""The stored copy of the hosts' lists."""

import pytest

from rosterd.members.hosts import HostList
from rosterd.serf.stored_lists import read_lists, write_lists

LISTS = {"web 10.0.0.1": HostList({"app": {"port": "61000"}})}


def test_newer_file_stays_untouched(tmp_path):
    path = tmp_path / "hosts.json"
    path.write_text('{"version": 2}')
    with pytest.raises(OSError, match="version 2"):
        write_lists(path, LISTS)
    assert (read_lists(path), path.read_text()) == ({}, '{"version": 2}')


@pytest.mark.parametrize("content", ["", "[]", '{"version": null}', '{"version": 1}'])
def test_damaged_file_is_replaced(tmp_path, content):
    path = tmp_path / "hosts.json"
    path.write_text(content)
    write_lists(path, LISTS)
    assert read_lists(path) == LISTS
