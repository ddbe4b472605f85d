"""Hosts that boot with another address, copies of their disks, and hosts that return after they were replaced."""

import asyncio
import time

import pytest

from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.containers.quick_start import failed, request
from testbed.polling import until
from tests.e2e.readme import PYTHON, SHOP, add_host, until_served, write_project

pytestmark = needs_lab

WITHIN_S = 150.0
WRITES = 40

WRITER = """
import http.server, signal, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200); self.send_header("Content-Length", "0"); self.end_headers()
    do_HEAD = do_GET
    def do_POST(self):
        with open("/data/writes", "a") as file: file.write("x")
        self.do_GET()
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
http.server.ThreadingHTTPServer.request_queue_size = 128
http.server.ThreadingHTTPServer(("", 8000), Handler).serve_forever()
"""


def lead_to(client: Host, host: Host) -> str:
    """Make the client's URL for web1 lead to this host, as an edit of its ssh configuration would, and return it."""
    link = client.home / "web1"
    link.unlink(missing_ok=True)
    link.symlink_to(host.folder / "socket")
    return f"unix://{link}"


def write_shop(client: Host, published_at: str, **placement: object) -> None:
    """Write a project whose site counts writes in a volume, and whose worker publishes a port."""
    app = SHOP | {"entrypoint": [*PYTHON, WRITER], "user": "0", "volumes": ["data:/data"]}
    db = {"image": "my-app", "restart": "unless-stopped", "ports": [f"{published_at}:5432:8000"]}
    sections = {"x-rosterd": placement} if placement else {}
    write_project(client, "shop", {"app": app, "db": db}, name="shop", volumes={"data": {}}, **sections)


def rosterctl(client: Host, arguments: str, exit_code: int = 0) -> str:
    done = client.attempt(f"cd shop; rosterctl {arguments} 2>&1")
    print(f"{time.strftime('%T')} $ rosterctl {arguments}\n{done.stdout}")  # noqa: T201  shown if the test fails
    assert done.returncode == exit_code
    return done.stdout


def until_status_has(client: Host, *words: str, options: str = "") -> None:
    outputs = [""]

    def has_words() -> bool:
        done = client.attempt(f"cd shop; rosterctl status {options} 2>&1")
        outputs.append(done.stdout)
        return all(word in done.stdout for word in words)

    until(has_words, f"a status with {words}", WITHIN_S, every_s=1, details=lambda: outputs[-1])
    print(f"{time.strftime('%T')} $ rosterctl status {options}\n{outputs[-1]}")  # noqa: T201
    assert client.attempt(f"cd shop; rosterctl status --check {options}").returncode in (1, 2)


def until_status_is_ok(client: Host) -> None:
    def status() -> str:
        return client.attempt("cd shop; rosterctl status --check").stdout

    until(lambda: status().startswith("OK"), "a good status", WITHIN_S, every_s=1, details=status)


def writes_on(host: Host) -> int:
    file = host.folder / "data/volumes/shop_data/_data/writes"
    return file.stat().st_size if file.exists() else 0


def where_writes_go(lab: Lab, balancer: Host, *hosts: Host) -> list[int]:
    """Send writes through a balancer, and return how many have reached the volume of each host."""

    async def send() -> None:
        await asyncio.gather(*(request(80, "POST", 8.0, balancer.address) for _ in range(WRITES)))

    before = [writes_on(host) for host in hosts]
    with lab.stranger.thread() as thread:
        thread.submit(asyncio.run, send()).result()
    return [writes_on(host) - earlier for host, earlier in zip(hosts, before, strict=True)]


def until_logged(host: Host, event: str) -> None:
    def log() -> str:
        return host.attempt("docker logs rosterd-agent 2>&1").stdout

    until(lambda: event in log(), event, WITHIN_S, every_s=0.5, details=log)


@pytest.mark.release
def test_copy_of_a_disk_serves_only_once_it_has_replaced_the_original(lab: Lab) -> None:
    web1, web2 = add_host(lab, "web1"), add_host(lab, "web2")
    url = lead_to(web2, web1)
    write_shop(web2, web1.address, hosts=[url, web2.url], balancers=[web2.url])
    rosterctl(web2, "setup")
    rosterctl(web2, "deploy")
    web1.shut_down()
    copy = lab.add_copy("copy", web1)

    copy.boot()
    until_status_has(web2, copy.address, web1.address, options=f"--on {web2.url}")
    assert where_writes_go(lab, web2, copy) == [0]
    web1.boot()
    until_served(lab, web2, 1)
    until_status_has(web2, f"a copy of the host at {web1.address} runs at {copy.address}")
    lead_to(web2, copy)
    assert f"leave --purge --on {url}" in rosterctl(web2, "setup", exit_code=2)
    assert copy.attempt(f"./rosterd-host up --address {copy.address}").returncode == 1
    assert where_writes_go(lab, web2, web1, copy) == [WRITES, 0]

    # Without the original, the copy is a host with a new address.
    web1.kill()
    until_status_has(web2, f"{copy.address} instead of {web1.address}", f"{web1.address}:5432")
    output = rosterctl(web2, "setup")
    assert f"{copy.address} instead of {web1.address}" in output
    assert f"{web1.address}:5432" in output
    until_served(lab, web2, 1)

    before = writes_on(web1)
    with lab.stranger.traffic(web2.address, methods=("POST",)) as responses:
        web1.boot()
        until_status_has(web2, f"the host at {web1.address} gets no requests")
    assert failed(responses) == []
    until_served(lab, web1, 1)
    assert where_writes_go(lab, web1, web1, copy) == [0, WRITES]
    assert writes_on(web1) == before


@pytest.mark.release
def test_deploy_to_a_separated_copy_leaves_the_originals_cluster_alone(lab: Lab) -> None:
    def write_project_on(*urls: str) -> None:
        worker = {"image": "my-app", "restart": "unless-stopped", "x-rosterd": {"hosts": [urls[-1]]}}
        placement = {"x-rosterd": {"hosts": list(urls)}}
        write_project(web2, "shop", {"app": SHOP, "worker": worker}, name="shop", **placement)

    web1, web2 = add_host(lab, "web1"), add_host(lab, "web2")
    write_project_on(web1.url, web2.url)
    rosterctl(web2, "setup")
    rosterctl(web2, "deploy")
    web1.shut_down()
    copy = lab.add_copy("copy", web1)
    web1.boot()
    copy.boot()
    until_served(lab, web1, 2)
    running = [host.docker("ps", "--quiet", "--filter=name=shop") for host in (web1, web2)]

    rosterctl(web2, f"leave --purge --on {copy.url}")
    write_project_on(copy.url)
    rosterctl(web2, "setup")
    assert "another cluster" in rosterctl(web2, "deploy --yes")

    until_served(lab, copy, 1)
    assert [host.docker("ps", "--quiet", "--filter=name=shop") for host in (web1, web2)] == running
    until_served(lab, web1, 2)


@pytest.mark.release
def test_only_host_takes_a_new_address(lab: Lab) -> None:
    web = add_host(lab, "web")
    first = web.address
    write_shop(web, first)
    rosterctl(web, "setup")
    rosterctl(web, "deploy")
    web.shut_down()
    copy = lab.add_copy("copy", web)
    web.boot()
    until_served(lab, web, 1)
    web.run("nft add table ip seen; nft 'add chain ip seen incoming { type filter hook input priority 0; }'")
    web.run(f"nft add rule ip seen incoming ip saddr {copy.address} counter")

    copy.boot()
    until_status_has(copy, f"{copy.address} instead of {first}", f"{first}:5432")
    assert lab.stranger.get(copy.address, timeout_s=1).status != 200
    until_logged(copy, "host.address_taken")
    until_served(lab, copy, 1)
    until_status_has(copy, f"serves at {copy.address}", f"{first}:5432")
    assert "packets 0 " in web.run("nft list table ip seen"), "it has dialed the old address"
    assert where_writes_go(lab, web, web, copy) == [WRITES, 0]
    rosterctl(copy, "setup", exit_code=2)

    web.kill()
    copy.run(f"ip address add {first}/32 dev eth0")
    until_logged(copy, "host.address_changed")
    until(lambda: f"{first}:6" in copy.attempt("cd shop; rosterctl status").stdout, "its own address", WITHIN_S)
    until_served(lab, copy, 1)

    copy.shut_down()
    copy.renumber()
    copy.boot()
    assert f"{first}:5432" in rosterctl(copy, "setup")
    until_served(lab, copy, 1)
    write_shop(copy, copy.address)
    rosterctl(copy, "deploy --yes db")
    until_status_is_ok(copy)

    web.boot()
    rosterctl(web, "leave --purge")
    rosterctl(web, "setup")
    until_served(lab, web, 1)


@pytest.mark.release
def test_replaced_host_stays_out_until_it_is_admitted_again(lab: Lab) -> None:
    old, web2, new = (add_host(lab, name) for name in ("web1", "web2", "new"))
    url = lead_to(web2, old)
    placement = {"hosts": [url, web2.url], "balancers": [web2.url]}
    write_shop(web2, "127.0.0.1", **placement)
    rosterctl(web2, "setup")
    rosterctl(web2, "deploy")
    old.run(f"./rosterd-host backup >{new.home}/backup.tar.gz")
    refused = new.attempt("./rosterd-host restore <backup.tar.gz")
    assert (refused.returncode, old.address in refused.stderr) == (1, True), refused.stderr
    old.kill()
    new.run("./rosterd-host restore <backup.tar.gz")
    lead_to(web2, new)
    rosterctl(web2, "deploy --yes --new-data")

    # The old host and its successor never meet, so only web2 knows.
    new.shut_down()
    old.boot()
    until_logged(old, "admitted later")
    web2.docker("restart", "rosterd-balancer")
    until_status_has(web2, f"the host at {old.address} gets no requests", options=f"--on {web2.url}")
    assert [where_writes_go(lab, balancer, old) for balancer in (old, web2)] == [[0], [0]]

    old.run("./rosterd-host up")
    until_served(lab, web2, 1)
    new.boot()
    until_logged(new, "admitted later")
    assert where_writes_go(lab, web2, old, new) == [WRITES, 0]

    new.kill()
    for host in (old, web2):
        host.shut_down()
        host.renumber()
    for host in (old, web2):
        host.boot()
    lead_to(web2, old)
    rosterctl(web2, "setup", exit_code=2)
    write_shop(web2, "127.0.0.1", **placement, addresses={url: old.address, web2.url: web2.address})
    rosterctl(web2, "setup")
    until_served(lab, web2, 1)
