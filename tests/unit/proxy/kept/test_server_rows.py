"""What static servers keep in a new process. `tests/twins/test_edits.py` has the usual edits, with a real HAProxy."""

import pytest

from rosterd.proxy.config_text.environment import after_reload, at_start
from rosterd.proxy.config_text.lines import without_sections
from rosterd.proxy.config_text.server_definitions import Configuration
from rosterd.proxy.config_text.state_rows import OpState
from rosterd.proxy.kept.server_rows import Answer, OldProcess, address_changes, kept_rows, names_to_resolve
from tests.unit.proxy.config_text.shown_states import DOWN, answer

KEY = "app", "a"
TEXT = "backend app\n    server a 192.0.2.1:80 check\n"
BY_NAME = TEXT.replace("192.0.2.1", "db.example")


def shown(**columns):
    """Return a server that is up at 192.0.2.1:80, unless `columns` say otherwise."""
    usual = DOWN | {"be_name": "app", "srv_op_state": "2", "srvrecord": columns.pop("srvrecord", "-")}
    return usual | {f"srv_{name}": str(value) for name, value in columns.items()}


def rows(old=TEXT, new=None, *, members=(), dns=None, variables=({}, {}), warm=None, beside=(), **columns):  # noqa: PLR0913
    process = OldProcess(Configuration(old, variables[0]), answer(shown(**columns), *beside))
    resolved = {"db.example": dns} if dns else {}
    return list(kept_rows(process, Configuration(new or old, variables[1]), members, resolved, warm).rows.values())


@pytest.mark.parametrize(
    ("admin_bits", "agent_bits", "kept"),
    [
        pytest.param(1, 0, [1], id="disabled"),
        pytest.param(8, 2, [8], id="drained, with its agent check off"),
        pytest.param(4, 0, [4], id="enabled, although its line has disabled"),
        pytest.param(0x21, 0, [1], id="disabled, and without an address"),
        pytest.param(5, 0, [], id="disabled by its line"),
        pytest.param(2, 0, [], id="tracks a disabled server"),
        pytest.param(0x20, 0, [], id="without an address"),
        pytest.param(1, 6, [], id="disabled by its agent"),
    ],
)
def test_only_an_operators_state_is_kept(admin_bits, agent_bits, kept):
    assert [row.admin_bits for row in rows(admin_state=admin_bits, agent_state=agent_bits)] == kept


def test_member_has_a_row_only_to_keep_its_agent_check_off():
    assert rows(members={KEY}, admin_state=1) == []
    [row] = rows(members={KEY}, admin_state=5, agent_state=2)
    assert (row.admin_bits, row.check.agent_state) == (0, 2)


@pytest.mark.parametrize(
    ("text", "is_kept"),
    [
        ('backend "app"\n    default-server inter 1s\n\tserver a  192.0.2.1:80 check  # why\n', True),
        (TEXT.replace("check", "check backup"), False),
        (TEXT.replace(".1:", ".2:"), False),
        (TEXT.replace("app", "other"), False),
    ],
)
def test_edit_of_the_line_ends_the_state(text, is_kept):
    assert bool(rows(TEXT, text, admin_state=1)) is is_kept


def test_drained_server_stays_down_and_gets_the_port_of_its_line():
    assert [row.port for row in rows(admin_state=8, port=81)] == [80]
    assert [(row.op_state, row.admin_bits) for row in rows(admin_state=8, op_state=0)] == [(OpState.DOWN, 8)]


def test_negative_offset_gets_a_port_that_haproxy_accepts():
    assert [row.port for row in rows(TEXT.replace(":80", ":-1000"), op_state=0, port=2**32 - 1000)] == [2**16 - 1000]


def test_another_socket_is_another_server():
    old = TEXT.replace("192.0.2.1:80", "/run/a.sock")
    assert rows(old, op_state=0, addr="-", port=0)
    assert not rows(old, old.replace("a.sock", "b.sock"), op_state=0, addr="-", port=0)


def test_state_ends_with_the_agent_or_check_that_alone_could_end_it():
    old = TEXT.replace("check", "check agent-check agent-port 9")
    assert rows(old, admin_state=8, agent_state=22)
    assert not rows(old, old.replace("port 9", "port 10"), admin_state=8, agent_state=22)
    assert not rows(old, old.replace(" check ", " "), op_state=0, agent_state=22)
    assert rows(old.replace(" check ", " "), op_state=0, agent_state=22, check_state=0)


@pytest.mark.parametrize("condition", ["defined(A)", 'streq("$A",1)'])
def test_server_with_two_lines_keeps_its_state_only_while_the_condition_is_the_same(condition):
    text = f"backend app\n.if {condition}\nserver a 192.0.2.1:80 check\n.else\nserver a 192.0.2.1:81 check\n.endif\n"
    assert [row.port for row in rows(text, variables=({"A": "1"}, {"A": "1", "B": "1"}), admin_state=1)] == [80]
    assert not rows(text, variables=({"A": "1"}, {}), admin_state=1)


def test_variables_may_give_the_backend_and_several_words():
    variables = {"REST": "192.0.2.1:80 check"}
    assert rows('backend "${NAME-app}"\nserver a "${REST[*]}"\n', variables=(variables, variables), op_state=0)


@pytest.mark.parametrize(("before", "after"), [("80", None), ("81", "81")], ids=["unknown", "not what HAProxy has"])
def test_doubtful_variable_sets_no_port(before, after):
    assert not rows(TEXT.replace("80", '"$P"'), variables=({"P": before}, {"P": after}), admin_state=1)


@pytest.mark.parametrize(
    ("lines", "found"),
    [
        ('setenv B "${A}2"\nsetenv A 3', {"A": "3", "B": "12"}),
        ("presetenv A 2\npresetenv B 2", {"A": "1", "B": "2"}),
        ("unsetenv A", {}),
        ("setenv B 2\nresetenv B", {"B": "2"}),
        (".if defined(C)\nsetenv A 2\n.endif", {"A": None}),
        ("backend app\nglobal\nsetenv A 2", {"A": None}),
    ],
)
def test_file_sets_variables(lines, found):
    assert at_start(f"global\n{lines}\n", {"A": "1"}) == found


def test_reload_knows_a_variable_unless_haproxys_versions_differ_on_it():
    conditional = "global\n.if defined(C)\nsetenv A 1\n.endif\n"
    assert after_reload(conditional, {"A": "1"}, conditional) == {"A": "1"}
    assert after_reload(conditional, {"A": "1"}, conditional.replace("(C)", "(D)")) == {"A": None}
    assert after_reload("global\npresetenv A 1\n", {"A": "1"}, "global\npresetenv A 2\n") == {"A": None}


@pytest.mark.parametrize(
    ("new", "addresses", "kept"),
    [
        pytest.param(BY_NAME, None, [("192.0.2.1", 80)], id="no DNS"),
        pytest.param(BY_NAME.replace(":80", ":81"), None, [("192.0.2.1", 81)], id="no DNS, and a new port"),
        pytest.param(BY_NAME, ["192.0.2.2", "192.0.2.1"], [("192.0.2.1", 80)], id="one of several"),
        pytest.param(BY_NAME, ["192.0.2.2"], [], id="elsewhere"),
        pytest.param(BY_NAME.replace("db.", "ipv6@db."), None, [], id="another family"),
        pytest.param(BY_NAME.replace("check", "check init-addr none"), None, [], id="not wanted"),
    ],
)
def test_unchanged_name_keeps_its_address(new, addresses, kept):
    found = rows(BY_NAME, new, dns=addresses and Answer(addresses), fqdn="DB.example")
    assert [(row.address, row.port) for row in found] == kept


OLD, NEW = "192.0.2.1", "192.0.2.2"


@pytest.mark.parametrize(
    ("columns", "address"),
    [
        pytest.param({}, OLD, id="up"),
        pytest.param({"op_state": 0}, NEW, id="down"),
        pytest.param({"op_state": 0, "admin_state": 1}, OLD, id="disabled"),
        pytest.param({"op_state": 0, "admin_state": 8}, OLD, id="drained and down"),
        pytest.param({"op_state": 3}, OLD, id="disable-on-404"),
        pytest.param({"op_state": 0, "admin_state": 1, "agent_state": 22}, OLD, id="disabled by its agent"),
        pytest.param({"op_state": 0, "agent_state": 22}, NEW, id="down beside its agent"),
    ],
)
def test_listed_address_stays_unless_its_check_has_failed(columns, address):
    text, late = BY_NAME.replace("check", "check agent-check"), Answer([NEW, OLD], is_slow=True)
    assert [row.address for row in rows(text, dns=late, fqdn="db.example", **columns)] == [address]
    process = OldProcess(Configuration(text), answer(shown(fqdn="db.example", **columns)))
    changes = address_changes(process, (), {"db.example": late})
    assert [each.address for each in changes] == ([NEW] if address == NEW else [])


@pytest.mark.parametrize(
    ("addresses", "more", "found"),
    [
        pytest.param([NEW, OLD], "", [], id="alone"),
        pytest.param([NEW, OLD], "server b 192.0.2.9:80", [(NEW, OpState.DOWN)], id="another one serves"),
        pytest.param([NEW, OLD], "server rosterd:wait 127.0.0.1:1 backup", [(NEW, OpState.DOWN)], id="requests wait"),
        pytest.param([OLD, NEW], "", [(OLD, OpState.DOWN)], id="the dead one is first"),
    ],
)
def test_dead_server_at_another_address_waits_for_its_checks_unless_requests_would_fail(addresses, more, found):
    beside = [shown(name="b", addr="192.0.2.9")] if "server b" in more else []
    carried = rows(f"{BY_NAME}{more}\n", dns=Answer(addresses), beside=beside, fqdn="db.example", op_state=0)
    assert [(row.address, row.op_state) for row in carried] == found


@pytest.mark.parametrize(("free", "address"), [([], OLD), (["192.0.2.3"], "192.0.2.3")])
def test_dead_slot_does_not_get_the_address_of_another(free, address):
    text = "backend app\nserver-template s 2 db.example:80 check resolvers dns\n"
    beside = [shown(name="s2", addr=NEW, fqdn="db.example")]
    found = rows(text, dns=Answer([NEW, *free, OLD]), beside=beside, name="s1", fqdn="db.example", op_state=0)
    assert [row.address for row in found] == [address, NEW]


def test_first_address_is_of_the_family_that_the_line_asks_for():
    late = Answer(["2001:db8::1", NEW], is_slow=True)
    assert [row.address for row in rows(BY_NAME.replace("db.", "ipv4@db."), dns=late, fqdn="db.example")] == [NEW]


def test_only_a_follow_up_lets_a_ramp_go_on():
    ramping = {"op_state": 1, "time_since_last_change": 7}
    assert [(row.op_state, row.age_s) for row in rows(warm=(), **ramping)] == [(OpState.STARTING, 7)]
    assert not rows(warm={KEY}, **ramping)
    assert not rows(**ramping)


def test_unchanged_srv_record_keeps_its_target():
    text = TEXT.replace("192.0.2.1:80", "_db._tcp.example")
    [row] = rows(text, fqdn="db.example", srvrecord="_db._tcp.example")
    assert (row.address, row.port, row.host_name, row.srv_record) == ("192.0.2.1", 80, "db.example", "_db._tcp.example")
    assert not rows(text, fqdn="db.example", srvrecord="_old._tcp.example")


def test_name_is_resolved_only_if_haproxy_would_ask_the_system():
    assert names_to_resolve(Configuration(BY_NAME)) == {"db.example"}
    assert not names_to_resolve(Configuration(BY_NAME.replace("check", "init-addr last,none resolvers consul")))


def test_variable_in_a_name_stands_for_any_text():
    sections = frozenset({"plain", "${APP-shop}.v1", "db-$ZONE"})
    assert without_sections(["plain", "shop.v1", "shop-v1", "db-a", "db"], sections) == {"shop-v1", "db"}
