"""A playbook writes the settings again, and they name no RPC key, or another one."""

from testbed.balancer import PROGRAM, Balancer
from testbed.loopback import RPC_PORT
from tests.support.mounting import with_mounts

KEY = "of-the-package"
KEY_FILE = "/etc/rosterd-node/rpc_key"


def with_node_package(balancer, agent_at=None):
    """Return the prefix of a command that sees the files of `rosterd-node`; without `agent_at`, it has not joined."""
    folder = balancer.directory / "etc/rosterd-node"
    folder.mkdir(parents=True)
    (folder / "rpc_key").write_text(f"{KEY}\n")
    if agent_at:
        (folder / "agent.env").write_text(f"NODE=lb1\nSERF_ROLE=balancer\nSERF_RPC_ADDRESS={agent_at}\n")
    return with_mounts('mount -t overlay overlay -o "lowerdir=$PWD/etc:/etc" /etc', balancer.directory)


def problems(balancer):
    return {each["kind"]: each["severity"] for each in balancer.daemon.status()["problems"]}


def wait_edit(balancer, *keys):
    balancer.until(lambda: balancer.daemon.status()["awaits_restart"] == list(keys), f"the status to name {keys}")


def test_settings_without_a_key_use_the_packages_and_another_key_is_a_warning(tmp_path):
    with Balancer(tmp_path) as balancer:
        daemon, balancer.agent.auth_key = balancer.daemon, KEY
        daemon.program = (*with_node_package(balancer, f"{balancer.address}:{RPC_PORT}"), *PROGRAM)
        balancer.write_settings({"serf": {"auth_key_file": KEY_FILE}})
        balancer.start()
        web = balancer.add_web()
        balancer.wait_served(web)

        balancer.write_settings({"log": {"level": "debug"}})
        wait_edit(balancer, "log.level")
        assert (problems(balancer)["restart needed"], "RPC key" in problems(balancer)) == ("ok", False)
        assert daemon.command("status", "--check").returncode == 0

        balancer.write_settings({"serf": {"auth_key": "another"}})
        wait_edit(balancer, "serf.auth_key_file", "serf.auth_key")
        assert problems(balancer)["RPC key"] == "warning"
        assert daemon.command("status", "--check").returncode == 1

        balancer.write_settings()
        wait_edit(balancer)
        assert problems(balancer).keys().isdisjoint({"restart needed", "RPC key"})
        balancer.restart_daemon()
        balancer.wait_ready()
        assert daemon.command("drain", "--local", "--force", web.name).returncode == 0
        assert daemon.command("ready", "--local", web.name).returncode == 0
        with balancer.traffic(rate=20):
            balancer.wait_served(balancer.add_web())


def test_agent_of_the_operator_gets_no_key(tmp_path):
    """It has no `rpc_auth`, and would refuse one."""
    for name, agent_at in (("not-joined", None), ("elsewhere", "127.0.0.1:7374")):
        (tmp_path / name).mkdir()
        with Balancer(tmp_path / name) as balancer:
            balancer.daemon.prefix = with_node_package(balancer, agent_at)
            balancer.start()
            assert balancer.daemon.status()["agent"]["reachable"]
