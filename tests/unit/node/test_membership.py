"""The files that a join writes, and what a node reads from its agent's members."""

from dataclasses import replace

import pytest

from rosterd_node.agent_settings import read_settings
from rosterd_node.member.membership import (
    KEYRING,
    ORDER,
    SETTINGS,
    Member,
    Node,
    SettingsFileError,
    balancers_of,
    conflicts,
    files_of,
    leaving_tags,
    namesakes,
    parse_settings,
    seeds_of,
    variables_of,
)

WEB = Node("web1", "backend", 3000, "10.0.0.2", ("10.0.0.1",), "a2V5")
BALANCER = replace(WEB, name="lb1", role="balancer", port=None, address=None, seeds=())
UNVERSIONED = "NODE=web1\nSERF_ROLE=backend\nSERVICE_PORT=3000\nNODE_ADDRESS=10.0.0.2\nSERF_JOIN=10.0.0.1\n"
"""The settings of WEB, as the releases before the version line wrote them."""


def member(name: str, status: str = "alive", **tags: str) -> Member:
    return Member(name, f"10.0.0.{len(name)}:7946", status, tags)


def test_agent_can_read_the_settings_that_a_join_writes() -> None:
    settings = read_settings({**variables_of(WEB), "NODE_RUN": "/"})
    assert (settings.node, settings.role, settings.port, settings.address) == ("web1", "backend", 3000, "10.0.0.2")
    assert settings.join == ("10.0.0.1",)


def test_key_is_only_in_the_secret_file() -> None:
    files = {file.path: file for file in files_of(WEB)}
    assert "a2V5" in files[KEYRING].text
    assert not [path for path, file in files.items() if "a2V5" in file.shown + repr(file)]
    assert "SERVICE_PORT=3000" in files[SETTINGS].shown


def test_only_a_web_node_waits_for_the_end_of_the_boot() -> None:
    """The daemon of a balancer is ready only after its agent has started, and the boot ends only then."""
    assert ORDER in {file.path for file in files_of(WEB)}
    assert ORDER not in {file.path for file in files_of(BALANCER)}


@pytest.mark.parametrize(
    "text", [UNVERSIONED, files_of(WEB)[1].text, UNVERSIONED.replace("=backend\n", ' = "backend"\r\n\n# mine\nA=b\n')]
)
def test_files_describe_the_same_node_with_other_seeds(text: str) -> None:
    assert conflicts(replace(WEB, seeds=("10.0.0.9",)), parse_settings(text)) == {}
    assert conflicts(replace(WEB, port=3001), parse_settings(text)) == {"port": ("3000", "3001")}


def test_join_keeps_the_lines_that_an_operator_has_added() -> None:
    added = '# mine\nSERF_TAGS="zone=eu"\n'
    assert files_of(WEB, UNVERSIONED + added)[1].text == f"NODE_FILES_VERSION=1\n{UNVERSIONED}{added}"


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("NODE_FILES_VERSION=2\n[node]\n", "version 2.*upgrade"),
        (f"NODE_FILES_VERSION=x\n{UNVERSIONED}", "damaged"),
        ("", "NODE is missing"),
        (UNVERSIONED + "\0\0\0", "line 6"),
        (UNVERSIONED[:14], "line 2"),
    ],
)
def test_newer_or_damaged_settings_are_an_error(text: str, problem: str) -> None:
    with pytest.raises(SettingsFileError, match=problem):
        parse_settings(text)


def test_failed_balancer_counts_until_it_has_restarted() -> None:
    states = {"a": ("failed", "lb1"), "bb": ("alive", "lb1"), "ccc": ("failed", "lb2"), "dddd": ("left", "lb3")}
    members = [member(name, status, role="balancer", node=node) for name, (status, node) in states.items()]
    assert {node: one.name for node, one in balancers_of(members).items()} == {"lb1": "bb", "lb2": "ccc"}


def test_leaving_node_sets_maint_only_where_it_has_no_peer() -> None:
    own = member("a", role="backend", **{"service.api": "yes"})
    assert leaving_tags([own, member("bb", role="backend")], own) == {"state": "drain", "state.api": "maint"}
    assert leaving_tags([own, member("bb", "left", role="backend")], own)["state"] == "maint"


def test_seeds_are_alive_balancers() -> None:
    members = [member("a", role="balancer"), member("bb", "left", role="balancer"), member("ccc", role="backend")]
    assert seeds_of(members) == ("10.0.0.1",)


def test_namesakes_are_other_alive_nodes_with_the_same_name() -> None:
    members = [member("w-1", node="w"), member("w-22", "left", node="w"), member("w-333", node="w")]
    assert namesakes(members, members[0]) == ("10.0.0.5:7946",)
