"""docs/setups/debian.md on booted machines: the commands of each task succeed, and their duration is printed."""

import json
import shutil
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from testbed.markdown import Page
from tests.machines.cluster import Cluster, answers, outage, stopwatch, traffic, until
from tests.machines.conftest import Served, serve
from tests.machines.machine import Machine
from tests.support.certificate import Certificate
from tools.fresh.machine import TREE

PAGE = Page(TREE / "docs" / "setups" / "debian.md")
ROLLING = Page(TREE / "docs" / "setups" / "rolling.md")
AVAILABILITY = Page(TREE / "docs" / "setups" / "shared-address.md")
SETTINGS = "etc/rosterd/rosterd.toml"
TEMPLATE = "etc/rosterd/haproxy.cfg.j2"


@dataclass(frozen=True)
class Shared:
    """An address that balancers share."""

    address: str
    balancers: frozenset[Machine]

    def holders(self) -> set[Machine]:
        """Return the balancers that have the address."""
        return {one for one in self.balancers if f" {self.address}/" in one.run("ip -oneline address").output}

    def until_at(self, balancer: Machine) -> None:
        """Wait until only this balancer has the address."""
        until(lambda: self.holders() == {balancer}, f"address at {balancer.name}")


def shown(task: str, language: str = "sh", page: Page = PAGE) -> str:
    """Return the code blocks of the page for a task."""
    found = [block.text for block in page.blocks if (block.anchor, block.language) == (task, language)]
    assert found, f"{page.path} shows nothing for {task}"
    return "".join(found)


@pytest.fixture(scope="module")
def served(cluster: Cluster) -> Served:
    """A cluster of this file alone, since its tests add machines for good."""
    return serve(cluster)


@pytest.fixture
def settings(served: Served) -> Iterator[Path]:
    """The balancer's settings file, which is restored after the test."""
    file = served.balancer.root / SETTINGS
    before = file.read_text(encoding="utf-8")
    yield file
    file.write_text(before, encoding="utf-8")
    served.until_all_answer()


def until_in_force(balancer: Machine) -> None:
    """Wait until the daemon has applied an edit, and has nothing to report or to change."""
    until(lambda: balancer.run("rosterd status && rosterd plan").code == 0, "edit in force")


def test_node_is_drained_and_made_ready(served: Served) -> None:
    drain, explain, ready = shown("take-a-node-out-for-a-while", page=ROLLING).splitlines()
    with stopwatch("drain, and back"):
        served.balancer.succeed(drain)
        until(lambda: answers(served.balancer) == {"web2"}, "drained node")
        with stopwatch("why no traffic"):
            assert "drain" in served.balancer.run(explain).output
        served.balancer.succeed(ready)
        served.until_all_answer()


def test_node_gets_less_traffic(served: Served) -> None:
    with stopwatch("less traffic"):
        served.webs[0].succeed(shown("give-a-server-less-traffic"))
        until(lambda: " 10" in served.balancer.succeed("rosterd explain web1"), "new weight")
    served.webs[0].succeed("rosterd-node tag --delete weight")


def test_service_is_added(served: Served, settings: Path) -> None:
    """A node of the first service is moved to the new service, and back."""
    balancer, (_, web) = served.balancer, served.webs
    web.succeed("mkdir /srv/shop; echo shop > /srv/shop/index.html")
    web.succeed("systemd-run --unit=shop --working-directory=/srv/shop python3 -m http.server 8000")
    with stopwatch("new service, with its first node"):
        with settings.open("a", encoding="utf-8") as file:
            file.write("\n" + shown("add-a-service", "toml"))
        balancer.run(shown("add-a-service"))
        web.succeed("rosterd-node leave")
        web.succeed(served.line.replace("--role backend --port 3000", "--role shop --port 8000"))
        ask = f"curl --silent --header 'Host: shop.example.org' http://{balancer.address}"
        until(lambda: balancer.run(ask).output == "shop\n", "answer of the new service")
    web.succeed("rosterd-node leave; systemctl stop shop")
    web.succeed(served.line)


def test_https_is_served(served: Served, settings: Path, tmp_path: Path) -> None:
    balancer = served.balancer
    bundle = Certificate.make(tmp_path, "site.example.org", balancer.address).bundle
    with stopwatch("HTTPS"):
        balancer.succeed("install -d -g rosterd -m 750 /etc/rosterd/tls")
        (balancer.root / "etc/rosterd/tls/site.pem").write_text(bundle, encoding="utf-8")
        balancer.succeed("chgrp rosterd /etc/rosterd/tls/site.pem; chmod 640 /etc/rosterd/tls/site.pem")
        with settings.open("a", encoding="utf-8") as file:
            file.write("\n" + shown("https", "toml"))
        ask = f"curl --silent --insecure https://{balancer.address}"
        until(lambda: balancer.run(ask).output in {"web1", "web2"}, "answer by HTTPS")


def test_rejected_edit_is_corrected(served: Served) -> None:
    balancer, template = served.balancer, served.balancer.root / TEMPLATE
    text = template.read_text(encoding="utf-8")
    with stopwatch("rejected edit"):
        template.write_text(f"{text}\n{{{{ nonsense }}}}\n", encoding="utf-8")
        until(lambda: "edit rejected" in balancer.run("rosterd status").output, "rejected edit")
        assert balancer.run("rosterd check").code != 0
        template.write_text(text, encoding="utf-8")
        balancer.succeed("rosterd check")
        until_in_force(balancer)


def test_web_node_is_added_and_removed(served: Served) -> None:
    web = served.cluster.web_server("web3")
    with stopwatch("web node"):
        served.cluster.install_node(web)
        web.succeed(served.line)
        until(lambda: "web3" in answers(served.balancer), "answer of the new web node")
    with stopwatch("leave"):
        web.succeed(shown("remove-a-node-permanently", page=ROLLING))
    assert answers(served.balancer) == {"web1", "web2"}


@pytest.fixture(scope="module")
def second(served: Served) -> Machine:
    """A second balancer, set up with the commands of docs/setups/debian.md."""
    install, join = shown("a-second-balancer").splitlines()
    machine = served.cluster.machine("lb2")
    for package in served.cluster.packages:
        shutil.copy(package, machine.root)  # where commands run
    machine.apt("update")
    with stopwatch("second balancer"):
        machine.apt(install.removeprefix("apt "))
        machine.succeed(join.replace("TOKEN", served.balancer.succeed("rosterd-node token").strip()))
        until(lambda: answers(machine) == {"web1", "web2"}, "answers through the second balancer")
    return machine


@pytest.fixture(scope="module")
def shared(served: Served, second: Machine) -> Shared:
    """The address that both balancers share, set up with the commands of the page."""
    install, share = shown("one-address-for-all-balancers", page=AVAILABILITY).splitlines()
    made = Shared(served.cluster.network.new_address(), frozenset({served.balancer, second}))
    for balancer in made.balancers:
        balancer.apt(install.removeprefix("apt "))
        balancer.succeed(share.replace("192.0.2.10", made.address))
    until(lambda: len(made.holders()) == 1, "address at one balancer")
    return made


def test_second_balancer_serves_the_same(served: Served, second: Machine) -> None:
    for balancer in (served.balancer, second):
        until(lambda: balancer.run("rosterd balancers").code == 0, "agreement")  # noqa: B023  called here only
        assert len(json.loads(balancer.succeed("rosterd balancers --json"))["balancers"]) == 2


def test_no_request_fails_when_a_balancer_restarts_after_a_handover(served: Served, shared: Shared) -> None:
    (first,) = shared.holders()
    (other,) = shared.balancers - {first}
    hand_over = shown("hand-the-address-over", page=AVAILABILITY).splitlines()[0]
    with traffic(served.cluster, shared):
        first.succeed(hand_over)
        shared.until_at(other)
        first.shut_down()
        first.boot()
        until(lambda: answers(first) == {"web1", "web2"}, "answers after the boot")
        shared.until_at(other)


@pytest.mark.parametrize(("event", "end"), [("reboot", Machine.shut_down), ("no power", Machine.cut_power)])
def test_address_moves_when_its_balancer_ends(
    served: Served, shared: Shared, event: str, end: Callable[[Machine], None]
) -> None:
    (first,) = shared.holders()
    (other,) = shared.balancers - {first}
    with outage(served.cluster, shared, f"{event} of the balancer with the shared address"):
        end(first)
        until(lambda: f" {shared.address}/" in other.succeed("ip -oneline address"), "address at the other balancer")
    first.boot()
    until(lambda: answers(first) == {"web1", "web2"}, "answers after the boot")
    shared.until_at(other)
