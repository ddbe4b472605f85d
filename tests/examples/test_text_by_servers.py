"""Text that depends on the present servers, and servers without a member, in a real HAProxy.

The tests check the responses that clients get, and the number of reloads.
"""

import http.client
import json
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from testbed.balancer import Balancer, Json, WebNode, throughout
from testbed.web_server import WebServer
from tests.support.ported import EXAMPLES
from tests.support.rendering import block, extending

WHOLE = (EXAMPLES / "lab" / "haproxy.cfg.j2").read_text(encoding="utf-8")
LOOP = '{% for server in services["nodes"].servers %}\n'
ADDRESSES = "{% for server in service.servers %} {{ server.address }}{% endfor +%}\n"
ACL = f"    acl is_member hdr(x-node) -m str{ADDRESSES}    http-request deny deny_status 403 if !is_member\n"
EDIT = block("frontend", "    http-response set-header x-edited yes")

PATIENT = {"reload": {"debounce_s": 2.0, "max_delay_s": 10.0}}
"""A reload comes after a new server's first check, also on a slow machine."""

Started = Callable[..., Balancer]


@pytest.fixture
def started(tmp_path: Path) -> Iterator[Started]:
    made: list[Balancer] = []

    def start(template: str, settings: Mapping[str, Any] | None = None) -> Balancer:
        given: dict[str, Any] = {"policy": {"hold_s": 1.0}, **(settings or {})}
        given["reload"] = {"min_interval_s": 0.1, **given.get("reload", {})}
        balancer = Balancer(tmp_path, given)
        balancer.edit_template(template)
        made.append(balancer)
        balancer.start()
        return balancer

    yield start
    for balancer in made:
        balancer.close()
    for balancer in made:
        balancer.assert_no_bugs()


@pytest.fixture
def sorry() -> Iterator[WebServer]:
    """A web server that belongs to no member."""
    server = WebServer.start()
    yield server
    server.kill()


def status_with(balancer: Balancer, node: str) -> tuple[int, str]:
    """Send a request with the header `x-node`; return the status and the address of the server that answered."""
    connection = http.client.HTTPConnection(balancer.address, balancer.haproxy.port, timeout=30)
    try:
        connection.request("GET", "/", headers={"Host": "balancer", "x-node": node})
        answer = connection.getresponse()
        answer.read()
        return answer.status, answer.getheader("x-backend-ip", "")
    finally:
        connection.close()


def reloads(balancer: Balancer) -> int:
    """Return the number of reloads."""
    return int(balancer.daemon.status()["reloads"])


def join(balancer: Balancer, name: str = "") -> WebNode:
    """Add a web node, and wait until HAProxy has the desired state."""
    web = balancer.add_web(name=name)
    balancer.until(lambda: balancer.running_server(web.name), f"{web.name} in HAProxy")
    balancer.wait_converged()
    return web


def leave(balancer: Balancer, web: WebNode) -> None:
    """Make a web node leave, and wait until HAProxy has the desired state."""
    balancer.remove(web)
    balancer.wait_converged()


# --- text that depends on the servers ---------------------------------------------------------------------------


def test_acl_with_the_addresses_of_members_is_updated_by_a_reload(started: Started) -> None:
    """New members are admitted, and members that have left are not. A restarted daemon finds the difference too."""
    balancer = started(extending(backend=ACL))
    first = join(balancer)
    before = reloads(balancer)
    second = join(balancer)
    assert status_with(balancer, second.address)[0] == 200
    leave(balancer, second)
    assert status_with(balancer, second.address)[0] == 403
    assert status_with(balancer, first.address)[0] == 200
    assert reloads(balancer) - before == 2
    line = balancer.daemon.events("proxy.reloaded")[-1]
    assert line["lines_removed"] == ["backend nodes: acl"]
    assert balancer.daemon.end() == 0
    third = balancer.add_web()
    balancer.daemon.start()
    balancer.until(lambda: status_with(balancer, third.address)[0] == 200, "the admission of the third member")
    balancer.wait_converged()
    throughout(lambda: reloads(balancer) == 1, 1.0, "one reload")


def sorted_of(*webs: WebNode) -> list[str]:
    """Return the addresses in the order of the names."""
    return [web.address for web in sorted(webs, key=lambda web: web.name)]


def test_option_that_is_computed_from_the_weight_follows_the_tag(started: Started) -> None:
    """The limit of connections follows the tag `weight`, with one reload for each change."""
    balancer = started(extending(server_options="maxconn {{ 10 * server.weight }}"))
    web = join(balancer)
    before = reloads(balancer)
    assert limit(balancer, web.name) == "1000"
    web.agent.set_tags(weight="50")
    balancer.until(lambda: limit(balancer, web.name) == "500", "the new limit")
    balancer.wait_converged()
    other = join(balancer)
    assert limit(balancer, other.name) == "1000"
    throughout(lambda: reloads(balancer) == before + 1, 1.0, "one reload")
    (line,) = balancer.daemon.events("proxy.reloaded")[before:]
    assert any(f"nodes/{web.name}: options" in reason and "maxconn 500" in reason for reason in line["reasons"])


def limit(balancer: Balancer, name: str) -> str:
    """Return the maximum number of connections of a server in HAProxy."""
    header, *rows = balancer.haproxy.ask("show stat").splitlines()
    columns = header.removeprefix("# ").split(",")
    for row in rows:
        fields = dict(zip(columns, row.split(","), strict=False))
        if fields.get("pxname") == "nodes" and fields.get("svname") == name:
            return fields["slim"]
    return ""


def test_on_text_warn_writes_changed_text_without_a_reload(started: Started) -> None:
    """With `reload.on_text = "warn"` the lines are logged once, and are applied with the next reload."""
    balancer = started(extending(backend=ACL), {"reload": {"on_text": "warn"}})
    first = join(balancer)
    before, mark = reloads(balancer), balancer.daemon.mark()
    second = join(balancer)
    balancer.until(lambda: second.address in balancer.haproxy.config.read_text(encoding="utf-8"), "the new file")
    event = balancer.daemon.wait_event("text.not_applied", mark)
    assert event["lines_added"] == ["backend nodes: acl"]
    assert status_with(balancer, second.address)[0] == 403
    balancer.daemon.only_event("text.not_applied", mark)
    left = balancer.daemon.status()["plan"]["left"]
    assert [reason["kind"] for reason in left] == ["text"]
    planned = balancer.daemon.command("plan")
    assert planned.returncode == 0
    assert planned.stdout.startswith("nothing\n  stays as it is: text that depends on the servers")
    assert reloads(balancer) == before
    text = balancer.template.read_text(encoding="utf-8")
    balancer.edit_template(text + EDIT)
    balancer.until(lambda: status_with(balancer, second.address)[0] == 200, "the reload of the edit")
    assert balancer.daemon.wait_event("text.applied", mark)
    assert status_with(balancer, first.address)[0] == 200


# --- servers without a member -----------------------------------------------------------------------------------


def sorry_row(balancer: Balancer) -> Json:
    """Return the row of the template's own server in the status."""
    services = balancer.daemon.status()["services"]
    rows: list[Json] = services[0]["template_servers"]
    assert [row["name"] for row in rows] == ["sorry"]
    return rows[0]


def test_sorry_server_answers_while_there_are_no_members(started: Started, sorry: WebServer) -> None:
    """It is kept over a join, a leave, an edit and a restart."""
    line = f"    server sorry {sorry.address}:{sorry.port} backup"
    balancer = started(extending(backend=line), {"services": [{"name": "nodes", "min_servers": 0}]})
    assert balancer.answering(4) == {sorry.address}
    before = reloads(balancer)
    web = join(balancer)
    assert balancer.answering(8) == {web.address}
    leave(balancer, web)
    assert balancer.answering(4) == {sorry.address}
    assert reloads(balancer) == before
    assert (sorry_row(balancer)["up"], sorry_row(balancer)["address"]) == (True, sorry.address)
    text = balancer.template.read_text(encoding="utf-8")
    balancer.edit_template(text + EDIT)
    balancer.until(lambda: balancer.get()[2].get("x-edited") == "yes", "the edit in an answer")
    balancer.wait_converged()
    assert reloads(balancer) == before + 1
    assert balancer.daemon.status()["blueprint"]["error"] == ""
    balancer.restart_daemon()
    balancer.wait_ready()
    balancer.wait_converged()
    assert balancer.daemon.member("sorry") == {}
    throughout(lambda: reloads(balancer) == 0 and balancer.answering(2) == {sorry.address}, 2.0, "the sorry server")
    assert balancer.daemon.events("server.kept", server="sorry") == []
    assert not [each for each in balancer.daemon.events("servers.changed") if "nodes/sorry" in json.dumps(each)]


def test_member_with_the_name_of_a_server_of_the_template_is_barred(started: Started, sorry: WebServer) -> None:
    """The template's server keeps its id, and the status has the reason."""
    line = f"    server sorry {sorry.address}:{sorry.port} id 7 backup\n"
    balancer = started(extending(backend=line))
    web = join(balancer)
    before = reloads(balancer)
    twin = balancer.add_web(name="sorry")
    barred = balancer.daemon.wait_event("server.barred", server="sorry")
    assert "rename one of the two" in barred["reason"]
    assert balancer.answering(12) == {web.address}
    found = balancer.running_server("sorry")
    assert found is not None
    assert (str(found.address), found.id) == (sorry.address, 7)
    assert [row["server"] for row in balancer.daemon.status()["barred"]] == ["sorry"]
    assert reloads(balancer) == before
    twin.close()


def test_server_that_the_template_has_only_without_members_is_replaced_without_a_failed_request(
    started: Started, sorry: WebServer
) -> None:
    """The first member replaces it, and it returns when the last one has left."""
    line = f"    server sorry {sorry.address}:{sorry.port}\n"
    balancer = started(WHOLE.replace("{% endfor %}", "{% else %}\n" + line + "{% endfor %}"), PATIENT)
    assert balancer.answering(4) == {sorry.address}
    with balancer.traffic():
        web = join(balancer)
        balancer.until(lambda: balancer.answering(4) == {web.address}, "answers of the member alone")
        balancer.wait_converged()
        leave(balancer, web)
        balancer.until(lambda: balancer.answering(4) == {sorry.address}, "answers of the sorry server")
        balancer.wait_converged()
    count = reloads(balancer)
    throughout(lambda: reloads(balancer) == count, 2.0, "no more reloads")


# --- no endless reloads------------------------------------------------------------------------------------------------


def test_difference_that_remains_after_a_reload_causes_no_further_reload(started: Started) -> None:
    """The template has no ids. An edit of it is rejected, and the remaining difference is in the status."""
    balancer = started(
        WHOLE.replace("server.line", 'server.line | replace(" id %d" % server.id, "")'),
        {"proxy": {"apply_mode": "reload"}},
    )
    web = balancer.add_web()
    balancer.until(lambda: balancer.answering(4) == {web.address}, "answers of the member")
    text = balancer.template.read_text(encoding="utf-8")
    mark = balancer.daemon.mark()
    balancer.edit_template("# edited\n" + text)
    event = balancer.daemon.wait_event("config.candidate_rejected", mark)
    assert "a server line has no `id" in event["error"]
    balancer.until(lambda: balancer.daemon.status()["plan"]["left"], "the difference in the status")
    assert f"nodes/{web.name}: id 1 to" in balancer.daemon.status()["plan"]["left"][0]["detail"]
    pid = balancer.running().pid
    throughout(lambda: balancer.running().pid == pid, 4.0, "the same worker")
    assert balancer.answering(4) == {web.address}


# --- `rosterd plan` ---------------------------------------------------------------------------------------------


def planned_with(balancer: Balancer, text: str) -> tuple[int, Json, str]:
    """Run `rosterd plan` with another template; return the exit code, the JSON answer and the printed text."""
    copy = balancer.directory / "edited.cfg.j2"
    copy.write_text(text, encoding="utf-8")
    environ, balancer.daemon.environ = balancer.daemon.environ, {"ROSTERD_PROXY__TEMPLATE_FILE": str(copy)}
    try:
        found, shown = balancer.daemon.command("plan", "--json"), balancer.daemon.command("plan")
    finally:
        balancer.daemon.environ = environ
    assert found.returncode == shown.returncode, found.stderr + shown.stderr
    return found.returncode, json.loads(found.stdout), shown.stdout


def test_plan_of_an_edit_agrees_with_the_reload_of_the_daemon(started: Started) -> None:
    """Reasons and lines are the same, also for lines that depend on the present servers."""
    balancer = started(extending())
    web = join(balancer)
    text = balancer.template.read_text(encoding="utf-8")
    assert planned_with(balancer, text)[:2] == (0, planned_with(balancer, text)[1])
    only_now = "{% if service.servers | length == 1 %}\n    http-response set-header x-edited alone\n{% endif %}\n"
    for edit in (text + EDIT, text + block("backend", only_now)):
        code, plan, shown = planned_with(balancer, edit)
        assert (code, plan["action"], plan["refused"]) == (1, "reload", "")
        assert "+    http-response set-header x-edited" in shown
        mark = balancer.daemon.mark()
        balancer.edit_template(edit)
        line = balancer.daemon.wait_event("proxy.reloaded", mark)
        assert line["reasons"] == [reason["detail"] for reason in plan["reasons"]]
        assert len(line["lines_added"]) + len(line["lines_removed"]) == plan["lines_total"]
        assert any(each.endswith(": http-response set-header") for each in line["lines_added"])
        balancer.wait_converged()
        assert planned_with(balancer, edit)[0] == 0
    assert balancer.get()[2]["x-edited"] == "alone"
    leave(balancer, web)


def test_plan_has_the_error_of_a_text_that_haproxy_refuses(started: Started) -> None:
    balancer = started(extending())
    text = balancer.template.read_text(encoding="utf-8")
    code, plan, shown = planned_with(balancer, text + block("frontend", "    bogus keyword"))
    assert (code, plan["action"]) == (1, "reload")
    assert "unknown keyword 'bogus'" in plan["refused"]
    assert "refused by HAProxy: " in shown
    assert "from line 3 of the template" in plan["refused"]


def test_template_that_leaves_a_server_out_is_rejected_without_a_reload(started: Started) -> None:
    """Members are followed with the last good template."""
    balancer = started(WHOLE)
    web = join(balancer)
    before, mark = reloads(balancer), balancer.daemon.mark()
    text = balancer.template.read_text(encoding="utf-8")
    start, loop, end = text.rpartition(LOOP)
    balancer.edit_template(f"{start}{loop.rstrip().removesuffix('%}')}if server.name != '{web.name}' %}}\n{end}")
    event = balancer.daemon.wait_event("config.candidate_rejected", mark)
    assert f"the text has no line for nodes/{web.name}" in event["error"]
    other = join(balancer)
    assert balancer.answering(12) == {web.address, other.address}
    assert reloads(balancer) == before
