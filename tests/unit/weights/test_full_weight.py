"""`rosterd check` advises the weight that a member really gets."""

from ipaddress import ip_address

import pytest

from rosterd.model import AdminState, Backend, Server
from rosterd.settings import ServiceSettings
from rosterd.weights.effective import Facts, full_weight, weigh
from testbed.members import record, table_of


@pytest.mark.parametrize("keys", [{}, {"error_limit": 0.5}, {"prefer": "zone"}, {"prefer": "zone", "error_limit": 0.5}])
@pytest.mark.parametrize("weight", [1, 3, 100, 256])
def test_full_weight_is_that_of_a_healthy_member(keys, weight):
    service = ServiceSettings(name="nodes", weight=weight, **keys)
    server = Server("web", 1, ip_address("10.0.0.1"), 80, weight, AdminState.READY, {"zone": "a"})
    entries = table_of(record("web", zone="a")).entries
    facts = Facts(service, Backend("nodes", (server,)), entries, zone="a" if service.prefer else "")
    assert weigh(facts, None, 0).of("web").weight == full_weight(service)
