"""Tries the health check that a new member declares, while its service still has that of the old members.

HAProxy gets the new check only when the last old member has gone. That is too late for a deploy to fail on it.
"""

import asyncio
from typing import Final

from rosterd.model import Member
from rosterd.proxy.own_check import passes_by
from rosterd.report import Report
from rosterd.services.declared.blocks import DeclaredService
from rosterd.services.declared.claims import pending_options
from rosterd.services.declared.permits import Options
from rosterd.settings import Settings
from rosterd.settings.schema import effective_service

WITHIN_S: Final = 1.0
"""A query waits for the result. A slower check counts as passed, since HAProxy would give it more time."""


async def why_pending_check_fails(report: Report, settings: Settings, name: str) -> str:
    """Return an empty text unless the member declares another check than its service has, and fails that."""
    entry = report.table.entries.get(name)
    if entry is None or not isinstance(entry.subject, Member):
        return ""
    pending = pending_options(report.claims or {}, entry.subject.tags)
    failures = await asyncio.gather(*(_failure(report, settings, name, *each) for each in pending))
    return "; ".join(filter(None, failures))


async def _failure(report: Report, settings: Settings, name: str, service: str, options: Options) -> str:
    present = report.service_table.by_name.get(service)
    server = next(iter(report.decided.servers_of(service, name)), None)
    is_refused = any(error.bars and name in error.members for error in report.service_table.errors)
    if server is None or is_refused or not isinstance(present, DeclaredService):
        return ""
    block = settings.declared[present.block]
    own = {tag: value for tag, value in options if tag not in block.tags}
    future = block.service(present.block, present.name, present.routes, own)
    if (future.check, future.protocol, future.server_tls) == (present.check, present.protocol, present.server_tls):
        return ""
    effective = effective_service(future, settings.proxy)
    try:
        if await asyncio.wait_for(passes_by(effective.server_tls, server, effective), WITHIN_S):
            return ""
    except TimeoutError:
        return ""
    request = f"{effective.check.method} {effective.check.path} over {future.protocol}"
    return f"{present.name}: fails the health check that its tags declare ({request}): correct check or protocol"
