"""Remedies for each kind of trouble."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import pytest

from rosterd.api import problems as troubles
from rosterd.api.problems import REMEDIES, Trouble, remedy_for, troubles_of
from rosterd.cli import app
from tests.page.scenes import quiet, service, troubled
from tests.support.command_line import command_names
from tools.markdown import Page

GUIDE = Page(Path(__file__).parents[3] / "docs" / "troubleshooting.md")
KINDS = {value for name, value in vars(troubles).items() if re.fullmatch("[A-Z][A-Z_]*", name) and type(value) is str}


@pytest.mark.parametrize("kind", sorted(KINDS - {troubles.OPEN_GOSSIP}))
def test_each_kind_has_a_section_of_the_guide_and_a_command_that_exists(kind: str) -> None:
    """A broken link would be worst in an outage."""
    remedy = REMEDIES[kind]
    assert remedy.section in GUIDE.anchors
    program, command, *_ = remedy.command.split()
    assert program == "serf" or command in command_names(app)


def test_every_trouble_of_a_status_has_a_remedy() -> None:
    """The status has troubles of the balancer, of members and of servers."""
    status = {**troubled(), "full": [{"service": "nodes", "max_servers": 1, "left_out": 2}]}
    spilled = {
        **service("web"),
        "zone": {"name": "eu-1", "serving_ratio": 0.5, "spilled_ratio": 0.3},
        "checks_ignored": 2,
    }
    spilled["ejected"] = [{"server": "web-7", "error_ratio": 0.3, "for_s": 9.0}]
    found = [*troubles_of(status), *troubles_of(quiet(service("shop"))), *troubles_of(quiet(spilled))]
    assert {trouble.kind: remedy_for(trouble).command for trouble in found if trouble.node} == {
        "displaced": "rosterd explain web-3",
        "barred": "rosterd explain lo",
        "damped": "rosterd explain web-4",
        "quarantined": "rosterd explain bad",
        "full": "rosterd explain nodes",
        "down": "rosterd explain web-1",
        "kept": "rosterd explain web-2",
        "manual override": "rosterd explain web-9",
        "not serving": "rosterd explain web",
        "spillover": "rosterd explain web",
        "panic mode": "rosterd explain web",
        "ejected": "rosterd explain web-7",
    }


@pytest.mark.parametrize("name", ["x; reboot", "$(reboot)", "`reboot`", "a'b", "--help me", "a\nreboot"])
def test_remedy_is_one_shell_command_for_any_name_of_a_node(name: str) -> None:
    """People copy it into a shell, and members choose their names."""
    command = remedy_for(Trouble("quarantined", "", node=name)).command
    assert shlex.split(command) == ["rosterd", "explain", name]
