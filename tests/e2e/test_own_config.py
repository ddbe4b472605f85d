"""examples/own-config and examples/own-image: the first quick start, the tutorial, and restarts of the balancer."""

import platform
import shutil

import pytest

from compose import HOME
from compose.containers.images import WHEELS, fetched_python
from testbed.containers.lab import needs_lab
from testbed.containers.quick_start import documented, documented_with, failed
from testbed.polling import until
from tests.e2e.own_config import BALANCER, EXAMPLE, TEMPLATE, Site, build
from tests.e2e.tutorial import Reader
from tools.dist import build_rosterd

pytestmark = needs_lab

(START,) = documented("examples/own-config/README.md", "sh")
LOOK_INSIDE = """
docker compose exec balancer rosterd status
docker compose exec balancer serf members
docker compose exec balancer supervisorctl status
"""


def until_programs_run(site):
    def are_running():
        status = site.attempt(f"docker exec {BALANCER} supervisorctl status")
        return status.returncode == 0 and "STARTING" not in status.stdout

    until(are_running, "all programs", every_s=0.5)


def assert_signals_reload(lab, site):
    """Each signal reloads HAProxy once, and restarts no program."""

    def reloads():
        return sum(line["event"] == "proxy.reloaded" for line in site.log())

    programs = site.run(f"docker exec {BALANCER} supervisorctl pid all")
    with lab.stranger.traffic(site.host.address) as responses:
        for count, name in enumerate(("HUP", "USR2"), reloads() + 1):
            site.run(f"docker kill -s {name} {BALANCER}")
            until(lambda count=count: reloads() == count, f"the reload after {name}", every_s=0.3)
    assert failed(responses) == []
    assert site.run(f"docker exec {BALANCER} supervisorctl pid all") == programs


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
    assert reloads == [["backend web: http-response set-header"]] * 2
    assert sum(line.get("message") == "Reloading HAProxy" for line in log) == 2, "HAProxy's own count"

    reader.follow("clean-up")
    assert not reader.unread
    assert not site.host.run("docker ps --all --quiet; docker volume ls --quiet")


def test_quick_start_serves_follows_edits_and_finds_its_nodes_after_restarts(lab):
    site = Site(lab)
    node = site.run_in_clone(documented_with("README.md", "examples/own-config")).strip()
    assert node in site.run("docker ps --quiet").split()
    site.until_served()
    until_programs_run(site)
    assert site.run(LOOK_INSIDE).count("role=web") == 3

    for change, nodes in (("-set state=drain", 2), ("-delete state", 3)):
        site.run(f"docker compose exec --index 1 web serf tags {change}")
        site.until_served(nodes)
    site.edit(TEMPLATE, "    default_backend", r"    http-request deny if { path /private }\n\g<0>")
    until(lambda: lab.stranger.get(site.host.address, "shop/private").status == 403, "the edit", every_s=0.2)

    assert_signals_reload(lab, site)
    site.run(f"docker exec {BALANCER} test -f /etc/haproxy/errors/503.http")
    refused = site.attempt("./replace")
    assert (refused.returncode, "published ports" in refused.stderr) == (1, True)

    site.run("docker compose exec balancer rosterd keys rotate")
    site.host.restart_engine()  # after a signal, and with a key that the secret lacks
    site.until_served()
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
    site.edit("compose.yaml", r".*secrets:.*\n|  gossip_key:.*\n", "")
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
    # HAProxy serves its stored servers before the new agent listens.
    ping = f"docker exec {BALANCER} serf query ping"
    until(lambda: "Ack from 'far'" in site.attempt(ping).stdout, "a response over UDP", every_s=0.5)


@pytest.mark.release
def test_own_image_logs_json_and_starts_haproxy_once(lab, tmp_path):
    recipe = shutil.copytree(EXAMPLE.with_name("own-image"), tmp_path / "own-image")
    build_rosterd(shutil.copytree(WHEELS, recipe / "wheels", symlinks=True, dirs_exist_ok=True))
    (recipe / "wheels" / fetched_python(platform.machine()).name).rename(recipe / "wheels" / "python")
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
    until_programs_run(site)
    site.run(LOOK_INSIDE)
    assert_signals_reload(lab, site)
    site.run("docker compose exec balancer rosterd keys rotate")
    site.restart()
    site.until_served()
    log = site.log()
    assert any(line["event"] == "member.joined" for line in log)
    assert any(line.get("status") == 200 for line in log)
