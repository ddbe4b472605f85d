"""The lock on the state directory. Two daemons with other settings would reload one HAProxy in turn, without end."""

import asyncio
import time
from contextlib import AsyncExitStack
from pathlib import Path

from rosterd.errors import StateDirTaken
from rosterd.system.files import directory_locked, stamp_of

OFFER = "handover.sock"
"""While this socket exists, the old container of a replacement holds the lock: see `rosterd_node/handover.py`."""

OFFER_WITHIN_S = 10.0
POLL_S = 0.05


async def lock_state_dir(state_dir: Path, stack: AsyncExitStack, stop: asyncio.Event) -> None:
    """Lock the directory until `stack` closes. In a replacement, first wait for the new HAProxy to take over."""
    patience_s = OFFER_WITHIN_S if stamp_of(state_dir / OFFER) else 0.0
    give_up_at = time.monotonic() + patience_s
    while not _try_lock(state_dir, stack):
        if time.monotonic() >= give_up_at or stop.is_set():
            raise StateDirTaken(
                f"proxy.state_dir {state_dir}: another rosterd runs with it: stop that one, "
                "or give this one a HAProxy, files and sockets of its own"
            )
        await asyncio.sleep(POLL_S)


def _try_lock(state_dir: Path, stack: AsyncExitStack) -> bool:
    try:
        stack.enter_context(directory_locked(state_dir))
    except BlockingIOError:
        return False
    return True
