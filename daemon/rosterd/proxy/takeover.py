"""`python -m rosterd.proxy.takeover FILE OFFER`: prepares the start of a HAProxy that replaces another container's.

`rosterd_node/haproxy.sh` runs it with the environment of the new HAProxy. The old container, which may be of any
release, has written all of its servers' state beside FILE. This program replaces that by what a reload would keep.
It asks the old HAProxy itself, since the socket OFFER relays any command. Names that DNS does not answer in time
are left to the next daemon.

If it fails, HAProxy does not start, and the old container stays.
"""

import asyncio
import os
import sys
from pathlib import Path

from rosterd.errors import ProxyError
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.config_text.environment import at_start
from rosterd.proxy.config_text.server_definitions import Configuration
from rosterd.proxy.config_text.state_file import content_of, reads_server_state, with_zero_warning_in_checks
from rosterd.proxy.kept.name_lookups import NameLookups
from rosterd.proxy.kept.old_process import read_environment, read_old_process, resolve_names
from rosterd.proxy.kept.server_rows import kept_rows
from rosterd.proxy.socket import HAProxySocket
from rosterd.system.event_loop import EventLoop

RESPONSE_WITHIN_S = 20.0


async def prepare(file: ConfigFile, offer: HAProxySocket) -> None:
    """Write the state file for a start from `file`. Raises `ProxyError`."""
    text = file.read() or ""
    if not reads_server_state(text, str(file.server_state)):
        return
    ask = offer.ask_relay
    lookups = NameLookups()
    old = Configuration(text, await read_environment(ask, text))
    new = Configuration(text, at_start(text, os.environ))
    resolved = await resolve_names(new, lookups)
    # The next daemon learns the members' manual states from HAProxy, so they are kept like all others.
    kept = kept_rows(await read_old_process(ask, old), new, (), resolved)
    late_names = {*lookups.unanswered, *lookups.unused}
    file.write_server_state(content_of(kept.rows.values(), late_names))
    file.write(with_zero_warning_in_checks(text))  # for a file of 0.9.0 or earlier


def main(path: Path, offer: Path) -> None:
    try:
        with asyncio.Runner(loop_factory=EventLoop) as runner:
            runner.run(prepare(ConfigFile(path, path.parent), HAProxySocket(offer, RESPONSE_WITHIN_S)))
    except ProxyError as error:
        sys.exit(f"cannot take over the servers' state from the old container: {error}")


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
