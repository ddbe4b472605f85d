"""Which stick tables get rosterd's peers. `tests/scenarios/test_kept_over_reload.py` has a real HAProxy."""

import pytest

from rosterd.proxy.config_text.kept_tables import PEERS, with_kept_tables, without_kept_tables
from rosterd.proxy.config_text.lines import lines_with
from rosterd.proxy.config_text.origins import Origins
from rosterd.proxy.config_text.parser import frame_digest, read_contents

SOCKET = "/run/rosterd/haproxy.sock"
TABLE = "    stick-table type ip size 1k  # clients\n"
STICKY = f"backend app\n{TABLE}    stick on src\n"


def kept_tables(text, socket=SOCKET):
    return [line.section.name for line in lines_with(with_kept_tables(text, socket), PEERS) if not line.begins_section]


@pytest.mark.parametrize(
    ("text", "kept"),
    [
        (STICKY, ["app"]),
        (f"{STICKY}backend limits\n{TABLE}", ["app"]),
        (f"backend app\n{TABLE}stick match src table shared if TRUE\nfrontend shared\n{TABLE}", ["shared"]),
        (f"backend app\n{TABLE}    http-request track-sc0 src\n", []),
        (STICKY.replace("app", "rosterd:waiting"), []),
        (f"peers ours\n{STICKY}", []),
        (f"global\n    chroot /var/empty\n{STICKY}", []),
        (f"global\n    unix-bind prefix /var/lib/haproxy\n{STICKY}", []),
        (f"global\n    unix-bind mode 666\n{STICKY}", ["app"]),
        (f"global\n.if defined(X)\n    user haproxy\n.endif\n{STICKY}", []),
    ],
)
def test_only_tables_of_stick_rules_are_kept_and_only_where_the_socket_works(text, kept):
    assert kept_tables(text) == kept


def test_path_that_haproxy_could_not_bind_is_left_out():
    assert [kept_tables(STICKY, "/" + "x" * length) for length in (88, 89)] == [["app"], []]


@pytest.mark.parametrize(
    ("line", "owner"), [("", []), ("user haproxy", ["user", "haproxy"]), ("uid 99", ["uid", "99"])]
)
def test_only_the_workers_user_may_open_the_socket(line, owner):
    text = with_kept_tables(f"global\n{line}\ngroup staff\nuserlist people\nuser ann\n{STICKY}", SOCKET)
    (bind,) = lines_with(text, "bind")
    assert list(bind.words) == ["bind", f"{SOCKET}.peers", "mode", "600", *owner]


@pytest.mark.parametrize(
    ("line", "is_kept"), [("", True), ("uid 0", True), ("user root", True), ("user haproxy", False)]
)
def test_without_chown_only_a_worker_of_another_user_gets_no_socket(line, is_kept):
    assert (PEERS in with_kept_tables(f"global\n{line}\n{STICKY}", SOCKET, may_chown=False)) is is_kept


def test_lines_are_added_once_and_are_no_reason_to_reload():
    text = with_kept_tables(STICKY, SOCKET)
    assert with_kept_tables(text, SOCKET) == text
    assert without_kept_tables(f"{text}# more\n") == f"{STICKY}# more\n"
    assert frame_digest(read_contents(text, {})) == frame_digest(read_contents(STICKY, {}))


def test_error_in_a_table_still_names_the_line_of_the_template():
    table = with_kept_tables(STICKY, SOCKET).splitlines()[1]
    assert Origins({"own.j2": STICKY}).place_of(table) == "own.j2:2"
