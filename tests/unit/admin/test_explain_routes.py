"""`/v1/explain` over HTTP, and the search that leads to it."""

from dataclasses import replace
from urllib.request import urlopen

import pytest

from rosterd.admin.client import ask
from rosterd.settings import AdminSettings
from testbed.loopback import free_port
from testbed.members import record, table_of
from testbed.reports import EARLY, at_work
from tests.support.insight import answering
from tests.support.waiting import WITHIN_S


@pytest.mark.parametrize("name", ["n" * 128, "\\u0007" * 250], ids=["longest valid name", "name of control characters"])
def test_node_with_a_long_name_is_explained(name: str) -> None:
    raw = name.replace("\\u0007", "\a")
    listen, found = f"127.0.0.1:{free_port()}", replace(EARLY, table=table_of(record(raw)))
    with answering(listen, lambda: found):
        answer = ask(AdminSettings(listen=listen), f"/v1/explain?node={name}", WITHIN_S)
    assert (answer["node"], answer["name"]) == (name, name)


def test_search_finds_the_last_of_many_unmatched_nodes() -> None:
    table = table_of(*(record(f"db{number}", role="db") for number in range(10, 60)))
    listen, found = f"127.0.0.1:{free_port()}", replace(at_work(), table=table)
    with answering(listen, lambda: found), urlopen(f"http://{listen}/?find=db59", timeout=WITHIN_S) as page:
        assert b"explain?node=db59" in page.read()
