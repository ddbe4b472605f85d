"""The images without the demo: another web app on the node image, and other versions of Docker Compose."""

import shlex
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from compose.containers.engine import owned_by
from demo.containers import HOST, ContainerCluster
from demo.traffic.client import NoAnswerError, get
from demo.waiting import ask_until
from testbed.markdown import Page
from tests.e2e.visits import UP_WITHIN_S, until_served

PAGE = Page(Path(__file__).resolve().parents[2] / "docs" / "setups" / "images.md")
DOCUMENTED_PROJECT = "compose"
"""The name that compose gives the project of compose/compose.yaml."""


def documented(beginning: str) -> str:
    """Return the block of the page that begins with these words."""
    return next(block.text for block in PAGE.blocks if block.text.startswith(beginning))


async def test_another_app_on_the_node_image_is_served(cluster: ContainerCluster, tmp_path: Path) -> None:
    """The three lines of the page make an image; its container serves, logs without a collector, and leaves."""
    context = tmp_path / "my-shop"
    context.mkdir()
    (context / "Dockerfile").write_text(documented("FROM rosterd/node"), encoding="utf-8")
    (context / "index.html").write_text("my shop", encoding="utf-8")
    build, run = documented("docker build -t my-shop").splitlines()
    await cluster.up("ha")
    await cluster.engine.run([*shlex.split(build)[:-1], str(context)])
    command = run.replace(f"{DOCUMENTED_PROJECT}_", f"{cluster.engine.project}_")
    container = (await cluster.engine.run(shlex.split(command))).strip()
    try:

        async def is_served() -> bool:
            with suppress(NoAnswerError):
                answer = await get(HOST, cluster.ports.http, "/", 3.0)
                return (answer.status, answer.body) == (200, b"my shop")
            return False

        await ask_until(is_served, UP_WITHIN_S, "the balancer to serve the app", every_s=0.2)
        authorities = "import ssl; assert ssl.create_default_context().get_ca_certs()"
        await cluster.engine.run(cluster.engine.docker("exec", container, "python3", "-c", authorities))
        await cluster.engine.run(cluster.engine.docker("stop", "--time", "60", container))
        ended = await cluster.engine.run(cluster.engine.docker("inspect", "--format", "{{.State.ExitCode}}", container))
        assert ended.strip() == "0"
        output = await cluster.engine.run(cluster.engine.docker("logs", container))
        assert "spawned: 'app'" in output
        assert "rsyslogd" not in output
    finally:
        await cluster.engine.run(cluster.engine.docker("rm", "--force", "--volumes", container))


@pytest.mark.release
async def test_other_compose_runs_the_same_file(cluster: ContainerCluster, other_compose: tuple[str, ...]) -> None:
    """The demo's commands. The other tests use `docker compose` where it is installed."""
    cluster.engine = replace(cluster.engine, compose_command=other_compose)
    await cluster.up("logs", "webapp", webapps=2)
    await cluster.up("ha")
    await until_served(cluster, 2)
    await cluster.scale(3)
    await until_served(cluster, 3)
    await cluster.down()
    assert owned_by(cluster.engine.project) == ([], [], [])
