"""HAProxy's old workers in `/v1/status`, and the words for them. Pure."""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING

from rosterd.api.wording import Json, counted, duration

if TYPE_CHECKING:  # the command line shows the lines, and loads little
    from collections.abc import Sequence

    from rosterd.api.schema import OldSession
    from rosterd.api.schema import OldWorker as Answer
    from rosterd.proxy.runtime_api.master import OldWorker, Session

MAX_SESSIONS = 10
"""Maximum number of sessions that the status lists of each old worker."""


def old_workers_answer(workers: Sequence[OldWorker] | None, now: float) -> list[Answer] | None:
    """Return what the status says of the old workers; `now` is monotonic seconds."""
    return None if workers is None else [_answer(worker, now) for worker in workers]


def _answer(worker: OldWorker, now: float) -> Answer:
    sessions = worker.sessions
    oldest = sorted(sessions or (), key=attrgetter("age_s"), reverse=True)[:MAX_SESSIONS]
    return {
        "pid": worker.pid,
        "old_for_s": max(0.0, round(now - worker.since, 3)),
        "connections": worker.connections,
        "sessions": None if sessions is None else len(sessions),
        "oldest_sessions": [_session(each) for each in oldest],
    }


def _session(session: Session) -> OldSession:
    return {"client": session.client, "service": session.service, "server": session.server, "age_s": session.age_s}


def old_workers_lines(status: Json) -> tuple[str, ...]:
    """Return a line for each old worker, with the session that has held it longest."""
    return tuple(map(_line, status["haproxy"].get("old_workers") or ()))


def _line(worker: Json) -> str:
    since = f"pid {worker['pid']}, old for {duration(worker['old_for_s'])}"
    if worker["connections"] is None:
        return f"{since}, does not answer"
    held = f"{since}, {counted(worker['connections'], 'connection')}, {counted(worker['sessions'], 'session')}"
    if not worker["oldest_sessions"]:
        return held
    first = worker["oldest_sessions"][0]
    place = "/".join(filter(None, (first["service"], first["server"])))
    return f"{held}, the oldest from {first['client']} to {place} for {duration(first['age_s'])}"
