"""What an edit ends in the kept stick tables: marks such as `gpc0`, and the clients of a deleted server."""

import http.client
import socket
import threading
import time
from contextlib import ExitStack, closing, contextmanager

import pytest

from testbed.loopback import free_address
from testbed.web_server import WebServer
from tests.support.adopted import LOOP, Adopted

CLIENTS = [f"client{number}" for number in range(30)]
STICKY = "    balance roundrobin\n    stick on path\n    stick-table type string size 1k"


@pytest.fixture
def servers():
    with ExitStack() as stack:
        started = [WebServer.start() for _ in range(4)]
        for server in started:
            stack.callback(server.kill)
        yield started


def line(name, server, options=""):
    return f"    server {name} {server.address}:{server.port} {options}\n"


@contextmanager
def started(tmp_path, backends):
    with Adopted(tmp_path, LOOP + backends) as site:
        site.start()
        site.balancer.wait_converged()

        def is_in_sync():
            """Until then, HAProxy 2.6 passes no table on."""
            flags = site.balancer.haproxy.ask("show peers").partition(" flags=")[2].split()[0]
            return int(flags, 16) & 3 == 3

        site.balancer.until(is_in_sync, "the peers")
        yield site


def answers(site, backend="app", clients=CLIENTS):
    """Return the address of each client's server, or its status."""
    responses = {client: site.balancer.get(backend, path=f"/{client}") for client in clients}
    return {
        client: headers["x-backend-ip"] if status == 200 else status
        for client, (status, _, headers) in responses.items()
    }


def again(site, before, backend="app"):
    """Ask server by server, so that round robin cannot give the same answers by chance."""
    return answers(site, backend, sorted(before, key=lambda client: str(before[client])))


@contextmanager
def asking(site, clients):
    stop = threading.Event()

    def ask():
        end = time.monotonic() + 60
        while not stop.wait(0.002) and time.monotonic() < end:
            answers(site, clients=clients)

    thread = threading.Thread(target=ask)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def fail_reload(site, old, new):
    """Make an edit that passes every check, and that HAProxy then cannot load. Take it back."""
    balancer = site.balancer
    good, mark = balancer.template.read_text(), balancer.daemon.mark()
    unbindable = f"frontend more\n    bind unix@{balancer.template.parent}/absent/the\\ page.sock\n"
    balancer.edit_template(good.replace(old, new) + unbindable)
    balancer.daemon.wait_event("reload.failed", mark)
    balancer.edit_template(good)
    site.settle()


def limited(name, servers, store="gpc0", write="sc-inc-gpc0(0)", read="sc_get_gpc0(0)", peers=""):
    return f"""\
backend {name}
{STICKY} store {store} {peers}
    acl too_much_{name} req.hdr(x-rate) -m int gt 10
    http-request track-sc0 path
    http-request {write} if too_much_{name}
    http-request deny if {{ {read} gt 0 }}
{line("a", servers[0])}{line("b", servers[1])}"""


def ban(site, backend, clients=CLIENTS):
    address = str(site.balancer.address), site.balancer.haproxy.port
    with closing(http.client.HTTPConnection(*address, timeout=10)) as connection:
        for client in clients:
            connection.request("GET", f"/{client}", headers={"Host": backend, "X-Rate": "20"})
            response = connection.getresponse()
            response.read()
            assert response.status == 403


def test_edit_of_a_rule_ends_its_marks_and_moves_no_client(tmp_path, servers):
    arrays = limited("arrays", servers, "gpt(2)", "sc-set-gpt(1,0) 1", "sc_get_gpt(1,0)")
    with started(tmp_path, limited("app", servers) + limited("other", servers) + arrays) as site:
        before = {name: answers(site, name) for name in ("app", "other", "arrays")}
        for name in before:
            ban(site, name)
        ban(site, "app", ["active", "odd;key"])
        banned = dict.fromkeys(CLIENTS, 403)

        site.edit("timeout client 30s", "timeout client 31s")
        site.reload()
        fail_reload(site, "too_much_app req.hdr(x-rate) -m int gt 10", "too_much_app req.hdr(x-rate) -m int gt 99")
        assert [answers(site, name) for name in before] == [banned] * 3

        with asking(site, ["active"]):
            site.edit("too_much_app req.hdr(x-rate) -m int gt 10", "too_much_app req.hdr(x-rate) -m int gt 99")
        assert again(site, before["app"]) == before["app"]
        assert 403 not in answers(site, clients=["active", "odd;key"]).values()
        assert answers(site, "other") == answers(site, "arrays") == banned

        site.edit("    http-request sc-set-gpt(1,0) 1 if too_much_arrays\n", "")
        assert again(site, before["arrays"], "arrays") == before["arrays"]
        assert answers(site, "other") == banned

        assert site.run("reload", "--from-files").returncode == 0
        assert again(site, before["other"], "other") == before["other"]


def test_old_worker_brings_no_ended_mark_back(tmp_path, servers):
    """It passes an entry on once more when the connection ends that tracks it."""
    rule = "    tcp-request connection sc-inc-gpc0(1) if { always_true }\n"
    address = free_address()
    backends = f"""\
listen app
    bind {address}:8080
    mode tcp
    stick-table type integer size 10 store gpc0
    stick on int(1)
    tcp-request connection track-sc1 int(1)
{rule}{line("a", servers[0])}"""
    with started(tmp_path, backends) as site:
        balancer = site.balancer
        with socket.create_connection((str(address), 8080), timeout=10):
            balancer.until(lambda: "gpc0=1" in balancer.haproxy.ask("show table app"), "the mark")
            site.edit(rule, "")
            assert "gpc0=0" in balancer.haproxy.ask("show table app")
        site.settle()
        assert "gpc0=0" in balancer.haproxy.ask("show table app")


def test_marks_stay_in_a_table_with_the_operators_peers(tmp_path, servers):
    peers = 'peers own\n    bind {{ proxy.runtime_socket }}.own mode 600\n    server "${HAPROXY_LOCALPEER-unset}"\n'
    with started(tmp_path, limited("app", servers, peers="peers own") + peers) as site:
        ban(site, "app")
        site.edit("gt 10", "gt 99")
        assert site.run("reload", "--from-files").returncode == 0
        assert set(answers(site).values()) == {403}


@pytest.mark.parametrize("table", ["store gpc0", "store gpc0 srvkey addr"])
def test_deleted_server_loses_its_clients_and_no_other_does(tmp_path, servers, table):
    first, second, third, sorry = servers
    lines = line("first", first) + line("second", second) + line("third", third) + line("sorry", sorry, "backup")
    with started(tmp_path, f"backend app\n{STICKY} {table}\n    http-request track-sc0 path\n{lines}") as site:
        before = answers(site)
        of_third = [client for client in CLIENTS if before[client] == third.address]
        site.balancer.haproxy.ask(f"set table app key /{of_third[-1]} data.gpc0 7")

        fail_reload(site, line("third", third), "")
        assert again(site, before) == before

        site.edit(line("first", first), "")  # the idle clients of `second` now have the number of `third`
        with asking(site, of_third[:5]):
            site.edit(line("third", third), "")
        assert "gpc0=7" in site.balancer.haproxy.ask("show table app")
        assert set(answers(site).values()) == {second.address}

        site.edit(line("second", second), line("second", second) + line("third", third))
        assert set(answers(site).values()) == {second.address}


def test_other_servers_keep_their_clients_after_their_numbers_have_shifted(tmp_path, servers):
    names = ("first", "second", "third", "fourth")
    with started(tmp_path, f"backend app\n{STICKY}\n{''.join(map(line, names, servers))}") as site:
        before = answers(site)
        site.edit(line("first", servers[0]), line("new", servers[0], "weight 0") + line("first", servers[0]))
        site.edit(line("second", servers[1]), "")
        staying = {client: address for client, address in before.items() if address != servers[1].address}
        assert again(site, staying) == staying


def test_renamed_server_keeps_its_clients(tmp_path, servers):
    names = ("first", "second", "third", "fourth")
    with started(tmp_path, f"backend app\n{STICKY}\n{''.join(map(line, names, servers))}") as site:
        before = answers(site)
        site.edit("server second ", "server renamed ")
        assert again(site, before) == before

        site.edit(line("first", servers[0]) + "    server renamed ", "    server shifted ")
        staying = {client: address for client, address in before.items() if address != servers[0].address}
        assert again(site, staying) == staying
