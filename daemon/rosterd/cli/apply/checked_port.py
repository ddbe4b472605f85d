"""Lets keepalived follow an edit that moves the port at which it checks HAProxy."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from rosterd.cli.setup.balancer_setup import write_settings
from rosterd.errors import EditRefused
from rosterd.system.keepalived import CONFIGURATION, checked_endpoint, with_check

FILE: Final = Path("/", CONFIGURATION)


def configuration() -> str:
    """Return keepalived's configuration; empty if there is none."""
    try:
        return FILE.read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError:
        return ""


@contextmanager
def moving_to(endpoint: str, text: str) -> Iterator[None]:
    """Have keepalived accept both ports meanwhile, so that this balancer keeps the shared address.

    Afterwards it checks `endpoint`, or the old one after an error. Without `endpoint`, nothing changes.
    """
    old = checked_endpoint(text)
    if not endpoint or old is None:
        yield
        return
    try:
        _load(with_check(text, f"{old[0]} {old[1]} {endpoint}"))
        yield
    except BaseException:
        _load(text)
        raise
    _load(with_check(text, endpoint))


def _load(text: str) -> None:
    write_settings(FILE, text)
    command = ["systemctl", "try-reload-or-restart", "keepalived"]
    if subprocess.run(command, check=False).returncode != 0:  # noqa: S603  a program of this machine, by name
        raise EditRefused("keepalived does not reload: `journalctl -u keepalived` says why")
