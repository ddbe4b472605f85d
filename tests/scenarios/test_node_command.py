"""`rosterd-node` with a real agent, daemon and HAProxy. tests/faults/test_node_leave.py has the slow cases."""

import json
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from rosterd_node.command import main
from rosterd_node.member.join_token import decode
from rosterd_node.member.machine import read_own
from rosterd_node.member.membership import KEYRING, SETTINGS, TAGS
from testbed.balancer import Balancer
from testbed.web_server import WebServer
from tests.support.node_machine import KEY, NodeMachine, node_machine

CHECK = {"path": "/check", "interval_s": 0.2}
SERVICES = [
    {"name": "nodes", "check": CHECK},
    {"name": "api", "hosts": ["api"], "match": {'"service.api"': "yes"}, "check": CHECK},
]
LB1 = "NODE=lb1\nSERF_ROLE=balancer\n"


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[NodeMachine]:
    with node_machine(tmp_path / "web1") as made:
        yield made


@pytest.fixture(scope="module")
def balancer(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Balancer]:
    """A balancer with one other web node."""
    with Balancer(tmp_path_factory.mktemp("lb"), {"services": SERVICES}, encrypt_key=KEY) as made:
        made.start()
        made.wait_served(made.add_web())
        yield made


def test_update_needs_no_token_loses_no_tag_and_fails_no_request(balancer: Balancer, machine: NodeMachine) -> None:
    web = machine.web
    with balancer.traffic(rate=20):
        assert "web1 gets requests" in machine.join(balancer, "--tag", "zone=eu, url=/?a=b")
        tags = machine.run("tag", "weight=90", "note=$a 'b'=c", "--delete", "zone")
        assert tags == f"node=web1\nnote=$a 'b'=c\nport={web.port}\nrole=backend\nurl=/?a=b\nweight=90\n"
        assert "512" in machine.run("tag", "big=" + "x" * 450, code=1)

        machine.run("drain", "--wait")
        web.kill()
        machine.systemctl("stop")
        machine.systemctl("start")
        updated = WebServer.start(web.address, web.port)
        try:
            updated.break_checks()
            balancer.until(lambda: "state=drain" in machine.start("tag").communicate()[0], "the new agent")
            assert "503" in machine.run("ready", "--timeout", "4s", code=1)
            assert json.loads(machine.run("status", "--json", code=1))["tags"]["state"] == "drain"
            updated.mend_checks()
            machine.run("ready")
            assert web.address in balancer.answering()
            assert machine.run("tag") == tags
            assert "in service" in machine.run("status")
            assert "may be stopped" in machine.run("leave")
        finally:
            updated.kill()
    assert not list(machine.path(KEYRING.parent).iterdir())


def test_status_tells_a_scripts_drain_from_an_operators(balancer: Balancer, machine: NodeMachine) -> None:
    def seen() -> tuple[bool, str | None]:
        status = json.loads(machine.start("status", "--json").communicate()[0])
        return bool(status["taken_out"]), status["tags"].get("drained_by")

    machine.join(balancer)
    assert seen() == (False, None)
    for of_operator, after in ((("drain",), (True, None)), (("ready", "--wait=0"), (False, None))):
        machine.run("drain", "--by", "script")
        assert seen() == (True, "script")
        machine.run(*of_operator)
        assert seen() == after
    for command in ("drain", "maint"):
        assert balancer.daemon.command(command, "--local", "web1").returncode == 0
        balancer.until(lambda: seen() == (True, None), "the manual state")
        assert balancer.daemon.command("ready", "--local", "--wait", "30", "web1").returncode == 0
    machine.run("drain", "--by", "script")
    assert balancer.daemon.command("maint", "web1").returncode == 0
    assert seen() == (True, None)
    machine.run("leave", "--force")


def test_join_stores_a_valid_declaration_and_refuses_another(balancer: Balancer, machine: NodeMachine) -> None:
    assert "tag hosts: 'a.test:80'" in machine.join(balancer, "--hosts=a.test:80", code=1)
    assert "tag sticky: 'yes'" in machine.join(balancer, "--hosts=a.test", "--tag=sticky=yes", code=1)
    assert not machine.path(SETTINGS).exists()
    shown = machine.join(balancer, "--dry-run", "--hosts=a.test,b.test", "--hosts=*.c.test", "--paths=/api,/a=b")
    assert json.dumps({"hosts": "a.test,b.test,*.c.test", "paths": "/api,/a=b"}) in shown
    assert "warning" in machine.join(balancer, "--dry-run", "--tag=paths=C:")
    # This balancer has no [[declared]] block, and serves the node by its role.
    assert "warning: no balancer has made the service backend" in machine.join(balancer, "--hosts=a.test")
    assert "hosts=a.test\n" in machine.run("tag")
    machine.run("leave", "--force")


def test_second_service_has_its_own_port(balancer: Balancer, machine: NodeMachine) -> None:
    machine.join(balancer)
    api = WebServer.start(machine.web.address)
    try:
        before = machine.run("tag")
        assert '"service.shop" = "yes"' in machine.run("service", "shop", f"--port={api.port}", "--timeout=0", code=1)
        assert "shop" in machine.run("drain", "--service=shop", "--wait", code=1)
        assert machine.run("tag") == before
        machine.run("service", "api", "--port", f":{api.port}")
        name = json.loads(machine.run("status", "--json"))["name"]
        ports = [balancer.running_server(name, service).port for service in ("nodes", "api")]
        assert (ports, balancer.answering(host="api")) == ([machine.web.port, api.port], {api.address})
        machine.run("leave")  # as the last server of api
    finally:
        api.kill()


@pytest.mark.parametrize(("service", "code", "new_tags"), [("typo", 1, set()), ("nodes", 0, {"state.nodes=drain"})])
def test_drain_checks_its_service_also_if_the_balancer_responds_late(balancer, machine, service, code, new_tags):
    """A node is always idle in a service that it is not in, while its real one still gets requests."""
    machine.join(balancer)
    before = set(machine.run("tag").splitlines())
    balancer.daemon.end()
    with machine.start("drain", f"--service={service}", "--wait=60") as drain:
        try:
            assert "does not respond" in drain.stdout.readline()
        finally:
            balancer.daemon.start()
        output = drain.stdout.read()
    assert drain.returncode == code, output
    assert service in output.splitlines()[-1]
    assert set(machine.run("tag").splitlines()) == before | new_tags
    machine.run("leave")


def test_range_of_ports_sets_a_count_and_a_single_port_ends_it(balancer: Balancer, machine: NodeMachine) -> None:
    first = machine.web.port
    both = f"--port={first}-{first + 1}"
    assert f":{first + 1} " in machine.join(balancer, both, code=1)
    copy = WebServer.start(machine.web.address, first + 1)
    try:
        machine.join(balancer, both)
        machine.run("service", "api", both)
        assert "port_count=2\nport_count.api=2\n" in machine.run("tag")
        machine.join(balancer)
        machine.run("service", "api", f"--port={first}")
        assert "port_count" not in machine.run("tag")
        machine.run("leave", "--force")
    finally:
        copy.kill()


def outcome(output: str) -> dict:
    """Return the JSON among the lines of both streams."""
    (line,) = (line for line in output.splitlines() if line.startswith("{"))
    return json.loads(line)


def test_json_says_what_a_join_changes_and_a_dry_run_what_it_would(balancer: Balancer, machine: NodeMachine) -> None:
    def changes(*options: str) -> list[str]:
        before = machine.start("tag").communicate()[0]
        expected = outcome(machine.join(balancer, "--json", "--dry-run", *options))
        assert machine.start("tag").communicate()[0] == before
        assert outcome(machine.join(balancer, "--json", *options)) == expected
        assert (expected["changed"], expected["error"]) == (bool(expected["changes"]), None)
        return expected["changes"]

    assert changes("--tag=zone=eu,rack=1", "--random-suffix") == ["agent"]
    assert changes("--tag=zone=eu", "--delete-tag=absent") == []
    assert changes("--tag=zone=us", "--delete-tag=rack", "--exact-name") == ["name", "tags"]
    tags = machine.run("tag")
    assert tags == f"node=web1\nport={machine.web.port}\nrole=backend\nzone=us\n"

    refusal = outcome(machine.join(balancer, "--json", "--role=shop", "--port=1", "--tag=zone=eu", code=1))
    assert (refusal["changed"], refusal["conflicts"]) == (False, ["role", "port"])
    assert "--role backend, not shop" in refusal["error"]
    assert "both set and deleted" in machine.join(balancer, "--tag=zone=eu", "--delete-tag=zone", code=1)
    assert machine.run("tag") == tags
    machine.run("leave", "--force")


def test_json_is_alone_on_standard_output(machine: NodeMachine) -> None:
    def printed(arguments: str) -> dict:
        command = f"{sys.executable} -m rosterd_node.command {arguments} --json 2>/dev/null"
        return json.loads(machine.spawn("sh", "-c", command).communicate()[0])

    assert printed(f"create --name=lb1 --address={machine.web.address}")["changed"]
    token = printed("token --hours 1")
    assert not token["changed"]
    assert decode(token["token"], time.time()).expires == token["expires"]


def test_join_that_waits_in_vain_names_the_check_and_is_undone(balancer: Balancer, machine: NodeMachine) -> None:
    machine.web.break_checks()
    assert "GET /check returned 503" in machine.join(balancer, "--timeout=4", code=1)
    assert not machine.path(SETTINGS).exists()


@pytest.mark.parametrize(
    ("settings", "keyring", "problem"),
    [
        (LB1, f'["{KEY}"]', "the agent does not start"),
        (LB1, "[", f"{KEYRING} is damaged"),
        (LB1[:12], f'["{KEY}"]', f"{SETTINGS} is damaged"),
        (f"NODE_FILES_VERSION=2\n{LB1}", f'["{KEY}"]', "upgrade rosterd-node"),
    ],
    ids=["agent", "keyring", "settings", "version"],
)
def test_failed_set_up_keeps_all_files(machine: NodeMachine, settings: str, keyring: str, problem: str) -> None:
    """The first balancer may have the only copy of the gossip key."""
    files = {SETTINGS: settings, KEYRING: keyring, TAGS: '{"zone": "eu"}'}
    for path, text in files.items():
        machine.path(path).write_text(text, encoding="utf-8")
    (machine.directory / "broken").touch()
    assert problem in machine.run("create", "--name=lb1", f"--address={machine.web.address}", "--tag=a=b", code=1)
    assert {path: machine.path(path).read_text(encoding="utf-8") for path in files} == files


@pytest.mark.parametrize("line", ["token --hours inf", "drain --wait=-1", "service api --port 70000", "service a/b"])
def test_invalid_value_is_a_usage_error(line: str) -> None:
    with pytest.raises(SystemExit, match="2"):
        main(line.split())


def test_link_in_place_of_a_file_is_not_followed(tmp_path: Path) -> None:
    """Otherwise the agent's user could read files of root."""
    (tmp_path / "secret").write_text("of root", encoding="ascii")
    (tmp_path / "keyring").symlink_to("secret")
    assert read_own(tmp_path / "secret") == "of root"
    with pytest.raises(OSError, match="symbolic links"):
        read_own(tmp_path / "keyring")
