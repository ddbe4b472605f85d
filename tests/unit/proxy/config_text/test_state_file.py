import pytest

from rosterd.errors import ProxyGarbled
from rosterd.proxy.config_text.lines import config_lines
from rosterd.proxy.config_text.server_definitions import Configuration
from rosterd.proxy.config_text.state_file import (
    NO_HEALTH,
    content_of,
    reads_server_state,
    with_server_state,
    with_zero_warning_in_checks,
)
from rosterd.proxy.kept.server_rows import OldProcess, kept_rows
from tests.unit.proxy.config_text.shown_states import DOWN, answer

ROW = "0 nodes 0 a - 0 0 0 0 9 1 2 0 6 0 0 0 - 80 -\n"


def text(*lines: str, section: str = "backend nodes") -> str:
    """Return a configuration with one backend that has these lines."""
    return "\n".join(["global", "    description rosterd:1", section, *lines, ""])


CHECKED = text("server a 192.0.2.1:80 check")


def carried(servers_state, configuration):
    """Return what a reload carries for a member that has joined since the last file was written."""
    new = Configuration(configuration, {"NODE": "192.0.2.1", "PORT": "81"})
    return kept_rows(OldProcess(Configuration(""), servers_state), new, {("nodes", "a")}, {})


def known_down(servers_state, configuration):
    return content_of(carried(servers_state, configuration).rows.values())


def test_server_that_is_down_has_a_row() -> None:
    """The row has twenty fields: the health and its age, and no value that the configuration sets."""
    content = known_down(answer(DOWN), CHECKED)
    assert content == NO_HEALTH + ROW
    assert carried(answer(DOWN), CHECKED).kept_down == 1
    assert len(ROW.split()) == 20


@pytest.mark.parametrize("endpoint", ["/run/a.sock", "unix@/run/a.sock", "abns@a"])
def test_server_on_a_unix_socket_is_compared_by_its_missing_address(endpoint: str) -> None:
    """HAProxy shows such a server without an address. A row with an address belongs to an earlier server."""
    at_socket, at_address = (answer(DOWN | {"srv_addr": address, "srv_port": "0"}) for address in ("-", "192.0.2.1"))
    configuration = text(f"server a {endpoint} check")
    assert known_down(at_socket, configuration) != NO_HEALTH
    assert known_down(at_address, configuration) == NO_HEALTH


@pytest.mark.parametrize(
    "difference",
    [
        pytest.param({"srv_op_state": "2"}, id="up, but failing"),
        pytest.param({"srv_op_state": "1"}, id="starting"),
        pytest.param({"srv_admin_state": "1"}, id="maintenance by hand"),
        pytest.param({"srv_admin_state": "5"}, id="disabled in the file"),
        pytest.param({"srv_check_state": "0"}, id="no check"),
        pytest.param({"srv_port": "81"}, id="another port"),
        pytest.param({"srv_addr": "192.0.2.2"}, id="another address"),
        pytest.param({"srv_name": "b"}, id="a server that the text does not have"),
        pytest.param({"be_name": "other"}, id="a backend that the text does not have"),
        pytest.param({"srv_op_state": "2", "srv_check_status": "1"}, id="not checked yet, with traffic"),
        pytest.param(
            {"srv_op_state": "2", "srv_admin_state": "4", "srv_check_status": "1"},
            id="not checked yet, disabled before",
        ),
    ],
)
def test_any_other_server_has_no_row(difference: dict[str, str]) -> None:
    """A server without a row starts in its default state."""
    assert known_down(answer(DOWN | difference), CHECKED) == NO_HEALTH


@pytest.mark.parametrize(
    "difference",
    [
        pytest.param({"srv_admin_state": "8"}, id="drained by hand"),
        pytest.param({"srv_uweight": "0"}, id="without weight"),
        pytest.param({"srv_check_state": "7", "srv_check_result": "0"}, id="a check under way"),
        pytest.param({"srv_op_state": "2", "srv_uweight": "0", "srv_check_status": "1"}, id="before its first check"),
    ],
)
def test_server_without_traffic_has_a_row_in_each_state(difference: dict[str, str]) -> None:
    """The known health of a server does not depend on its other states."""
    assert known_down(answer(DOWN | difference), CHECKED) == NO_HEALTH + ROW


def test_disabled_check_stays_disabled() -> None:
    """The server takes traffic, and the first check of a new worker would take it out."""
    ignored = DOWN | {"srv_op_state": "2", "srv_check_state": "2"}
    content = known_down(answer(ignored), CHECKED)
    assert content == NO_HEALTH + "0 nodes 0 a - 2 0 0 0 9 17 2 100 2 0 0 0 - 80 -\n"
    assert carried(answer(ignored), CHECKED).kept_down == 0
    never_failed = ignored | {"srv_check_status": "15"}
    assert known_down(answer(never_failed), CHECKED) == NO_HEALTH + "0 nodes 0 a - 2 0 0 0 9 1 3 100 2 0 0 0 - 80 -\n"
    assert known_down(answer(ignored | {"srv_uweight": "0"}), CHECKED) == NO_HEALTH


@pytest.mark.parametrize("weight", ["100", "0"])
def test_server_that_has_passed_keeps_its_full_health_up_to_the_limit(monkeypatch, weight):
    passed = answer(DOWN | {"srv_op_state": "2", "srv_uweight": weight, "srv_check_status": "15"})
    assert known_down(passed, CHECKED) == NO_HEALTH + "0 nodes 0 a - 2 0 0 0 0 1 0 100 6 0 0 0 - 80 -\n"
    monkeypatch.setattr("rosterd.proxy.kept.server_rows.MAX_WITH_FULL_HEALTH", 0)
    assert known_down(passed, CHECKED) == NO_HEALTH


AGENT = DOWN | {"srv_op_state": "2", "srv_agent_state": "22"}
WITH_AGENT = text("server a 192.0.2.1:80 check agent-check agent-port 9")


@pytest.mark.parametrize(
    ("row", "kept"),
    [
        pytest.param(DOWN | {"srv_op_state": "3"}, "3 0 0 0", id="stopping, without an agent"),
        pytest.param(AGENT | {"srv_admin_state": "8"}, "2 8 100 100", id="drained"),
        pytest.param(AGENT | {"srv_admin_state": "1", "srv_op_state": "0"}, "0 1 100 100", id="in maintenance"),
        pytest.param(AGENT | {"srv_uweight": "0"}, "2 0 0 100", id="without weight"),
        pytest.param(AGENT | {"srv_uweight": "0", "srv_check_state": "0"}, "2 0 0 100", id="without another check"),
        pytest.param(AGENT | {"srv_op_state": "0", "srv_uweight": "30"}, "0 0 30 100", id="down, with a percentage"),
        pytest.param(AGENT | {"srv_op_state": "3", "srv_admin_state": "8"}, "3 8 100 100", id="stopping and drained"),
    ],
)
def test_state_set_by_an_agent_is_kept(row: dict[str, str], kept: str) -> None:
    """The row has the state by the checks, the agent's drain or maintenance, and both weights."""
    expected = f"{NO_HEALTH}0 nodes 0 a - {kept} 9 1 2 0 6 0 0 0 - 80 -\n"
    assert known_down(answer(row), WITH_AGENT) == expected
    numbered = WITH_AGENT.replace("server a ", "server-template a 1 ")
    assert known_down(answer(row | {"srv_name": "a1"}), numbered) == expected.replace(" a ", " a1 ")


@pytest.mark.parametrize(
    ("difference", "kept"),
    [
        ({"srv_admin_state": "8"}, ""),
        ({"srv_admin_state": "1", "srv_op_state": "0"}, ""),
        ({"srv_uweight": "0"}, ""),
        ({"srv_op_state": "0", "srv_admin_state": "8"}, ROW),
    ],
)
def test_state_set_by_an_agent_is_dropped_if_the_new_text_has_no_agent(difference: dict[str, str], kept: str) -> None:
    """No agent could end that state. Only the result of the health check is kept."""
    assert known_down(answer(AGENT | difference), CHECKED) == NO_HEALTH + kept


@pytest.mark.parametrize(
    "difference",
    [
        pytest.param({}, id="up"),
        pytest.param({"srv_uweight": "50"}, id="a percentage"),
        pytest.param({"srv_uweight": "0", "srv_iweight": "0"}, id="weight 0 in the file"),
        pytest.param({"srv_admin_state": "4"}, id="disabled in the file"),
        pytest.param({"srv_agent_state": "18", "srv_admin_state": "8"}, id="drained by hand, the agent being off"),
    ],
)
def test_server_with_an_agent_has_no_row_unless_the_agent_took_it_out(difference: dict[str, str]) -> None:
    assert known_down(answer(AGENT | difference | {"srv_check_status": "6"}), WITH_AGENT) == NO_HEALTH


@pytest.mark.parametrize(
    "lines",
    [
        ["default-server check", "server a 192.0.2.1:80"],
        ['default-server check sni str("x")', "server a 192.0.2.1:80 id 7"],
        ["server a ipv4@192.0.2.1:80 check # no-check"],
        ["server a ${NODE}:80 check"],
        ["default-server no-check", "server a 192.0.2.1:80 check"],
    ],
)
def test_server_is_recognised_in_each_way_to_write_its_line(lines: list[str]) -> None:
    assert carried(answer(DOWN), text(*lines)).kept_down == 1


@pytest.mark.parametrize(
    "lines",
    [
        ["server a 192.0.2.1:80"],
        ["default-server check", "server a 192.0.2.1:80 no-check"],
        ["server a 192.0.2.1:80", "default-server check"],
        ["server a 192.0.2.1 check"],
        ["server a 192.0.2.1:${PORT} check"],
        ["server a 192.0.2.1:80 track nodes/b"],
    ],
)
def test_server_without_a_check_or_with_another_port_has_no_row(lines: list[str]) -> None:
    """No check would bring the server up, or HAProxy would use the port of the row."""
    assert known_down(answer(DOWN), text(*lines)) == NO_HEALTH


@pytest.mark.parametrize("endpoint", ["192.0.2.9:80", "ipv4@192.0.2.9:80", "ipv6@[2001:db8::9]:80", "new.example:80"])
def test_server_with_a_new_address_has_no_row(endpoint: str) -> None:
    """The health at the old address does not apply to the new address."""
    assert known_down(answer(DOWN), text(f"server a {endpoint} check")) == NO_HEALTH


def test_check_may_be_enabled_in_the_defaults() -> None:
    """Named `defaults` sections apply as well as the last one above the backend."""
    above = "defaults\n    default-server check\nbackend nodes\n    server a 192.0.2.1:80\n"
    named = f"defaults web\n    default-server check\ndefaults\n{above.partition('check')[2]}"
    assert carried(answer(DOWN), above).kept_down == 1
    assert carried(answer(DOWN), named).kept_down == 0
    assert carried(answer(DOWN), named.replace("backend nodes", "backend nodes from web")).kept_down == 1


def test_servers_by_socket_host_name_or_template_are_recognised() -> None:
    """HAProxy shows no address for a unix socket, and the host name of a server that has one."""
    at_socket = DOWN | {"srv_addr": "-", "srv_port": "0"}
    assert carried(answer(at_socket), text("server a unix@/run/a.sock check")).kept_down == 1
    assert carried(answer(at_socket), text("server a /run/a.sock check")).kept_down == 1
    named = DOWN | {"srv_fqdn": "one.example"}
    assert carried(answer(named), text("server a one.example:80 check")).kept_down == 1
    assert carried(answer(named), text("server a two.example:80 check")).kept_down == 0
    numbered = [named | {"srv_name": f"a{number}"} for number in (1, 2, 3, 4)]
    assert carried(answer(*numbered), text("server-template a 3 one.example:80 check")).kept_down == 3
    assert carried(answer(*numbered), text("server-template a 2-3 one.example:80 check")).kept_down == 2
    v6 = DOWN | {"srv_addr": "2001:db8::1"}
    assert carried(answer(v6), text("server a [2001:db8:0::1]:80 check")).kept_down == 1
    no_port = DOWN | {"srv_port": "0"}
    assert carried(answer(no_port), text("server a 192.0.2.1 check")).kept_down == 1


@pytest.mark.parametrize("garbage", ["", "1\n# a b\n\n", answer(DOWN | {"srv_op_state": "x"}), answer(DOWN)[:-1]])
def test_invalid_answer_is_garbled(garbage: str) -> None:
    """An answer that was cut short is garbled too."""
    with pytest.raises(ProxyGarbled):
        known_down(garbage, CHECKED)


def test_configuration_reads_the_state_file() -> None:
    """The first `global` section and each section with servers get a line. The other lines are unchanged."""
    before = "global\n    maxconn 9\ndefaults\nfrontend f\nbackend a # one\nlisten b\n    bind :1\nglobal\n"
    after = with_server_state(before, "/var/lib/h.cfg.server-state")
    assert after == (
        "global\n"
        "    # By rosterd: what was down before a reload stays down until its checks pass.\n"
        '    server-state-file "/var/lib/h.cfg.server-state"\n'
        "    maxconn 9\ndefaults\nfrontend f\nbackend a # one\n"
        "    load-server-state-from-file global\n"
        "listen b\n"
        "    load-server-state-from-file global\n"
        "    bind :1\nglobal\n"
    )
    assert reads_server_state(after, "/var/lib/h.cfg.server-state")
    assert not reads_server_state(after, "/var/lib/h")
    assert not reads_server_state(before, "/var/lib/h.cfg.server-state")


@pytest.mark.parametrize("line", ["server-state-file /x", "  load-server-state-from-file none", "server-state-file"])
def test_state_file_lines_of_the_template_are_replaced(line: str) -> None:
    made = with_server_state(f"global\n{line}\nbackend a\n", "/y")
    assert [" ".join(each.words) for each in config_lines(made)] == [
        "global",
        "server-state-file /y",
        "backend a",
        "load-server-state-from-file global",
    ]
    assert with_server_state(made, "/y") == made


def test_state_file_named_by_the_template_is_recognised() -> None:
    """The path is recognised with and without quotes."""
    assert reads_server_state("global\n  server-state-file /x\n", "/x")
    assert not reads_server_state("global\n  # server-state-file /x\n", "/x")


def test_path_of_the_state_file_is_quoted_as_one_word() -> None:
    """HAProxy would end the word at a blank and replace a dollar sign by a variable."""
    made = with_server_state("global\n", '/a b/$HOME"\\é')
    assert '    server-state-file "/a b/\\$HOME\\"\\\\é"\n' in made
    assert reads_server_state(made, '/a b/$HOME"\\é')


def test_zero_warning_gets_its_condition_once():
    made = with_server_state("global\n    zero-warning\n    description zero-warning\n", "/x")
    assert made.count(".if ") == 1
    assert with_zero_warning_in_checks(made) == made
    assert with_server_state("global\n    zero-warning\n    server-state-file /own\n", "/x").count(".if ") == 1
