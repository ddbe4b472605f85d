"""The host's Serf agent, as a child of this process."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import secrets
import signal
from pathlib import Path
from typing import TYPE_CHECKING

from rosterd_node import disk, state_handler
from rosterd_node.agent_settings import AgentSettings
from rosterd_node.hosts import config, listing, twins
from rosterd_node.hosts.programs import output_of
from rosterd_node.json_log import log
from rosterd_node.member.membership import parse_members
from rosterd_node.serf_agent import agent_config, write_private

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from rosterd_node.member.membership import Member

RUN = Path("/run/node")
STATE_SOCKET = RUN / "state.sock"
"""Where the query `rosterd-state` is passed on."""
MEMBERS_SIGNAL = signal.SIGUSR1
"""This process gets it after a change of the members."""

ROLE = "registrar"
LEAVE_WITHIN_S = 5.0
LAST_LINES_WITHIN_S = 1.0
RESTART_S = 1.0


class Gossip:
    def __init__(self, host: config.HostConfig) -> None:
        self._host = host
        self._rpc_auth = secrets.token_hex(16)

    @contextlib.asynccontextmanager
    async def running(self, awaited_address: str = "") -> AsyncIterator[asyncio.subprocess.Process]:
        """Run the agent. It leaves at the end, which balancers take for the absence of the host's list, no more.

        With an `awaited_address`, the member is no host. It only says that it lacks that address.
        """
        self._write_files(awaited_address)
        command = ("serf", "agent", f"-config-file={RUN / 'serf.json'}")
        pipe = asyncio.subprocess.PIPE
        to_output = asyncio.subprocess.STDOUT
        process = await asyncio.create_subprocess_exec(*command, stdout=pipe, stderr=to_output)
        relay = asyncio.create_task(_log_errors(process))
        try:
            yield process
        finally:
            with contextlib.suppress(ProcessLookupError, TimeoutError):
                process.terminate()
                await asyncio.wait_for(process.wait(), LEAVE_WITHIN_S)
            await asyncio.wait([relay], timeout=LAST_LINES_WITHIN_S)

    async def wait(self, first: asyncio.subprocess.Process) -> int:
        """Wait until the agent has ended for good, and return its exit code.

        On a full disk it is started again here, since Docker may fail to restart this container, and then gives up.
        """
        exit_code = await first.wait()
        while disk.is_full(config.VOLUME):
            log("serf.logged", "error", message=f"Serf has ended with code {exit_code}; starting it again")
            await asyncio.sleep(RESTART_S)
            async with self.running() as process:
                exit_code = await process.wait()
        return exit_code

    async def members(self) -> list[Member]:
        """Return the members; none while the agent does not respond."""
        reply = await self._call("members", "-format=json")
        return parse_members(reply) if reply else []

    async def join(self, endpoint: str) -> None:
        await self._call("join", "-replay", "--", endpoint)

    async def forget(self, member: Member) -> None:
        await self._call("force-leave", "--", member.name)

    async def show_admission(self, number: int) -> None:
        await self._call("tags", "-set", f"{twins.ADMISSION}={number}")

    def _write_files(self, awaited_address: str) -> None:
        settings = AgentSettings(
            node=f"{self._host.name}-agent",
            run=RUN,
            address=self._host.address,
            role=ROLE,
            port=None,
            tags=(),
            join=(),
            gossip_port=config.GOSSIP_PORT,
            rpc_address=config.RPC_ADDRESS,
            rpc_auth=self._rpc_auth,
            encrypt_key=None,
            keyring=config.KEYRING,
        )
        handlers = [
            f"query:{state_handler.QUERY}=socat -t {state_handler.LONGEST_S} - UNIX-CONNECT:{STATE_SOCKET}",
            f"member-join,member-failed=kill -{MEMBERS_SIGNAL.value} {os.getpid()}",
        ]
        tags = {"node": settings.node, "role": ROLE}
        if awaited_address:
            tags[twins.AWAITS] = f"{self._host.name}@{awaited_address}"
            handlers = []
        else:
            tags |= {listing.HOST: self._host.name, listing.LIST_PORT: str(config.LIST_PORT)}
            tags[twins.ADMISSION] = str(self._host.admission)
        own = {"event_handlers": handlers, "log_level": "err"}
        write_private(RUN / "serf-tags.json", tags)
        write_private(RUN / "serf.json", agent_config(settings, secrets.token_hex(3), ()) | own)

    async def _call(self, *arguments: str) -> str:
        """Run a command of `serf`, and return its output; empty if it fails."""
        environ = {**os.environ, "SERF_RPC_ADDR": config.RPC_ADDRESS, "SERF_RPC_AUTH": self._rpc_auth}
        return await output_of("serf", *arguments, environ=environ)


async def _log_errors(process: asyncio.subprocess.Process) -> None:
    """Log Serf's errors as JSON, without its banner."""
    assert process.stdout is not None  # noqa: S101  it is a pipe
    while output := await process.stdout.read(2**16):
        for line in output.decode(errors="replace").splitlines():
            if re.search(r"\[ERR|Error|Failed", line):
                log("serf.logged", "error", message=line.strip())
