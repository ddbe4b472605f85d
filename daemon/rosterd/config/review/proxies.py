"""What each rule of the review takes and yields: a proxy, and findings about it."""

from __future__ import annotations

from typing import NamedTuple

from rosterd.proxy.config_text.proxies import Proxy

__all__ = ["Finding", "Proxy"]


class Finding(NamedTuple):
    """A warning with its remedy, and the line of the configuration that it is about, if there is one."""

    text: str
    line: str = ""
