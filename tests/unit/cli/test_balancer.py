"""Checks before a machine becomes a balancer, and the command line for web nodes."""

import pytest

from rosterd.cli.setup.balancer import PortInUse, line_for_nodes, obstacle, of_earlier_runs
from rosterd.settings import ProxySettings, Settings

DEBIAN_DEFAULTS = (
    '# Change the config file location if needed\n#CONFIG="/etc/haproxy/haproxy.cfg"\n#EXTRAOPTS="-de -m 16"\n'
)


def test_machine_with_free_ports_may_become_a_balancer() -> None:
    assert obstacle([80, 1936], [PortInUse(22, "sshd")], DEBIAN_DEFAULTS) == ""


@pytest.mark.parametrize(
    ("in_use", "defaults", "found"),
    [
        (PortInUse(80, "nginx"), "", "port 80 is taken by nginx"),
        (PortInUse(443, "haproxy"), "", "HAProxy serves port 443 with its own configuration"),
        (PortInUse(22, "sshd"), 'CONFIG="/srv/haproxy.cfg"', "which overrides rosterd's options"),
    ],
)
def test_obstacle_is_reported_with_the_remedy(in_use: PortInUse, defaults: str, found: str) -> None:
    assert found in obstacle([80, 1936], [in_use], defaults)


def test_first_start_removes_only_files_of_the_state_directory(tmp_path) -> None:
    ours, theirs = tmp_path / "state/haproxy.cfg", tmp_path / "haproxy.cfg"
    assert ours in of_earlier_runs(ProxySettings(state_dir=ours.parent, config_file=ours))
    assert {each.parent for each in of_earlier_runs(ProxySettings(state_dir=ours.parent, config_file=theirs))} == {
        ours.parent
    }


def test_token_for_web_nodes_is_not_an_argument_of_the_command() -> None:
    """Other users can read the arguments of a process. The shell sends the text after `<<<` to its standard input."""
    line = line_for_nodes("TOKEN", Settings().services[0])
    assert line == "rosterd-node join - --role backend --port 3000 <<< TOKEN"
