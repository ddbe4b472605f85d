"""Which of a member's services gets its plain tag `port`."""

import pytest

from rosterd.members.validation import parse_member
from rosterd.policy.candidates import Ports, moved_servers
from rosterd.settings import ServiceSettings
from testbed.members import record

STATIC, APP, NODES = {"name": "static", "port": 8080}, {"name": "app", "port": 3000}, {"name": "nodes"}


def ports_of(services):
    return Ports(ServiceSettings(**each) for each in services)


def web(**tags):
    return parse_member(record("web1", role="backend", **tags))


@pytest.mark.parametrize(
    ("services", "tags", "expected"),
    [
        ([STATIC, APP], {"port": "3000"}, [8080, 3000]),
        ([STATIC, NODES], {"port": "3000"}, [8080, 3000]),
        ([STATIC, {**STATIC, "name": "images"}, APP], {"port": "3000"}, [8080, 8080, 3000]),
        ([STATIC, APP], {"port": "3000", "port.static": "3000"}, [3000, 3000]),
        ([STATIC, APP], {"port": "3000", "port.app": "3000"}, [8080, 3000]),
        ([STATIC, APP], {"port": "3000", "port.app": "3001"}, [3000, 3001]),
        ([STATIC, APP], {"port": "8080"}, [8080, 3000]),
        ([STATIC, APP], {"port": "8081"}, [8081, 3000]),
        ([STATIC, APP], {}, [8080, 3000]),
        ([APP, STATIC], {"port": "3000"}, [3000, 8080]),
        ([STATIC, {**APP, "match": {"role": "app"}}], {"port": "3000"}, [3000]),
        ([STATIC, {**STATIC, "name": "images"}], {"port": "3000"}, [3000, 3000]),
        ([NODES, STATIC], {"port": "8080"}, [8080, 8080]),
        ([NODES, APP, STATIC], {"port": "8080"}, [8080, 3000, 8080]),
    ],
)
def test_tag_never_replaces_a_written_port_with_that_of_another_service(services, tags, expected):
    ports, member = ports_of(services), web(**tags)
    assert [ports.port_of(member, each) for each in ports.matching.services_of(member.tags)] == expected


def test_range_goes_with_the_tag():
    ports, member = ports_of([STATIC, APP]), web(port="3000", port_count="2")
    assert [list(ports.servers_of(member, each).values()) for each in ports.matching.services] == [[8080], [3000, 3001]]


@pytest.mark.parametrize(
    ("before", "after"), [([APP], [APP, STATIC]), ([NODES, STATIC], [NODES | {"port": 3000}, STATIC])]
)
def test_edit_that_takes_the_tag_from_a_service_is_an_error(before, after):
    assert "from port 8080 to 3000" in moved_servers(ports_of(before), ports_of(after), [web(port="8080")])
