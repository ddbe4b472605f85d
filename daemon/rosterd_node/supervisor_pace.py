"""A plug-in of supervisord that shortens its pauses at start and at shutdown, while a balancer's ports are closed.

supervisord acts between two polls of its programs' pipes, and a poll lasts a second if nothing is written. So it waits
a second before it starts the first program, and up to another one after the end of each. It has no setting for that.
"""

from __future__ import annotations

from typing import Any

SHORT_POLL_S = 0.02
RUNNING = 1
"""supervisord's `mood`, which is lower during a shutdown or a restart."""


def install(supervisord: Any) -> object:  # noqa: ANN401  supervisor has no types
    """Shorten the first poll, and those of a shutdown. As an `rpcinterface_factory`, it returns no methods."""
    options = supervisord.options
    poll = options.poller.poll
    has_polled = False

    def paced(timeout_s: float) -> object:
        nonlocal has_polled
        is_steady = has_polled and options.mood >= RUNNING
        has_polled = True
        return poll(timeout_s if is_steady else SHORT_POLL_S)

    options.poller.poll = paced
    return object()
