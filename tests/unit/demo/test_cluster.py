import stat
from ipaddress import IPv4Network
from typing import TYPE_CHECKING

import pytest

from demo.local.cluster import LONGEST_NODE_PATH, ClusterError, Kind, LocalCluster
from demo.local.environment import settings_to_try
from demo.local.network import Ports

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture
def cluster(tmp_path_factory: pytest.TempPathFactory) -> LocalCluster:
    """A cluster without nodes, which is never started."""
    return LocalCluster.create(tmp_path_factory.mktemp("c"))


def seeds(cluster: LocalCluster) -> list[str]:
    """Return the join list."""
    return (cluster.directory / "seeds").read_text().split()


def test_node_is_in_the_join_list_before_it_starts(cluster: LocalCluster) -> None:
    """In any order of starts, the later one of two nodes knows the earlier one."""
    nodes = [cluster.register(Kind.WEB), cluster.register(Kind.BALANCER, "balancer"), cluster.register(Kind.WEB)]

    assert sorted(seeds(cluster)) == sorted(f"{node.address}:{cluster.ports.gossip}" for node in nodes)
    assert [node.name for node in nodes] == ["web1", "balancer", "web2"]


def test_balancers_have_lower_addresses_than_web_nodes(cluster: LocalCluster) -> None:
    """The address shows the kind of a node, whatever the order of creation."""
    web, balancer = cluster.register(Kind.WEB), cluster.register(Kind.BALANCER)
    assert (web.address, balancer.address) == (str(cluster.network[11]), str(cluster.network[1]))
    assert cluster.nodes() == (balancer, web)


def test_directory_of_a_node_is_accessible_to_its_user_only(cluster: LocalCluster) -> None:
    """It has the control socket of supervisord and sockets that control HAProxy."""
    assert {stat.S_IMODE(cluster.register(kind).directory.stat().st_mode) for kind in Kind} == {0o700}


def test_eleventh_balancer_is_refused(cluster: LocalCluster) -> None:
    """A network has addresses for ten balancers."""
    for _ in range(10):
        cluster.register(Kind.BALANCER)
    with pytest.raises(ClusterError, match="used up"):
        cluster.register(Kind.BALANCER)


@pytest.mark.parametrize("name", ["", "a b", "../x", "x" * 32, "-x", "web1", "secrets"])
def test_invalid_node_name_is_refused(cluster: LocalCluster, name: str) -> None:
    """The name is used for a directory, a tag and the start of a Serf name. An empty name means the next free one."""
    cluster.register(Kind.WEB, "web1")
    if name == "":
        assert cluster.register(Kind.WEB, name).name == "web2"
        return
    with pytest.raises(ClusterError):
        cluster.register(Kind.WEB, name)


def test_directory_with_a_path_too_long_for_sockets_is_refused(tmp_path: Path) -> None:
    """Otherwise the kernel would refuse the sockets much later, in an error without their path."""
    cluster = LocalCluster.create(tmp_path / ("x" * LONGEST_NODE_PATH))
    with pytest.raises(ClusterError, match="too long"):
        cluster.register(Kind.WEB)


def test_another_process_finds_the_same_cluster(cluster: LocalCluster) -> None:
    """The whole state is in the run directory."""
    node = cluster.register(Kind.BALANCER)
    again = LocalCluster.open(cluster.directory)

    assert (again.network, again.ports, again.nodes()) == (cluster.network, cluster.ports, (node,))
    assert again.node(node.name) == node
    assert not again.is_running(node)


def test_missing_cluster_or_node_is_reported(cluster: LocalCluster, tmp_path: Path) -> None:
    """The message lists the existing nodes, or the command that starts a cluster."""
    cluster.register(Kind.WEB)
    with pytest.raises(ClusterError, match=r"no node 'web9'; there are: web1"):
        cluster.node("web9")
    with pytest.raises(ClusterError, match=r"no cluster; start one"):
        LocalCluster.open(tmp_path)


def test_secrets_are_in_files_of_their_owner_only(cluster: LocalCluster) -> None:
    """The secrets differ, and none is in an environment variable."""
    folder = cluster.directory / "secrets"
    texts = [path.read_text() for path in sorted(folder.iterdir())]
    node = cluster.register(Kind.BALANCER)

    assert stat.S_IMODE(folder.stat().st_mode) == 0o700
    assert {stat.S_IMODE(path.stat().st_mode) for path in folder.iterdir()} == {0o600}
    assert len(set(texts)) == 3
    assert not set(texts) & set(cluster.node_environment(node).values())


def test_node_does_not_inherit_the_callers_environment(cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """Settings of the caller's own daemon must not affect the cluster."""
    monkeypatch.setenv("ROSTERD_RELOAD__DEBOUNCE_S", "9")
    monkeypatch.setenv("SERF_JOIN", "elsewhere")
    environ = cluster.node_environment(cluster.register(Kind.BALANCER))

    assert not {"ROSTERD_RELOAD__DEBOUNCE_S", "SERF_JOIN"} & set(environ)


def test_command_gets_only_the_callers_settings() -> None:
    """`rosterd plan` can then try another template or hold time with the cluster's members."""
    settings = {"ROSTERD_PROXY__TEMPLATE_FILE": "./haproxy.cfg.j2", "ROSTERD_RELOAD__DEBOUNCE_S": "9"}
    assert settings_to_try(settings | {"PATH": "/bin", "HOME": "/root"}) == settings


def test_nodes_differ_only_in_their_addresses_and_directories(tmp_path_factory: pytest.TempPathFactory) -> None:
    """Each node listens on its own address."""
    cluster = LocalCluster(tmp_path_factory.mktemp("c"), IPv4Network("127.20.9.0/24"), Ports())
    first, second = cluster.register(Kind.WEB), cluster.register(Kind.WEB)
    one, two = cluster.node_environment(first), cluster.node_environment(second)

    differing = {key for key in one if one[key] != two[key]}
    assert differing == {"NODE", "NODE_ADDRESS", "NODE_RUN", "NODE_LOGS", "NODE_STATE", "SERF_RPC_ADDRESS"}
