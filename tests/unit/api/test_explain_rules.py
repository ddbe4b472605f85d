from dataclasses import replace
from ipaddress import ip_address

import pytest

from rosterd.api.explain import explanation
from rosterd.settings import ServiceSettings
from tests.support.reports import at_work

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
    ],
)
def test_url_is_explained_up_to_the_rule_that_refuses_it(url, client, keys, passes):
    found = explanation(replace(at_work(), services=SERVICES), url, client=client and ip_address(client))
    assert [each["setting"].removeprefix("services.") for each in found["stages"] if each["setting"]] == keys.split()
    assert (found["stages"][-1]["stage"] == "servers", "t0ken" in str(found)) == (passes, False)
