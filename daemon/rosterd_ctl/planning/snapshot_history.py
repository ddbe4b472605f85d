"""Relates a site's snapshots to the releases of the history. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from rosterd_ctl.state.history import History, Outcome
from rosterd_node.lock.snapshots import BEFORE_RELEASE, Copy, Label, outdated


@dataclass(frozen=True, slots=True)
class Eviction:
    copy: Copy
    is_last_way_back: bool
    """It is from just before the last kept release, or the first one since."""


def last_data_of(release: int, site: str, copies: Sequence[Copy], history: History) -> Copy | None:
    """Return the newest snapshot of the data that a release's version of a site has left."""
    numbers = {each.number for each in history.same_version(site, release)}
    fitting = [copy for copy in _before_releases(site, copies) if copy.release in numbers]
    return fitting[-1] if fitting else None


def has_failed_since_kept(site: str, history: History) -> bool:
    """Return whether a release of a site has failed since the last one that was kept."""
    later = history.releases[_last_kept(site, history) :]
    return any(site in release.hosts and not release.is_restart for release in later)


def evictions_by_count(site: str, copies: Sequence[Copy], history: History) -> list[Eviction]:
    """Return what a site's next snapshot deletes on a host that keeps only the newest, if failures have added any."""
    last_kept = _last_kept(site, history)
    own = _before_releases(site, copies)
    since = [copy for copy in own if (copy.release or 0) >= last_kept]
    if not since:
        return []
    earlier = own[: own.index(since[0])]
    ways_back = [*earlier[-1:], since[0]]
    deleted = outdated(own, Label(site, BEFORE_RELEASE, None), coming=1)
    return [Eviction(copy, copy in ways_back) for copy in deleted]


def _last_kept(site: str, history: History) -> int:
    """Return the number of the last kept release that has changed a site, or 0."""
    kept = [release for release in history.releases if release.outcome is Outcome.KEPT and not release.is_restart]
    return max((release.number for release in kept if site in release.hosts), default=0)


def _before_releases(site: str, copies: Sequence[Copy]) -> list[Copy]:
    return [copy for copy in copies if copy.site == site and copy.reason == BEFORE_RELEASE]


def format_origin(release: int | None) -> str:
    return f"release {release}" if release else "no known release"
