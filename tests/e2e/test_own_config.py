"""examples/own-config and examples/own-image: the first quick start, the tutorial, and restarts of the balancer."""

import json
import re
import shutil

import pytest

from compose import HOME
from compose.containers.images import WHEELS
from testbed.containers.hosts import run
from testbed.containers.lab import needs_lab
from testbed.containers.quick_start import documented, documented_with, failed
from testbed.polling import until
from tests.e2e.readme import until_served
from tests.e2e.tutorial import Reader
from tools.dist import build_rosterd

pytestmark = needs_lab

EXAMPLE = HOME / "examples" / "own-config"
(START,) = documented("examples/own-config/README.md", "sh")
LOOK_INSIDE = """
docker compose exec balancer rosterd status
docker compose exec balancer serf members
docker compose exec balancer supervisorctl status
"""
PROJECT = "rosterd-example"
BALANCER = f"{PROJECT}-balancer-1"
TEMPLATE = "rosterd/haproxy.cfg.j2"


def build(folder):
    image = f"rosterd-example-{folder.name}"
    run("docker", "build", f"--tag={image}", str(folder))
    return image


class Site:
    """A host of its own for a copy of the example, which is in the folder `~/project`."""

    def __init__(self, lab, balancer_image="rosterd-balancer", project=PROJECT):
        self._lab = lab
        self.host = lab.add("lb", {"rosterd-balancer": balancer_image, f"{project}-web": build(EXAMPLE / "web")})
        self._folder = self.host.home / project

    def copy_example(self):
        shutil.copytree(EXAMPLE, self._folder)

    def run(self, script):
        return self._run_in(self._folder, script)

    def run_in_clone(self, script):
        """Run the commands with which a page copies the example. The fixture `images` has done their first line."""
        clone = self.host.home / "clone"
        shutil.copytree(EXAMPLE, clone / EXAMPLE.relative_to(HOME))
        return self._run_in(clone, script.removeprefix("make images\n"))

    def _run_in(self, folder, script):
        plugins = 'DOCKER_CONFIG="${DOCKER_CONFIG:-$HOME/.docker}"'
        return self.host.run(f"export {plugins} HOME={self.host.home} no_proxy=localhost; cd {folder}\n{script}")

    def edit(self, name, pattern, replacement):
        text, count = re.subn(pattern, replacement, (self._folder / name).read_text())
        assert count
        (self._folder / name).write_text(text)

    def until_served(self, nodes=3):
        until_served(self._lab, self.host, nodes)

    def log(self):
        """Return the balancer's log, of which each line must be JSON."""
        lines = self.run(f"docker logs {self._folder.name}-balancer-1 2>&1").splitlines()
        return [json.loads(line) for line in lines]

    def restart(self):
        self.run(f"docker restart {BALANCER}")

    def replace_at_another_address(self):
        """Replace the balancer's container, while a further container takes its address."""
        address = f"docker exec {BALANCER} hostname -i"
        before = self.run(address)
        self.run("docker compose rm --stop --force balancer")
        self.run(f"docker run -d --network {PROJECT}_default {PROJECT}-web sleep 600; docker compose up -d balancer")
        assert self.run(address) != before


def test_tutorial_runs_as_printed_and_loses_no_request(lab):
    site = Site(lab, project="rosterd-tutorial")
    reader = Reader(site)
    reader.follow("start-the-container")
    reader.follow("join-a-node")
    with lab.stranger.traffic(site.host.address) as responses:
        reader.follow("follow-the-logs")
        site.until_served(2)
        reader.follow("edit-the-template")
        reader.follow("ten-edits-become-one-reload")
        reader.follow("break-the-template")
        reader.follow("drain-a-node")
    assert failed(responses) == []

    log = site.log()
    reloads = [line["lines_added"] for line in log if line["event"] == "proxy.reloaded"]
    assert reloads == [[f"backend web: http-response set-header X-Edit {edit}"] for edit in (0, 10)]
    assert sum(line.get("message") == "Reloading HAProxy" for line in log) == 2, "HAProxy's own count"

    reader.follow("clean-up")
    assert not reader.unread
    assert not site.host.run("docker ps --all --quiet; docker volume ls --quiet")


def test_quick_start_serves_follows_edits_and_finds_its_nodes_after_restarts(lab):
    site = Site(lab)
    node = site.run_in_clone(documented_with("README.md", "examples/own-config")).strip()
    assert node in site.run("docker ps --quiet").split()
    site.until_served()
    until(lambda: "STARTING" not in site.run(f"docker exec {BALANCER} supervisorctl status"), "all programs")
    assert site.run(LOOK_INSIDE).count("role=web") == 3

    for change, nodes in (("-set state=drain", 2), ("-delete state", 3)):
        site.run(f"docker compose exec --index 1 web serf tags {change}")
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
    site.copy_example()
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
    site.copy_example()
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
    site.copy_example()
    site.edit(TEMPLATE, "defaults\n", "defaults\n    log stdout len 12000 format raw local0\n")
    site.run(START)
    site.until_served()
    supervised = site.run(f"docker exec {BALANCER} cat /var/log/rosterd/supervisord.log")
    assert supervised.count("spawned: 'haproxy'") == 1
    site.run(LOOK_INSIDE)
    site.restart()
    site.until_served()
    log = site.log()
    assert any(line["event"] == "member.joined" for line in log)
    assert any(line.get("status") == 200 for line in log)
