"""Which servers count as deleted, and what becomes of their entries in a stick table."""

from dataclasses import replace
from ipaddress import ip_address

import pytest

from rosterd.model import AdminState, RunningServer
from rosterd.proxy.config_text.kept_tables import with_kept_tables
from rosterd.proxy.config_text.own_servers import own_servers_in, with_own_servers
from rosterd.proxy.config_text.server_definitions import Configuration
from rosterd.proxy.kept.deleted_servers import deleted_servers, renumbering, to_take_out
from rosterd.proxy.runtime_api.tables import Entry

GONE = "    server gone 10.0.0.1:80\n"
MEMBER = "    server member 10.0.0.9:80 id 99\n"
TEXT = f"""\
backend app
    stick-table type ip size 10
    stick on src
{GONE}\
    server stays 10.0.0.2:80
    server sorry 10.0.0.3:80 backup
{MEMBER}"""
SERVERS = {
    name: RunningServer(
        name=name,
        id=number,
        address=ip_address(f"10.0.0.{number}"),
        port=80,
        weight=1,
        state=AdminState.READY,
        up=True,
        checked=True,
    )
    for number, name in enumerate(("gone", "stays", "sorry"), 1)
}


def configuration(text):
    declaring = with_own_servers(text, own_servers_in(text.replace(MEMBER, "")))
    return Configuration(with_kept_tables(declaring, "/run/haproxy.sock"))


def deleted(old, new):
    return deleted_servers(configuration(old), configuration(new), ())


def entry(key, server_key, server_id):
    return Entry(key, {"server_key": server_key, "server_id": str(server_id)})


def commands(*entries):
    return renumbering("app", entries, deleted(TEXT, TEXT.replace(GONE, "")), {"app": SERVERS}, None).commands


def test_member_that_leaves_with_the_edit_is_not_meant_and_a_slot_is():
    old = f"{TEXT}    server-template slot 2 10.0.0.4:80\n"
    new = old.replace(GONE, "").replace(MEMBER, "").replace("slot 2", "slot 1")
    assert [each.name for each in deleted(old, new)] == ["gone", "slot2"]


@pytest.mark.parametrize(
    ("old", "new", "stays", "is_taken_out"),
    [
        ("", "", {}, True),
        ("", "", {"up": False}, False),
        ("", "", {"weight": 0}, False),
        ("", "", {"state": AdminState.DRAIN}, False),
        ("src\n", "src\n    default-server on-marked-down shutdown-sessions\n", {}, False),
        ("src\n", "src\n    http-request deny if { nbsrv lt 2 }\n", {}, False),
        ("backup", "backup track gone", {}, False),
    ],
)
def test_server_is_taken_out_only_where_that_harms_nobody(old, new, stays, is_taken_out):
    text = TEXT.replace(old, new)
    backends = {"app": SERVERS | {"stays": replace(SERVERS["stays"], **stays)}}
    assert bool(list(to_take_out(deleted(text, text.replace(GONE, "")), backends))) is is_taken_out


def test_entries_are_found_by_name_or_address_and_only_without_these_by_id():
    found = commands(entry("a", "gone", 2), entry("b", "10.0.0.1:80", 1), entry("c", "-", 1), entry("d", "stays", 1))
    assert found == [f"set table app key {key} data.server_id 0" for key in "abc"]


def test_keys_that_no_command_can_name_are_deleted_unless_other_clients_would_be():
    assert commands(entry(None, "gone", 1), entry("a", "stays", 2)) == ["clear table app data.server_id eq 1"]
    assert commands(entry(None, "gone", 1), entry("a", "stays", 1)) == []
