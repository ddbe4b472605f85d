"""docs/setups/running.md as printed, and the script `replace` with its refusals and interruptions."""

import csv
import json
import shutil
import sys
from contextlib import contextmanager
from uuid import uuid4

import pytest

from compose import HOME
from testbed.containers.lab import needs_lab
from testbed.containers.quick_start import failed
from testbed.containers.released import images_of
from testbed.markdown import Page
from testbed.polling import until
from tests.compat.releases import LAST, install
from tests.e2e.own_config import BALANCER, EXAMPLE, PROJECT, TEMPLATE, Folder, Site
from tests.e2e.web_machines import APP_PORT, WebMachine, download, websocket
from tests.support.documented import RUNNING

pytestmark = [needs_lab, pytest.mark.minutes]

FIRST_WITH_EXAMPLE = "93adad50"
SETTINGS = "rosterd/rosterd.toml"
READS_AND_WRITES = ("GET", "POST")
STATS = "\nlisten stats\n    bind :1936\n    stats enable\n    stats uri /\n    stats admin if TRUE\n"
OWN_SOCKET = "/var/lib/rosterd/admin.sock"
DENY_LIST = "/etc/rosterd/local/blocked.lst"
DATABASES = """
listen db
    bind :5000
    server main "${DB_HOST}:${DB_PORT}"
    server spare 127.0.0.9:5001

frontend databases
    bind :5001
    bind :5002
    http-request return status 200 content-type text/plain lf-string "%[dst]:%[dst_port] "
"""
BLOCK_GOSSIP = """table ip gossip {
    chain in { type filter hook input priority 0; th dport { 7946, 7947 } drop; }
    chain out { type filter hook output priority 0; th dport { 7946, 7947 } drop; }
}"""
RECEIVER = """
from http.server import *
class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        print(self.rfile.read(int(self.headers["Content-Length"])).decode(), flush=True)
        self.send_response(204)
        self.end_headers()
HTTPServer(("127.0.0.1", 8098), Handler).serve_forever()
"""

# The moments of a replacement, as conditions of the shell. They read the volume, since polling Docker is expensive.
IS_PAUSED = '[ -S "$state/handover.sock" ]'
IS_TRIED = '[ "$state/admin.sock" -nt replace.began ]'


class Balancer(Folder):
    """The example in the host's network, with a statistics page, a socket and fixed servers of its own."""

    def set_up(self, example=EXAMPLE):
        self.copy_example(example)
        self.key = self.run("serf keygen").strip()
        files = "COMPOSE_FILE=compose.yaml:host-network.yaml"
        self.append(".env", f"GOSSIP_KEY={self.key}\n{files}\nADDRESS={self.host.address}\n")
        self.edit("compose.yaml", r"(?m)^  web:\n(    .*\n)+", "")
        self.edit(SETTINGS, "3000", str(APP_PORT))
        self.append(TEMPLATE, STATS + DATABASES)
        self.edit(TEMPLATE, "global\n", f"global\n    stats socket {OWN_SOCKET} level admin\n")
        self.set_variable("DB_HOST", "127.0.0.2")
        self.set_variable("DB_PORT", "5001")
        self.run("docker compose up -d --wait balancer")
        return self

    def set_variable(self, name, value):
        self.edit("compose.yaml", "      LOGS_FORMAT", f'      {name}: "{value}"\n      LOGS_FORMAT')

    def ask_own_socket(self, command):
        return self.run(f"echo {command} | docker exec --interactive {BALANCER} socat -t 10 - {OWN_SOCKET}")

    def databases(self):
        """Return the addresses that ten requests to the fixed servers reach."""
        return set(self.run("curl -fs --noproxy '*' 'http://127.0.0.1:5000/[1-10]'").split())

    def assert_not_idle(self, node, reason):
        done = self.attempt(f"docker compose exec balancer rosterd drain --local --force --wait 2 {node}")
        assert (done.returncode, reason in done.stderr) == (10, True), done.stderr

    def rosterd(self, arguments):
        return self.attempt(f"docker compose exec balancer rosterd {arguments}").stdout

    def servers(self):
        """Return the rows of HAProxy's own statistics, by the servers' names."""
        table = self.host.attempt("curl -s --noproxy '*' 'http://127.0.0.1:1936/;csv'").stdout
        rows = csv.DictReader(table.removeprefix("# ").splitlines())
        return {row["svname"]: row for row in rows if row["pxname"] == "web" and row["svname"] != "BACKEND"}

    def until_states(self, **states):
        def present():
            rows = self.servers().items()
            return {
                name: "DRAIN" if (row["status"], row["weight"]) == ("UP", "0") else row["status"] for name, row in rows
            }

        until(
            lambda: present() == states,
            f"the servers {states}",
            60,
            details=lambda: self.rosterd("status"),
            every_s=0.3,
        )

    def drain_on_statistics_page(self, server):
        self.run(f"curl -fs --noproxy '*' -d 's={server}&action=drain&b=web' http://127.0.0.1:1936/")

    def build_new_image(self):
        dockerfile = f"FROM rosterd-balancer\nLABEL build={uuid4().hex}"
        self.run(f"echo '{dockerfile}' | DOCKER_BUILDKIT=0 docker build -t rosterd-balancer -")

    def containers(self):
        """Return the id of each container, by its name."""
        return dict(map(str.split, self.run("docker ps --all --format '{{.Names}} {{.ID}}'").splitlines()))

    def runs_present_image(self):
        image = self.run("docker image inspect --format '{{.Id}}' rosterd-balancer")
        return self.run(f"docker inspect --format '{{{{.Image}}}}' {BALANCER}") == image

    def until_one_container(self):
        until(
            lambda: list(self.containers()) == [BALANCER],
            "one container",
            60,
            details=lambda: str(self.containers()),
            every_s=0.5,
        )

    def assert_refused(self, reason):
        before, done = self.containers(), self.attempt("./replace")
        assert done.returncode == 1, done.stderr
        assert reason in done.stderr
        assert self.containers() == before

    def signal_replace(self, name, when):
        """Start the script, and signal its process group at a moment, as a terminal does. Return its exit code."""
        lines = (
            f"state=$(docker volume inspect --format '{{{{.Mountpoint}}}}' {PROJECT}_state); touch replace.began",
            "env --default-signal setsid ./replace >replace.log 2>&1 & pid=$!",
            f"until {when}; do kill -0 $pid; sleep 0.1; done",
            f"kill -{name} -$pid; wait $pid",
        )
        return self.attempt("\n".join(lines)).returncode


class Reader:
    """Takes the page's blocks in their order, and counts the failed requests of each section."""

    def __init__(self, responses):
        self.unread = list(Page(HOME / RUNNING).blocks)
        self.failures = {}
        self._responses = responses

    @contextmanager
    def section(self, anchor):
        blocks = [block.text for block in self.unread if block.anchor == anchor]
        self.unread = [block for block in self.unread if block.anchor != anchor]
        with self.step(anchor):
            yield blocks

    @contextmanager
    def step(self, name):
        first = len(self._responses)
        yield
        until(lambda: len(self._responses) > first + 10, "some requests")
        during = self._responses[first:]
        self.failures[name] = failed(during)
        print(f"{name}: {len(self.failures[name])} of {len(during)} requests failed")  # noqa: T201  for `pytest -s`


def set_up_alerts(reader, balancer):
    with reader.section("alerts") as (_, settings, test):
        balancer.run(f"{sys.executable} -c '{RECEIVER}' >messages 2>/dev/null &")
        balancer.append("rosterd/notify-urls", "json://127.0.0.1:8098/\n")
        balancer.run("chown 900 rosterd/notify-urls; chmod 600 rosterd/notify-urls")
        balancer.append(SETTINGS, settings)
        balancer.run(test)
        assert balancer.host.name in json.loads((balancer.path / "messages").read_text())["title"]


def keep_a_machine_out(reader, balancer, web2):
    """It stays out across its reboot, a reload and a new image."""
    with reader.section("take-a-machine-out") as (drain, ready):
        balancer.run(drain)
        web2.shut_down()
        balancer.until_states(web1="UP")
        web2.boot()
        balancer.until_states(web1="UP", web2="DRAIN")
    with reader.section("reload") as (reload,):
        balancer.run(reload)
        until(lambda: any(line["event"] == "proxy.reloaded" for line in balancer.log()), "the reload")
    with reader.section("a-new-image") as (replace,):
        balancer.build_new_image()
        balancer.run(replace)
        assert balancer.runs_present_image()
        assert len(balancer.containers()) == 2, "the old container has the WebSocket"
        balancer.until_states(web1="UP", web2="DRAIN")
        assert balancer.servers()["web2"]["stot"] == "0"
        balancer.run(ready)
        balancer.until_states(web1="UP", web2="UP")


def add_balancers(reader, first, second, client):
    with reader.section("a-second-balancer") as (variables, start):
        first.run(f"cp -a . {second.path}")
        addresses = variables.replace("10.0.0.20", second.host.address).replace("10.0.0.10", first.host.address)
        second.edit(".env", "ADDRESS=.*\n", addresses)
        second.run(start)
        second.until_states(web1="UP", web2="UP")
        assert client.get(second.host.address).status == 200
    with reader.section("two-instances-on-a-machine") as (variables, start):
        further = Balancer(first.host, "further")
        first.run(f"cp -a . {further.path}")
        further.edit(".env", "COMPOSE_FILE=.*\n", variables.replace("10.0.0.10", first.host.address))
        further.edit(TEMPLATE, r"bind :(\d+)", r"bind :1\1")
        further.run(start)
        until(lambda: client.get(first.host.address, port=180).status == 200, "the second instance")
        first.run("docker compose exec balancer rosterd status --check")
        assert sum(each["is_self"] for each in json.loads(first.rosterd("balancers --json"))["balancers"]) == 1


def restore_a_backup(reader, balancer):
    """Only the volume has a manual state, so its return shows the restore."""
    with reader.section("back-up-and-restore") as (back_up, restore):
        balancer.run("docker compose exec balancer rosterd drain --local --wait 60 web2")
        is_stored = f"docker exec {BALANCER} grep -q 'web2 .* weight 0' /var/lib/rosterd/haproxy.cfg"
        until(lambda: balancer.attempt(is_stored).returncode == 0, "the stored state", every_s=0.3)
        balancer.run(back_up)
        assert (balancer.path / "rosterd.tar.gz").stat().st_mode & 0o077 == 0
        balancer.run("docker compose down --volumes")
        balancer.run(restore)
        balancer.until_states(web1="UP", web2="DRAIN")


def check_in_ci(reader, balancer, runner):
    with reader.section("a-check-in-ci") as (check,):
        checkout = Balancer(runner, "checkout")
        shutil.copytree(balancer.path, checkout.path, ignore=shutil.ignore_patterns(".env", "notify-urls"))
        checkout.run(check)
        checkout.edit(TEMPLATE, "global\n", "global\n    uid 200\n")
        assert checkout.attempt(check).returncode


def test_page_runs_as_printed_and_loses_no_request(lab):
    first = Balancer(lab.add("lb1", ["rosterd-balancer"], newest=True)).set_up()
    second = Balancer(lab.add("lb2", ["rosterd-balancer"]))
    balancers = (first.host, second.host)
    WebMachine(lab, "web1", first.key, balancers)
    first.until_states(web1="UP")
    with (
        websocket(lab.stranger, first.host.address) as echoes,
        lab.stranger.traffic(first.host.address, methods=READS_AND_WRITES) as responses,
    ):
        reader = Reader(responses)
        web2 = WebMachine(lab, "web2", first.key, balancers)
        first.until_states(web1="UP", web2="UP")
        set_up_alerts(reader, first)
        keep_a_machine_out(reader, first, web2)
        with reader.section("a-new-gossip-key") as (rotate,):
            first.run(rotate)
            assert first.key not in (first.path / ".env").read_text()
        add_balancers(reader, first, second, lab.stranger)
        restore_a_backup(reader, second)
        check_in_ci(reader, first, second.host)
        with reader.step("blocked gossip"):
            first.run(f"nft '{BLOCK_GOSSIP}'")
            until(lambda: first.rosterd("members --state failed").count("web") >= 2, "failed members", 120, every_s=2)
    assert not reader.unread
    assert not any(reader.failures.values())
    assert failed(responses) == []
    assert all(echoes)
    until(lambda: "retired" not in str(first.containers()), "the old container's end", 60, every_s=0.5)


@pytest.mark.stored_data
def test_ban_and_unban_of_a_tool_outlast_a_restart_and_a_replacement(lab):
    balancer = Balancer(lab.add("lb", ["rosterd-balancer"])).set_up()
    balancer.append("rosterd/blocked.lst", "192.0.2.1\n192.0.2.2\n")
    rule = f"    http-request deny if {{ req.hdr_ip(x-client) -f {DENY_LIST} }}\n"
    balancer.edit(TEMPLATE, "    default_backend", rf"{rule}\g<0>")
    balancer.run(f"docker exec {BALANCER} rosterd reload")

    def is_changed():
        ask = "curl -s --noproxy '*' -o /dev/null -w '%{http_code} ' -H x-client:192.0.2.$n http://127.0.0.1/"
        # Without a web machine, a client that may pass gets 503.
        return balancer.attempt(f"for n in 1 2 3; do {ask}; done").stdout.split() == ["403", "503", "403"]

    balancer.ask_own_socket(f"del acl {DENY_LIST} 192.0.2.2")
    balancer.ask_own_socket(f"add acl {DENY_LIST} 192.0.2.3")
    until(lambda: "2 run-time entries" in balancer.rosterd("status"), "the daemon to read the list", every_s=0.5)

    balancer.run(f"docker restart {BALANCER}")
    until(is_changed, "the ban and the unban after the restart", 60, every_s=0.3)

    balancer.build_new_image()
    balancer.run("./replace")
    balancer.until_one_container()
    assert balancer.runs_present_image()
    assert is_changed()


def example_of(release):
    return release.tree / EXAMPLE.relative_to(HOME)


def released_balancer(lab, release):
    """Return the example of a release, on its image. The host also has the image `present`."""
    images = {"rosterd-balancer": images_of(release)["released-balancer"], "present": "rosterd-balancer"}
    return Balancer(lab.add("lb", images)).set_up(example_of(release))


def refuse_a_typo(balancer):
    balancer.set_variable("ROSTERD_POLICY__NETWORKS", "192.0.2.0/24")
    balancer.assert_refused("policy.networks")
    balancer.edit("compose.yaml", ".*POLICY__NETWORKS.*\n", "")


def interrupt_the_script(balancer):
    before = balancer.containers()
    assert balancer.signal_replace("INT", IS_TRIED) == 1
    assert balancer.containers() == before
    assert "Pid" in balancer.ask_own_socket("show info")


def kill_the_script(balancer):
    balancer.signal_replace("KILL", IS_TRIED)
    until(lambda: "./replace" in balancer.rosterd("status"), "the advice to run the script again", every_s=1)


@pytest.mark.release
def test_last_release_is_replaced_after_a_refusal_and_two_interruptions(lab, tmp_path):
    balancer = released_balancer(lab, install(LAST, tmp_path))
    address = balancer.host.address
    web1 = WebMachine(lab, "web1", balancer.key, [balancer.host])
    balancer.until_states(web1="UP")
    balancer.ask_own_socket("disable server db/spare")
    assert balancer.databases() == {"127.0.0.2:5001"}
    balancer.run(f"docker tag present rosterd-balancer; cp {EXAMPLE}/replace .")
    balancer.edit("compose.yaml", "127.0.0.2", "127.0.0.3")
    balancer.edit("compose.yaml", "5001", "5002")
    with download(lab.stranger, address, web1):
        with lab.stranger.traffic(address, methods=READS_AND_WRITES) as responses:
            refuse_a_typo(balancer)
            interrupt_the_script(balancer)
            kill_the_script(balancer)
            balancer.run("./replace; docker compose exec balancer rosterd status --check")
        assert failed(responses) == []
        assert balancer.runs_present_image()
        assert balancer.databases() == {"127.0.0.3:5002"}
        balancer.assert_not_idle("web1", "1 in progress")
        # Compose enters the retired container, whose last request this drain waits for.
        drain = "docker compose exec -T balancer rosterd drain --local --force --wait 120 web1"
        balancer.run(f"(set +e; {drain}; echo $? >code; mv code drained) </dev/null >drain.log 2>&1 &")
        until(lambda: "--wait 120" in balancer.run("docker compose top"), "the drain to begin", every_s=0.5)
    until((balancer.path / "drained").exists, "the drain to end")
    assert (balancer.path / "drained").read_text() == "0\n", (balancer.path / "drain.log").read_text()
    balancer.until_one_container()


@pytest.mark.release
def test_copy_of_the_first_example_works_with_this_image(lab, tmp_path):
    example = example_of(install(FIRST_WITH_EXAMPLE, tmp_path))
    site = Site(lab, example=example)
    site.copy_example(example)
    site.run('echo "GOSSIP_KEY=$(serf keygen)" >.env; docker compose up -d --scale web=2')
    site.until_served(2)
    site.run("docker compose run --rm balancer rosterd check --strict")
    site.restart()
    site.until_served(2)


@pytest.mark.release
def test_first_example_is_replaced_once_that_is_safe(lab, tmp_path):
    balancer = released_balancer(lab, install(FIRST_WITH_EXAMPLE, tmp_path))
    host = balancer.host
    for name in ("web1", "web2"):
        WebMachine(lab, name, balancer.key, [host])
    balancer.until_states(web1="UP", web2="UP")
    balancer.drain_on_statistics_page("web2")
    with (
        websocket(lab.stranger, host.address) as echoes,
        lab.stranger.traffic(host.address, methods=READS_AND_WRITES) as responses,
    ):
        balancer.run("docker compose exec balancer rosterd keys rotate --keyring /run/node/keyring")
        balancer.run(f"docker tag present rosterd-balancer; cp {EXAMPLE}/replace .")
        balancer.assert_refused("stable addresses")
        balancer.set_variable("ROSTERD_POLICY__STABLE_ADDRESSES", "true")
        balancer.assert_refused("gossip key")
        (key,) = json.loads(balancer.run("docker compose exec balancer cat /run/node/keyring"))
        balancer.edit(".env", "GOSSIP_KEY=.*", f"GOSSIP_KEY={key}")

        balancer.run("./replace")
        assert balancer.runs_present_image()
        balancer.until_states(web1="UP", web2="DRAIN")
        assert balancer.servers()["web2"]["stot"] == "0"
        assert balancer.run("docker compose exec balancer serf members -status alive").count("role=web") == 2
    assert failed(responses) == []
    assert all(echoes)
    balancer.until_one_container()


@pytest.mark.release
def test_failed_or_interrupted_replacement_leaves_one_balancer(lab):
    balancer = Balancer(lab.add("lb", ["rosterd-balancer"])).set_up()
    WebMachine(lab, "web1", balancer.key, [balancer.host])
    balancer.until_states(web1="UP")
    with lab.stranger.traffic(balancer.host.address, methods=READS_AND_WRITES) as responses:
        balancer.edit("host-network.yaml", "      NODE_ADDRESS", "      SERF_TAGS: no tag\n      NODE_ADDRESS")
        balancer.assert_refused("serf cannot run")
        balancer.edit("host-network.yaml", ".*SERF_TAGS.*\n", "")

        balancer.build_new_image()
        interrupt_the_script(balancer)
        balancer.run("docker compose exec balancer rosterd status")

        balancer.signal_replace("KILL", IS_PAUSED)
        balancer.run("docker container prune --force")
        assert "./replace" in balancer.attempt("docker compose exec balancer rosterd status").stderr
        balancer.run("./replace")
        assert balancer.runs_present_image()
        balancer.until_one_container()
    assert failed(responses) == []

    balancer.build_new_image()
    balancer.signal_replace("KILL", IS_TRIED)
    balancer.host.kill()
    balancer.host.boot()
    balancer.until_states(web1="UP")
    balancer.run("./replace")
    assert balancer.runs_present_image()
    balancer.until_one_container()
    assert balancer.run(f"docker inspect --format '{{{{.HostConfig.RestartPolicy.Name}}}}' {BALANCER}") == "always\n"

    replaced = balancer.containers()
    balancer.run("./replace; docker compose up -d")
    assert balancer.containers() == replaced
    balancer.until_states(web1="UP")

    balancer.set_variable("ROSTERD_POLICY__NETWORKS", "192.0.2.0/24")
    balancer.run("./replace --allow-empty")
    balancer.until_states()
