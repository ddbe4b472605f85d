"""The systemd units of an installation, and the settings of its Serf agent."""

import asyncio
import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from demo.local.programs import find_program
from demo.waiting import ask_until
from testbed.loopback import free_address, free_port
from tests.support.packages import TREE

UNITS = TREE / "haproxy" / "standalone"
WITHIN_S = 60.0


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="there is no systemd here")
@pytest.mark.parametrize("unit", sorted(path.name for path in UNITS.glob("*.service")))
def test_systemd_accepts_each_unit(unit: str, tmp_path: Path) -> None:
    """Programs that are not installed here are replaced in the unit."""
    text = (UNITS / unit).read_text(encoding="utf-8")
    for program in ("rosterd-log-relay", "rosterd-rejoin", "rosterd"):
        text = text.replace(f"/usr/local/bin/{program}", "/bin/true")
    copy = tmp_path / unit
    copy.write_text(text.replace("/usr/bin/serf", find_program("serf")), encoding="utf-8")
    verified = subprocess.run(
        ["systemd-analyze", "verify", "--man=no", str(copy)], capture_output=True, text=True, check=False, timeout=60
    )
    assert [line for line in verified.stderr.splitlines() if str(copy) in line or line.startswith(unit)] == []


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="there is no systemd here")
def test_systemd_accepts_the_drop_in(tmp_path: Path) -> None:
    """The drop-in extends a unit like that of the distribution."""
    unit = tmp_path / "haproxy.service"
    unit.write_text("[Service]\nType=notify\nExecStart=/bin/true $EXTRAOPTS\n", encoding="utf-8")
    (tmp_path / "haproxy.service.d").mkdir()
    shutil.copyfile(UNITS / "haproxy.service.conf", tmp_path / "haproxy.service.d" / "rosterd.conf")
    verified = subprocess.run(
        ["systemd-analyze", "verify", "--man=no", str(unit)],
        env=os.environ | {"SYSTEMD_UNIT_PATH": f"{tmp_path}:"},
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )
    assert [line for line in verified.stderr.splitlines() if "haproxy.service" in line or "rosterd.conf" in line] == []


async def test_agent_with_the_installed_settings_is_a_balancer_and_leaves_on_sigint(tmp_path: Path) -> None:
    shutil.copyfile(UNITS / "serf.json", tmp_path / "serf.json")
    address = free_address()
    rpc = f"{address}:{free_port(address)}"
    (tmp_path / "here.json").write_text(f'{{"bind": "{address}:{free_port(address)}", "rpc_addr": "{rpc}"}}')
    serf = find_program("serf")

    def members() -> str:
        command = [serf, "members", f"-rpc-addr={rpc}"]
        return subprocess.run(command, capture_output=True, text=True, check=False, timeout=WITHIN_S).stdout

    agent = await asyncio.create_subprocess_exec(serf, "agent", f"-config-dir={tmp_path}", stdout=subprocess.PIPE)
    try:
        await ask_until(lambda: "role=balancer" in members(), WITHIN_S, "the agent to answer")
        agent.send_signal(signal.SIGINT)
        async with asyncio.timeout(WITHIN_S):
            output, _ = await agent.communicate()
    finally:
        if agent.returncode is None:
            agent.kill()
            await agent.wait()
    assert b"Gracefully shutting down" in output
