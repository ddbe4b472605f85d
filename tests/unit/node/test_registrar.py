"""The registrar's decisions: which containers it serves, with which tags, and which members have ended."""

import pytest

from rosterd.members.validation import parse_member
from rosterd.model import Member, MemberRecord
from rosterd_node.registrar.__main__ import (
    Container,
    RegistrarError,
    departed,
    is_stop_signal,
    on_network,
    read_keyring,
    states_of,
    tags_of,
)


def container(labels):
    return Container("id", "shop-app-1", "172.18.0.2", "me/1", labels)


def test_labels_become_tags_that_the_daemon_accepts():
    labels = {"rosterd.role": "backend", "rosterd.port": "8000", "rosterd.weight.shop": "0", "other.port": "a b"}
    tags = tags_of(container(labels))
    assert tags == {"role": "backend", "port": "8000", "weight.shop": "0", "node": "shop-app-1", "registrar": "me/1"}
    raw = {key.encode(): value.encode() for key, value in tags.items()}
    record = MemberRecord(name=b"shop-app-1-abc", address=bytes([172, 18, 0, 2]), port=7946, tags=raw, status=b"alive")
    assert isinstance(parse_member(record), Member)


def test_container_without_labels_has_no_tags():
    assert tags_of(container({"rosterd-agent": "me/1", "role": "backend"})) == {}


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("port", "http"),
        ("port", "0"),
        ("port.shop", "65536"),
        ("weight", "257"),
        ("weight", "٣"),
        ("state", "off"),
        ("role", ""),
        ("zone", "a\nserver x"),
        ("node", "other"),
        ("registrar", "you/1"),
        ("", "x"),
        ("a b", "x"),
    ],
)
def test_error_for_a_bad_label_names_it(key, value):
    with pytest.raises(RegistrarError, match=f"label 'rosterd.{key}' "):
        tags_of(container({"rosterd.role": "backend", f"rosterd.{key}": value}))


def test_labels_need_a_role_and_must_fit_into_serfs_tags():
    with pytest.raises(RegistrarError, match=r"rosterd\.role' is missing"):
        tags_of(container({"rosterd.port": "8000"}))
    with pytest.raises(RegistrarError, match="Serf allows 512"):
        tags_of(container({f"rosterd.{key}": "x" * 64 for key in ("role", *"abcdef")}))


def test_only_containers_with_an_address_on_the_network_count():
    def listed(name, network, address):
        networks = {network: {"IPAddress": address, "EndpointID": name * 64}}
        return {
            "Id": name,
            "Names": [f"/web/{name}", f"/{name}"],
            "Labels": None,
            "NetworkSettings": {"Networks": networks},
        }

    found = on_network(
        [listed("a", "shop", "10.0.0.2"), listed("b", "blog", "10.0.1.2"), listed("c", "shop", "")], "shop", "me"
    )
    assert found == [Container("a", "a", "10.0.0.2", f"me/{'a' * 12}", {})]


def test_only_own_members_without_a_container_have_departed():
    members = [
        {"name": name, "status": status, "tags": {"registrar": mark} if mark else {}}
        for name, status, mark in (
            ("runs", "failed", "me/1"),
            ("killed", "alive", "me/2"),
            ("killed-earlier", "failed", "me/3"),
            ("left", "left", "me/4"),
            ("other-host", "failed", "you/5"),
            ("machine", "failed", ""),
        )
    ]
    assert departed(members, "me", {"me/1"}) == ["killed", "killed-earlier"]


@pytest.mark.parametrize(
    ("number", "configured", "stops"),
    [("15", None, True), ("1", None, False), ("3", "SIGQUIT", True), ("15", "quit", False), ("28", "28", True)],
)
def test_only_the_stop_signal_takes_a_container_out(number, configured, stops):
    assert is_stop_signal(number, configured) is stops


def test_agent_never_starts_without_a_valid_gossip_key(tmp_path):
    (tmp_path / "key").write_text("\n")
    with pytest.raises(RegistrarError, match="not base64"):
        read_keyring(tmp_path / "key")


def test_states_are_those_of_the_alive_member():
    members = [
        {"status": "alive", "tags": {"registrar": "me/1", "role": "backend", "state.shop": "drain"}},
        {"status": "failed", "tags": {"registrar": "me/1", "state": "maint"}},
        {"status": "alive", "tags": {"state": "drain"}},
    ]
    assert states_of(members) == {"me/1": {"state.shop": "drain"}}
