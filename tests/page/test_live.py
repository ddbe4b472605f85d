"""The page of a running balancer: real agents, a real HAProxy, a real browser."""

import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from testbed.balancer import Balancer, Daemon
from testbed.browser import Browser, Look

EVIL = b"<img src=x onerror=\"document.title='owned'\">"


@pytest.fixture
def balancer(tmp_path: Path, chromium: Browser) -> Iterator[Balancer]:
    """A running balancer; the browser leaves its page before it stops."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        yield balancer
        chromium.leave()


def page_of(daemon: Daemon) -> str:
    """Return the address of a daemon's page."""
    host, port = daemon.admin
    return f"http://{host}:{port}/"


def test_page_shows_a_new_server_without_loading_again(balancer: Balancer, chromium: Browser) -> None:
    """It shows the server, and then its state; the console has no message."""
    chromium.look(page_of(balancer.daemon))
    chromium.until(lambda page: "0/0 up" in page.text("#services"), "the empty service")
    chromium.evaluate("window.isTheSame = true")
    mark = balancer.daemon.mark()
    name = "web-joins"
    joining = threading.Thread(target=balancer.add_web, kwargs={"name": name})
    joining.start()
    try:
        balancer.daemon.wait_event("member.joined", mark, member=name)
        chromium.until(lambda page: name in page.text("#services"), "the new server")
    finally:
        joining.join()
    chromium.until(lambda page: "1/1 up" in page.text("#services"), "its first check")
    assert "Healthy" in chromium.text("header")
    assert "In sync" in chromium.text("header")
    assert chromium.title.startswith(f"healthy - rosterd {balancer.address}")
    assert chromium.evaluate("return window.isTheSame") is True
    assert chromium.console_messages() == []


def test_page_shows_the_state_that_a_changed_tag_sets(balancer: Balancer, chromium: Browser) -> None:
    web, stays = balancer.add_web(), balancer.add_web()
    balancer.wait_served(web, stays)
    chromium.look(page_of(balancer.daemon))
    mark = balancer.daemon.mark()
    web.agent.set_tags(state="drain")
    balancer.daemon.wait_event("member.updated", mark, member=web.name)
    chromium.until(lambda page: "drain" in page.text("#services tbody"), "the drain")
    assert chromium.text(f'tr[data-key="{web.name}"] [data-label=Since]') == "-"


def test_restart_does_not_report_an_old_failure_as_new(tmp_path: Path, chromium: Browser) -> None:
    """Serf still lists the node, and the new daemon has never seen it serve."""
    with Balancer(tmp_path, {"policy": {"hold_s": 0.5}}) as balancer:
        balancer.start()
        dies, stays = balancer.add_web(), balancer.add_web()
        balancer.wait_served(dies, stays)
        dies.crash()
        balancer.wait_gone(dies.name, within=90)
        balancer.until(lambda: balancer.daemon.command("forget", dies.name).returncode == 0, "it to be forgotten")
        assert balancer.daemon.end() == 0
        balancer.write_settings({"policy": {"hold_s": 60}})
        balancer.daemon.start()
        balancer.wait_converged()
        chromium.look(page_of(balancer.daemon), Look(javascript=False))
        assert "rosterd ready" in chromium.text("#changes")
        assert dies.name not in chromium.text()
        chromium.look(f"{page_of(balancer.daemon)}explain?node={dies.name}", Look(javascript=False))
        assert chromium.text(".reason").startswith("failed for more than")
        assert "NAT" not in chromium.text()
        chromium.leave()


def test_page_shows_running_requests_of_servers(balancer: Balancer, chromium: Browser) -> None:
    web = balancer.add_web()
    balancer.wait_served(web)
    chromium.look(page_of(balancer.daemon))
    waiting = threading.Thread(target=balancer.get, kwargs={"path": "/wait/15"})
    waiting.start()
    try:
        chromium.until(lambda page: page.texts('td[data-label="Active now"]') == ["1"], "the running request")
    finally:
        waiting.join()


def test_page_shows_a_member_with_markup_in_its_name_as_plain_text(balancer: Balancer, chromium: Browser) -> None:
    """The member has joined over gossip, and is listed as quarantined."""
    chromium.look(page_of(balancer.daemon))
    balancer.add_agent(EVIL, {b"role": b"backend", b"port": b"80"})
    chromium.until(lambda page: EVIL.decode() in page.text("#notes"), "the quarantined member")
    assert chromium.texts("#notes strong") == ["quarantined:"]
    assert chromium.evaluate("return document.images.length") == 0
    assert chromium.title.startswith("not serving - ")
    assert chromium.console_messages() == []


def test_page_shows_servers_and_details_without_javascript(balancer: Balancer, chromium: Browser) -> None:
    """This holds on a narrow screen too."""
    web = balancer.add_web()
    balancer.wait_served(web)
    for look in (Look(javascript=False), Look(javascript=False, width=360)):
        chromium.look(page_of(balancer.daemon), look)
        row = chromium.text("#services tbody tr")
        assert web.name in row
        assert "up" in row
        assert f"{web.address}:{web.server.port}" in row
        assert "connected for" in chromium.text("#facts")


def test_page_continues_after_a_restart_of_the_daemon(balancer: Balancer, chromium: Browser) -> None:
    """Meanwhile it shows that the daemon does not answer."""
    web = balancer.add_web()
    balancer.wait_served(web)
    chromium.look(page_of(balancer.daemon))
    chromium.evaluate("window.isTheSame = true")
    assert balancer.daemon.end() == 0
    chromium.until(lambda page: "unreachable" in page.text("#lost"), "the error on the page")
    balancer.daemon.start()
    chromium.until(lambda page: page.text("#lost") == "", "the end of the error")
    chromium.until(lambda page: "1/1 up" in page.text("#services"), "the server")
    assert chromium.evaluate("return window.isTheSame") is True
