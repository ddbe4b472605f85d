"""Services that settings add and remove, on a real balancer under traffic: HAProxy 3.4 and newer need no reload."""

import json
import re
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from rosterd.proxy.runtime_api.master import BACKENDS_SINCE, version_of
from testbed.balancer import PROGRAM, Balancer


def service(name: str, **changes: object) -> dict[str, Any]:
    """Return the settings of a service for the host NAME.example.org, with the members of the role NAME."""
    return {"name": name, "match": {"role": name}, "hosts": [f"{name}.example.org"]} | changes


NODES = {"name": "nodes"}


@pytest.fixture
def balancer(tmp_path: Path) -> Iterator[Balancer]:
    """A balancer with one service."""
    with Balancer(tmp_path) as made:
        set_services(made, NODES)
        made.start()
        yield made


def set_services(balancer: Balancer, *services: dict[str, Any]) -> None:
    """Write these services into the settings file."""
    balancer.settings["services"] = list(services)
    balancer.write_settings()


def is_live(balancer: Balancer) -> bool:
    """True if this HAProxy can add backends at run time."""
    return version_of(balancer.running().version) >= BACKENDS_SINCE


def test_service_is_added_and_removed_without_a_failed_request(balancer: Balancer) -> None:
    """A restarted HAProxy has the same services."""
    node, shop = balancer.add_web(), balancer.add_web(role="shop")
    balancer.wait_served(node)
    balancer.wait_converged()
    worker, live = balancer.running().pid, is_live(balancer)
    with balancer.traffic():
        set_services(balancer, NODES, service("shop"))
        balancer.until(lambda: balancer.answering(host="shop.example.org") == {shop.address}, "the new service")
        balancer.wait_converged()
        assert (balancer.running().pid == worker) is live
        assert "backend shop from" in balancer.haproxy.config.read_text(encoding="utf-8")

        balancer.daemon.end()
        balancer.daemon.start()
        balancer.wait_converged()
        assert (balancer.running().pid == worker) is live

        set_services(balancer, NODES)
        balancer.until(
            lambda: balancer.answering(host="shop.example.org") == {node.address}, "the removal of the service"
        )
        balancer.until(lambda: "shop" not in balancer.running().backends, "the removal of its servers")
        balancer.wait_converged()
    assert (balancer.running().pid == worker) is live
    assert bool(balancer.daemon.events("proxy.reloaded")) is not live
    assert balancer.daemon.events("service.down") == []
    assert balancer.daemon.events("server.down") == []

    set_services(balancer, NODES, service("shop"))
    balancer.until(lambda: balancer.answering(host="shop.example.org") == {shop.address}, "the service again")
    balancer.wait_converged()
    assert (balancer.running().pid == worker) is live
    balancer.kill_haproxy()
    balancer.start_haproxy()
    balancer.until(lambda: balancer.answering(host="shop.example.org") == {shop.address}, "the service after a restart")


def test_restart_of_the_daemon_soon_after_a_service_was_added_causes_no_reload(tmp_path: Path) -> None:
    """A new service is written into the file at once, although changes of servers are written much later."""
    with Balancer(tmp_path, {"reload": {"file_debounce_s": 3600, "file_max_delay_s": 3600}}) as balancer:
        set_services(balancer, NODES)
        balancer.start()
        node, shop = balancer.add_web(), balancer.add_web(role="shop")
        balancer.until(lambda: balancer.answering() == {node.address}, "the first service")
        set_services(balancer, NODES, service("shop"))
        balancer.until(lambda: balancer.answering(host="shop.example.org") == {shop.address}, "the new service")
        balancer.until(lambda: "backend shop from" in balancer.haproxy.config.read_text(encoding="utf-8"), "the file")
        worker, mark = balancer.running().pid, balancer.daemon.mark()
        balancer.daemon.end(signal.SIGKILL)
        balancer.daemon.start()
        balancer.daemon.wait_event("daemon.ready", mark)
        assert balancer.running().pid == worker


def test_plan_prints_the_change_of_an_edit(balancer: Balancer, tmp_path: Path) -> None:
    """The edit is tried beside the daemon, with a settings file of another name."""
    balancer.wait_converged()
    edited = tmp_path / "edited.toml"
    before, first, after = balancer.daemon.settings_file.read_text(encoding="utf-8").partition('{ name = "nodes" }')
    shop = ', { name = "shop", hosts = ["shop.example.org"] }'
    edited.write_text(f"{before}{first}{shop}{after}", encoding="utf-8")
    command = [*PROGRAM, "plan", "--json", "--settings", str(edited)]
    planned = json.loads(subprocess.run(command, capture_output=True, timeout=60, check=False).stdout)
    if is_live(balancer):
        assert planned["action"] == "runtime"
        added, published, _check_host, _lookup, host = planned["commands"]
        assert added.startswith("add backend shop from http:")
        assert (published, host.split()[-1]) == ("publish backend shop", "shop")
    else:
        assert planned["action"] == "reload"
        assert [each["detail"] for each in planned["reasons"]] == ["service shop is new"]


def test_service_whose_backend_haproxy_refuses_is_added_by_one_reload(balancer: Balancer) -> None:
    """A backend of that name was added manually before. A HAProxy before 3.4 adds no backends at run time."""
    shop = balancer.add_web(role="shop")
    balancer.wait_converged()
    base = re.search(r"^backend nodes from (\S+)$", balancer.haproxy.config.read_text(encoding="utf-8"), re.MULTILINE)
    assert base is not None
    reason, answer = "service shop is new", balancer.haproxy.ask(f"add backend shop from {base[1]}")
    assert ("registered" in answer) is is_live(balancer)
    set_services(balancer, NODES, service("shop"))
    if is_live(balancer):
        refused = balancer.daemon.wait_event("runtime.command_rejected", service="shop", command="AddBackend")
        assert "already used" in refused["error"]
        reason = f"service shop: HAProxy refused: {refused['error']}"
    balancer.until(lambda: balancer.answering(host="shop.example.org") == {shop.address}, "the new service")
    balancer.wait_converged()
    assert balancer.daemon.only_event("proxy.reloaded")["reasons"] == [reason]


def test_service_that_the_template_names_cannot_be_removed_from_the_settings(balancer: Balancer) -> None:
    """HAProxy refuses the text without it, so the daemon must not remove the service at run time either."""
    set_services(balancer, NODES, service("shop"))
    default = "    default_backend {{ fallback }}\n"
    template = balancer.template.read_text(encoding="utf-8")
    assert default in template
    balancer.edit_template(template.replace(default, f"    use_backend shop if {{ path_beg /shop }}\n{default}"))
    shop = balancer.add_web(role="shop")
    balancer.until(lambda: balancer.answering(host="shop.example.org") == {shop.address}, "the service")
    balancer.wait_converged()
    mark = balancer.daemon.mark()
    set_services(balancer, NODES)
    rejected = balancer.daemon.wait_event("config.candidate_rejected", mark)
    assert "unable to find required use_backend" in rejected["error"]
    assert balancer.answering(host="shop.example.org") == {shop.address}
    assert balancer.daemon.events("servers.changed", mark) == []


def test_invalid_service_is_rejected_and_changes_no_other_service(balancer: Balancer) -> None:
    """`rosterd plan` rejects it too."""
    set_services(balancer, NODES, service("shop"))
    balancer.until(lambda: "backend shop" in balancer.haproxy.config.read_text(encoding="utf-8"), "the new service")
    balancer.wait_converged()
    set_services(balancer, NODES, service("shop"), service("s hop"))
    error = balancer.daemon.wait_event("config.candidate_rejected")["error"]
    assert "services" in error
    assert balancer.daemon.status()["blueprint"]["error"] == error
    assert [each["name"] for each in balancer.daemon.status()["services"]] == ["nodes", "shop"]
    assert balancer.daemon.command("plan").returncode not in (0, 1)
