"""docs/setups/from-haproxy.md on a booted balancer: its finished template, and the way back."""

import re

import pytest

from testbed.markdown import Page
from tests.machines.cluster import answers, outage, until
from tests.machines.conftest import Served
from tests.machines.machine import Machine
from tools.fresh.machine import TREE

PAGE = Page(TREE / "docs/setups/from-haproxy.md")
EDIT = "    http-request deny if { path -f /etc/rosterd/denied.list }\n"
"""An edit since the move, with a file in rosterd's folder."""


def printed(anchor: str, language: str) -> list[str]:
    return [block.text for block in PAGE.blocks if (block.anchor, block.language) == (anchor, language)]


@pytest.fixture
def balancer(served: Served, spare: Machine) -> Machine:
    """A balancer with the page's finished template and one edit, in the shared cluster."""
    (template,) = printed("the-finished-files", "jinja")
    spare.succeed("cat >/etc/rosterd/haproxy.cfg.j2", template.replace("stdout format raw", "/dev/log") + EDIT)
    spare.succeed("echo /secret >/etc/rosterd/denied.list")
    spare.succeed("""sed -i 's/^name = "nodes"/name = "web"/' /etc/rosterd/rosterd.toml""")
    (start,) = printed("4-start-the-balancer", "sh")
    spare.succeed(start.replace("rosterd init", "rosterd init --join -"), served.token())
    until(lambda: answers(spare) == {"web1", "web2"}, "answers through the new balancer")
    return spare


def act_on(warnings: str, balancer: Machine) -> None:
    """Copy the files and add the lines that `render --static` has named."""
    for source, target in re.findall(r"copy (/\S+) to (/[^\s,]+)", warnings):
        balancer.succeed(f"cp {source} {target}")
    lines = re.findall(r"(?m)^    (?:user|group) .*\n", warnings)
    balancer.succeed("sed -i '/^global/r /dev/stdin' /etc/haproxy/haproxy.cfg.new", "".join(lines))


def test_way_back_keeps_servers_and_edits_over_a_purge_and_a_reboot(served: Served, balancer: Machine) -> None:
    render, purge = printed("go-back", "sh")
    with outage(served.cluster, balancer, "the way back"):
        act_on(balancer.succeed(render), balancer)
        balancer.succeed(purge, "y\n")
    balancer.succeed("rm -r /etc/rosterd")
    balancer.reboot()
    assert answers(balancer) == {"web1", "web2"}
    assert "403" in balancer.succeed("curl -s localhost/secret")
    assert "haproxy" in balancer.succeed("ps -C haproxy -o user=").split()
