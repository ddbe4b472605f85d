"""Remedies for each kind of trouble."""

import re
import shlex
from pathlib import Path

import pytest

from rosterd.api.problems import kinds
from rosterd.api.problems.verdict import problems_of
from rosterd_node.hosts import containers
from rosterd_node.hosts.config import HostConfig
from rosterd_node.shared.advice import spell
from rosterd_node.shared.setups import Setup, detect
from tests.page.scenes import quiet, service, troubled
from tests.support.answers import judged

TREE = Path(__file__).parents[3]


def test_check_is_suggested_only_for_what_it_reads() -> None:
    """It calls the settings valid while an agent, HAProxy or a certificate fails."""
    of_files = {kinds.EDIT_REJECTED, kinds.NEW_FINDING, kinds.LASTING_FINDING}
    assert {each for each in kinds.KINDS if str(each.command) == "rosterd check"} == of_files


@pytest.mark.parametrize(
    ("file", "prefix", "log"),
    [
        ("examples/compose/compose.yaml", "docker compose exec balancer ", "docker compose logs balancer"),
        ("haproxy/standalone/rosterd.service", "", "journalctl -u haproxy"),
    ],
)
def test_command_fits_the_set_up(file: str, prefix: str, log: str) -> None:
    environ = dict(re.findall(r"(ROSTERD_OVERRIDES)(?:=|: )(\S+)", (TREE / file).read_text(encoding="utf-8")))
    assert spell(kinds.EDIT_REJECTED.command, detect(environ)) == f"{prefix}rosterd check"
    assert spell(kinds.HAPROXY.command, detect(environ)) == log


@pytest.mark.parametrize(
    ("files", "logs"),
    [
        (("compose/Dockerfile", "examples/own-config/compose.yaml"), {"docker logs CONTAINER"}),
        (
            ("examples/own-image/Dockerfile", "examples/own-config/compose.yaml"),
            {f"docker exec CONTAINER supervisorctl tail {log}" for log in ("serf", "haproxy stderr")},
        ),
    ],
    ids=["own-config", "own-image"],
)
def test_command_fits_the_operators_container(files: tuple[str, ...], logs: set[str]) -> None:
    text = "".join((TREE / file).read_text(encoding="utf-8") for file in files)
    setup = detect(dict(re.findall(r"\b([A-Z_]+)(?:=|: )(\S+)", text)))
    lines = {spell(kind.command, setup) for kind in kinds.KINDS if kind.command}
    assert {line for line in lines if not line.startswith(("rosterd ", "serf "))} == logs


def test_command_fits_a_docker_host() -> None:
    balancer = containers.balancer("image", HostConfig("web1", "10.0.0.1", (), "/settings"), has_ipv6=False)
    environ = dict(variable.split("=") for variable in balancer.variables)
    assert spell(kinds.EDIT_REJECTED.command, detect(environ)) == "docker exec rosterd-balancer rosterd check"
    assert spell(kinds.HAPROXY.command, detect(environ)) == "docker logs rosterd-balancer"


def test_refused_declaration_is_in_the_headline() -> None:
    reason = "host a.test already leads to shop"
    refused = [{"service": "blog", "members": ["blog-1"], "reason": reason, "not_admitted": False}]
    assert judged({**quiet(), "declaration_errors": refused})["health"]["mood"] == "warn"


def test_every_trouble_of_a_status_has_a_remedy() -> None:
    """The status has troubles of the balancer, of members and of servers."""
    status = {**troubled(), "full": [{"service": "nodes", "max_servers": 1, "left_out": 2}]}
    spilled = {
        **service("web"),
        "zone": {"name": "eu-1", "serving_ratio": 0.5, "spilled_ratio": 0.3},
        "checks_ignored": 2,
    }
    spilled["ejected"] = [{"server": "web-7", "error_ratio": 0.3, "for_s": 9.0}]
    found = [*problems_of(status), *problems_of(quiet(service("shop"))), *problems_of(quiet(spilled))]
    assert {trouble.kind.word: str(trouble.command) for trouble in found if trouble.subject} == {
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
        "panic mode": "rosterd events",
        "ejected": "rosterd explain web-7",
    }


@pytest.mark.parametrize("name", ["x; reboot", "$(reboot)", "`reboot`", "a'b", "--help me", "a\nreboot"])
def test_remedy_is_one_shell_command_for_any_name_of_a_node(name: str) -> None:
    """People copy it into a shell, and members choose their names."""
    command = kinds.Problem(kinds.QUARANTINED, name, "").command
    for setup in Setup:
        assert shlex.split(spell(command, setup))[-2:] == ["explain", name]
