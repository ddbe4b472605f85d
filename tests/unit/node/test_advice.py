"""The spelling of an advised command in each set-up."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from rosterd_ctl.cluster import settings
from rosterd_node.hosts import containers
from rosterd_node.hosts.config import HostConfig
from rosterd_node.shared import advice, setups
from rosterd_node.shared.setups import Setup

BALANCER = containers.balancer("image", HostConfig("web1", "10.0.0.1", (), "/settings"), has_ipv6=False)


@pytest.mark.parametrize(
    ("command", "with_scripts", "with_rosterctl"),
    [
        (advice.rosterd("forget", "a b"), "docker exec rosterd-balancer rosterd forget 'a b'", "forget 'a b'"),
        (
            advice.rosterd("reload", "--allow-down", "shop"),
            "docker exec rosterd-balancer rosterd reload --allow-down shop",
            "setup --allow-down shop",
        ),
        (advice.journal("haproxy"), "docker logs rosterd-balancer", "logs rosterd-balancer"),
        (advice.AGENT_LOG, "docker logs rosterd-agent", "logs rosterd-agent"),
        (advice.application_log("shop-web-1", "web"), "docker logs shop-web-1", "logs web"),
        (advice.on_host("leave"), "rosterd-host leave", "leave --on ssh://HOST"),
        (advice.START_PROJECT, "docker compose up -d", "deploy"),
    ],
)
def test_spelling(command: advice.Command, with_scripts: str, with_rosterctl: str) -> None:
    assert advice.spell(command, Setup.SCRIPTS) == with_scripts
    assert advice.spell(command, Setup.ROSTERCTL) == f"rosterctl {with_rosterctl}"


def test_rosterctl_gets_the_password_file_of_the_project() -> None:
    assert f"{settings.LOCAL}/users" in advice.passwd(f"{settings.IN_BALANCER}/users").for_rosterctl


def test_mark_tells_rosterctl_from_the_scripts(tmp_path: Path) -> None:
    environ, mark = dict(variable.split("=") for variable in BALANCER.variables), tmp_path / "rosterctl"
    assert setups.detect(environ, [str(mark)]) is Setup.SCRIPTS
    mark.touch()
    assert setups.detect(environ, [str(mark)]) is Setup.ROSTERCTL


@pytest.mark.parametrize("definition", [BALANCER, containers.agent("image"), containers.registrar("image")])
def test_each_container_mounts_a_mark(definition: containers.Definition) -> None:
    folders = {Path(mount.split(":")[1]) for mount in definition.mounts}
    assert any(Path(mark).parent in folders for mark in setups.MARKS)


def test_text_has_the_spelling_of_its_process() -> None:
    program = [sys.executable, "-c", "from rosterd_node.shared import advice; print(f'{advice.STATUS}')"]
    assert subprocess.check_output(program, env=os.environ | {setups.BY_ROSTERCTL: "1"}) == b"rosterctl status\n"
