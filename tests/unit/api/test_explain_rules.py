from dataclasses import replace
from ipaddress import ip_address

import pytest

from rosterd.api.explain import explanation
from rosterd.settings import ServiceSettings
from testbed.reports import at_work

SERVICES = (
    ServiceSettings(
        name="nodes",
        hosts=["a.test"],
        redirect_from=["www.a.test"],
        allow=["10.0.0.0/8"],
        rate_limit_per_s=5,
        request_headers={"Token": "t0ken"},
    ),
    ServiceSettings(name="admin", hosts=["a.test"], paths=["/admin"], basic_auth_file="/users"),
    ServiceSettings(name="old", hosts=["b.test"], maintenance=True),
    ServiceSettings(
        name="sso",
        hosts=["c.test"],
        rules=["sso"],
        forward_auth={"service": "nodes", "path": "/verify"},
        auth_exempt_paths=["/hooks"],
    ),
    ServiceSettings(name="orphan", hosts=["d.test"], forward_auth={"service": "gone", "path": "/verify"}),
)


@pytest.mark.parametrize(
    ("url", "client", "keys", "passes"),
    [
        ("a.test/", None, "hosts allow rate_limit_per_s request_headers", True),
        ("www.a.test", "::ffff:10.0.0.1", "redirect_from hosts allow rate_limit_per_s request_headers", True),
        ("a.test/", "192.0.2.1", "hosts allow", False),
        ("a.test/%61dmin", "10.0.0.1", "hosts paths", False),
        ("a.test/admin", None, "paths basic_auth_file", False),
        ("b.test/", None, "hosts maintenance", False),
        ("c.test/hooks/a", None, "hosts rules auth_exempt_paths", True),
        ("c.test/hooks/%252e%252e/a", None, "hosts forward_auth", False),
        ("d.test/", None, "hosts forward_auth", False),
    ],
)
def test_url_is_explained_up_to_the_rule_that_refuses_it(url, client, keys, passes):
    found = explanation(replace(at_work(), services=SERVICES, running=None), url, client=client and ip_address(client))
    assert [each["setting"].removeprefix("services.") for each in found["stages"] if each["setting"]] == keys.split()
    assert (found["stages"][-1]["stage"] == "servers", "t0ken" in str(found)) == (passes, False)


@pytest.mark.parametrize(("name", "cause"), [("orphan", "the service gone"), ("sso", "auth server nodes")])
def test_service_gets_no_traffic_without_its_auth_server(name, cause):
    answer = explanation(replace(at_work(), services=SERVICES), name)
    assert not answer["gets_traffic"]
    assert cause in answer["reason"]
