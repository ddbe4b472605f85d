"""Takes the pictures of the documentation, from real Serf agents, HAProxy, web servers and a browser.

`python -m tools.screenshots [SCENE ...]` takes those of all scenes, or of the named ones.
"""

import io
import math
import os
import re
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from http import HTTPStatus
from pathlib import Path

from rich.console import Console
from rich.text import Text

from rosterd.cli.queries import AdminAddress
from rosterd.cli.top import LastAnswer, picture, refresh, text_of
from rosterd_node.shared.setups import BY_ROSTERCTL
from testbed.balancer import Balancer, WebNode
from testbed.browser import Browser, Look, browser
from testbed.island import Island
from testbed.web_server import WebServer

IMAGES = Path(__file__).parents[1] / "docs" / "images"
DESK = Look(width=1200, height=900, still=True)
PHONE = Look(width=360, height=760, scale=2, still=True)
WIDE = 130
HISTORY_S = 240
"""The load runs this long before the first picture, so that the charts have something to show."""

SITES = {
    "shop-app": (2, {"hosts": "shop.example.org"}),
    "shop-api": (2, {"hosts": "shop.example.org", "paths": "/api", "strip_path": "true"}),
    "blog-web": (2, {"hosts": "blog.example.org"}),
    "wiki-web": (1, {"hosts": "wiki.example.org"}),
    "auth-web": (2, {"hosts": "auth.example.org"}),
}
"""The number of members and the tags of each role, named as the registrar names Compose services."""


@contextmanager
def running(island: Island | None = None, **settings: object) -> Iterator[Balancer]:
    with (
        tempfile.TemporaryDirectory(prefix="shots-") as directory,
        Balancer(Path(directory), settings, island=island) as balancer,
    ):
        balancer.start()
        yield balancer


@contextmanager
def clients(balancer: Balancer, targets: Iterable[tuple[str, str, float]]) -> Iterator[None]:
    """Send requests to each (host, path) at a rate that varies around the given one."""
    stop, end = threading.Event(), time.monotonic() + 5 * HISTORY_S

    def send(host: str, path: str, rate: float) -> None:
        while time.monotonic() < end and not stop.wait((1.3 + math.sin(time.monotonic() / 30 + rate)) / rate):
            with suppress(OSError):  # its server has crashed for the picture
                balancer.get(host, path)

    threads = [threading.Thread(target=send, args=target) for target in targets]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join()


def take(chromium: Browser, balancer: Balancer, name: str, text: str, look: Look = DESK, opened: str = "") -> None:
    """Take a picture as soon as the page has the text; `opened` is a service to click on."""
    host, port = balancer.daemon.admin
    chromium.look(f"http://{host}:{port}/", look)
    chromium.until(lambda page: page.text("header").endswith(", live") and text in page.text(), name)
    if opened:
        chromium.element(f"#service-{opened} summary").click()
    chromium.screenshot(IMAGES / f"{name}.png")
    chromium.leave()
    sys.stdout.write(f"wrote {name}.png\n")


def take_top(balancer: Balancer) -> None:
    """Draw the output of `rosterd top` at 80 columns."""
    host, port = balancer.daemon.admin
    snapshot = refresh(LastAnswer(AdminAddress(f"{host}:{port}")))
    draw("top", "rosterctl top", map(text_of, picture(snapshot, 80, 24)))


def take_command(name: str, balancer: Balancer, *words: str) -> None:
    """Draw the output of a command."""
    command = [sys.executable, "-m", "rosterd", *words, "--settings", str(balancer.directory / "rosterd.toml")]
    done = subprocess.run(command, env=os.environ | {"COLUMNS": str(WIDE)}, capture_output=True, text=True, check=False)
    draw(name, f"rosterctl {' '.join(words)}", map(Text, done.stdout.rstrip().splitlines()), WIDE)


def take_demo() -> None:
    """Run the demo in local processes, and draw the end of its output."""
    command = [sys.executable, "-m", "compose", "demo"]
    done = subprocess.run(command, env=os.environ | {"DEMO": "local"}, capture_output=True, text=True, check=True)
    table = done.stdout[done.stdout.rindex("\n step ") + 1 :]
    draw("demo", "make demo DEMO=local", map(Text, table.rstrip().splitlines()))


def draw(name: str, title: str, lines: Iterable[Text], columns: int = 80) -> None:
    """Draw lines of a terminal, as text in a picture."""
    console = Console(record=True, width=columns, file=io.StringIO(), highlight=False, force_terminal=True)
    for line in lines:
        console.print(line)
    drawn = console.export_svg(title=title, unique_id=name)
    # The picture does not load a font from the web, because each reader has one with a fixed width.
    own = re.sub(r"@font-face \{.*?\}\s*", "", drawn, flags=re.DOTALL)
    (IMAGES / f"{name}.svg").write_text(own, encoding="utf-8")
    sys.stdout.write(f"wrote {name}.svg\n")


def take_sites(chromium: Browser) -> None:
    """Declared sites: first all healthy, after a deploy; then one loses a server, and one fails requests."""
    with running(services=[], declared=[{"hosts": ["*"], "wait_for_server_s": 30}]) as balancer:

        def start(role: str, number: int) -> WebNode:
            return balancer.add_web(name=f"{role}-{number}", role=role, **SITES[role][1])

        webs = {role: [start(role, n + 1) for n in range(members)] for role, (members, _) in SITES.items()}
        balancer.until(lambda: balancer.get("auth.example.org")[0] == HTTPStatus.OK, "the last site")
        targets = [(f"{name}.example.org", "/", 30 / n) for n, name in enumerate(("shop", "blog", "wiki", "auth"), 1)]
        with clients(balancer, [*targets, *[("shop.example.org", "/api/wait/0.04", 12)] * 2]):
            time.sleep(HISTORY_S * 0.8)
            for number in (3, 4):
                start("shop-app", number)
            time.sleep(HISTORY_S * 0.05)
            balancer.remove(*webs["shop-app"])
            time.sleep(HISTORY_S * 0.15)
            take(chromium, balancer, "page-sites", "5 healthy", replace(DESK, height=620))
            take(chromium, balancer, "page-dark", "5 healthy", replace(DESK, dark=True), opened="shop-app")
            webs["blog-web"][1].server.kill()
            webs["wiki-web"][0].server.fail_some()
            time.sleep(HISTORY_S / 3)
            take(chromium, balancer, "page-light", "2 degraded", opened="blog-web")
            take(chromium, balancer, "page-phone", "2 degraded", PHONE)
            take_top(balancer)
            take_command("status", balancer, "status", "--unhealthy")
            take_command("explain", balancer, "explain", "blog-web-2")


def take_one(chromium: Browser) -> None:
    """The README's service, of which most nodes then crash. Its private network needs root."""
    with Island() as island, running(island, services=[{"name": "web", "match": {"role": "web"}}]) as balancer:
        servers = {f"web{number}": WebServer.start(island.outside(), 3000) for number in (1, 2, 3)}
        webs = [balancer.add_web_agent(server, name, {"role": "web"}) for name, server in servers.items()]
        with clients(balancer, [("balancer", "/wait/0.02", 20)] * 3):
            time.sleep(HISTORY_S / 2)
            take(chromium, balancer, "page-one", "3/3 up", replace(DESK, height=345))
            for web in webs[:2]:
                web.crash()
            take(chromium, balancer, "page-guard", "isolation guard:")


def take_many(chromium: Browser) -> None:
    """200 services that share three nodes, one of which then fails."""
    roles = {120: "solo", 160: "pair"}
    services: list[dict[str, object]] = [
        {"name": f"site{n}", "hosts": [f"site{n}.example.org"], "match": {roles.get(n, "all"): "yes"}}
        for n in range(200)
    ]
    with running(services=services) as balancer:
        balancer.add_web(name="web1", all="yes", pair="yes")
        balancer.add_web(name="web2", all="yes")
        fails = balancer.add_web(name="web3", solo="yes", pair="yes")
        with clients(balancer, [(f"site{n}.example.org", "/", 5 + n % 7) for n in (0, 1, 2, 4, 120, 160)]):
            time.sleep(HISTORY_S / 4)
            fails.server.kill()
            time.sleep(HISTORY_S / 8)
            take(chromium, balancer, "page-large", "1 degraded")


def take_balancers(_: Browser) -> None:
    """Two balancers, one of which has a server in manual maintenance."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="shots-")))
        balancers = []
        for name in ("lb1", "lb2"):
            (directory / name).mkdir()
            balancer = stack.enter_context(Balancer(directory / name))
            balancer.agent.name = name
            balancer.start()
            balancers.append(balancer)
        one, two = balancers
        two.agent.command("join", one.agent.gossip)
        webs = [one.add_web(name=f"web{number}") for number in (1, 2, 3)]
        for balancer in balancers:
            balancer.wait_served(*webs)
        two.haproxy.ask("set server nodes/web2 state maint")
        one.daemon.wait_event("servers.changed")
        one.until(lambda: one.daemon.command("balancers").returncode == 1, "the difference")
        take_command("balancers", one, "balancers")


SCENES: dict[str, Callable[[Browser], None]] = {
    "demo": lambda _: take_demo(),
    "sites": take_sites,
    "one": take_one,
    "many": take_many,
    "balancers": take_balancers,
}


def main() -> None:
    os.environ[BY_ROSTERCTL] = "1"  # the advice in the pictures is spelled as in the guide
    with browser() as chromium:
        for name in sys.argv[1:] or SCENES:
            SCENES[name](chromium)


if __name__ == "__main__":
    main()
