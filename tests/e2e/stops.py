"""What a plain `docker stop` may cost.

Docker signals the application before it tells anyone else. uvicorn then closes the connections whose request it has
not read yet. HAProxy repeats a read, but no write, which might have begun. A deploy drains first, and may lose nothing.
"""

import json
from collections.abc import Callable, Sequence

from testbed.containers.quick_start import Response, failed
from testbed.polling import until

CLOSED_BY_THE_SERVER = "SH"
"""HAProxy's termination state if the server has accepted the connection, and closed it without a response."""


def assert_balancer_lost_nothing(responses: Sequence[Response], site: str, read_log: Callable[[], str]) -> None:
    """Only writes may have failed, and for each the access log must show that the application has dropped it."""
    lost = failed(responses)
    assert [each for each in lost if (each.method, each.status) != ("POST", 502)] == []
    writes = [each for each in responses if each.method == "POST"]
    assert len(lost) < len(writes) / 4, "a stop takes only a moment"

    def terminations() -> list[str]:
        lines = map(json.loads, read_log().splitlines())
        return [line["termination"] for line in lines if (line.get("host"), line.get("status")) == (site, 502)]

    until(lambda: len(terminations()) >= len(lost), "the failed writes in the access log", every_s=0.3)
    assert set(terminations()) <= {CLOSED_BY_THE_SERVER}
