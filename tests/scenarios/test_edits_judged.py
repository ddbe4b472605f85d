"""Edits with mistakes that HAProxy does not find, or that only some members show: the daemon rejects them."""

import time
from collections.abc import Callable, Iterator

import pytest

from rosterd.api.problems import OPEN_GOSSIP
from rosterd.config.editing.last_good import read_good_template
from testbed.balancer import Balancer, WebNode, throughout
from testbed.shipped import SHIPPED_SOURCE


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Balancer, WebNode]]:
    """A running balancer with one web node that stays."""
    with Balancer(tmp_path_factory.mktemp("b")) as made:
        made.start()
        yield made, made.add_web()


@pytest.fixture
def add_web(running: tuple[Balancer, WebNode]) -> Iterator[Callable[[], WebNode]]:
    """Adds web nodes; they leave when template and settings are restored."""
    added: list[WebNode] = []

    def add() -> WebNode:
        added.append(running[0].add_web())
        return added[-1]

    yield add
    running[0].remove(*added)


@pytest.fixture
def balancer(running: tuple[Balancer, WebNode], add_web: object) -> Iterator[Balancer]:
    """The balancer, which has converged; template and settings are restored afterwards."""
    del add_web  # this fixture must be set up first, so that it is torn down last
    balancer, web = running
    balancer.wait_served(web)
    template, settings = balancer.template.read_text(), balancer.daemon.settings_file.read_text()
    yield balancer
    balancer.put_back(template, settings)


@pytest.fixture
def web(running: tuple[Balancer, WebNode]) -> WebNode:
    """The web node that stays."""
    return running[1]


def test_edit_that_leaves_out_the_weight_is_rejected_without_a_reload(balancer: Balancer, web: WebNode) -> None:
    """HAProxy would never have the desired weight, and the daemon would reload it without end."""
    web.agent.set_tags(weight="7")
    balancer.until(lambda: balancer.running_server(web.name).weight == 7, "the weight")  # type: ignore[union-attr]
    balancer.wait_converged()
    reloads = balancer.daemon.status()["reloads"]
    mark, good = balancer.daemon.mark(), balancer.template.read_text()
    broken = good.replace(' weight {{ 0 if server.state.value == "drain" else server.weight }}', "")
    assert broken != good
    balancer.edit_template(broken)
    error = balancer.daemon.wait_event("config.candidate_rejected", mark)["error"]
    assert "a server line has no `weight" in error
    balancer.wait_converged()
    running = balancer.running_server(web.name)
    assert running is not None
    assert running.weight == 7
    throughout(lambda: balancer.daemon.status()["reloads"] == reloads, 2, "no reload")
    assert balancer.daemon.status()["blueprint"]["error"] == error
    web.agent.set_tags("weight")
    balancer.until(lambda: balancer.running_server(web.name).weight == 100, "the weight")  # type: ignore[union-attr]


def test_candidate_whose_text_depends_on_servers_needs_a_reload(balancer: Balancer, web: WebNode) -> None:
    """Only servers of one weight get the option. The digest does not show it, since it is made with sample servers."""
    text, mark = balancer.template.read_text(), balancer.daemon.mark()
    option = "{% if server.weight == 77 %} maxqueue 9{% endif %}"
    balancer.edit_template(text.replace(" id {{ server.id }}", f" id {{{{ server.id }}}}{option}"))
    balancer.daemon.wait_event("config.candidate_loaded", mark)
    balancer.wait_converged()
    reloads, mark = balancer.daemon.status()["reloads"], balancer.daemon.mark()
    service = {"name": "nodes", "match": {"role": "backend"}, "weight": 77}
    with balancer.traffic(rate=200):
        balancer.write_settings({"services": [service]})
        balancer.until(lambda: "maxqueue 9" in balancer.haproxy.config.read_text(), "the text with the option")
        balancer.until(lambda: balancer.running_server(web.name).weight == 77, "the weight")  # type: ignore[union-attr]
        balancer.wait_converged()
    assert balancer.daemon.status()["reloads"] == reloads + 1
    assert balancer.daemon.events("servers.changed", mark) == []


def test_template_that_fails_for_some_members_only_is_reported_once(
    balancer: Balancer, web: WebNode, add_web: Callable[[], WebNode]
) -> None:
    """The present servers stay, and the error ends when the template accepts all members again."""
    mark = balancer.daemon.mark()
    line = "{% for service in services if service.servers|length == 2 %}{{ nonsense }}{% endfor %}\n"
    # The reload ends the edit's trial, in which a second member would get it rejected.
    balancer.edit_template(balancer.template.read_text() + line + "backend edited\n")
    balancer.daemon.wait_event("proxy.reloaded", mark)
    balancer.wait_converged()
    mark = balancer.daemon.mark()
    second = add_web()
    balancer.daemon.wait_event("reload.failed", mark, kind="TemplateError")
    before, begin = balancer.daemon.cpu_s, time.monotonic()
    throughout(lambda: balancer.running_names() == {web.name}, 2, "the server that was there before")
    assert (balancer.daemon.cpu_s - before) / (time.monotonic() - begin) < 0.5
    assert len(balancer.daemon.events("reload.failed", mark)) < 5
    balancer.wait_served(web, second, add_web())


def test_edit_that_hides_haproxy_from_the_daemon_is_rejected(
    balancer: Balancer, web: WebNode, add_web: Callable[[], WebNode]
) -> None:
    """HAProxy would accept the reload, and the daemon could not control the new worker."""
    mark = balancer.daemon.mark()
    balancer.edit_template(SHIPPED_SOURCE.replace("level admin", "level user"))
    error = balancer.daemon.wait_event("config.candidate_rejected", mark)["error"]
    assert "lacks `level admin`" in error
    balancer.wait_ready()
    balancer.wait_converged()
    assert balancer.running_names() == {web.name}
    assert balancer.daemon.status()["blueprint"]["error"] == error
    balancer.wait_served(add_web())


def test_edit_that_disables_all_servers_is_undone(
    balancer: Balancer, web: WebNode, add_web: Callable[[], WebNode]
) -> None:
    """Only HAProxy evaluates `.if`. Maintenance that comes from the edit's text is no manual state."""
    by_hand = add_web()
    balancer.wait_served(web, by_hand)
    balancer.haproxy.ask(f"set server nodes/{by_hand.name} state maint")
    balancer.daemon.wait_event("server.manual_state_set", server=by_hand.name)
    balancer.wait_converged()
    mark = balancer.daemon.mark()
    disabled = "    balance roundrobin\n.if version_atleast(2.4)\n    default-server disabled\n.endif\n"
    balancer.edit_template(SHIPPED_SOURCE.replace("    balance {{ service.balance }}\n", disabled))
    error = balancer.daemon.wait_event("config.candidate_rejected", mark)["error"]
    assert f"nodes/{web.name}: state maint to ready" in error
    balancer.until(lambda: balancer.answering() == {web.address}, "the server to serve again")
    balancer.wait_converged()
    assert balancer.daemon.server(web.name)["manual_state"] is None
    assert balancer.daemon.server(by_hand.name)["manual_state"] == "maint"


def test_edit_with_warnings_of_haproxy_is_applied_and_the_warnings_are_reported(balancer: Balancer) -> None:
    """The log has them, and `rosterd check` prints them."""
    mark = balancer.daemon.mark()
    balancer.edit_template(balancer.template.read_text() + "backend strange\n    option forwardfor\n    mode tcp\n")
    warnings = balancer.daemon.wait_event("proxy.reloaded", mark)["warnings"]
    assert any("run `rosterd check`" in warning for warning in warnings)
    checked = balancer.daemon.command("check")
    assert checked.returncode == 0
    assert all(words in checked.stderr for words in ("rosterd: warning: ", "strange", "forwardfor"))


def test_check_and_daemon_accept_and_reject_the_same_edits(balancer: Balancer) -> None:
    """Both find a file beside the configuration, and both reject an address that only a start of HAProxy would miss."""
    balancer.wait_converged()
    good = balancer.template.read_text()
    relative = good.replace("\nglobal\n", "\nglobal\n    default-path config\n", 1)
    relative += "backend page\n    errorfile 503 page.http\n"
    (balancer.directory / "page.http").write_text("HTTP/1.0 503 Away\r\n\r\n")
    mark = balancer.daemon.mark()
    balancer.edit_template(relative)
    balancer.daemon.wait_event("proxy.reloaded", mark)
    assert balancer.daemon.command("check").returncode == 0
    assert not list(balancer.directory.glob(".*candidate*"))
    mark = balancer.daemon.mark()
    balancer.edit_template(relative + "frontend other\n    bind 192.0.2.77:8077\n")
    rejected = balancer.daemon.wait_event("config.candidate_rejected", mark)["error"]
    checked = balancer.daemon.command("check")
    assert checked.returncode == 6
    for error in (rejected, checked.stderr):
        assert "this machine does not have the address 192.0.2.77" in error
        assert f"{balancer.template}:{len(relative.splitlines()) + 2}: " in error
    assert rejected.startswith(f"{balancer.template}:")
    kept = balancer.directory / "haproxy.cfg.rejected"
    assert str(kept) in rejected
    assert "192.0.2.77" in kept.read_text()
    assert kept.stat().st_mode == (balancer.directory / "haproxy.cfg").stat().st_mode


def test_edit_that_leaves_a_server_out_is_rejected_without_a_reload(balancer: Balancer, web: WebNode) -> None:
    """Only the real servers show the mistake: the sample servers have other ports."""
    balancer.wait_converged()
    before = balancer.daemon.status()
    line = "{% for server in service.servers %}\n"
    good = balancer.template.read_text()
    assert line in good
    balancer.edit_template(good.replace(line, line.replace(" %}", f" if server.port != {web.server.port} %}}")))
    mark = balancer.daemon.mark()
    assert f"no line for nodes/{web.name}" in balancer.daemon.wait_event("config.candidate_rejected", mark)["error"]
    balancer.wait_converged()
    assert balancer.running_names() == {web.name}
    status = balancer.daemon.status()
    assert (status["reloads"], status["reloads_failed"]) == (before["reloads"], before["reloads_failed"])
    assert read_good_template(balancer.directory).source == good


def test_settings_with_networks_cause_no_warning_about_open_gossip(balancer: Balancer) -> None:
    """The daemon serves only members in these networks, with and without encryption."""
    assert OPEN_GOSSIP not in balancer.daemon.command("check").stderr
    assert OPEN_GOSSIP not in balancer.daemon.command("status").stdout
