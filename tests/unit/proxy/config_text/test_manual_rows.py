"""Which static servers keep a manual state over a reload, and which names a section may have."""

from __future__ import annotations

import pytest

from rosterd.proxy.config_text.lines import without_sections
from rosterd.proxy.config_text.manual_rows import manual_rows, unedited, with_manual_states
from rosterd.proxy.config_text.state_file import NO_HEALTH, rows_in
from rosterd.proxy.config_text.state_rows import ADMIN_FIELD, FAILED, PORT_FIELD, OpState, StateRow

KEY = "app", "a"
TEXT = "backend app\n    server a 192.0.2.1:80 check\n"


def shown(admin_bits: int, agent_bits: int = 0, port: int = 80) -> str:
    return f"1\n# columns\n3 app 1 a 192.0.2.1 2 {admin_bits} 1 1 9 6 3 4 6 {agent_bits} 0 0 - {port} - 0 0 - - 0\n\n"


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
    assert [row.admin_bits for row in manual_rows(shown(admin_bits, agent_bits), ())] == kept


def test_member_has_a_row_only_to_keep_its_agent_check_off():
    assert list(manual_rows(shown(1), {KEY})) == []
    assert [(row.admin_bits, row.agent_bits) for row in manual_rows(shown(5, 2), {KEY})] == [(0, 2)]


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
    assert bool(unedited(list(manual_rows(shown(1), ())), TEXT, text)) is is_kept


def test_drained_server_stays_down_and_gets_the_port_of_its_line():
    manual = unedited(list(manual_rows(shown(8, port=81), ())), TEXT, TEXT)
    assert rows_in(with_manual_states(NO_HEALTH, manual))[KEY][PORT_FIELD] == "80"
    down = NO_HEALTH + StateRow(*KEY, "80", OpState.DOWN, FAILED).line
    assert rows_in(with_manual_states(down, manual))[KEY][ADMIN_FIELD - 1 : ADMIN_FIELD + 1] == ["0", "8"]


def test_variable_in_a_name_stands_for_any_text():
    sections = frozenset({"plain", "${APP-shop}.v1", "db-$ZONE"})
    assert without_sections(["plain", "shop.v1", "shop-v1", "db-a", "db"], sections) == {"shop-v1", "db"}
