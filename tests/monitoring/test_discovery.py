"""A real Prometheus follows the fleet, with the manual's recipe."""

import json
import subprocess
import urllib.request
from contextlib import ExitStack
from pathlib import Path

from prometheus_client import CollectorRegistry, start_http_server

from testbed.balancer import Balancer
from testbed.loopback import free_address, free_port
from testbed.markdown import Page
from testbed.polling import until

MANUAL = Page(Path(__file__).parents[2] / "docs" / "monitoring" / "README.md")
WITHIN_S = 120.0


def start_prometheus(balancer: Balancer, exporter_port: int, stack: ExitStack) -> str:
    """Run the recipe with this balancer and short intervals, and return where Prometheus listens."""
    (recipe,) = (block.text for block in MANUAL.blocks if block.anchor == "scrape-your-machines")
    recipe = recipe.replace("127.0.0.1:9780", balancer.settings["admin"]["listen"])
    recipe = recipe.replace("15s", "1s").replace(":9100", f":{exporter_port}")
    (balancer.directory / "prometheus.yml").write_text(f"global:\n  scrape_interval: 2s\n{recipe}")
    listen = f"{balancer.address}:{free_port(balancer.address)}"
    options = ["--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", f"--web.listen-address={listen}"]
    process = stack.enter_context(subprocess.Popen(["prometheus", *options], cwd=balancer.directory))
    stack.callback(process.kill)
    return listen


def targets(prometheus: str, job: str) -> list[tuple[str, str, str]]:
    """Return the node, the instance and the health of each target of a job."""
    try:
        with urllib.request.urlopen(f"http://{prometheus}/api/v1/targets", timeout=30) as response:
            rows = json.load(response)["data"]["activeTargets"]
    except OSError:
        return []
    of_job = (row for row in rows if row["scrapePool"] == job)
    return sorted((row["labels"]["node"], row["labels"]["instance"], row["health"]) for row in of_job)


def test_prometheus_finds_each_port_of_a_machine_that_joins_and_scrapes_its_exporter_once(tmp_path):
    with Balancer(tmp_path) as balancer, ExitStack() as stack:
        address = free_address()
        exporter, _ = start_http_server(0, address, CollectorRegistry())
        stack.callback(exporter.server_close)
        stack.callback(exporter.shutdown)
        prometheus = start_prometheus(balancer, exporter.server_port, stack)
        balancer.start()
        balancer.add_web(node="web1")
        until(lambda: targets(prometheus, "app"), "the first target", WITHIN_S, every_s=0.5)

        port = balancer.add_web(address, node="web2", port_count="2").server.port
        scraped = [("web2", f"{address}:{exporter.server_port}", "up")]
        until(lambda: targets(prometheus, "node")[1:] == scraped, "a scrape of the exporter", WITHIN_S, every_s=0.5)
        ports = [("web2", f"{address}:{each}") for each in (port, port + 1)]
        until(lambda: [row[:2] for row in targets(prometheus, "app")[1:]] == ports, "both ports", WITHIN_S, every_s=0.5)
