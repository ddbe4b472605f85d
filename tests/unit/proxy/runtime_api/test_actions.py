"""Commands of each action, and the results read from HAProxy's replies."""

from dataclasses import replace
from ipaddress import ip_address

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from rosterd.errors import ProxyGarbled
from rosterd.model import (
    Action,
    AddBackend,
    AddServer,
    AdminState,
    CutSessions,
    DisableAgent,
    EnableAgent,
    EnableChecks,
    HostChange,
    RemoveBackend,
    RemoveProbe,
    RemoveServer,
    Server,
    SetEndpoint,
    SetState,
    SetWeight,
)
from rosterd.proxy.runtime_api.actions import (
    MAX_OPTIONS,
    MAX_WORDS,
    Busy,
    Done,
    Rejected,
    Result,
    batch,
    commands_of,
    lines_of,
    result_of,
    split_replies,
)

WEB = Server("web-1", 7, ip_address("10.0.0.1"), 80, 100, AdminState.READY)
RECORDED = (
    "\n> New server registered.\n\n> \n> \n> \n> IP changed from '127.0.0.1' to '127.0.0.2', port changed from '9998' "
    "to '9997' by 'stats socket command'\n\n> no need to change the addr, no need to change the port by 'stats socket "
    "command'\n\n> "
)
"""Replies of HAProxy 2.6.12 to `add server`, `enable health`, `enable server`, a weight and an address (twice)."""


@pytest.mark.parametrize(
    ("action", "lines"),
    [
        (
            AddServer("nodes", WEB, ("check", "inter", "2s")),
            (
                "add server nodes/web-1 10.0.0.1:80 id 7 weight 100 check inter 2s",
                "set server nodes/web-1 weight 0",
                "enable server nodes/web-1",
                "set server nodes/web-1 health stopping",
                "enable health nodes/web-1",
                "set server nodes/web-1 weight 100",
            ),
        ),
        (
            AddServer("nodes", replace(WEB, weight=0), ("check",)),
            (
                "add server nodes/web-1 10.0.0.1:80 id 7 weight 0 check",
                "set server nodes/web-1 weight 0",
                "enable server nodes/web-1",
                "set server nodes/web-1 health stopping",
                "enable health nodes/web-1",
            ),
        ),
        (
            AddServer("nodes", WEB, ()),
            (
                "add server nodes/web-1 10.0.0.1:80 id 7 weight 0",
                "enable server nodes/web-1",
                "set server nodes/web-1 weight 100",
            ),
        ),
        (
            AddServer("nodes", WEB, ("check", "agent-check")),
            (
                "add server nodes/web-1 10.0.0.1:80 id 7 weight 100 check agent-check",
                "set server nodes/web-1 weight 0",
                "enable server nodes/web-1",
                "enable health nodes/web-1",
            ),
        ),
        (
            AddServer("nodes", WEB, ("check", "init-state", "up")),
            (
                "add server nodes/web-1 10.0.0.1:80 id 7 weight 100 check init-state up",
                "set server nodes/web-1 weight 0",
                "enable server nodes/web-1",
                "enable health nodes/web-1",
            ),
        ),
        (
            AddServer("nodes", Server("v6", 8, ip_address("::1"), 80, 1, AdminState.READY), ("agent-check",)),
            (
                "add server nodes/v6 [::1]:80 id 8 weight 1 agent-check",
                "set server nodes/v6 weight 0",
                "enable server nodes/v6",
            ),
        ),
        (EnableAgent("nodes", "web-1"), ("enable agent nodes/web-1", "set server nodes/web-1 agent up")),
        (DisableAgent("nodes", "web-1"), ("disable agent nodes/web-1",)),
        (EnableChecks("nodes", "web-1"), ("enable health nodes/web-1",)),
        (SetWeight("nodes", "web-1", 0), ("set server nodes/web-1 weight 0",)),
        (
            SetEndpoint("nodes", "web-1", ip_address("::1"), 81),
            ("set server nodes/web-1 addr ::1 port 81",),
        ),
        (SetState("nodes", "web-1", AdminState.MAINT), ("set server nodes/web-1 state maint",)),
        (CutSessions("nodes", "web-1", 3), ("shutdown sessions server nodes/web-1",)),
        (RemoveServer("nodes", "web-1"), ("del server nodes/web-1",)),
        (HostChange("shop", "example.org:*", "/m", "add"), ("add map /m example.org:* shop",)),
        (HostChange("shop", "example.org", "/m", "del"), ("del map /m example.org",)),
        (AddBackend("shop", "http:1a"), ("add backend shop from http:1a guid shop", "publish backend shop")),
        (RemoveBackend("shop"), ("unpublish backend shop", "del backend shop", "publish backend shop")),
    ],
)
def test_each_action_has_its_commands(action: Action, lines: tuple[str, ...]) -> None:
    """The commands follow the management guide. A new server gets no request before its check has passed."""
    assert lines_of(action) == lines


@pytest.mark.parametrize(
    ("action", "reply", "result"),
    [
        (AddServer("nodes", WEB, ()), "New server registered.", Done()),
        (
            AddServer("nodes", WEB, ()),
            "'cookie' option is not accepted for dynamic server",
            Rejected("'cookie' option is not accepted for dynamic server"),
        ),
        (SetWeight("nodes", "web-1", 1), "", Done()),
        (SetWeight("nodes", "web-1", 1), "No such server.", Rejected("No such server.")),
        (SetWeight("nodes", "web-1", 1), "No such backend.", Rejected("No such backend.")),
        (RemoveServer("nodes", "web-1"), "No such server.", Done()),
        (RemoveServer("nodes", "web-1"), "Server deleted.", Done()),
        (AddBackend("shop", "http:1a"), "New backend registered.", Done()),
        (AddBackend("shop", "http:1a"), "Cannot find default proxy 'x'.", Rejected("Cannot find default proxy 'x'.")),
        (RemoveBackend("shop"), "No such backend.", Done()),
        (RemoveBackend("shop"), "Backend unpublished.", Done()),
        (RemoveBackend("shop"), "Server shop/a is going DOWN.\nServer deleted.\nBackend deleted.", Done()),
        (RemoveBackend("shop"), "Backend still has attached streams on it.", Busy()),
        (HostChange("shop", "a", "/m", "add"), "", Done()),
        (HostChange("shop", "a", "/m", "del"), "Key not found.", Done()),
        (HostChange("shop", "a", "/m", "set"), "entry not found.", Rejected("entry not found.")),
        (RemoveServer("nodes", "web-1"), "Server still has connections attached to it, cannot remove it.", Busy()),
        (
            RemoveServer("nodes", "web-1"),
            "Only servers in maintenance mode can be deleted.",
            Rejected("Only servers in maintenance mode can be deleted."),
        ),
    ],
)
def test_unknown_reply_is_a_rejection(action: Action, reply: str, result: Result) -> None:
    """The result quotes HAProxy's reply."""
    assert result_of(action, [reply]) == result


def test_first_rejection_of_an_action_is_its_result() -> None:
    """After a rejected addition, the commands that follow it fail too."""
    replies = ["Already exists a server with the same name in backend.", "No such server.", ""]
    assert result_of(AddServer("nodes", WEB, ("check",)), replies) == Rejected(replies[0])


@pytest.mark.parametrize(
    ("replies", "result"),
    [
        (["Backend unpublished.", "Backend deleted.", "No such backend."], Done()),
        (["Backend unpublished.", "Backend still has attached streams on it.", "Backend published."], Busy()),
    ],
)
def test_backend_that_is_still_in_use_is_published_again(replies: list[str], result: Result) -> None:
    """HAProxy 3.4 skips an unpublished backend, so a service that returned would get no requests."""
    assert result_of(RemoveBackend("shop"), replies) == result


def test_each_recorded_reply_is_returned_separately() -> None:
    """Empty replies are returned too."""
    replies = split_replies(RECORDED, 6)
    assert [bool(reply) for reply in replies] == [True, False, False, False, True, True]
    assert result_of(SetEndpoint("a", "b", WEB.address, 1), [replies[4]]) == Done()
    assert result_of(SetEndpoint("a", "b", WEB.address, 1), [replies[5]]) == Done()


@pytest.mark.parametrize(
    "text", ["", "\n> ", RECORDED[:-3], RECORDED[2:], "Unknown command\n\n", RECORDED + "more", "x" + RECORDED]
)
def test_unexpected_number_of_replies_is_garbled(text: str) -> None:
    """If a worker dies half-way, its missing replies are not read as successes."""
    with pytest.raises(ProxyGarbled):
        split_replies(text, 6)


@given(st.lists(st.text("abc.' ", max_size=9).map(str.strip)), st.sampled_from(["", "\n"]))
def test_replies_are_split_with_and_without_blank_lines(replies: list[str], ending: str) -> None:
    text = "\n> " + "".join(f"{reply}{ending}\n> " for reply in replies)
    assert split_replies(text, len(replies)) == tuple(replies)


def test_command_has_at_most_63_words() -> None:
    """One more word crashes HAProxy 2.6.12, so the test repeats the limit."""
    assert (MAX_WORDS, MAX_OPTIONS) == (63, 55)
    (line, *_) = lines_of(AddServer("nodes", WEB, ("inter",) * 55))
    assert len(line.split(" ")) == 63
    with pytest.raises(ValueError, match="a command of 64 words"):
        lines_of(AddServer("nodes", WEB, ("inter",) * 56))


WORDS = st.one_of(st.from_regex(r"[A-Za-z0-9_.:/-]{1,8}", fullmatch=True), st.text(min_size=1, max_size=8))
"""Words that are valid in a command, and texts that mostly are not."""


@given(st.lists(WORDS, max_size=80), WORDS)
@example(["check", "inter", "1s"], "web-1")
@example(["check", "inter 1s"], "web-1")
def test_no_option_or_name_can_add_another_command(options: list[str], name: str) -> None:
    """Each command consists of whole words within the limit, or an error is raised."""
    server = Server(name, 7, WEB.address, 80, 100, AdminState.READY)
    try:
        lines = lines_of(AddServer("nodes", server, tuple(options)))
    except ValueError:
        return
    assert batch(lines).split("\n") == ["prompt", *lines, "quit"]
    for line in lines:
        assert len(line.split(" ")) <= MAX_WORDS
        assert not set(line) & set(";\n\r\\\"'#<\0\t")
        assert line.isascii()


def test_servers_added_in_a_row_get_their_weights_together_and_before_the_next_action():
    additions = [AddServer("nodes", replace(WEB, name=name), ("check",)) for name in "ab"]
    actions = [*additions, SetWeight("nodes", "old", 0)]
    commands = list(commands_of(actions))
    assert commands[-3:] == [
        (0, "set server nodes/a weight 100"),
        (1, "set server nodes/b weight 100"),
        (2, "set server nodes/old weight 0"),
    ]
    for position, action in enumerate(actions):
        assert tuple(line for owner, line in commands if owner == position) == lines_of(action)


def test_servers_are_marked_up_before_their_probes_are_deleted():
    """The probe of `b` has not passed, and must make room for its replacement at once."""
    actions = [RemoveProbe("nodes", name, marks_up=name != "b") for name in "abc"]
    assert list(commands_of(actions)) == [
        (0, "set server nodes/a health up"),
        (1, "del server nodes/rosterd:probe:b"),
        (2, "set server nodes/c health up"),
        (0, "del server nodes/rosterd:probe:a"),
        (2, "del server nodes/rosterd:probe:c"),
    ]
