"""Finds the ports that containers publish at an address which their host no longer has. No I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping


def stale_port_problems(inspected: Iterable[Mapping[str, Any]], old: str) -> Iterator[str]:
    """Yield a sentence for each port at `old`. `inspected` has the output of `docker inspect` for each container."""
    for container in inspected:
        for target, bindings in (container["HostConfig"].get("PortBindings") or {}).items():
            for binding in bindings or ():
                if binding.get("HostIp") == old:
                    port = f"{old}:{binding['HostPort']}:{target.removesuffix('/tcp')}"
                    yield (
                        f"{container['Name'].lstrip('/')} publishes {port}, and the host no longer has that address: "
                        "correct its `ports`, and deploy its project again"
                    )
