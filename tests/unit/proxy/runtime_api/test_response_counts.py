"""How many requests each server has answered, and how many of these with an error."""

from rosterd.model.counters import Counters
from rosterd.proxy.runtime_api.stats import counters_in

HEADER = "# pxname,svname,scur,stot,eresp,hrsp_1xx,hrsp_2xx,hrsp_3xx,hrsp_4xx,hrsp_5xx,hrsp_other,cli_abrt"


def test_server_of_a_tcp_service_has_no_responses_beside_those_with_some() -> None:
    rows = "shop,web-1,7,60000,8,1,20,300,4000,50000,0,9\ndatabase,db-1,3,5,0,,,,,,,0"
    assert dict(counters_in(f"{HEADER}\n{rows}\n\n")) == {
        ("shop", "web-1"): Counters(
            sent=60000, responses=54321, status_5xx=50000, broken=8, aborted=9, active=7, status_4xx=4000
        ),
        ("database", "db-1"): Counters(sent=5, active=3),
    }
