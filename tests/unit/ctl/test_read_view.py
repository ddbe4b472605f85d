"""A balancer's view comes from its daemon's interface, and from `rosterd` only if that is not to be had."""

import json
from types import SimpleNamespace

import pytest

from rosterd_ctl.errors import CtlError
from rosterd_ctl.remote.balancer import read_view

HEAD = "HTTP/1.0 200 OK\r\nX-Rosterd-Version: 0.6.0\r\n\r\n"


def document(source):
    return json.dumps({"haproxy": {"reachable": True}, "members": [source]})


def balancer(response, of_command):
    def execute(_container, command):
        return of_command if command[0] == "rosterd" else (0, response, "")

    return SimpleNamespace(engine=SimpleNamespace(execute=execute))


@pytest.mark.parametrize(
    ("response", "source"),
    [
        (HEAD + document("daemon"), "daemon"),
        ("", "command"),
        (HEAD + document("daemon")[:-1], "command"),
        (HEAD.replace("200 OK", "503 Busy") + document("daemon"), "command"),
        (HEAD.replace("X-Rosterd-Version", "Server") + document("stranger"), "command"),
    ],
    ids=["whole", "none", "cut short", "error", "another program"],
)
def test_only_a_whole_response_of_the_daemon_spares_the_command(response, source):
    assert read_view(balancer(response, (1, document("command"), ""))).members == [source]


def test_command_explains_a_failure():
    with pytest.raises(CtlError, match="no rosterd responds"):
        read_view(balancer("", (3, "", "no rosterd responds")))
