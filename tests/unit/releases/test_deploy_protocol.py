"""Other releases read these lines and tokens, so the samples never change."""

import json
from base64 import urlsafe_b64decode

import pytest

from rosterd.releases.deploy_state import OF_PROJECT, OF_SERVICE, first_state, state_in, token_of
from rosterd_node.shared.deploy_protocol import (
    Answer,
    Cancel,
    Command,
    Container,
    Engines,
    Judging,
    Progress,
    Renew,
    Report,
    Request,
    Verb,
    line_of,
    message_in,
)

CONTAINER = Container(0, "c1", "app", "h", False, 1, "healthy", ("10.0.0.2",), "/a", "false", True)
REQUEST = Request("shop/app", "ann", ("web1",), Judging(9, 3, ("/a",), ("/b",), ("lb2",), True, True), True, True)

VERSION_1 = {
    Report(1, "s", REQUEST, Engines((CONTAINER,), frozenset({1}), True, True, True)): b"""
        {"type": "Report", "site": 1, "state": "s",
         "request": {"name": "shop/app", "owner": "ann", "hosts": ["web1"], "stops_first": true, "only_recovers": true,
            "judging": {"given_wait_s": 9, "watch_s": 3, "paths": ["/a"], "closed": ["/b"], "skipped": ["lb2"],
                "no_fallback": true, "is_rollback": true}},
         "engines": {"lost_hosts": [1], "has_failed": true, "is_interrupted": true, "is_approved": true,
            "containers": [{"host": 0, "id": "c1", "name": "app", "hostname": "h", "is_running": false, "restarts": 1,
                "health": "healthy", "addresses": ["10.0.0.2"], "try_label": "/a", "fallback_label": "false",
                "is_restarting": true}]}}""",
    Answer(1, "s", (Command(Verb.REMOVE, (Container(0, "c1", "app"),)),), 0): b"""
        {"type": "Answer", "site": 1, "state": "s", "exit_code": 0,
         "commands": [{"verb": "remove", "containers": [{"host": 0, "id": "c1", "name": "app"}]}]}""",
    Progress(1, "a\nb"): b'{"type": "Progress", "site": 1, "text": "a\\nb"}',
    Renew(1, "s"): b'{"type": "Renew", "site": 1, "state": "s"}',
    Cancel(1, "s"): b'{"type": "Cancel", "site": 1, "state": "s", "of_a_later_release": 1}',
}


@pytest.mark.parametrize("message", VERSION_1)
def test_message_of_version_1_is_read_and_written(message):
    [line] = line_of(message).splitlines()
    assert message_in(line) == message_in(VERSION_1[message]) == message


@pytest.mark.parametrize(
    "line",
    [
        b"\xff",
        b"[]",
        b'{"type": "Other"}',
        b'{"type": "Renew", "site": 1}',
        b'{"type": "Renew", "site": "1", "state": ""}',
        b'{"type": "Answer", "site": 1, "state": "", "commands": "look"}',
        b'{"type": "Answer", "site": 1, "state": "", "commands": [{"verb": "other"}]}',
    ],
)
def test_invalid_line_is_refused(line):
    with pytest.raises(ValueError, match="no message"):
        message_in(line)


@pytest.mark.parametrize("terms", [OF_PROJECT, OF_SERVICE])
def test_token_has_its_terms_where_0_5_0_has_them(terms):
    deploy = first_state(REQUEST, terms, "id", "holder", 0)
    token = token_of(deploy)
    assert state_in(token) == deploy
    assert json.loads(urlsafe_b64decode(token))["options"]["is_of_project"] is terms.awaits_approval
