"""examples/own-config and examples/own-image: a custom template, stock Serf agents, and restarts of the balancer."""

import json
import re
import shutil

import pytest

from compose import HOME
from compose.containers.images import WHEELS
from testbed.containers.hosts import run
from testbed.containers.lab import needs_lab
from testbed.markdown import Page
from testbed.polling import until
from tests.e2e.readme import until_served
from tools.dist import build_rosterd

pytestmark = needs_lab

EXAMPLE = HOME / "examples" / "own-config"
START, LOOK_INSIDE, DRAIN = (block.text for block in Page(EXAMPLE / "README.md").blocks if block.language == "sh")
BALANCER = "site-balancer-1"
TEMPLATE = "rosterd/haproxy.cfg.j2"


def build(folder):
    image = f"rosterd-example-{folder.name}"
    run("docker", "build", f"--tag={image}", str(folder))
    return image


class Site:
    """A copy of the example on a host of its own."""

    def __init__(self, lab, balancer_image="rosterd-balancer"):
        self._lab = lab
        self.host = lab.add("lb", {"rosterd-balancer": balancer_image, "site-web": build(EXAMPLE / "web")})
        self._folder = shutil.copytree(EXAMPLE, self.host.home / "site")

    def run(self, script):
        return self.host.run(f"set -e; cd site\n{script}")

    def edit(self, name, pattern, replacement):
        text, count = re.subn(pattern, replacement, (self._folder / name).read_text())
        assert count
        (self._folder / name).write_text(text)

    def until_served(self, nodes=3):
        until_served(self._lab, self.host, nodes)

    def log(self):
        """Return the balancer's log, of which each line must be JSON."""
        return [json.loads(line) for line in self.run(f"docker logs {BALANCER} 2>&1").splitlines()]

    def restart(self):
        self.run(f"docker restart {BALANCER}")

    def replace_at_another_address(self):
        """Replace the balancer's container, while a further container takes its address."""
        address = f"docker exec {BALANCER} hostname -i"
        before = self.run(address)
        self.run("docker compose rm --stop --force balancer")
        self.run("docker run -d --network site_default site-web sleep 600; docker compose up -d balancer")
        assert self.run(address) != before


def test_example_serves_follows_edits_and_finds_its_nodes_after_restarts(lab):
    site = Site(lab)
    site.run(START)
    site.until_served()
    until(lambda: "STARTING" not in site.run(f"docker exec {BALANCER} supervisorctl status"), "all programs")
    assert site.run(LOOK_INSIDE.replace("| jq .", ">/dev/null")).count("role=web") == 3

    for command, nodes in zip(DRAIN.splitlines(), (2, 3), strict=True):
        site.run(command)
        site.until_served(nodes)
    site.edit(TEMPLATE, "    default_backend", r"    http-request deny if { path /private }\n\g<0>")
    until(lambda: lab.stranger.get(site.host.address, "shop/private").status == 403, "the edit")

    site.restart()
    site.until_served()
    site.run(f"docker kill {BALANCER}; docker start {BALANCER}")
    site.until_served()
    assert any(line.get("path") == "/private" for line in site.log())
    site.replace_at_another_address()
    site.until_served()


@pytest.mark.release  # tests/scenarios/test_agent_restart.py has the agent's part
def test_balancer_without_a_key_is_found_at_its_address_and_else_names_the_remedy(lab):
    site = Site(lab)
    site.edit("compose.yaml", "/run/secrets/gossip_key", '""')
    site.edit("compose.yaml", r" -encrypt=.*|.*secrets:.*\n|  gossip_key:.*\n", "")
    site.run("docker compose up -d --scale web=3")
    site.until_served()
    site.restart()
    site.until_served()

    site.replace_at_another_address()
    until(lambda: "serf join" in site.host.attempt(f"docker exec {BALANCER} rosterd status").stdout, "the remedy")
    assert any("serf join" in line.get("message", "") for line in site.log())
    assert "role=web" not in site.run(f"docker exec {BALANCER} serf members")
    site.run("docker compose exec web serf join balancer")
    site.until_served()


def test_agent_on_another_machine_keeps_its_udp_gossip_with_a_new_container(lab):
    site, node = Site(lab), lab.add("node", {"web": build(EXAMPLE / "web")})
    make_key, check, _ = START.splitlines()
    key = site.run(f"{make_key}; cut -d= -f2- .env").strip()
    site.edit(".env", r"\Z", f"COMPOSE_FILE=compose.yaml:host-network.yaml\nADDRESS={site.host.address}\n")
    site.run(f"{check}; docker compose up -d balancer")
    options = f"-bind={node.address} -retry-join={site.host.address} -retry-interval=1s -encrypt={key}"
    node.run(f"docker run -d --network host web serf agent -node=far -tag role=web {options}")
    site.until_served(1)
    site.run("docker compose up -d --force-recreate balancer")
    site.until_served(1)
    until(lambda: "Ack from 'far'" in site.run(f"docker exec {BALANCER} serf query ping"), "a response over UDP")


@pytest.mark.release
def test_own_image_logs_json_and_starts_haproxy_once(lab, tmp_path):
    recipe = shutil.copytree(EXAMPLE.with_name("own-image"), tmp_path / "own-image")
    build_rosterd(shutil.copytree(WHEELS, recipe / "wheels", dirs_exist_ok=True))
    shutil.copy(HOME / "requirements" / "balancer.lock", recipe / "wheels")
    dockerfile = recipe / "Dockerfile"  # a container may not reach the package index
    dockerfile.write_text(dockerfile.read_text().replace("--find-links", "--no-index --find-links"))
    site = Site(lab, build(recipe))
    site.edit(TEMPLATE, "defaults\n", "defaults\n    log stdout len 12000 format raw local0\n")
    site.run(START)
    site.until_served()
    supervised = site.run(f"docker exec {BALANCER} cat /var/log/rosterd/supervisord.log")
    assert supervised.count("spawned: 'haproxy'") == 1
    site.run(LOOK_INSIDE.replace("| jq .", ""))
    site.restart()
    site.until_served()
    log = site.log()
    assert any(line["event"] == "member.joined" for line in log)
    assert any(line.get("status") == 200 for line in log)
