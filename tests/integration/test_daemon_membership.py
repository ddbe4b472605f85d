"""Web nodes join, leave and change their tags: the whole daemon with a real Serf and a real HAProxy."""

import json
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from demo.traffic.load import last_answer
from rosterd.model import AdminState
from rosterd.proxy.config_text.notice import without_notice
from testbed.balancer import SECOND_PORTS, Balancer, WebNode
from testbed.haproxy_process import BINARY
from testbed.loopback import free_address
from testbed.web_server import WebServer


@pytest.fixture(scope="module")
def balancer(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Balancer]:
    """A running balancer with one web node that stays."""
    with Balancer(tmp_path_factory.mktemp("b")) as made:
        made.start()
        made.wait_served(made.add_web())
        yield made


@pytest.fixture
def web(balancer: Balancer) -> Iterator[WebNode]:
    """One more web node that is served."""
    node = balancer.add_web()
    balancer.wait_served(node)
    yield node
    balancer.remove(node)


# --- joining ----------------------------------------------------------------------------------------------------


def test_first_start_creates_the_configuration_file(tmp_path: Path) -> None:
    """HAProxy starts with it later, and answers 503 until a web node joins."""
    with Balancer(tmp_path) as balancer:
        balancer.agent.start()
        balancer.daemon.start()
        balancer.until(balancer.haproxy.config.exists, "the configuration file")
        status = balancer.daemon.status()
        assert (status["ready"], status["haproxy"]["reachable"]) == (False, False)

        balancer.start_haproxy()
        code, page, _ = balancer.get()
        assert code == 503
        assert "no server" in page.lower()

        web = balancer.add_web()
        balancer.wait_served(web)
        assert balancer.daemon.status()["reloads"] == 0
        balancer.daemon.only_event("proxy.waiting")


def test_node_that_joins_is_served_without_a_reload(balancer: Balancer) -> None:
    """The log line of the change has its cause, its members, its commands and its duration."""
    mark = balancer.daemon.mark()
    node = balancer.add_web()
    balancer.wait_served(node)
    balancer.daemon.wait_event("member.joined", mark, member=node.name)
    added, *others = balancer.daemon.events("servers.changed", mark)
    assert added["members"] == [f"{node.name} joined"]
    assert added["commands"][0].startswith(f"add server nodes/{node.name} {node.address}:{node.server.port} id ")
    assert added["waits"] == [f"nodes/{node.name}: its first check"]
    # A busy HAProxy may skip the first check, which a probe then makes.
    assert [change for each in others for change in each["changes"] if "probe" not in change] == []
    assert "agent" in added["woken_by"]
    assert added["wake_to_applied_s"] > 0
    assert balancer.daemon.events("proxy.reloaded", mark) == []
    assert balancer.daemon.server(node.name)["up"] is True
    balancer.remove(node)


def test_twenty_nodes_join_and_leave_at_once_without_a_reload_or_a_failed_request(tmp_path: Path) -> None:
    with ThreadPoolExecutor(4) as pool:
        servers = list(pool.map(WebServer.start, [free_address() for _ in range(20)]))
    with Balancer(tmp_path) as balancer:
        balancer.start()
        balancer.wait_served(balancer.add_web())
        mark, pid = balancer.daemon.mark(), balancer.running().pid
        with balancer.traffic():
            with ThreadPoolExecutor(4) as pool:
                nodes = list(pool.map(balancer.add_web_agent, servers))
            balancer.wait_served(*nodes)
            balancer.remove(*nodes)
        assert balancer.running().pid == pid
        assert balancer.daemon.events("runtime.command_rejected", mark) == []
        assert balancer.daemon.events("reload.failed", mark) == []


# --- leaving ----------------------------------------------------------------------------------------------------


def test_no_request_fails_when_a_node_leaves(balancer: Balancer) -> None:
    """After SIGINT to its agent, HAProxy loses the server before the agent has ended.

    Serf ends by its own clock, which a stall of the machine can outlast. So up to five nodes leave, and no request
    may fail for any of them.
    """
    assert any(is_removed_before_its_agent_ends(balancer, balancer.add_web()) for _ in range(5))


def is_removed_before_its_agent_ends(balancer: Balancer, web: WebNode) -> bool:
    """Make a node leave under traffic, and fail if a request fails or reaches it afterwards."""
    balancer.wait_served(web)
    mark = balancer.daemon.mark()
    with balancer.traffic() as load:
        web.agent.interrupt()
        balancer.wait_gone(web.name)
        assert web.agent.process is not None
        is_in_time = web.agent.process.poll() is None
        assert web.agent.wait() == 0
        web.server.kill()
        sent = len(load.samples)
        balancer.until(lambda: len(load.samples) > sent + 30, "requests after the leave")
    assert last_answer(load.samples[sent:], web.address) is None
    # Gossip may skip the status `leaving`, but not `left`.
    balancer.daemon.wait_event("member.left", mark, member=web.name)
    assert balancer.daemon.member(web.name)["status"] == "left"
    balancer.remove(web)
    return is_in_time


def test_node_that_joins_again_under_another_name_is_served(balancer: Balancer, web: WebNode) -> None:
    """The new incarnation has another address too; the tag `node` has the node's permanent name."""
    balancer.remove(web)
    successor = balancer.add_web(name=f"{web.name}-again", node="shop")
    balancer.wait_served(successor)
    assert balancer.daemon.member(successor.name)["node"] == "shop"
    assert balancer.running_server(web.name) is None
    balancer.remove(successor)


def test_server_moves_to_the_new_address_of_its_member(balancer: Balancer, web: WebNode) -> None:
    balancer.remove(web)
    moved = balancer.add_web(name=web.name)
    balancer.wait_served(moved)

    def has_moved() -> bool:
        server = balancer.running_server(web.name)
        return server is not None and (str(server.address), server.port) == (moved.address, moved.server.port)

    # Gossip may deliver the end of the old member again, late: the server is removed for a moment then.
    balancer.until(has_moved, "its server to be at the new address")
    balancer.remove(moved)


# --- tags -------------------------------------------------------------------------------------------------------


def test_tag_weight_sets_the_weight_in_haproxy(balancer: Balancer, web: WebNode) -> None:
    mark = balancer.daemon.mark()
    web.agent.set_tags(weight="7")
    balancer.until(lambda: weight_of(balancer, web) == 7, "the weight in HAProxy")
    updated = balancer.daemon.wait_event("member.updated", mark, member=web.name)
    assert "weight" in updated["detail"]
    web.agent.set_tags("weight")
    balancer.until(lambda: weight_of(balancer, web) == 100, "the service's weight again")


def test_tag_state_drain_ends_new_requests_until_it_is_removed(balancer: Balancer, web: WebNode) -> None:
    web.agent.set_tags(state="drain")
    balancer.until(lambda: balancer.daemon.server(web.name).get("state") == "drain", "the drain in the status")
    balancer.wait_converged()
    assert web.address not in balancer.answering()
    assert weight_of(balancer, web) == 0
    web.agent.set_tags("state")
    balancer.wait_served(web)


def test_tag_state_maint_sets_the_server_into_maintenance(balancer: Balancer, web: WebNode) -> None:
    web.agent.set_tags(state="maint")
    balancer.until(lambda: state_of(balancer, web) is AdminState.MAINT, "maintenance in HAProxy")
    balancer.wait_converged()
    assert web.address not in balancer.answering()
    web.agent.set_tags("state")
    balancer.wait_served(web)
    assert state_of(balancer, web) is AdminState.READY


def test_tag_port_moves_the_server_to_another_port(balancer: Balancer, web: WebNode) -> None:
    other = WebServer.start(web.address)
    try:
        web.agent.set_tags(port=str(other.port))
        balancer.until(lambda: port_of(balancer, web) == other.port, "the other port in HAProxy")
        web.server.kill()
        balancer.wait_served(web)
    finally:
        other.kill()


def test_invalid_tag_changes_nothing_until_it_is_corrected(balancer: Balancer, web: WebNode) -> None:
    """The member is in quarantine, and the log has the reason."""
    mark = balancer.daemon.mark()
    web.agent.set_tags(port="99999")
    quarantined = balancer.daemon.wait_event("member.quarantined", mark, member=web.name)
    assert "tag port '99999' is not a number from 1 to 65535" in quarantined["detail"]
    assert balancer.daemon.server(web.name)["kept"] == "quarantined"
    assert {row["name"] for row in balancer.daemon.status()["quarantined"]} == {web.name}
    assert port_of(balancer, web) == web.server.port
    assert web.address in balancer.answering()

    web.agent.set_tags(port=str(web.server.port))
    balancer.daemon.wait_event("server.released", mark, server=web.name)
    assert balancer.daemon.status()["quarantined"] == []
    assert balancer.daemon.events("proxy.reloaded", mark) == []


# --- attacks ----------------------------------------------------------------------------------------------------

ATTACKS = (
    b"x\n    server evil 127.0.0.1:1 id 66",
    b"x 127.0.0.1:1 # ",
    b'a"b',
    b"${HOME}",
    b"x;quit",
    b"\xff\xfe",
    b"A" * 300,
    b"FRONTEND",
    b"{{ proxy }}",
    b"x\\",
)


def test_members_with_hostile_names_are_quarantined_and_change_nothing(balancer: Balancer, web: WebNode) -> None:
    """The names have syntax of HAProxy, of templates or of a shell."""
    before = (balancer.file_identity(), balancer.running().pid, balancer.running_names())
    agents = [balancer.add_agent(name, {b"role": b"backend", b"port": b"3000"}) for name in ATTACKS]
    agents.append(balancer.add_agent(b"plain-name", {b"role": b"backend", b"port": b"3000 id 66 backup"}))

    balancer.until(lambda: len(quarantined_of(balancer)) == len(agents), "all of them in quarantine")
    quarantined = quarantined_of(balancer)
    assert all(row["reason"] for row in quarantined)
    assert all(row["name"].isprintable() for row in quarantined)
    assert (balancer.file_identity(), balancer.running().pid, balancer.running_names()) == before
    check = subprocess.run([BINARY, "-c", "-f", str(balancer.haproxy.config)], capture_output=True, check=False)
    assert check.returncode == 0
    assert web.address in balancer.answering()

    newcomer = balancer.add_web()
    balancer.wait_served(newcomer)
    balancer.remove(newcomer)
    for agent in agents:
        agent.interrupt()
    # They leave gracefully: gossip among many agents that have just crashed could lose the next node's leave.
    for agent in agents:
        agent.wait()


def test_member_with_an_address_and_port_of_the_balancer_is_barred(balancer: Balancer) -> None:
    """HAProxy would send requests to itself. Log, status and commands report the member."""
    loop = balancer.add_neighbour("loop", {"role": "backend", "port": str(balancer.haproxy.port)})
    barred = balancer.daemon.wait_event("server.barred", server="loop")
    assert barred["reason"] == f"{balancer.address} port {balancer.haproxy.port} is the balancer's own"
    assert [row["server"] for row in balancer.daemon.status()["barred"]] == ["loop"]
    assert "loop" not in balancer.running_names()
    assert balancer.daemon.command("plan").stdout.startswith("nothing")
    assert "barred: nodes/loop" in balancer.daemon.command("status").stdout
    loop.leave()


# --- commands ---------------------------------------------------------------------------------------------------


def test_commands_agree_with_the_daemon(balancer: Balancer, web: WebNode) -> None:
    """`render` prints the file, `plan` finds no change, and `members` and `status` print the daemon's answers."""
    commands = (["render"], ["plan", "--json"], ["members", "--json"], ["status", "--json"], ["members"], ["status"])
    with ThreadPoolExecutor(2) as pool:
        done = list(pool.map(lambda words: balancer.daemon.command(*words), commands))
    assert [run.returncode for run in done] == [0] * len(commands)
    # Other tests of this balancer leave invalid members behind.
    assert all("warning: left out" in line for run in done for line in run.stderr.splitlines())
    rendered, plan, members, status, members_shown, status_shown = (run.stdout for run in done)
    assert rendered == without_notice(balancer.haproxy.config.read_text())
    planned = json.loads(plan)
    assert (planned.pop("action"), planned.pop("refused"), planned.pop("lines_total")) == ("nothing", "", 0)
    assert set(planned) == {"reasons", "commands", "waits", "lines", "diff", "left", "survived", "certificates"}
    assert not any(planned.values())
    assert web.name in {row["name"] for row in json.loads(members)["members"]}
    answer = json.loads(status)
    assert (answer["ready"], answer["pid"]) == (True, balancer.daemon.pid)
    assert [line.split()[0] for line in members_shown.splitlines() if web.name in line] == [web.name]
    assert [line.split()[1] for line in status_shown.splitlines() if line.startswith(f"  {web.name}")] == ["up"]

    from_file = balancer.daemon.command("render", "--members", "-", stdin=members)
    assert from_file.returncode == 0
    assert f"server {web.name} {web.address}:{web.server.port}" in from_file.stdout


# --- helpers ----------------------------------------------------------------------------------------------------


def weight_of(balancer: Balancer, web: WebNode) -> int | None:
    """Return the server's weight in HAProxy."""
    server = balancer.running_server(web.name)
    return server.weight if server else None


def port_of(balancer: Balancer, web: WebNode) -> int | None:
    """Return the server's port in HAProxy."""
    server = balancer.running_server(web.name)
    return server.port if server else None


def state_of(balancer: Balancer, web: WebNode) -> AdminState | None:
    """Return the server's administrative state in HAProxy."""
    server = balancer.running_server(web.name)
    return server.state if server else None


def quarantined_of(balancer: Balancer) -> list[dict[str, str]]:
    """Return the members in quarantine."""
    rows: list[dict[str, str]] = balancer.daemon.status()["quarantined"]
    return rows


def test_returning_member_displaces_a_drained_member_at_its_address(tmp_path: Path) -> None:
    """The other member took the address meanwhile; with its weight 0, the service would have no server."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        web = balancer.add_web(name="web")
        balancer.wait_served(web)
        balancer.wait_joined(web)
        web.agent.interrupt()
        web.agent.wait()
        squatter = balancer.add_web_agent(web.server, "squatter", ports=SECOND_PORTS)
        balancer.wait_served(squatter)
        squatter.agent.set_tags(weight="0")
        balancer.until(lambda: balancer.daemon.server("squatter")["weight"] == 0, "the squatter to take no traffic")
        mark = balancer.daemon.mark()
        web.agent.start()
        balancer.daemon.wait_event("server.displaced", mark, server="squatter", by="web")
        balancer.wait_served(web)
        assert balancer.answering() == {web.address}


def test_last_server_that_answers_is_not_drained(tmp_path: Path) -> None:
    """A query drains many nodes at once; the last one keeps its traffic until another server answers."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        webs = [balancer.add_web() for _ in range(3)]
        balancer.wait_served(*webs)
        with balancer.traffic(), ThreadPoolExecutor() as threads:
            list(threads.map(lambda web: web.agent.set_tags(state="drain"), webs))
            balancer.until(lambda: sorted(weight_of(balancer, web) or 0 for web in webs) == [0, 0, 100], "one to stay")
            held = balancer.daemon.wait_event("server.kept", why="drained")
            balancer.until(lambda: len(balancer.answering()) == 1, "one server to have all requests")
            assert balancer.daemon.server(held["server"])["kept"] == "drained"
            successor = balancer.add_web()
            balancer.until(lambda: balancer.answering() == {successor.address}, "the new server to have all requests")
        assert all(weight_of(balancer, web) == 0 for web in webs)
