"""Static servers and sticky clients on a real balancer: who a server is, and where its name leads."""

import http.client
import re
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest

from testbed.balancer import Balancer, Json, throughout
from testbed.haproxy_process import HAProxyProcess
from testbed.web_server import WebServer
from tests.support.name_server import NameServer


@pytest.fixture
def webs() -> Iterator[list[WebServer]]:
    """Four servers with the same port."""
    with ExitStack() as stack:
        made: list[WebServer] = []
        for _ in range(4):
            made.append(WebServer.start(port=made[0].port if made else 0))
            stack.callback(made[-1].kill)
        yield made


def edit(balancer: Balancer, changes: dict[str, Any]) -> None:
    mark = balancer.daemon.mark()
    balancer.write_settings(changes)
    balancer.daemon.wait_event("proxy.reloaded", mark)
    balancer.wait_converged()


def servers_by_client(balancer: Balancer) -> list[str | None]:
    found = []
    for client in range(1, 201):
        to, source = (balancer.address, balancer.haproxy.port), (f"127.9.9.{client}", 0)
        with closing(http.client.HTTPConnection(*to, timeout=10, source_address=source)) as connection:
            connection.request("GET", "/")
            found.append(connection.getresponse().getheader("x-backend-ip"))
    return found


def test_removing_reordering_and_renaming_moves_no_other_client(tmp_path: Path, webs: list[WebServer]) -> None:
    endpoints = [f"{web.address}:{web.port}" for web in webs]
    service = {"name": "shop", "sticky": "source", "static_servers": endpoints}
    with Balancer(tmp_path, {"services": [service]}) as balancer:
        balancer.start()
        before = servers_by_client(balancer)
        assert set(before) == {web.address for web in webs}
        edit(balancer, {"services": [service | {"name": "store", "static_servers": endpoints[:0:-1]}]})
        pairs = zip(before, servers_by_client(balancer), strict=True)
        assert {old for old, new in pairs if old != new} == {webs[0].address}


def test_sticky_name_keeps_the_cookies_of_a_renamed_service(tmp_path: Path, webs: list[WebServer]) -> None:
    service = {"name": "shop", "sticky": "cookie", "static_servers": [f"{web.address}:{web.port}" for web in webs]}

    def cookies() -> dict[str, str]:
        return {headers["x-backend-ip"]: headers["set-cookie"] for _, _, headers in (balancer.get() for _ in range(8))}

    with Balancer(tmp_path, {"services": [service]}) as balancer:
        balancer.start()
        before = cookies()
        edit(balancer, {"services": [service | {"name": "store", "sticky_name": "shop"}]})
        assert len(before) == len(webs)
        assert cookies() == before


def test_names_follow_dns_and_keep_their_last_address(tmp_path: Path, webs: list[WebServer]) -> None:
    first, second, listed, searched = (web.address for web in webs)
    names = {"app": "app.corp.test", "late": "late.corp.test", "listed": "listed.corp.test", "short": "db.prod"}
    services = [
        {"name": name, "hosts": [name], "static_servers": [f"{host}:{webs[0].port}"]} for name, host in names.items()
    ]
    with NameServer(tmp_path, f"{listed} listed.corp.test") as dns, Balancer(tmp_path, {"services": services}) as made:

        def answering() -> list[str | None]:
            return [made.get(name)[2].get("x-backend-ip") for name in names]

        def late() -> Json:
            return dict(made.daemon.status()["services"][1]["template_servers"][0])

        dns.addresses = {"app.corp.test": first, "listed.corp.test": first, "db.prod.corp.test": searched}
        made.daemon.prefix, port = dns.prefix, made.haproxy.port
        made.haproxy = HAProxyProcess(tmp_path, prefix=dns.prefix)
        made.haproxy.address, made.haproxy.port = made.address, port
        made.start()
        assert answering() == [first, None, listed, searched]
        followed = re.findall(r"server (\S+):.* resolvers ", made.haproxy.config.read_text(encoding="utf-8"))
        assert followed == ["app.corp.test", "late.corp.test"]
        assert (late()["state"], late()["up"]) == ("ready", False)
        assert "does not resolve" in made.daemon.command("status").stdout

        dns.addresses |= {"app.corp.test": second, "late.corp.test": first}
        made.until(lambda: answering() == [second, first, listed, searched], "the new addresses", 20)
        dns.addresses["db.prod.corp.test"] = second
        edit(made, {"proxy": {"client_timeout_s": 61}})
        expected = [second, first, listed, second]
        assert answering() == expected

        dns.addresses = {}
        for timeout_s, dns.is_silent in ((62, False), (63, True)):
            edit(made, {"proxy": {"client_timeout_s": timeout_s}})
            throughout(lambda: answering() == expected, 2, "the last addresses")
        assert all(each["check_s"] + each["reload_s"] < 5 for each in made.daemon.events("proxy.reloaded"))

        dns.addresses, dns.is_silent = {"app.corp.test": first}, False
        made.until(lambda: answering()[0] == first, "the address after the outage", 20)
        assert made.daemon.events("reload.failed") == []
