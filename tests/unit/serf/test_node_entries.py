"""Node entries in the list that balancers share."""

import pytest

from rosterd.members.node_entries import MAX_ENTRIES, NodeEntry, Slot, entries_in, entry_in
from rosterd.serf.queries.balancer_query import InvalidPayload
from rosterd.serf.queries.maintenance_query import Change, Message, Switches, message_in, payload_of

AT = 1_800_000_000


def drain(node, service="", user="ann"):
    return NodeEntry(Slot.of(node, service, "state"), "drain", "ready", AT, user)


def with_entries(switches, *entries):
    return switches.changed(Change(add=tuple(each.word() for each in entries)))


@pytest.mark.parametrize(
    ("kind", "value", "own"), [("state", "ready", "maint"), ("weight", "256", ""), ("weight", "0", "?")]
)
def test_word_has_the_whole_entry(kind, value, own):
    entry = NodeEntry(Slot.of("shop-1@host", "shop", kind), value, own, AT, "ann")
    found = entry_in(entry.word())
    assert (found, found.at, found.user) == (entry, AT, "ann")


def test_word_keeps_its_format():
    assert entry_in("0.AbCdE.AEHAAABann") == NodeEntry(Slot("AbCdE", ".", "state"), "drain", "drain")


@pytest.mark.parametrize("name", ["shop", "0.example.com", "0.AbCdE.___AAAA"])
def test_name_of_a_service_is_no_entry(name):
    assert entry_in(name) is None


def test_sixteen_entries_fit_whatever_their_names_beside_200_bytes_of_services():
    switches = Switches()
    for number in range(MAX_ENTRIES):
        switches = with_entries(switches, drain(f"{number:n>128}", "s" * 64, "ü.x\n" * 20))
    switches = switches.changed(Change(add=tuple(f"{number:s>47}" for number in range(4))))
    assert message_in(payload_of(Message(switches))).switches == switches
    assert {each.user for each in entries_in(switches.services)} == {"__x_…"}
    assert with_entries(switches, drain("web1")) is None


def test_repeated_change_changes_nothing_and_another_value_replaces_the_entry():
    once = with_entries(Switches(), drain("web1"))
    assert with_entries(once, drain("web1", user="bob")) == once
    maint = NodeEntry(drain("web1").slot, "maint", "ready")
    assert entries_in(with_entries(once, maint).services) == (maint,)


@pytest.mark.parametrize(
    "change", ["1", '{"after":0,"at":-1,"add":[],"remove":[]}', '{"after":0,"at":0,"add":["a b"],"remove":[]}']
)
def test_invalid_change_is_refused(change):
    with pytest.raises(InvalidPayload):
        message_in(f'{{"at":0,"services":[],"service":"","state":"","change":{change}}}'.encode())
