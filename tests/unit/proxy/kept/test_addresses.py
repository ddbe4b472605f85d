"""Which servers keep an address that was set on the socket, and the lines that HAProxy then loads."""

import pytest

from rosterd.proxy.config_text.server_definitions import Configuration
from rosterd.proxy.kept.addresses import moves_to_keep, with_moves
from tests.unit.proxy.config_text.shown_states import DOWN, answer

LINE = "server a 192.0.2.1:80 check"
VARIABLES = {"APP": "nodes", "LEADER": "192.0.2.1"}


def loaded(old, new=None, *, heading="backend nodes", is_static=True, **columns):
    """Return the lines that HAProxy loads while its server is at 192.0.2.2:80, unless `columns` say otherwise."""
    before, after = (Configuration(f"{heading}\n{lines}\n", VARIABLES) for lines in (old, new or old))
    shown = DOWN | {"srv_op_state": "2", "srv_addr": "192.0.2.2"} | {f"srv_{key}": columns[key] for key in columns}
    moves = moves_to_keep(answer(shown), before, after, after.servers.keys() if is_static else ())
    return "\n".join(line.strip() for line in with_moves(after.text, VARIABLES, moves).splitlines()[1:])


@pytest.mark.parametrize(
    ("written", "columns", "moved"),
    [
        ("192.0.2.1:80", {}, "192.0.2.2:80"),
        ("192.0.2.1:80", {"addr": "192.0.2.1", "port": "81"}, "192.0.2.1:81"),
        ('"192.0.2.1:80"', {}, "192.0.2.2:80"),
        ("192.0.2.1", {"port": "0"}, "192.0.2.2"),
        ("192.0.2.1", {}, "192.0.2.2:80"),
        ("192.0.2.1:+80", {}, "192.0.2.2:+80"),
        ("192.0.2.1:-80", {"port": str(2**32 - 80)}, "192.0.2.2:-80"),
        ("192.0.2.1:80", {"port": str(2**32 - 80)}, "192.0.2.2:-80"),
        ("192.0.2.1:+70", {}, "192.0.2.2:+80"),
        ("quic4@192.0.2.1:80", {"addr": "2001:db8::2"}, "quic6@[2001:db8::2]:80"),
        ("2001:db8::1:80", {}, "192.0.2.2:80"),
        ("[2001:db8::1]", {"port": "0"}, "192.0.2.2"),
    ],
)
def test_line_gets_the_address_and_port_of_the_socket(written, columns, moved):
    assert loaded(f"server a {written} check cookie 'x y'", **columns) == f"server a {moved} check cookie 'x y'"


def test_edit_of_another_word_keeps_the_move():
    assert loaded(LINE, f"{LINE} inter 1s", heading='listen "$APP"') == "server a 192.0.2.2:80 check inter 1s"


@pytest.mark.parametrize(
    ("old", "new", "more"),
    [
        pytest.param(LINE, "server a 192.0.2.3:80", {}, id="edited address"),
        pytest.param(LINE, "server a 192.0.2.1:81", {}, id="edited port"),
        pytest.param("server b 192.0.2.1:80", LINE, {}, id="new line"),
        pytest.param(LINE, LINE, {"is_static": False}, id="member"),
        pytest.param(LINE, LINE, {"fqdn": "db.example"}, id="name set on the socket"),
        pytest.param("server a db.example:80", None, {}, id="host name"),
        pytest.param('server a "$LEADER":80', None, {}, id="variable"),
        pytest.param("server a /run/a.sock", None, {}, id="socket"),
        pytest.param(f".if defined(X)\n{LINE}\n.else\nserver a 192.0.2.3:80\n.endif", None, {}, id="two addresses"),
    ],
)
def test_other_servers_start_as_their_line_says(old, new, more):
    assert loaded(old, new, **more) == (new or old)


def test_slots_of_a_template_keep_their_order():
    assert loaded("server-template a 2-3 0.0.0.0:80 disabled", name="a3").splitlines() == [
        "server a2 0.0.0.0:80 disabled",
        "server a3 192.0.2.2:80 disabled",
    ]
