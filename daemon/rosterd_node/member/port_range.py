"""The option `--port` of `rosterd-node`: one port, or a range such as 3001-3004."""

from __future__ import annotations

import argparse

from rosterd_node.shared.endpoints import HIGHEST_PORT, port_of
from rosterd_node.shared.tags import MAX_PORTS


def parse(text: str) -> range:
    """Return the ports of the option's value."""
    first_text, dash, last_text = text.strip().lower().removeprefix(":").removesuffix("/tcp").partition("-")
    first = port_of(first_text.strip())
    last = port_of(last_text.strip()) if dash else first
    if first is None or last is None:
        raise argparse.ArgumentTypeError(
            f"{text!r} is not a port from 1 to {HIGHEST_PORT}, or a range of neighbouring ports such as 3001-3004"
        )
    if last < first:
        raise argparse.ArgumentTypeError(f"{text!r} ends before it begins: write both ports whole, the lower one first")
    ports = range(first, last + 1)
    if len(ports) > MAX_PORTS:
        raise argparse.ArgumentTypeError(f"{text!r} has {len(ports)} ports: give at most {MAX_PORTS}")
    return ports


def count_tag(ports: range) -> str | None:
    """Return the value of the tag `port_count`; None for a single port, whose server has the member's plain name."""
    return str(len(ports)) if len(ports) > 1 else None


def shown(ports: range) -> str:
    return f"{ports[0]}-{ports[-1]}" if len(ports) > 1 else str(ports[0])
