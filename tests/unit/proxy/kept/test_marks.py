"""Which marks an edit ends, and by which commands."""

import pytest

from rosterd.errors import ProxyGarbled
from rosterd.proxy.config_text.kept_tables import with_kept_tables
from rosterd.proxy.kept.marks import MAX_KEYS, Mark, commands_to_end, ended_marks
from rosterd.proxy.runtime_api.tables import entries_in

TEXT = """\
frontend www
    http-request track-sc0 src table app
    http-request track-sc1 src table arrays
    http-request track-sc2 src table tracked
    RULE
backend app
    stick-table type ip size 10 store gpc0,gpc1,gpt0,gpc0_rate(10s)
    stick on src
    OWN
backend arrays
    stick-table type ip size 10 store gpc(2),gpt(1),gpc_rate(3,10s)
    stick on src
backend tracked
    stick-table type ip size 10 store gpc0
"""
GPC0 = Mark("app", "gpc", 0, is_in_array=False)


def ended(old, new, *, from_files=False):
    texts = (with_kept_tables(each, "/run/haproxy.sock") for each in (old, new))
    return [f"{mark.table}/{mark.shown_as}" for mark in ended_marks(*texts, from_files=from_files)]


def table(*rows, kind="string"):
    return entries_in(
        f"# table: app, type: {kind}, size:9, used:1\n{''.join(f'0x1: key={row}{chr(10)}' for row in rows)}\n"
    )


@pytest.mark.parametrize(
    ("place", "rule", "marks"),
    [
        ("RULE", "http-request sc-inc-gpc0(0)", ["app/gpc0"]),
        ("RULE", "http-request sc-set-gpt0(0) 1", ["app/gpt0"]),
        ("RULE", "http-request sc-inc-gpc1(1)", ["arrays/gpc1"]),
        ("RULE", "http-request sc-add-gpc(1,1) 5", ["arrays/gpc1"]),
        ("RULE", "http-request sc-set-gpt(0,1) 1", ["arrays/gpt0"]),
        ("RULE", "http-request deny if { sc0_inc_gpc1 gt 0 }", ["app/gpc1"]),
        ("RULE", "http-request deny if { sc1_inc_gpc0(app) gt 0 }", ["app/gpc0"]),
        ("RULE", "http-request deny if { sc_inc_gpc0(2,app) gt 0 }", ["app/gpc0"]),
        ("RULE", "http-request deny if { src_inc_gpc(1,arrays) gt 0 }", ["arrays/gpc1"]),
        ("RULE", "http-request deny if { src,table_inc_gpc0(app) gt 0 }", ["app/gpc0"]),
        ("OWN", "http-request deny if { src_inc_gpc0 gt 0 }", ["app/gpc0"]),
        ("OWN", "http-response sc-inc-gpc0(1)", ["arrays/gpc0"]),
        ("RULE", "http-request sc-inc-gpc0(2)", []),
        ("RULE", "http-request deny if { sc_get_gpc0(0) gt 0 }", []),
        ("RULE", "http-request allow if { sc_clr_gpc0(0) gt 0 }", []),
    ],
)
def test_removed_rule_ends_what_it_writes_and_a_new_one_nothing(place, rule, marks):
    with_rule = TEXT.replace(place, rule)
    assert ended(with_rule, TEXT) == marks
    assert ended(TEXT, with_rule) == ended(with_rule, with_rule) == []


def test_from_files_ends_all_marks_of_the_kept_tables():
    marks = ["app/gpc0", "app/gpc1", "app/gpt0", "arrays/gpc0", "arrays/gpc1", "arrays/gpt0"]
    assert ended(TEXT, TEXT, from_files=True) == marks


@pytest.mark.parametrize("key", ["a;b", r"a\ b", r"a\\", r"a\nb", "<<", "", "a" * 201])
def test_key_that_is_not_plain_is_in_no_command(key):
    entries = table(f"{key} use=0 gpc0=1", r"/a\=b use=0 gpc0=2", "other use=0 gpc0=0")
    assert commands_to_end(GPC0, entries) == [r"set table app key /a\=b data.gpc0 0", "clear table app data.gpc0 gt 0"]


def test_binary_and_further_keys_are_deleted_at_once():
    assert commands_to_end(GPC0, table("AB use=0 gpc0=1", kind="binary")) == ["clear table app data.gpc0 gt 0"]
    rows = [f"{number} use=0 gpc0=1" for number in range(MAX_KEYS + 2)]
    assert commands_to_end(GPC0, table(*rows))[MAX_KEYS:] == ["clear table app data.gpc0 gt 0"]
    assert commands_to_end(GPC0, table(*rows[:MAX_KEYS]))[MAX_KEYS:] == []


def test_refusal_is_no_empty_table():
    with pytest.raises(ProxyGarbled):
        list(entries_in("No such table\n\n"))
