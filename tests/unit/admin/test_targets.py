"""`/v1/targets` over HTTP."""

import http.client
import json
from contextlib import closing
from dataclasses import replace

import pytest

from rosterd.policy import decide
from rosterd.settings import ServiceSettings
from testbed.loopback import free_port
from testbed.members import record, table_of
from testbed.reports import EARLY
from tests.support.deciding import LIMITS, VIEW, web
from tests.support.explained import report
from tests.support.insight import answering

SERVICES = (
    ServiceSettings(name="nodes", tags={"dc.rack-id": "[a-z0-9]+"}),
    ServiceSettings(name="api", match={"role": "api"}),
    ServiceSettings(name="empty", match={"role": "empty"}),
)
TABLE = table_of(
    web(1, node="one", unnamed="private", **{"dc.rack-id": "r7"}),
    web(2),
    web(3, state="drain"),
    record("api-1", "fd00::1", role="api", port="81", port_count="2"),
)
READY = replace(
    report(web(1), web(2), runs={"web-2": {"up": False}}),
    complete=True,
    table=TABLE,
    services=SERVICES,
    decision=decide(TABLE, SERVICES, VIEW, LIMITS, 10.0),
)


def get(query="", state=READY):
    listen = f"127.0.0.1:{free_port()}"
    with answering(listen, lambda: state), closing(http.client.HTTPConnection(listen, timeout=30)) as connection:
        connection.request("GET", f"/v1/targets{query}")
        response = connection.getresponse()
        return json.load(response) if response.status == 200 else response.status


def group(target, **labels):
    return {"targets": [target], "labels": {f"__meta_rosterd_{name}": value for name, value in labels.items()}}


def test_each_server_is_a_target_with_its_state_and_only_the_named_tags():
    expected = [
        group("10.0.0.1:3000", service="nodes", server="web-1", node="one", state="up", tag_dc_rack_id="r7"),
        group("10.0.0.2:3000", service="nodes", server="web-2", node="web-2", state="down"),
        group("10.0.0.3:3000", service="nodes", server="web-3", node="web-3", state="drain"),
        group("[fd00::1]:81", service="api", server="api-1:81", node="api-1", state="unknown"),
        group("[fd00::1]:82", service="api", server="api-1:82", node="api-1", state="unknown"),
    ]
    assert get() == expected
    assert get("?service=api") == expected[3:]
    assert get("?service=empty") == []


@pytest.mark.parametrize(
    ("query", "status"), [("?service=ap", 404), ("?service=", 404), ("?state=up", 400), ("?service=api&service=x", 400)]
)
def test_mistake_in_the_query_gives_no_list(query, status):
    assert get(query) == status


def test_daemon_that_is_not_ready_gives_no_list():
    assert get(state=EARLY) == get("?service=undeclared", EARLY) == 503
