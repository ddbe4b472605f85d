"""A host without its address, and a host's view of others with its name."""

import json

import pytest

from rosterd_node.hosts import listing, twins
from rosterd_node.hosts.address import choose_address
from rosterd_node.hosts.address_note import AddressNote, last_used, read_note, write_note
from rosterd_node.hosts.admit import living_namesake
from rosterd_node.hosts.namesakes import Namesakes
from rosterd_node.hosts.published_ports import stale_port_problems
from rosterd_node.hosts.twins import Admission
from rosterd_node.member.membership import Member
from rosterd_node.shared.stored_servers import with_servers_disabled

OWN, OTHER, THIRD = "10.0.0.1", "10.0.0.2", "10.0.0.3"


@pytest.mark.parametrize(
    ("last", "detected", "present", "has_peers", "waited_s", "chosen"),
    [
        pytest.param(OWN, OTHER, [], False, 59, None, id="a VPN may start late"),
        pytest.param(OWN, OTHER, [], False, 60, OTHER, id="after a minute"),
        pytest.param(OWN, "", [], False, 600, None, id="no network"),
        pytest.param(OWN, OTHER, [], True, 1e7, None, id="with peers it may be a copy"),
        pytest.param(OTHER, OTHER, [OTHER], False, 0, OTHER, id="a reboot at the address that it took"),
        pytest.param(OTHER, THIRD, [], False, 0, None, id="yet another address"),
        pytest.param(OTHER, OTHER, [OWN, OTHER], False, 0, OWN, id="its own is back"),
    ],
)
def test_address_is_chosen(last, detected, present, has_peers, waited_s, chosen):
    assert choose_address(OWN, last, detected, present, has_peers=has_peers, waited_s=waited_s) == chosen


def test_note_counts_only_for_the_address_that_it_replaces(tmp_path):
    path = tmp_path / "address"
    assert last_used(OWN, path) == OWN
    write_note(AddressNote(OWN, OTHER), path)
    assert (last_used(OWN, path), last_used(THIRD, path)) == (OTHER, THIRD)
    path.write_bytes(b"\xff")
    assert read_note(path) is None


def test_balancer_without_its_address_keeps_its_static_servers():
    stored = f"backend shop\n    server app {OWN}:61000\n    server static {OTHER}:80"
    lines = with_servers_disabled(stored, listing.PORTS).splitlines()
    assert [line.split()[1] for line in lines if "disabled" in line] == ["app"]


def test_only_ports_at_the_old_address_are_named():
    bindings = {
        "5432/tcp": [{"HostIp": OWN, "HostPort": "15432"}, {"HostIp": "127.0.0.1", "HostPort": "5432"}],
        "53/udp": [{"HostIp": OWN, "HostPort": "53"}, {"HostIp": "", "HostPort": "54"}],
        "80/tcp": None,
    }
    containers = [{"Name": "/db", "HostConfig": {"PortBindings": each}} for each in (bindings, None)]
    named = [problem.partition(",")[0] for problem in stale_port_problems(containers, OWN)]
    assert named == [f"db publishes {OWN}:15432:5432", f"db publishes {OWN}:53:53/udp"]


@pytest.mark.parametrize(
    ("lists", "original"),
    [
        pytest.param({OWN: listing.encode({}, host="web1")}, OWN, id="the original"),
        pytest.param({OWN: listing.encode({}, host="web2")}, None, id="another host has its address"),
        pytest.param({OTHER: listing.encode({}, host="web1")}, OTHER, id="the original has moved"),
        pytest.param({OWN: b'{"containers": {}}'}, OWN, id="an original of 0.6.0"),
        pytest.param({OWN: b""}, OWN, id="an original that is starting"),
        pytest.param({OTHER: b'{"containers": {}}'}, None, id="a peer of 0.6.0"),
    ],
)
def test_copy_recognizes_its_original(lists, original):
    assert living_namesake("web1", lists, {OWN}) == original


def host(name, address, admission=None, status="alive"):
    tags = {listing.HOST: name} | ({} if admission is None else {twins.ADMISSION: str(admission)})
    return Member(f"{name}-agent", f"{address}:7946", status, tags)


def test_host_stays_superseded_when_its_successor_is_gone():
    namesakes = Namesakes("web1", Admission(5, OWN), {})
    namesakes.see([host("web1", OWN, 5), host("web1", OTHER, 6)])
    restarted = Namesakes("web1", Admission(5, OWN), twins.parse_admissions(json.loads(json.dumps(namesakes.known))))
    restarted.see([host("web1", OWN, 5)])
    assert restarted.successor == (6, OTHER)
    restarted.own = Admission(7, OWN)
    assert (restarted.successor, restarted.problem()) == (None, "")


def test_host_that_took_an_address_by_itself_yields_only_to_a_living_original():
    namesakes = Namesakes("web1", Admission(0, OTHER), {"web1": Admission(5, OWN)}, suspended=Admission(5, OWN))
    namesakes.see([host("web1", OTHER, 0), host("web1", OWN, 5, "failed")])
    assert namesakes.successor is None
    namesakes.see([host("web1", OTHER, 0), host("web1", OWN, 5)])
    assert namesakes.successor == (5, OWN)


def test_host_learns_of_its_successor_from_each_host_that_returns():
    namesakes = Namesakes("web1", Admission(5, OWN), {})
    namesakes.see([host("web1", OWN, 5), host("web2", THIRD, 1)])
    namesakes.take_list(THIRD, listing.encode({}))
    assert namesakes.unread_hosts() == set()
    namesakes.see([host("web2", THIRD, 1, "failed")])
    namesakes.see([host("web2", THIRD, 1)])
    assert namesakes.unread_hosts() == {THIRD}
    namesakes.take_list(THIRD, listing.encode({}, admissions={"web1": Admission(6, OTHER)}))
    assert namesakes.successor == (6, OTHER)


@pytest.mark.parametrize(("admission", "words"), [(4, ""), (None, ""), (5, "shares its name"), (6, "admitted later")])
def test_namesake_is_reported_unless_it_stands_down_by_itself(admission, words):
    namesakes = Namesakes("web1", Admission(5, OWN), {})
    namesakes.see([host("web1", OWN, 5), host("web1", OTHER, admission)])
    assert words in namesakes.problem()
    assert bool(namesakes.problem()) is bool(words)
