from __future__ import annotations

import base64
import json
import os
import shlex
import socket
import stat
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from rosterd_node import serf_snapshot, state_handler
from rosterd_node.agent_settings import AgentSettings, AgentSettingsError, read_settings
from rosterd_node.serf_agent import (
    WayBack,
    agent_config,
    agent_tags,
    is_own,
    others,
    own_addresses,
    remembered_tags,
    way_back,
    write_private,
)

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

KEY = base64.b64encode(bytes(32)).decode()


@pytest.fixture
def environ(tmp_path: Path) -> dict[str, str]:
    """Return the minimal environment of an agent."""
    return {"NODE": "web1", "NODE_RUN": str(tmp_path), "SERF_ROLE": "backend"}


def resolver(**hosts: list[str]) -> Callable[[str], list[str]]:
    """Return a resolver that knows these hosts, and all addresses."""
    return lambda host: hosts.get(host, [host] if host[0].isdigit() or ":" in host else [])


# --- the environment --------------------------------------------------------------------------------------------


def test_name_role_and_run_directory_are_enough(environ: dict[str, str]) -> None:
    """All other settings have a default or are absent."""
    settings = read_settings(environ)

    assert (settings.address, settings.port, settings.join) == (None, None, ())
    assert (settings.gossip_port, settings.rpc_address) == (7946, "127.0.0.1:7373")
    assert (settings.rpc_auth, settings.encrypt_key) == (None, None)


def test_each_variable_sets_its_field(environ: dict[str, str], tmp_path: Path) -> None:
    """The list of nodes to join has two sources."""
    (tmp_path / "auth").write_text("secret\n")
    (tmp_path / "key").write_text(KEY + "\n")
    (tmp_path / "seeds").write_text("127.9.9.3:7946\n\n127.9.9.4\n")
    environ |= {
        "NODE_ADDRESS": "127.9.9.1",
        "SERVICE_PORT": "3000",
        "SERF_TAGS": "zone=a, weight=10",
        "SERF_JOIN": "cluster,127.9.9.2",
        "SERF_JOIN_FILE": str(tmp_path / "seeds"),
        "SERF_GOSSIP_PORT": "8946",
        "SERF_RPC_ADDRESS": "127.9.9.1:8373",
        "SERF_RPC_AUTH_FILE": str(tmp_path / "auth"),
        "SERF_ENCRYPT_KEY_FILE": str(tmp_path / "key"),
    }

    assert read_settings(environ) == AgentSettings(
        node="web1",
        run=tmp_path,
        address="127.9.9.1",
        role="backend",
        port=3000,
        tags=(("zone", "a"), ("weight", "10")),
        join=("cluster", "127.9.9.2", "127.9.9.3:7946", "127.9.9.4"),
        gossip_port=8946,
        rpc_address="127.9.9.1:8373",
        rpc_auth="secret",
        encrypt_key=KEY,
    )


def test_all_invalid_variables_are_reported_at_once(tmp_path: Path) -> None:
    (tmp_path / "short").write_text("c2hvcnQ=")
    wrong = {
        "NODE": "web 1\nserver x",
        "NODE_RUN": str(tmp_path / "absent"),
        "NODE_ADDRESS": "here",
        "SERVICE_PORT": "0",
        "SERF_TAGS": "zone",
        "SERF_GOSSIP_PORT": "65536",
        "SERF_RPC_ADDRESS": "7373",
        "SERF_RPC_AUTH_FILE": str(tmp_path / "absent"),
        "SERF_ENCRYPT_KEY_FILE": str(tmp_path / "short"),
    }
    with pytest.raises(AgentSettingsError) as caught:
        read_settings(wrong)

    assert {problem.split(":")[0] for problem in caught.value.problems} == {*wrong, "SERF_ROLE"}


def test_join_file_may_be_absent(environ: dict[str, str], tmp_path: Path) -> None:
    """The first node of a cluster may start before the list is written."""
    environ["SERF_JOIN_FILE"] = str(tmp_path / "seeds")
    assert read_settings(environ).join == ()


@pytest.mark.parametrize("text", ["", "[", "[]", '["c2hvcnQ="]', "{}", "[1]"])
def test_damaged_keyring_is_an_error_with_its_remedy(text: str, environ: dict[str, str], tmp_path: Path) -> None:
    """Serf would end with an error of its JSON library."""
    (tmp_path / "keyring").write_text(text)
    with pytest.raises(AgentSettingsError, match=r"keyring has no keys: run `rosterd-node token` on another node"):
        read_settings({**environ, "SERF_KEYRING_FILE": str(tmp_path / "keyring")})


# --- the configuration ------------------------------------------------------------------------------------------


def test_agent_has_a_new_serf_name_at_each_start(environ: dict[str, str]) -> None:
    """The name that people use is in the tag `node`."""
    settings = read_settings(environ)

    assert agent_config(settings, "a1b2c3", ())["node_name"] == "web1-a1b2c3"
    assert agent_tags(settings, {})["node"] == "web1"


def test_agent_with_a_keyring_has_no_key_in_its_configuration(environ: dict[str, str], tmp_path: Path) -> None:
    """Serf refuses both together."""
    (tmp_path / "keyring").write_text(json.dumps([KEY]))
    (tmp_path / "key").write_text(KEY)
    files = {"SERF_KEYRING_FILE": str(tmp_path / "keyring"), "SERF_ENCRYPT_KEY_FILE": str(tmp_path / "key")}
    config = agent_config(read_settings({**environ, **files}), "x", ())
    assert (config["keyring_file"], "encrypt_key" in config) == (str(tmp_path / "keyring"), False)


def test_configuration_has_a_graceful_leave_and_no_empty_secrets(environ: dict[str, str]) -> None:
    """The agent also leaves after SIGTERM."""
    config = agent_config(read_settings(environ), "x", ["127.9.9.2:7946"])

    assert config["leave_on_terminate"] is True
    assert (config["profile"], config["retry_join"]) == ("lan", ["127.9.9.2:7946"])
    assert not {"rpc_auth", "encrypt_key", "tags", "event_handlers"} & set(config)


def test_node_with_a_service_has_the_handler_for_drains(environ: dict[str, str]) -> None:
    """The handler is for the query of `rosterd drain`. Its command is fixed text without a secret."""
    config = agent_config(read_settings(environ | {"SERVICE_PORT": "3000"}), "x", ())

    assert isinstance(config["event_handlers"], list)
    (handler,) = config["event_handlers"]
    assert handler.startswith("query:rosterd-state=")
    assert shlex.split(handler.partition("=")[2])[-1] == state_handler.__file__


def test_tag_of_an_operator_is_kept_after_a_restart_of_the_agent(environ: dict[str, str]) -> None:
    """It takes precedence over `SERF_TAGS`, but not over name, role and port of the node."""
    environ |= {"SERF_TAGS": "weight=100,zone=a", "SERVICE_PORT": "3000"}
    remembered = {"weight": "10", "state": "drain", "role": "stale", "port": "1"}

    assert agent_tags(read_settings(environ), remembered) == {
        "weight": "10",
        "zone": "a",
        "state": "drain",
        "node": "web1",
        "role": "backend",
        "port": "3000",
    }


def test_tag_that_serf_has_refused_does_not_prevent_the_next_start(environ: dict[str, str]) -> None:
    tags = agent_tags(read_settings(environ), {"state": "drain", "big": "x" * 500})
    assert ("big" in tags, tags["state"]) == (False, "drain")


FULL = ",".join(f"port.service-{number:02}=8000" for number in range(22)) + ",port.a=8000"
"""Fits beside name, role and port, but not with `state=drain`."""


@pytest.mark.parametrize(
    ("variable", "text", "remedy"),
    [
        ("SERF_TAGS", FULL, "`state=drain` included"),
        ("SERF_TAGS", "zone=a weight=10", "commas"),
        ("SERF_TAGS", "zone='a'", "quotes"),
        ("SERF_TAGS", "zone=a,zone=b", "beside zone=b"),
        ("SERF_TAGS", "port=8080", "beside SERVICE_PORT"),
        ("SERF_JOIN", "http://balancer", "host:port"),
        ("SERF_JOIN", "balancer:79460", "host:port"),
    ],
    ids=lambda text: text[:20],
)
def test_doubtful_setting_stops_only_the_first_start(
    environ: dict[str, str], capsys: pytest.CaptureFixture[str], variable: str, text: str, remedy: str
) -> None:
    settings = read_settings(environ | {"SERVICE_PORT": "3000", variable: text})
    with pytest.raises(AgentSettingsError, match=f"^{variable}: .*{remedy}"):
        agent_tags(settings, {})
    assert agent_tags(settings, {"node": "web1"})["port"] == "3000"
    assert remedy in capsys.readouterr().err


@pytest.mark.parametrize(
    "refused", [{"state": "drain"}, {"state.a": "maint"}, {"port.other": "9000"}, {"port.a": "8" * 30}]
)
def test_refused_tag_gives_way_to_the_ports(environ: dict[str, str], refused: dict[str, str]) -> None:
    settings = read_settings(environ | {"SERVICE_PORT": "3000", "SERF_TAGS": FULL})
    before = agent_tags(settings, {"node": "web1"})
    assert len(before) == 26
    assert agent_tags(settings, before | refused) == before


def test_lists_are_read_as_people_type_them(environ: dict[str, str], tmp_path: Path) -> None:
    (tmp_path / "seeds").write_text("\ufeff# balancers\r\nc, fd00::1  # new\r\n[fd00::2]:80\r\n")
    typed = {"SERF_JOIN": "a b:1;", "SERF_JOIN_FILE": str(tmp_path / "seeds"), "SERF_TAGS": "zone = a, q=a=1;b=2,"}
    settings = read_settings(environ | typed)
    assert settings.join == ("a", "b:1", "c", "fd00::1", "[fd00::2]:80")
    assert (settings.tags, settings.doubts) == ((("zone", "a"), ("q", "a=1;b=2")), ())


def test_too_many_tags_are_refused(environ: dict[str, str]) -> None:
    """Serf allows 512 bytes of tags. Otherwise the agent would end with an error."""
    environ["SERF_TAGS"] = "big=" + "x" * 500
    with pytest.raises(AgentSettingsError, match=r"SERF_TAGS: .* more than 512"):
        agent_tags(read_settings(environ), {})


@pytest.mark.parametrize("content", [None, "", '{"half', "[1]", "\0\0\0"])
def test_damaged_file_with_the_last_tags_is_ignored(content: str | None, tmp_path: Path) -> None:
    """An agent that died while it wrote its tags must not prevent the next start."""
    path = tmp_path / "tags.json"
    if content is not None:
        path.write_text(content)
    assert remembered_tags(path) == {}


@pytest.mark.parametrize(
    ("entries", "expected"),
    [
        ((), []),
        (("127.9.9.1",), []),
        (("127.9.9.1:7946", "127.9.9.2:7946"), ["127.9.9.2:7946"]),
        (("127.9.9.1:8000",), ["127.9.9.1:8000"]),
        (("cluster",), ["127.9.9.2:7946", "127.9.9.3:7946"]),
        (("cluster", "127.9.9.3"), ["127.9.9.2:7946", "127.9.9.3:7946"]),
        (("cluster:8946",), ["127.9.9.1:8946", "127.9.9.2:8946", "127.9.9.3:8946"]),
        (("only-me",), []),
        (("not-yet",), ["not-yet"]),
        (("::1", "[fd00::2]:7000"), ["[::1]:7946", "[fd00::2]:7000"]),
    ],
)
def test_node_never_joins_itself(entries: tuple[str, ...], expected: list[str]) -> None:
    """Names are resolved and compared as addresses. Serf gets those that cannot be resolved yet."""
    resolve = resolver(cluster=["127.9.9.1", "127.9.9.2", "127.9.9.3"], **{"only-me": ["127.9.9.1"]})

    assert others(entries, frozenset({"127.9.9.1"}), 7946, resolve) == expected


def test_agent_without_an_address_has_every_address_of_its_host() -> None:
    """In a container the agent binds all addresses, and must still recognize its own."""
    assert own_addresses("127.9.9.1") == {"127.9.9.1"}
    assert {"127.0.0.1", "::1"} <= own_addresses(None)


def test_file_with_secrets_can_be_read_by_its_owner_only(tmp_path: Path) -> None:
    """The umask does not matter, nor does the mode of a file that it replaces."""
    path = tmp_path / "serf.json"
    path.write_text("old")
    path.chmod(0o644)
    before = os.umask(0)
    try:
        write_private(path, {"rpc_auth": "x"})
    finally:
        os.umask(before)

    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert json.loads(path.read_text()) == {"rpc_auth": "x"}
    assert [entry.name for entry in tmp_path.iterdir()] == ["serf.json"]


SNAPSHOT = """alive: web1-aa 10.0.0.2:7946
clock: 3
alive: web2-bb 10.0.0.3:7946
not-alive: web1-aa
alive: here-cc 127.0.0.1:7946
alive: web2-dd 10.0.0.3:7946
leave
"""


LAST = {"web2-bb": "10.0.0.3:7946", "here-cc": "127.0.0.1:7946", "web2-dd": "10.0.0.3:7946"}


@pytest.mark.parametrize("cut_short", ["", "alive: web3 10.0.", "alive: web3 10.0.0.1", "\0\0\0"])
def test_members_at_the_end_of_a_snapshot_are_those_that_were_alive(cut_short: str) -> None:
    assert serf_snapshot.last_members(SNAPSHOT + cut_short) == LAST


@pytest.mark.parametrize(
    ("later", "expected"),
    [
        ("alive: me 10.0.0.9:1\n", LAST),
        ("alive: me 10.0.0.9:1\nalive: web 10.0.0.8:1\nnot-alive: web\n", {"me": "10.0.0.9:1"}),
    ],
)
def test_members_are_remembered_until_an_agent_has_met_others(tmp_path, later, expected):
    file = tmp_path / "snapshot"
    assert serf_snapshot.renew(file, LAST)
    file.write_text(file.read_text() + later)
    assert serf_snapshot.read(file) == expected


def test_remembered_members_are_dialled_only_with_a_gossip_key(environ, monkeypatch):
    monkeypatch.setattr("rosterd_node.serf_agent.CONNECT_WITHIN_S", 60.0)
    settings = read_settings(environ)
    with socket.create_server(("127.0.0.1", 0)) as member, socket.socket() as gone:
        gone.bind(("127.0.0.1", 0))
        listening, silent = (f"127.0.0.1:{each.getsockname()[1]}" for each in (member, gone))
        remembered = {"here-cc": "127.0.0.1:7946", "gone": silent, "web": listening}
        assert way_back(settings, remembered) == WayBack()
        assert way_back(replace(settings, role="balancer"), remembered) == WayBack(former_name="here-cc")
        member.settimeout(0)
        with pytest.raises(BlockingIOError):
            member.accept()
        assert way_back(replace(settings, encrypt_key=KEY), remembered) == WayBack([listening], [silent])


def test_balancer_behind_a_published_port_knows_its_former_name(environ):
    settings = replace(read_settings(environ), role="balancer", address=None, advertise="192.0.2.1")
    assert way_back(settings, {"here-cc": "192.0.2.1:7946"}) == WayBack(former_name="here-cc")


def test_address_of_the_machine_is_its_own() -> None:
    assert is_own("127.0.0.1")
    assert not is_own("192.0.2.1")
