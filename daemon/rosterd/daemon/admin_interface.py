"""Builds the admin interface from the settings."""

from __future__ import annotations

import contextlib

import structlog

from rosterd.admin.http.certificate import certificate_of
from rosterd.admin.http.listener import MAX_CONNECTIONS, WANTED_DESCRIPTORS, limits_within
from rosterd.admin.server import Access, serving
from rosterd.admin.sources import DataSources
from rosterd.settings import AdminSettings
from rosterd.system.process import raise_limit

log = structlog.get_logger(__name__)


def admin_interface(admin: AdminSettings, sources: DataSources) -> contextlib.AbstractAsyncContextManager[None]:
    """Return the admin interface, with as many connections as the process's descriptors allow."""
    limits = limits_within(descriptors := raise_limit(WANTED_DESCRIPTORS))
    if limits.max_connections < MAX_CONNECTIONS:
        log.warning(
            "visitors.limited",
            descriptors=descriptors,
            connections=limits.max_connections,
            effect="the admin interface accepts fewer connections; raise the limit (LimitNOFILE=, ulimit -n)",
        )
    return serving(admin.listen, sources, limits, Access(admin.hosts, admin.socket_group, certificate_of(admin)))
