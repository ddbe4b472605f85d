"""When a member's plain tag `port` counts as the port of another service."""

import pytest

from rosterd.api.wrong_ports import wrong_ports
from rosterd.members.validation import parse_member
from rosterd.policy.candidates import Ports
from rosterd.settings import ServiceSettings
from testbed.members import record

STATIC, APP = {"name": "static", "port": 8080}, {"name": "app", "port": 3000}


@pytest.mark.parametrize(
    ("services", "tags", "expected"),
    [
        ([STATIC, APP], {"port": "3000"}, ["static"]),
        ([STATIC, {"name": "app"}], {"port": "3000"}, ["static"]),
        ([STATIC, {**STATIC, "name": "images"}, APP], {"port": "3000"}, ["static", "images"]),
        ([STATIC, APP], {"port": "3000", "port.static": "8080"}, []),
        ([STATIC, APP], {"port": "3000", "port.static": "3000"}, []),
        ([STATIC, APP], {"port": "3000", "port.app": "3001"}, []),
        ([STATIC, APP], {"port": "8080"}, []),
        ([STATIC, APP], {"port": "8081"}, []),
        ([STATIC, APP], {}, []),
        ([APP, STATIC], {"port": "3000"}, []),
        ([STATIC, {**APP, "match": {"role": "app"}}], {"port": "3000"}, []),
        ([STATIC, {**STATIC, "name": "images"}], {"port": "3000"}, []),
        ([{"name": "nodes"}, STATIC], {"port": "8080"}, []),
    ],
)
def test_only_a_written_port_that_gives_way_to_another_services_is_wrong(services, tags, expected):
    ports = Ports(ServiceSettings(**each) for each in services)
    member = parse_member(record("web1", role="backend", **tags))
    assert [each.service.name for each in wrong_ports(member, ports)] == expected
