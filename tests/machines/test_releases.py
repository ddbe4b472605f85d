"""An unattended upgrade from each release after `rosterd init`, and the rollback to the last one, under load.

Needs the git history.
"""

from pathlib import Path

import pytest

from rosterd import __version__
from tests.compat.releases import IN_ORDER, LAST, TREE, V0_1, output_of
from tests.machines.cluster import Cluster, answers, traffic, until
from tests.machines.host import FOLDER
from tests.machines.prepared import build

FILES = "cd /etc/rosterd && find . -type f | sort | xargs sha256sum"


def packages_of(commit: str) -> list[Path]:
    """Return the packages of a release, which are built once."""
    tree = FOLDER / "releases" / commit
    if not (tree / "dist").exists():
        tree.mkdir(parents=True, exist_ok=True)
        output_of("git", "-C", TREE, "archive", "--output", tree / "tree.tar", commit)
        output_of("tar", "-xf", "tree.tar", cwd=tree)
    return build(tree, tree / "dist")


@pytest.mark.parametrize("commit", [each for each in IN_ORDER if each != V0_1])  # which had no packages
def test_unattended_upgrade_and_rollback_fail_no_request_and_keep_the_settings(cluster: Cluster, commit: str) -> None:
    old = packages_of(commit)
    balancer, web = cluster.machine(f"lb-{commit}"), cluster.web_server(f"web-{commit}")
    cluster.install(balancer, *old)
    cluster.install(web, old[0])
    web.succeed(balancer.succeed("rosterd init --role shop").strip().splitlines()[-1])
    until(lambda: answers(balancer) == {web.name}, "first answer")
    files, settings = balancer.succeed(FILES), balancer.succeed("cat /etc/rosterd/rosterd.toml")
    haproxy = balancer.succeed("systemctl show --property=MainPID haproxy")

    def switch_to(packages: list[Path], version: str) -> None:
        with traffic(cluster, balancer):
            cluster.install(balancer, *packages)
            cluster.install(web, packages[0])
            until(lambda: f"daemon {version}" in balancer.run("rosterd version --running").output, f"daemon {version}")
            until(lambda: balancer.run("rosterd check && rosterd status && rosterd plan").code == 0, "settled balancer")
        assert balancer.succeed("cat /etc/rosterd/rosterd.toml") == settings
        assert balancer.succeed("systemctl show --property=MainPID haproxy") == haproxy

    switch_to(cluster.packages, __version__)
    assert (balancer.root / "etc/rosterd/haproxy.cfg.j2").read_bytes() == (TREE / "haproxy/haproxy.cfg.j2").read_bytes()
    if commit == LAST:
        switch_to(old, old[0].name.split("_")[1])
        assert balancer.succeed(FILES) == files

    balancer.succeed("echo '# mine' >> /etc/rosterd/haproxy.cfg.j2")
    files = balancer.succeed(FILES)
    switch_to(cluster.packages, __version__)
    assert balancer.succeed(FILES) == files
    balancer.apt("purge rosterd rosterd-node")
    assert balancer.succeed("cat /etc/rosterd/rosterd.toml") == settings
    assert balancer.succeed("tail -n 1 /etc/rosterd/haproxy.cfg.j2") == "# mine\n"
    balancer.succeed("cd /etc/rosterd && rm rosterd.toml haproxy.cfg.j2 && rmdir /etc/rosterd")
    assert balancer.succeed("find / -xdev -name '*rosterd*' -not -path '/srv/*' -not -path '/var/log/*'") == ""
    for machine in (balancer, web):
        machine.cut_power()
