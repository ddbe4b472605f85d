"""Finds a `timeout server` that allows requests far longer than a leaving server gets to finish them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from math import ceil

from rosterd.config.review.finding import Finding
from rosterd.config.review.kinds import Kind
from rosterd.config.review.servers import members
from rosterd.config.template import Template
from rosterd.proxy.config_text.durations import seconds_of
from rosterd.proxy.config_text.proxies import Proxy
from rosterd.settings import ProxySettings

USUAL_TIMEOUT_S = 60
"""Most files have a timeout up to this one, without any request that takes so long."""

_LONGEST_DRAIN_S = 86_400
"""The settings take no longer time."""

_TIMEOUT = re.compile(r"(?m)^[ \t]*timeout[ \t]+server[ \t]+(\w+)")


def cut_long_requests(proxies: Iterable[Proxy], template: Template, settings: ProxySettings) -> Iterator[Finding]:
    """Yield a finding for the longest timeout that the operator has written for the members of an HTTP backend."""
    if "drain_timeout_s" in settings.model_fields_set:
        return
    own = template.own_lines
    written = set(_TIMEOUT.findall("\n".join((own.source, *(part.source for part in own.parts)))))
    timeouts = [
        (seconds_of(line.words[2]) or 0.0, proxy, line)
        for proxy in proxies
        if proxy.is_http and members(proxy)
        for line in proxy.all("timeout", "server")[-1:]
        if written.intersection(line.words[2:3])
    ]
    if not timeouts:
        return
    seconds, proxy, line = max(timeouts, key=lambda each: each[0])
    if seconds > USUAL_TIMEOUT_S:
        yield Finding(
            Kind.LEAVE_CUTS_LONG_REQUESTS,
            f"{proxy.title} has `timeout server {line.words[2]}`, but the requests of a machine that leaves are cut "
            f"after {settings.drain_timeout_s:g} s",
            f"set proxy.drain_timeout_s = {min(ceil(seconds), _LONGEST_DRAIN_S)}, or the time that your requests "
            "need. The key also holds for TCP services, whose sessions then stay that long on a machine that leaves",
            line.text,
        )
