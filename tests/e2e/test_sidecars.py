"""The Compose set-up with sidecars on a host of its own: the gossip key changes, and a resolver does not answer."""

import json

import pytest

from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.containers.quick_start import COMPOSE_FILE, documented, documented_with
from testbed.polling import until
from tests.e2e.readme import usual_images

pytestmark = [needs_lab, pytest.mark.more_sidecars]


@pytest.fixture
def host(lab: Lab) -> Host:
    return lab.add("host", usual_images())


def test_other_projects_return_after_the_key_is_lost_and_stay_during_a_rotation(lab: Lab, host: Host) -> None:
    blog = documented("docs/setups/sidecars.md", "yaml")[0].replace("my-blog", "my-app")
    for project, text in (("shop", COMPOSE_FILE.read_text(encoding="utf-8")), ("blog", blog)):
        (host.home / project).mkdir()
        (host.home / project / "compose.yaml").write_text(text)

    def shop(command: str) -> str:
        return host.run(f"cd shop; {command}")

    def answering() -> set[str]:
        responses = [lab.stranger.get(host.address, "blog.localhost/") for _ in range(4)]
        return {response.body for response in responses if response.status == 200}

    def logged(event: str) -> list[str]:
        lines = map(json.loads, host.docker("logs", "shop-registrar-1").splitlines())
        return sorted(line["container"] for line in lines if line["event"] == event)

    def agents() -> set[str]:
        return set(host.docker("ps", "--quiet", "--filter=name=rosterd-agent-blog").split())

    def is_drained() -> bool:
        return "state=drain" in host.attempt("docker exec shop-balancer-1 rosterd explain blog-web-2").stdout

    shop("docker compose up -d balancer registrar")
    host.run("cd blog; docker compose up -d --scale web=2")
    until(lambda: len(answering()) == 2, "both containers to answer", every_s=0.5)
    # A server can answer before the daemon sees it up, and until then the other one counts as the last.
    drain = "docker exec shop-balancer-1 rosterd drain blog-web-2"
    until(lambda: host.attempt(drain).returncode == 0, "the drain to be accepted", every_s=0.5)

    shop("docker compose down -v --timeout 1 || true")  # older versions fail at the network, which is in use
    shop("docker compose up -d balancer registrar")
    until(is_drained, "the drained container to return, and be drained", every_s=0.5)
    until(lambda: len(answering()) == 1, "the other container to answer", every_s=0.5)
    assert logged("container.key_outdated") == ["blog-web-1", "blog-web-2"]

    # A registrar that starts in the middle of a rotation has the old key, and must not give it to the others.
    before = agents()
    rotation = documented_with("docs/reference/hosts.md", "haproxy.node.keys replace")
    rotate, _, store = rotation.partition("&&")
    shop(f"{rotate}'")
    shop("docker compose restart registrar")
    until(lambda: len(logged("agent.started")) == 4, "the registrar's own agent", every_s=0.5)
    shop(f"docker compose exec balancer sh -c '{store}")
    until(lambda: "shop-registrar-1" in logged("container.key_outdated"), "the registrar to take the key", every_s=0.5)
    host.run("cd blog; docker compose up -d --scale web=3")
    until(lambda: len(answering()) == 2, "a new container to answer", every_s=0.5)
    assert before < agents()
    assert logged("container.key_outdated") == ["blog-web-1", "blog-web-2", "shop-registrar-1"]


def test_balancer_does_not_wait_for_the_name_of_the_log_collector(host: Host) -> None:
    """The resolver never answers, so a lookup takes minutes. A collector that the engine knows gets the logs."""
    host.run("iptables -A INPUT -p udp --dport 53 -j DROP; docker network create shop")
    silent = (f"--dns={host.address}", "--dns-option=timeout:30", "--dns-option=attempts:5")
    # On the default network the engine's own resolver, which gives up sooner, is not in between.
    alone = ("--add-host=cluster:127.0.0.1", *silent)
    host.docker("run", "--detach", "--name=alone", *alone, "rosterd-balancer")
    until(lambda: "daemon.ready" in host.docker("logs", "alone"), "the balancer, and its log", every_s=0.5)

    accept = "import socket; print(socket.create_server(('', 2514)).accept()[0].recv(999))"
    host.docker("run", "--detach", "--name=logs", "--network=shop", "my-app", "/usr/bin/python3.13", "-c", accept)
    host.docker("run", "--detach", "--name=cluster", "--network=shop", "rosterd-balancer")
    until(lambda: "relp_version" in host.docker("logs", "logs"), "the collector to be contacted", every_s=0.5)
