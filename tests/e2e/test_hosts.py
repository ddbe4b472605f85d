"""Containers on several hosts, with rosterctl and with the commands of docs/setups/scripts.md."""

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from compose import HOME
from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.containers.quick_start import documented_with, failed
from testbed.polling import until
from tests.e2e.readme import SHOP, add_host, rosterd, running_balancers, until_served, write_project

pytestmark = needs_lab

WITHIN_S = 90.0
PROXY = "http://127.0.0.1:9"


def add_hosts(lab: Lab, *names: str) -> list[Host]:
    """Add hosts, of which the second has the newest Docker."""
    return [add_host(lab, name, newest=number == 2) for number, name in enumerate(names, 1)]


def tags_of(balancer: Host, node: str) -> dict[str, str]:
    members = json.loads(rosterd(balancer, "members --json"))["members"]
    return next(row["tags"] for row in members if (row["node"], row["status"]) == (node, "alive"))


def answers_to(asker: Host, host: Host, port: str, prefix: str = "") -> bool:
    probe = f"import socket; socket.create_connection(('{host.address}', {port}), 3)"
    return asker.attempt(f'{prefix} python3 -c "{probe}"').returncode == 0


def test_sites_are_served_from_several_hosts(lab: Lab) -> None:
    web1, web2, web3 = add_hosts(lab, "web1", "web2", "web3")
    hosts = {"hosts": [web1.url, web2.url], "balancers": [web3.url]}
    write_project(web1, "shop", {"app": SHOP}, name="shop", **{"x-rosterd": hosts})

    def rosterctl(arguments: str) -> str:
        return web1.run(f"cd shop; rosterctl {arguments}")

    rosterctl("setup --dry-run")
    assert web1.run("docker ps --all --quiet; docker volume ls --quiet") == ""
    with ThreadPoolExecutor() as pool:
        setups = list(pool.map(web1.attempt, ["cd shop; rosterctl setup"] * 2))
    assert sorted(setup.returncode for setup in setups) == [0, 2], setups
    rosterctl("deploy")
    for balancer in (web1, web3):
        until_served(lab, balancer, 2)
    assert rosterd(web1, "acme export-key") == rosterd(web3, "acme export-key")
    assert "rosterd-balancer" not in web2.docker("ps", "--all")
    assert json.loads(rosterctl("balancers --json"))["agree"]

    port = tags_of(web1, "shop-app-1@web2")["port"]
    assert answers_to(web3, web2, port)
    assert lab.stranger.get(web2.address, port=int(port)).status == 0
    assert not answers_to(web2, web1, tags_of(web1, "shop-app-1@web1")["port"])
    assert not answers_to(web3, web2, port, "docker run --rm --entrypoint env rosterd-registrar")
    assert f"dport {port}" in rosterctl(f"firewall --on {web2.url}")
    web2.run("nft list ruleset")  # the host's older nft can read them

    with lab.stranger.traffic(web1.address) as first, lab.stranger.traffic(web3.address) as second:
        assert "shop-app-1@web2" in web1.attempt("rosterctl drain shop-app-1").stderr
        rosterctl(f"drain --on {web3.url} --wait 60 @web2")
        web2.docker("restart", "rosterd-agent", "rosterd-registrar")
        rosterctl(f"up --on {web2.url}")
        until_served(lab, web1, 1)
        assert tags_of(web1, "shop-app-1@web2").items() >= {"port": port, "state": "drain"}.items()
        rosterctl("ready --wait 60 shop-app-1@web2")
        until_served(lab, web3, 2)

        web2.docker("kill", "shop-app-1")
        until_served(lab, web1, 1)
        web2.docker("start", "shop-app-1")
        until_served(lab, web1, 2)

        # A request on a connection that the dead host had accepted is retried too.
        curl = "curl -sf -m 60 --noproxy '*' --rate 5/s -H 'Host: shop' --fail-early"
        with ThreadPoolExecutor() as pool:
            kept_alive = pool.submit(lab.stranger.run, f"{curl} 'http://{web1.address}/?[1-30]'")
            sent = len(first)
            until(lambda: len(first) > sent + 30, "requests on the kept connection")
            web2.kill()
            kept_alive.result()
        web2.boot()
        until_served(lab, web3, 2)

        rosterctl(f"leave --on {web2.url}")
        until_served(lab, web1, 1)
    # Each of the two kills can come between a response's headers and its body, and HAProxy cannot repeat that one.
    lost = failed(first) + failed(second)
    assert [response for response in lost if not response.body.startswith("IncompleteReadError")] == []
    assert len(lost) <= 2
    assert "rosterd" not in web2.run(
        "nft list ruleset 2>&1; iptables -S; docker ps -a --format {{.Names}}; docker volume ls"
    )


@pytest.mark.release
def test_survivor_gets_a_balancer_when_the_only_one_is_lost(lab: Lab) -> None:
    """The steps of docs/guide/hosts.md. `blog` stands for the sites that the lost settings may have protected."""
    web1, web2 = add_hosts(lab, "web1", "web2")

    def name_hosts(*hosts: Host) -> None:
        write_project(web2, "shop", {"app": SHOP}, name="shop", **{"x-rosterd": {"hosts": [h.url for h in hosts]}})

    def setup(options: str = "") -> int:
        done = web2.attempt(f"cd shop; rosterctl setup {options}")
        print(f"$ rosterctl setup {options}\n{done.stderr}")  # noqa: T201  shown if the test fails
        return done.returncode

    name_hosts(web1, web2)
    web2.run("cd shop; rosterctl setup; rosterctl deploy")
    web2.run("docker run -d --name blog --label rosterd.hosts=blog other-app")
    until_served(lab, web1, 1, "blog")
    apps = web2.run("docker inspect --format={{.State.StartedAt}} blog shop-app-1")

    name_hosts(web2)
    assert setup("--yes") == 2, "the balancer is alive"
    web1.kill()
    until(lambda: setup("--dry-run") == 0, "the loss to be noticed", WITHIN_S, every_s=2)
    assert setup() == 2, "nobody has agreed"
    assert running_balancers(web2) == []

    assert setup("--yes") == 0
    until_served(lab, web2, 1)
    until(lambda: lab.stranger.get(web2.address, "blog/").status == 503, "the other project to be closed")
    assert setup("--open blog --yes") == 0
    until_served(lab, web2, 1, "blog")
    assert web2.run("docker inspect --format={{.State.StartedAt}} blog shop-app-1") == apps

    web2.docker("tag", "other-app", "my-app")
    web2.run("cd shop; rosterctl deploy --watch 0 --yes")
    until_served(lab, web2, 1, version="2")


def test_no_request_reaches_a_container_that_took_over_an_address(lab: Lab) -> None:
    """The balancer's daemon is stopped, so HAProxy keeps the old server and only the host can protect it."""
    (web,) = add_hosts(lab, "web")
    web.run("rosterctl setup")
    address = "docker inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}'"
    web.run("docker run -d --name shop --label rosterd.hosts=shop my-app")
    until_served(lab, web, 1)
    old, port = web.run(f"{address} shop"), tags_of(web, "shop@web")["port"]
    web.run("docker exec rosterd-balancer supervisorctl -s unix:///run/node/supervisor.sock stop rosterd")

    def require_no_way_to_the_successor() -> None:
        assert web.run(f"{address} blog") == old
        curl = f"curl -sf -m 2 --noproxy '*' http://{old.strip()}:8000/"
        until(lambda: web.attempt(curl).returncode == 0, "the successor to listen", WITHIN_S, every_s=0.3)
        assert not answers_to(web, web, port)
        assert lab.stranger.get(web.address, timeout_s=2).status != 200

    web.docker("kill", "rosterd-agent", "rosterd-registrar")
    web.run("docker rm -f shop; docker run -d --name blog --restart always --label rosterd.hosts=blog other-app")
    require_no_way_to_the_successor()
    web.run("nft delete table bridge rosterd")
    assert answers_to(web, web, port), "nothing but that table was in the way"

    web.docker("start", "rosterd-agent", "rosterd-registrar")
    until(lambda: "oifname" in web.run("rosterctl firewall"), "the port of the successor", every_s=0.5)
    require_no_way_to_the_successor()

    web.kill()
    web.boot()
    until_served(lab, web, 1, "blog")
    require_no_way_to_the_successor()


UNSTEADY_DOCKER = """#!/bin/sh
case $* in *RestartCount*) { mkdir "$0.failed-1" || mkdir "$0.failed-2"; } 2>/dev/null && exit 1 ;; esac
PATH=${PATH#*:} exec docker "$@"
"""
"""Fails the first two reports of a deploy, as a lost ssh connection would."""


@pytest.mark.stored_data
def test_scripts_set_up_a_host_deploy_purge_and_restore(lab: Lab) -> None:
    (web,) = add_hosts(lab, "web")
    web.run("./rosterd-host init; cd shop; docker compose up -d")
    until_served(lab, web, 1)
    with lab.stranger.traffic(web.address, rate=10, methods=("GET", "POST")) as responses:
        web.run("cd shop; docker tag other-app my-app; ../rosterd-deploy --watch 1 app")
        until_served(lab, web, 1, version="2")
    assert failed(responses) == []

    account_key = rosterd(web, "acme export-key --create")
    web.run(documented_with("docs/setups/scripts.md", "./rosterd-host backup"))
    web.run("docker volume create uploads; ./rosterd-host leave --purge")
    assert web.docker("volume", "ls", "--quiet") == "uploads\n"
    web.run(documented_with("docs/setups/scripts.md", "./rosterd-host restore"))
    until_served(lab, web, 1, version="2")
    assert rosterd(web, "acme export-key") == account_key


@pytest.mark.release
@pytest.mark.stored_data
def test_scripts_deploy_restore_and_upgrade(lab: Lab) -> None:
    web1, web2 = add_hosts(lab, "web1", "web2")
    (web1.home / "config.json").write_text(json.dumps({"proxies": {"default": {"httpsProxy": PROXY}}}))
    web2.run(f"./rosterd-host join {web1.run('DOCKER_CONFIG=$PWD ./rosterd-host init')}")
    assert json.loads(web1.run("./rosterd-host up --json"))["host"]["address"] == web1.address
    assert PROXY in web1.docker("inspect", "rosterd-balancer"), "it keeps the proxy of its own host"
    keep_or_drop_a_version_together(lab, web1, web2)
    restore_from_a_backup(lab, web1)
    upgrade_only_what_has_changed(web2)
    refuse_a_broken_balancer(lab, web1)
    cut_the_power_during_an_upgrade(lab, web1)


def keep_or_drop_a_version_together(lab: Lab, web1: Host, web2: Host) -> None:
    migrate = {"image": "my-app", "command": ["/usr/bin/python3.13", "-S", "-c", "open('/data/runs', 'a').write('x')"]}
    app = {
        "image": "${IMAGE:-my-app}",
        "labels": ["rosterd.hosts=shop"],
        "environment": {"FAILS": "${FAILS:-0}"},
        "volumes": [f"{Path(__file__).with_name('flaky_app.py')}:/app/plain.py:ro"],
        "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
    }
    for host in (web1, web2):
        services = {"app": app, "migrate": migrate | {"volumes": [f"{web1.home}:/data"], "user": "0"}}
        (host.home / "shop" / "compose.yaml").write_text(json.dumps({"services": services}))
        host.run("cd shop; docker compose up -d --no-deps app")
    until_served(lab, web1, 2)
    deploy = f"{HOME}/compose/rosterd-deploy --on {web1.url} --on {web2.url} --watch 3"

    def versions() -> list[str]:
        return sorted(until_served(lab, web1, 2))

    with lab.stranger.traffic(web1.address, "shop/cart") as responses:
        before = versions()
        assert web1.attempt(f"cd shop; FAILS=1 {deploy} --skip-init app").returncode == 1
        assert versions() == before
        here_only = web1.attempt(f"cd shop; FAILS=1 {HOME}/compose/rosterd-deploy --skip-init --try /cart app")
        assert "does not replace shop-app-1@web2" in here_only.stderr

        assert web1.attempt(f"cd shop; {deploy} --on unix:///no/engine app").returncode == 2

        (web1.home / "docker").write_text(UNSTEADY_DOCKER)
        (web1.home / "docker").chmod(0o755)
        web1.run(f"cd shop; PATH={web1.home}:$PATH IMAGE=other-app {deploy} app")
        assert (web1.home / "docker.failed-2").exists()
        assert [body.split()[0] for body in versions()] == ["2", "2"]
        assert (web1.home / "runs").read_text() == "x"

        web1.run(f"cd shop; {deploy} --rollback app")
        assert [body.split()[0] for body in versions()] == ["1", "1"]
    assert failed(responses) == []


def restore_from_a_backup(lab: Lab, host: Host) -> None:
    account_key = rosterd(host, "acme export-key --create")
    host.run(documented_with("docs/setups/scripts.md", "./rosterd-host backup"))
    host.run("docker rm --force $(docker ps --all --quiet); docker volume rm $(docker volume ls --quiet)")
    assert host.attempt("head -c -4 rosterd.tar.gz | ./rosterd-host restore").returncode == 1
    assert "rosterd-state" not in host.docker("volume", "ls"), "nothing was unpacked"
    host.run(documented_with("docs/setups/scripts.md", "./rosterd-host restore"))
    until_served(lab, host, 1)
    assert rosterd(host, "acme export-key") == account_key


def derive_image(host: Host, image: str, name: str, line: str) -> None:
    host.run(f"echo 'FROM {image}\n{line}' | docker build --quiet --tag {name} -")


def upgrade_only_what_has_changed(host: Host) -> None:
    upgrade = documented_with("docs/setups/scripts.md", "./rosterd-host up")
    derive_image(host, "rosterd-registrar", "newer", "LABEL newer=yes")
    host.run(f"export ROSTERD_REGISTRAR_IMAGE=newer; {upgrade}")
    before = host.docker("ps", "--quiet")
    host.run(upgrade)
    assert host.docker("ps", "--quiet") == before
    assert host.docker("inspect", "--format={{.Config.Image}}", "rosterd-agent").strip() == "newer"


def refuse_a_broken_balancer(lab: Lab, host: Host) -> None:
    derive_image(host, "rosterd-balancer", "broken", "ENV ROSTERD_PROXY__MAXCONN=plenty")
    with lab.stranger.traffic(host.address, methods=("GET", "POST")) as responses:
        refused = host.attempt("ROSTERD_BALANCER_IMAGE=broken ./rosterd-host up")
        assert (refused.returncode, "proxy.maxconn" in refused.stderr) == (1, True), refused.stderr
        assert json.loads(rosterd(host, "status --json"))["ready"]
    assert failed(responses) == []
    until(lambda: running_balancers(host) == ["rosterd-balancer rosterd-balancer"], "the old one alone", every_s=0.3)


def cut_the_power_during_an_upgrade(lab: Lab, host: Host) -> None:
    derive_image(host, "rosterd-balancer", "never-ready", "ENV ROSTERD_SERF__RPC_ADDRESS=127.0.0.1:9")
    host.run("ROSTERD_BALANCER_IMAGE=never-ready ./rosterd-host up >/dev/null 2>&1 &")
    until(lambda: len(running_balancers(host)) == 2, "the new balancer to start", WITHIN_S, every_s=0.3)
    host.kill()
    host.boot()
    until_served(lab, host, 1)
    assert running_balancers(host) == ["rosterd-balancer rosterd-balancer"]
    host.run("./rosterd-host up")
    names = host.docker("ps", "--all", "--filter=name=^rosterd-", "--format={{.Names}}").split()
    assert sorted(names) == ["rosterd-agent", "rosterd-balancer", "rosterd-registrar"]
