"""The rules of `rosterd check` for stick tables, health checks and long requests, each with its remedy."""

import re

import pytest

from rosterd.config.review.server_lines import unchecked_members
from rosterd.config.review.stick_tables import emptied_tables
from rosterd.config.templates.template_variables import SAMPLES
from rosterd.proxy.config_text.kept_tables import PEERS
from rosterd.proxy.config_text.proxies import proxies_in
from tests.support.packages import TREE

MEMBER = f"server {SAMPLES[0].name} 192.0.2.1:80"
TABLE = "stick-table type ip size 1k"


def of_tables(text, peers=""):
    return list(emptied_tables(proxies_in(text), peers, joins_reload=True))


@pytest.mark.parametrize(
    ("lines", "remedy"),
    [
        (f"{TABLE}\nstick on src\n{MEMBER}", "line of web, with `localpeer"),
        (f"{TABLE}\nstick match src\nstick store-request src\n{MEMBER}", "line of web"),
        (f"stick on src table shared\n{MEMBER}\nbackend shared\n{TABLE}", "line of shared"),
        (f"{TABLE}\nstick on src\noption allbackups\n{MEMBER} backup", "line of web"),
        (f"{TABLE}\nstick on src\n{MEMBER}\nserver sorry 192.0.2.9:80 backup", "line of web"),
        (f"{TABLE}\nstick on dst\n{MEMBER} backup", "examples/database"),
        (f"{TABLE} peers reload\nstick on dst\ndefault-server backup\n{MEMBER}", "examples/database"),
    ],
)
def test_table_that_a_reload_empties_has_one_finding(lines, remedy):
    (finding,) = of_tables(f"backend web\n{lines}\n")
    assert remedy in finding.remedy


@pytest.mark.parametrize(
    "lines",
    [
        f"{TABLE} peers reload\nstick on src\n{MEMBER}",
        f"stick on src table reload/clients\n{MEMBER}",
        f"{TABLE}\nstick on src table shared\n{MEMBER}\nbackend shared\n{TABLE} peers reload",
        f"{TABLE} store http_req_rate(10s)\nhttp-request track-sc0 src\n{MEMBER} backup",
    ],
)
def test_table_with_peers_or_without_a_stick_rule_has_none(lines):
    assert of_tables(f"backend web\n{lines}\n") == []


def test_remedy_uses_the_files_own_peers():
    (finding,) = of_tables(f"backend web\n{TABLE}\nstick on src\n{MEMBER}\n", peers="ours")
    assert ("`peers ours`" in finding.remedy, "localpeer" in finding.remedy) == (True, False)


def test_remedy_for_one_writer_leaves_the_peers_to_rosterd():
    (finding,) = of_tables(f"backend database\n{TABLE} peers {PEERS}\nstick on dst\n{MEMBER} backup\n", peers=PEERS)
    assert "peer" not in finding.remedy


def test_remedy_for_one_writer_has_the_lines_of_the_example_and_ends_the_finding():
    """The tests of that example show that its lines keep the writer."""
    (finding,) = of_tables(f"backend database\n{TABLE}\nstick on dst\n{MEMBER} backup\n")
    advised = [line for line in re.findall("`(.*?)`", finding.remedy) if " " in line]
    example = [line.strip() for line in (TREE / "examples/database/haproxy.cfg.j2").read_text().splitlines()]
    starts = "tcp-request", "stick", "set-var", "peer", "localpeer", "bind {{ proxy", "server local"
    needed = [line.partition('{{ " user')[0] for line in example if line.startswith(starts)]
    assert sorted(advised) == sorted(needed)
    rules = "\n".join(line for line in advised if line.startswith(("tcp-request", "stick")))
    assert of_tables(f"listen database\n{rules}\n{MEMBER} backup\n") == []


@pytest.mark.parametrize(
    ("lines", "ids"),
    [
        (MEMBER, ["no-health-check"]),
        (f"{MEMBER} agent-check agent-port 81", ["no-health-check"]),
        (f"default-server check\n{MEMBER} no-check", ["no-health-check"]),
        (f"option httpchk\n{MEMBER}", ["no-health-check", "unchecked-members"]),
        (f"default-server check\n{MEMBER}", []),
        (f"{MEMBER} track other/a", []),
        (f'{MEMBER} "$OPTIONS"', []),
        ("server fixed 192.0.2.9:80", []),
    ],
)
def test_loop_needs_a_check_or_a_tracked_server(lines, ids):
    (proxy,) = proxies_in(f"backend web\n{lines}\n")
    assert [finding.kind.id for finding in unchecked_members(proxy)] == ids
