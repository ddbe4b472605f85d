"""Counters of whole services in HAProxy's statistics."""

import pytest

from rosterd.errors import ProxyGarbled
from rosterd.proxy.runtime_api.stats import ServiceCounters, service_counters_in

HEADER = "# pxname,svname,scur,stot,wretr,wredis,hrsp_4xx,hrsp_5xx,rtime,\n"


def test_counters_are_read_for_each_service() -> None:
    """Retries on the same server and on another server are added. A TCP service has no HTTP counters."""
    answer = f"{HEADER}nodes,BACKEND,4,900,2,3,7,11,12,\ndatabase,BACKEND,0,5,0,0,,,,\n\n"
    assert service_counters_in(answer) == {
        "nodes": ServiceCounters(900, 7, 11, 5, 12, active=4),
        "database": ServiceCounters(5, 0, 0, 0, 0),
    }


@pytest.mark.parametrize(
    "answer",
    [
        "",
        "Unknown command\n\n",
        f"{HEADER}nodes,BACKEND,0,900,2,3,7,11,12,\n",
        f"{HEADER}nodes,BACKEND,0,many,2,3,7,11,12,\n\n",
        f"{HEADER}nodes,BACKEND,0,9,2,3,7,x,12,\n\n",
    ],
    ids=["empty", "refused", "cut", "no number", "no optional number"],
)
def test_garbled_answer_is_an_error(answer: str) -> None:
    """Half an answer would look like an outage."""
    with pytest.raises(ProxyGarbled, match=r"^HAProxy's answer to 'show stat -1 2 -1' "):
        service_counters_in(answer)
