"""The cluster in containers under load: scaled, stopped, killed, restarted, paused, and started in any order."""

import asyncio
import json
import shlex
from contextlib import suppress
from functools import partial

import pytest

from compose import HOME
from compose.containers.engine import EngineError
from demo.containers import HOST, Container, ContainerCluster
from demo.local.network import Ports
from demo.traffic.client import get
from demo.traffic.haproxy_view import HAProxyUnreadableError, ask
from demo.traffic.load import Failure
from demo.waiting import ask_until
from testbed.markdown import Page
from tests.e2e.clusters import BALANCER_FIRST, WEB_FIRST, start_in_order
from tests.e2e.visits import ENGINE_POLL_S, load_of, servers, status, traffic, until_served, worker_pid

FOLLOWED_WITHIN_S = 30.0


@pytest.mark.release  # the demo scales to eight and to three
async def test_cluster_is_scaled_up_and_down_without_a_reload(cluster: ContainerCluster) -> None:
    """Each server gets requests, and no request fails while there is a server."""
    await start_in_order(cluster, WEB_FIRST, webapps=4)
    pid = await worker_pid(cluster.ports)
    async with traffic(cluster):
        for number in (8, 2):
            await cluster.scale(number)
            await until_served(cluster, number)
    await cluster.scale(0)
    assert (await get(HOST, cluster.ports.http, "/", FOLLOWED_WITHIN_S)).status == 503
    await cluster.scale(3)
    await until_served(cluster, 3)
    assert await worker_pid(cluster.ports) == pid
    assert (await status(cluster.ports))["reloads"] == 0
    await ask_until(partial(are_healthy, cluster), FOLLOWED_WITHIN_S, "every container to be healthy", ENGINE_POLL_S)
    await cluster.down()
    assert await leftovers(cluster) == []


async def are_healthy(cluster: ContainerCluster) -> bool:
    """True if the engine's own checks of all containers pass."""
    return {container.health for container in await cluster.containers()} == {"healthy"}


async def leftovers(cluster: ContainerCluster) -> list[str]:
    """Return the volumes and networks of the project that are left."""
    label = f"label=com.docker.compose.project={cluster.engine.project}"
    volumes = await cluster.engine.run(cluster.engine.docker("volume", "ls", "--quiet", "--filter", label))
    networks = await cluster.engine.run(cluster.engine.docker("network", "ls", "--quiet", "--filter", label))
    return [*volumes.split(), *networks.split()]


@pytest.mark.release  # the demo stops, kills, restarts and pauses a container
async def test_no_request_fails_when_web_containers_are_stopped_killed_or_restarted(cluster: ContainerCluster) -> None:
    """The only exception is an answer that a killed server has sent in part, which HAProxy cannot request again."""
    await cluster.up("ha", "webapp", webapps=4)
    stopped, killed, restarted, paused = await until_served(cluster, 4)
    async with load_of(cluster) as load:
        await cluster.stop(stopped)
        assert (await cluster.described(stopped))["State"]["ExitCode"] == 0
        await until_served(cluster, 3)

        kill_begins = asyncio.get_running_loop().time()
        await cluster.kill(killed)
        kill_ends = asyncio.get_running_loop().time()
        await until_served(cluster, 2)

        await cluster.restart(restarted)
        await until_served(cluster, 2)

        await cluster.start(stopped)
        await cluster.start(killed)
        await until_served(cluster, 4)

    lost = [sample for sample in load.samples if sample.failure is not None]
    under_way = [sample for sample in lost if sample.sent < kill_ends and sample.done > kill_begins]
    assert [sample for sample in lost if sample not in under_way] == []
    assert {sample.failure for sample in under_way} <= {Failure.CLOSED}
    assert (await status(cluster.ports))["reloads"] == 0
    await pause_for_long(cluster, paused)


async def pause_for_long(cluster: ContainerCluster, paused: Container) -> None:
    """Pause a container: HAProxy soon has it down, and only requests that it had accepted before wait for it.

    HAProxy checks it every 2 s, and has it down after three checks that take longer than 1 s.
    """
    # Not earlier, since so short a timeout would also take out a last server that is merely busy.
    with cluster.template.with_name("rosterd.toml").open("a", encoding="utf-8") as settings:
        settings.write("check = { timeout_s = 1 }\n")

    async def is_reloaded() -> bool:
        return bool((await status(cluster.ports)).get("reloads"))

    await ask_until(is_reloaded, FOLLOWED_WITHIN_S, "the shorter timeout to be applied", every_s=0.2)
    async with load_of(cluster) as load:
        begin = asyncio.get_running_loop().time()
        await cluster.pause(paused)

        async def is_out() -> bool:
            return paused.address not in {server.address for server in await servers(cluster.ports) if server.is_up}

        await ask_until(is_out, FOLLOWED_WITHIN_S, "HAProxy to have the paused container down")
        out = asyncio.get_running_loop().time()
        await asyncio.sleep(10.0)
        await cluster.unpause(paused)
        await until_served(cluster, 4)
    lost = [sample for sample in load.samples if sample.failure is not None]
    assert {sample.failure for sample in lost} <= {Failure.LATE}
    assert [sample for sample in lost if not begin - 0.5 < sample.sent < out] == []


async def test_program_that_cannot_run_ends_its_container(cluster: ContainerCluster) -> None:
    """Supervisord stops its retries, the container ends, and the engine restarts it."""
    image = "rosterd-webapp:dev"
    made = await cluster.engine.run(
        cluster.engine.docker(
            "run", "--detach", "--restart=always", "--read-only", "--cap-drop=ALL",
            "--tmpfs=/run/node:uid=900,gid=900", "--tmpfs=/var/lib/cluster:uid=900,gid=900",
            "--tmpfs=/var/spool/node:uid=900,gid=900",
            "--env=NODE_START_RETRIES=1", "--env=SERVICE_PORT=none", "--env=SERF_JOIN=", image,
        )
    )  # fmt: skip
    container = made.strip()
    try:

        async def restarted() -> bool:
            described = json.loads(await cluster.engine.run(cluster.engine.docker("inspect", container)))[0]
            return bool(described["RestartCount"] > 0)

        await ask_until(restarted, FOLLOWED_WITHIN_S, "the engine to restart the container", ENGINE_POLL_S)
        output = await cluster.engine.run([*cluster.engine.docker("logs", container)])
        assert "SERVICE_PORT: 'none' is not a port" in output
    finally:
        await cluster.engine.run(cluster.engine.docker("rm", "--force", container))


@pytest.fixture
async def started(shared_cluster: ContainerCluster) -> ContainerCluster:
    """The cluster of the tests below: a balancer, the collector, and at least two web containers."""
    if not await shared_cluster.containers():
        await start_in_order(shared_cluster, BALANCER_FIRST, webapps=2)
    return shared_cluster


async def test_containers_pass_their_own_health_checks(started: ContainerCluster) -> None:
    await ask_until(partial(are_healthy, started), FOLLOWED_WITHIN_S, "every container to be healthy", ENGINE_POLL_S)


async def test_containers_have_minimal_privileges(started: ContainerCluster) -> None:
    """They have no root user, no capability, a read-only root, no visible key, and no shared writable volume.

    The ports for operators are published only on the loopback address.
    """
    shared: set[str] = set()
    for container in await started.containers():
        described = await started.described(container)
        assert described["Config"]["User"] == "rosterd"
        assert described["HostConfig"]["ReadonlyRootfs"] is True
        assert described["HostConfig"]["CapDrop"] == ["ALL"]
        assert "no-new-privileges:true" in described["HostConfig"]["SecurityOpt"]
        assert described["HostConfig"]["Memory"] > 0
        assert described["HostConfig"]["PidsLimit"] > 0
        writable = {mount["Name"] for mount in described["Mounts"] if mount["Type"] == "volume" and mount["RW"]}
        assert not writable & shared, "a volume that another container can write"
        shared |= writable
        for attack in (("touch", "/var/lib/cluster/key"), ("rm", "--force", "/var/lib/cluster/encrypt_key")):
            with pytest.raises(EngineError, match="Read-only file system"):
                await started.run_in(container, *attack)
        status_lines = (await started.run_in(container, "cat", "/proc/1/status")).splitlines()
        assert "CapEff:\t0000000000000000" in status_lines
        for path in ("/var/lib/cluster/encrypt_key", "/run/node/rpc_auth"):
            key = (await started.run_in(container, "cat", path)).strip()
            assert len(key) == 44
            assert key not in json.dumps(described)
            assert key not in await started.output_of(container)
            arguments = await started.run_in(container, "sh", "-c", "cat /proc/[0-9]*/cmdline | tr '\\0' ' '")
            assert key not in arguments
    await assert_web_page_cannot_send_commands(started.ports)
    published = (await started.described(await started.only("ha")))["NetworkSettings"]["Ports"]
    assert {binding["HostIp"] for port in ("9999/tcp", "9780/tcp") for binding in published[port]} == {HOST}
    await assert_admin_port_answers_only_to_its_own_names(started)


async def assert_web_page_cannot_send_commands(ports: Ports) -> None:
    """Check that a web page's request to the published runtime API gets no answer and changes no server."""
    names = [server.name for server in await servers(ports)]
    assert names
    commands = "\n".join(f"set server nodes/{name} state maint" for name in names)
    with suppress(HAProxyUnreadableError):
        assert not await ask((HOST, ports.runtime), f"POST /;prompt; HTTP/1.1\nHost: x\n\n{commands}")
    assert [server.name for server in await servers(ports) if server.is_up] == names


async def assert_admin_port_answers_only_to_its_own_names(cluster: ContainerCluster) -> None:
    """Check the Host header: a container on the clients' network, such as Prometheus, uses one of these names."""
    ask_as = "import sys, http.client as h; c = h.HTTPConnection('ha.clients', 9780, timeout=20); "
    ask_as += "c.request('GET', '/metrics', headers={'Host': sys.argv[1]}); print(c.getresponse().status)"
    ha = await cluster.only("ha")
    for name, answer in (("ha:9780", "200"), ("ha.clients:9780", "200"), ("evil.example:9780", "421")):
        assert (await cluster.run_in(ha, "python3", "-S", "-c", ask_as, name)).strip() == answer


async def test_gossip_key_is_replaced_without_a_failed_request(started: ContainerCluster) -> None:
    """The test runs the commands of the page. A container that starts later has the new key."""
    webapps = len(await started.running("webapp"))
    shared = await started.run_in(await started.only("ha"), "cat", "/var/lib/cluster/encrypt_key")
    compose = shlex.join(started.engine.compose())
    page = Page(HOME / "docs" / "setups" / "images.md")
    commands = next(block.text for block in page.blocks if " keys rotate " in block.text)
    async with traffic(started):
        for command in commands.replace("docker compose -f compose/compose.yaml", compose).splitlines():
            await started.engine.run(["sh", "-c", command.replace(" exec ha ", " exec -T ha ")])  # there is no terminal
        await started.scale(webapps + 1)
        await until_served(started, webapps + 1)
    assert await started.run_in(await started.only("ha"), "cat", "/var/lib/cluster/encrypt_key") != shared


async def test_killed_programs_are_restarted_without_zombies_or_failed_requests(started: ContainerCluster) -> None:
    """Each program of a balancer is killed, except the first process and HAProxy."""
    webapps = len(await started.running("webapp"))
    ha = await started.only("ha")
    async with traffic(started):
        for program in ("rosterd", "serf", "rsyslog", "admin-port"):
            before = await pid_of(started, ha, program)
            assert before, f"{program} does not run"
            await started.run_in(ha, "sh", "-c", f"kill -9 {before}")

            async def is_back(program: str = program, before: int = before) -> bool:
                return await pid_of(started, ha, program) not in (0, before)

            await ask_until(is_back, FOLLOWED_WITHIN_S, f"the restart of {program}", ENGINE_POLL_S)
    await until_served(started, webapps)
    states = await started.run_in(ha, "sh", "-c", "cat /proc/[0-9]*/stat")
    assert not [line for line in states.splitlines() if line.rpartition(") ")[2].startswith("Z")]


async def pid_of(cluster: ContainerCluster, container: Container, program: str) -> int:
    """Return the pid of a program in its container; 0 if it does not run."""
    configuration = "/opt/rosterd/haproxy/node/supervisord.conf"
    try:
        return int(await cluster.run_in(container, "supervisorctl", "-c", configuration, "pid", program))
    except EngineError, ValueError:  # supervisorctl fails between the end of a program and its restart
        return 0


@pytest.mark.release  # the demo adds and kills a second balancer
async def test_two_balancers_serve_the_same_and_one_is_enough(started: ContainerCluster) -> None:
    """The digests in their statuses are equal, also after one balancer was killed and started again."""
    webapps = len(await started.running("webapp"))
    await started.up("ha2")
    await until_served(started, webapps, started.second_ports)

    async def agree() -> bool:
        one, other = await status(started.ports), await status(started.second_ports)
        digests = [found.get("haproxy", {}).get("servers_digest") for found in (one, other)]
        return digests[0] == digests[1] and digests[0] is not None

    await ask_until(agree, FOLLOWED_WITHIN_S, "equal digests", every_s=0.2)
    async with traffic(started):
        await started.kill(await started.only("ha2"))
        await started.scale(webapps + 1)
        await until_served(started, webapps + 1)
    await started.start(await started.only("ha2"))
    await until_served(started, webapps + 1, started.second_ports)
    await ask_until(agree, FOLLOWED_WITHIN_S, "equal digests again", every_s=0.2)
