"""Containers on several hosts, set up by the commands of docs/setups/scripts.md."""

from __future__ import annotations

import json
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from compose import HOME
from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.containers.lasting import lasting_connections, start_lasting_app
from testbed.containers.quick_start import documented_with, failed
from testbed.polling import until
from tests.e2e.readme import add_host, rosterd, until_served

pytestmark = needs_lab

WITHIN_S = 90.0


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
    token = web1.run("./rosterd-host init").strip()
    web1.run("cd shop; docker compose up -d")
    until_served(lab, web1, 1)
    assert "rosterd" not in web1.run("iptables -S"), "one host needs no exception in Docker's filter"
    assert "gets traffic" in rosterd(web1, "explain shop-app-1")

    joins = {web2: token, web3: web1.run("./rosterd-host token --balancer").strip()}
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda host: host.run(f"./rosterd-host join {joins[host]}"), joins))
    web2.run("cd shop; docker compose up -d")
    for balancer in (web1, web3):
        until_served(lab, balancer, 2)
    assert rosterd(web1, "acme export-key") == rosterd(web3, "acme export-key")
    assert "rosterd-balancer" not in web2.docker("ps", "--all")
    assert json.loads(rosterd(web1, "balancers --json"))["agree"]

    port = tags_of(web1, "shop-app-1@web2")["port"]
    assert answers_to(web3, web2, port)
    assert lab.stranger.get(web2.address, port=int(port)).status == 0
    assert not answers_to(web2, web1, tags_of(web1, "shop-app-1@web1")["port"])
    assert not answers_to(web3, web2, port, "docker run --rm --entrypoint env rosterd-registrar")
    assert f"dport {port}" in web2.run("./rosterd-host firewall")
    web2.run("nft list ruleset")  # the host's older nft can read them

    with lab.stranger.traffic(web1.address) as first, lab.stranger.traffic(web3.address) as second:
        assert "shop-app-1@web2" in web1.attempt("docker exec rosterd-balancer rosterd drain shop-app-1").stderr
        rosterd(web3, "drain --wait 60 @web2")
        web2.docker("restart", "rosterd-agent", "rosterd-registrar")
        web2.run("./rosterd-host up")
        until_served(lab, web1, 1)
        assert tags_of(web1, "shop-app-1@web2").items() >= {"port": port, "state": "drain"}.items()
        rosterd(web1, "ready --wait 60 shop-app-1@web2")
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

        web2.run("./rosterd-host leave")
        until_served(lab, web1, 1)
    assert failed(first) == failed(second) == []
    assert "rosterd" not in web2.run("nft list ruleset 2>&1; iptables -S; docker ps --all; docker volume ls")


UNSTEADY_DOCKER = """#!/bin/sh
case $* in *RestartCount*) { mkdir "$0.failed-1" || mkdir "$0.failed-2"; } 2>/dev/null && exit 1 ;; esac
PATH=${PATH#*:} exec docker "$@"
"""
"""Fails the first two reports of a deploy, as a lost ssh connection would."""


def test_all_hosts_keep_or_drop_a_version_together(lab: Lab) -> None:
    web1, web2 = add_hosts(lab, "web1", "web2")
    web2.run(f"./rosterd-host join {web1.run('./rosterd-host init')}")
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


def test_no_request_reaches_a_container_that_took_over_an_address(lab: Lab) -> None:
    """The balancer's daemon is stopped, so HAProxy keeps the old server and only the host can protect it."""
    (web,) = add_hosts(lab, "web")
    web.run("./rosterd-host init")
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
    until(lambda: "oifname" in web.run("./rosterd-host firewall"), "the port of the successor")
    require_no_way_to_the_successor()

    web.kill()
    web.boot()
    until_served(lab, web, 1, "blog")
    require_no_way_to_the_successor()


def test_host_is_restored_from_its_backup_and_upgraded(lab: Lab) -> None:
    old, app, new = add_hosts(lab, "old", "app", "new")
    back_up = documented_with("docs/setups/scripts.md", "./rosterd-host backup")
    restore = documented_with("docs/setups/scripts.md", "./rosterd-host restore")
    upgrade = documented_with("docs/setups/scripts.md", "./rosterd-host up")
    rotate = documented_with("docs/reference/hosts.md", "docker exec rosterd-balancer rosterd keys rotate")
    app.run(f"./rosterd-host join {old.run('./rosterd-host init')}")
    app.run("cd shop; docker compose up -d")
    until_served(lab, old, 1)
    rosterd(old, "acme export-key --create")
    old.run(rotate)
    old.run(back_up)
    account_key = rosterd(old, "acme export-key")
    shutil.copy(old.home / "rosterd.tar.gz", new.home)
    old.remove()

    new.run(restore)
    until_served(lab, new, 1)
    assert rosterd(new, "acme export-key") == account_key

    started = "docker inspect --format={{.State.StartedAt}} rosterd-agent rosterd-registrar shop-app-1"
    before = app.run(started).split()
    with lab.stranger.traffic(new.address) as responses:
        app.run(upgrade)
        assert app.run(started).split() == before
        app.run("echo 'FROM rosterd-registrar\nLABEL newer=yes' | docker build --quiet --tag other-registrar -")
        app.run(f"export ROSTERD_REGISTRAR_IMAGE=other-registrar; {upgrade}")
        app.run(upgrade)
    assert app.run("docker inspect --format={{.Config.Image}} rosterd-agent").strip() == "other-registrar"
    assert [was == now for was, now in zip(before, app.run(started).split(), strict=True)] == [False, False, True]
    assert failed(responses) == []

    start_lasting_app(app, "my-app")
    upgrade_balancer_under_traffic(lab, new)
    cut_the_power_during_an_upgrade(lab, new)


def derive_image(host: Host, image: str, name: str, line: str) -> None:
    host.run(f"echo 'FROM {image}\n{line}' | docker build --quiet --tag {name} -")


def running_balancers(host: Host) -> list[str]:
    return host.docker("ps", "--filter=name=rosterd-balancer", "--format={{.Names}} {{.Image}}").splitlines()


def upgrade_balancer_under_traffic(lab: Lab, host: Host) -> None:
    derive_image(host, "rosterd-balancer", "broken", "ENV ROSTERD_PROXY__MAXCONN=plenty")
    derive_image(host, "rosterd-balancer", "newer", "LABEL newer=yes")
    derive_image(host, "rosterd-registrar", "rosterd-registrar", "LABEL newer=yes")
    with (
        lasting_connections(lab.stranger, host.address) as lasting,
        lab.stranger.traffic(host.address, methods=("GET", "POST")) as responses,
    ):
        refused = host.attempt("ROSTERD_BALANCER_IMAGE=broken ./rosterd-host up")
        assert (refused.returncode, "proxy.maxconn" in refused.stderr) == (1, True), refused.stderr
        assert "rosterd-balancer rosterd-balancer" in running_balancers(host)
        assert json.loads(rosterd(host, "status --json"))["ready"]
        host.run("ROSTERD_BALANCER_IMAGE=newer ./rosterd-host up")
    assert failed(lasting) == failed(responses) == []
    until(lambda: running_balancers(host) == ["rosterd-balancer newer"], "the old one to end", WITHIN_S, every_s=0.3)


def cut_the_power_during_an_upgrade(lab: Lab, host: Host) -> None:
    derive_image(host, "rosterd-balancer", "never-ready", "ENV ROSTERD_SERF__RPC_ADDRESS=127.0.0.1:9")
    host.run("ROSTERD_BALANCER_IMAGE=never-ready ./rosterd-host up >/dev/null 2>&1 &")
    until(lambda: len(running_balancers(host)) == 2, "the new balancer to start", WITHIN_S, every_s=0.3)
    host.kill()
    host.boot()
    until_served(lab, host, 1)
    assert running_balancers(host) == ["rosterd-balancer newer"]
    host.run("./rosterd-host up")
    names = host.docker("ps", "--all", "--format={{.Names}}").split()
    assert sorted(names) == ["rosterd-agent", "rosterd-balancer", "rosterd-registrar"]
