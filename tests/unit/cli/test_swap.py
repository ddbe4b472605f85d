"""Which services `rosterd init --swap` finds without a server."""

import pytest

from rosterd.cli.setup.swap import needing_servers, without_server
from rosterd.model.running import WAIT_SERVER
from rosterd.settings import ServiceSettings


@pytest.mark.parametrize(
    ("lines", "is_empty"),
    [
        ("", True),
        (f"server {WAIT_SERVER} /run/wait.sock backup", True),
        ("server a 10.0.0.1:80 disabled", True),
        ("server a 10.0.0.1:80 weight 0", True),
        ("server a 10.0.0.1:80 weight 0\nserver b 10.0.0.2:80", False),
        ("server-template a 3 web.test:80", False),
    ],
)
def test_only_a_server_that_takes_requests_counts(lines, is_empty):
    text = f"backend web\n{lines}\nbackend other\nserver c 10.0.0.3:80\n"
    assert without_server(["web"], text) == (["web"] if is_empty else [])


def test_service_that_is_meant_to_be_empty_needs_no_server():
    keys = {
        "web": {},
        "next": {"canary_of": "web", "canary_percent": 5},
        "jobs": {"may_be_empty": True},
        "old": {"maintenance": True},
    }
    assert needing_servers(ServiceSettings(name=name, **more) for name, more in keys.items()) == ("web",)
