"""Decides whether a host keeps one of rosterd's own images, and whether a change is a downgrade.

Two builds of the same sources differ, so images are compared by their sources. Otherwise colleagues would take turns
replacing each other's.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime

from rosterd_ctl.cluster.image_sources import COMMIT_TIME_LABEL, SOURCES_LABEL, UPDATE_LABEL, VERSION_LABEL


@dataclass(frozen=True, slots=True)
class Build:
    """An image on some engine. One that is yet to be built has only labels."""

    labels: Mapping[str, str]
    id: str = ""
    fingerprint: str = ""
    built_at: float = 0.0
    is_named: bool = False
    """The user has chosen it by a variable, so its labels may be those of its base image."""

    @property
    def version(self) -> str:
        """Up to 0.4.0, `make images` wrote `dev`."""
        return self.labels.get(VERSION_LABEL, "dev")

    @property
    def sources(self) -> str:
        return self.labels.get(SOURCES_LABEL, "")

    @property
    def committed_at(self) -> int:
        seconds = self.labels.get(COMMIT_TIME_LABEL, "")
        return int(seconds) if seconds.isdecimal() else 0

    @property
    def is_update(self) -> bool:
        return UPDATE_LABEL in self.labels

    def __str__(self) -> str:
        built = f"built {_minute(self.built_at)}" if self.id else "to be built"
        if self.committed_at:
            return f"{self.version} (commit of {_minute(self.committed_at)}, {built})"
        return f"{self.version} ({built})"


def offer(package: Mapping[str, str], present: Iterable[Build], *, rebuild: bool = False) -> Build:
    """Return the image for hosts that need one. `package` has the labels of the installed sources."""
    if rebuild:
        return Build({**package, UPDATE_LABEL: "1"})
    current = [build for build in present if build.sources == package[SOURCES_LABEL]]
    return max(current, key=lambda build: build.built_at, default=Build(package))


def stays(running: Build, offered: Build) -> bool:
    if running.fingerprint == offered.fingerprint:
        return True
    if offered.is_named or running.sources != offered.sources:
        return False
    is_later = not offered.id or offered.built_at > running.built_at
    return not (offered.is_update and is_later)


def downgrade(running: Build, offered: Build) -> str:
    """Return the words for a replacement that needs the user's consent, and nothing for an upgrade."""
    before = _numbers_in(running.version)
    after = _numbers_in(offered.version)
    if before != after:
        goes_back = after < before
    elif offered.is_named:
        goes_back = offered.built_at < running.built_at  # an earlier build lacks security updates
    elif running.sources == offered.sources:
        goes_back = False
    elif running.committed_at and offered.committed_at and running.committed_at != offered.committed_at:
        goes_back = offered.committed_at < running.committed_at
    else:
        return f"goes from {running} to {offered}, whose sources differ and may be older"
    return f"goes back from {running} to {offered}" if goes_back else ""


def _numbers_in(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", version)[:3]]


def _minute(seconds: float) -> str:
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M}"
