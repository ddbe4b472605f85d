"""Takes the pictures that the documentation shows, of the page, `rosterd top` and the demo's end.

`python -m tools.screenshots` does it. The pictures show real programs: the demo, and a balancer with three web nodes
under load in a browser and a terminal.
"""

from __future__ import annotations

import io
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
from pathlib import Path

from rich.console import Console
from rich.text import Text

from rosterd.cli.queries import AdminAddress
from rosterd.cli.top import refresh, text_of
from rosterd.cli.top_layout import LastAnswer, picture
from tests.bench.children import Traffic
from tests.bench.played_cluster import played_cluster
from tests.page.browser import Browser, Look, browser
from tests.support.balancer import Balancer, WebNode

IMAGES = Path(__file__).parents[1] / "docs" / "images"
DESK = Look(width=1100, height=1240)
PHONE = Look(width=360, height=760, scale=2)
RATE = 200.0
SLOW_REQUESTS = 7
WIDE = 130
"""The columns of a terminal that fits whole sentences."""

MANY = 200
HISTORY_S = 240
"""The load runs this long before the first picture, so that the page has a history to show."""


@contextmanager
def busy_balancer(directory: Path) -> Iterator[tuple[Balancer, list[WebNode]]]:
    """Run a balancer with three web nodes, one with less weight, under many fast requests and some slow ones."""
    with Balancer(directory) as balancer:
        balancer.start()
        webs = [balancer.add_web(name=f"web{number}") for number in (1, 2, 3)]
        balancer.wait_served(*webs)
        webs[1].agent.set_tags(weight="25")
        balancer.until(lambda: balancer.daemon.server("web2")["weight"] == 25, "the weight")
        with slow_requests(balancer):
            pass_time(balancer, webs[2])
            with balancer.load(RATE):
                yield balancer, webs


@contextmanager
def slow_requests(balancer: Balancer) -> Iterator[None]:
    """Keep some slow requests in flight."""
    enough = threading.Event()

    def ask() -> None:
        while not enough.is_set():
            with suppress(OSError):  # its server has crashed for the picture
                balancer.get(path="/wait/1")

    threads = [threading.Thread(target=ask) for _ in range(SLOW_REQUESTS)]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        enough.set()
        for thread in threads:
            thread.join()


def pass_time(balancer: Balancer, web: WebNode) -> None:
    """Run the load for some minutes, during which a server is drained for a while and the template is edited."""
    edited = f"{balancer.template.read_text(encoding='utf-8')}\ncache small\n    total-max-size 4\n"
    changes: tuple[Callable[[], object], ...] = (
        lambda: web.agent.set_tags(state="drain"),
        lambda: web.agent.set_tags(state="ready"),
        lambda: balancer.edit_template(edited),
    )
    for change in changes:
        with balancer.load(RATE):  # each ends by itself after a short time
            time.sleep(HISTORY_S / len(changes))
            change()


def is_quiet(page: Browser) -> bool:
    """Return True if all servers are up and get requests."""
    head = page.text("#services .head")
    rate = re.search(r"(\d+)/s", head)
    return "3 of 3 servers up" in head and rate is not None and int(rate[1]) > 0.9 * RATE


def shows_guard(page: Browser) -> bool:
    """Return True if the page shows that the guard is active."""
    return "guard:" in page.texts("#urgent strong") and page.texts("#notes strong").count("kept:") == 2


def take(chromium: Browser, url: str, name: str, look: Look, is_ready: Callable[[Browser], bool]) -> None:
    """Take a picture as soon as the page shows the expected state."""
    chromium.look(url, replace(look, still=True))
    chromium.until(lambda page: page.text("header").endswith(", live") and is_ready(page), name, within=60.0)
    IMAGES.mkdir(exist_ok=True)
    chromium.screenshot(IMAGES / f"{name}.png")
    sys.stdout.write(f"wrote docs/images/{name}.png\n")


def take_top(balancer: Balancer) -> None:
    """Draw the output of `rosterd top` at 80 columns."""
    host, port = balancer.daemon.admin
    snapshot = refresh(LastAnswer(AdminAddress(f"{host}:{port}")))
    draw("top", "rosterd top", map(text_of, picture(snapshot, 80, 24)))


def take_command(name: str, balancer: Balancer, *words: str) -> None:
    """Draw the output of a command."""
    command = [sys.executable, "-m", "rosterd", *words, "--settings", str(balancer.directory / "rosterd.toml")]
    done = subprocess.run(command, env=os.environ | {"COLUMNS": str(WIDE)}, capture_output=True, text=True, check=False)
    draw(name, f"rosterd {' '.join(words)}", map(Text, done.stdout.rstrip().splitlines()), WIDE)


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
        console.print(line, no_wrap=True)
    drawn = console.export_svg(title=title, unique_id=name)
    # The picture does not load a font from the web, because each reader has one with a fixed width.
    own = re.sub(r"@font-face \{.*?\}\s*", "", drawn, flags=re.DOTALL)
    (IMAGES / f"{name}.svg").write_text(own, encoding="utf-8")
    sys.stdout.write(f"wrote docs/images/{name}.svg\n")


def take_large(chromium: Browser) -> None:
    """Take pictures of a large service with a simulated agent: one server is down, and then all are."""
    with (
        tempfile.TemporaryDirectory(prefix="shots-") as directory,
        played_cluster(Path(directory), MANY) as cluster,
    ):
        cluster.daemon.start_both()
        host, port = cluster.daemon.admin
        url = f"http://{host}:{port}/"
        with Traffic((cluster.haproxy.address, cluster.haproxy.port), RATE):
            time.sleep(HISTORY_S / 4)
            cluster.farm.close_site(cluster.addresses[MANY // 2])
            take(chromium, url, "page-large", DESK, lambda page: f"1 of {MANY} servers down" in page.text("header"))
            cluster.farm.kill()
            take(chromium, url, "page-outage", DESK, lambda page: f"0 of {MANY} servers up" in page.text())
            chromium.leave()


def take_balancers(chromium: Browser) -> None:
    """Take the page and the command of two balancers, one of which has a server in manual maintenance."""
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
        host, port = one.daemon.admin
        url = f"http://{host}:{port}/"
        take(chromium, url, "page-balancers", replace(DESK, height=900), lambda page: "lb2 serves" in page.text())
        take_command("balancers", one, "balancers")
        chromium.leave()


def main() -> None:
    """Take all pictures."""
    take_demo()
    with browser() as chromium:
        take_large(chromium)
        take_balancers(chromium)
        with tempfile.TemporaryDirectory(prefix="shots-") as directory, busy_balancer(Path(directory)) as busy:
            balancer, webs = busy
            host, port = balancer.daemon.admin
            url = f"http://{host}:{port}/"
            take(chromium, url, "page-light", DESK, is_quiet)
            take(chromium, url, "page-dark", replace(DESK, dark=True), is_quiet)
            take(chromium, url, "page-phone", PHONE, is_quiet)
            take_top(balancer)
            for web in webs[:2]:
                web.crash()
            take(chromium, url, "page-guard", DESK, shows_guard)
            chromium.look(f"{url}explain?node={webs[0].name}", replace(DESK, height=520, still=True))
            chromium.until(lambda page: "no traffic" in page.text("header"), "the explanation")
            chromium.screenshot(IMAGES / "page-explain.png")
            take_command("explain", balancer, "explain", webs[0].name)
            take_command("unhealthy", balancer, "status", "--unhealthy")
            chromium.leave()


if __name__ == "__main__":
    main()
