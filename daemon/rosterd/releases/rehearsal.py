"""What a page needs, and whether the new version serves it worse than the old one. Pure.

`steering/browser` makes the requests.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from html.parser import HTMLParser
from typing import Final, NamedTuple

from rosterd.releases.evidence import Evidence
from rosterd.releases.routes import (
    ID,
    NO_RESPONSE,
    Route,
    is_error,
    is_hashed_file,
    is_served,
    status_in_words,
    without_hash,
)
from rosterd.releases.switch import Phase, Switch
from rosterd.settings import ServiceSettings

HEALTH_CHECK: Final = ""
"""Among the paths to try, it stands for the health check of each version."""
FRONT_PAGE: Final = "/"
"""It stands for the first page of each site of the containers."""

ATTEMPTS: Final = 3
"""A version that fails some requests at random, as the old one may too, rarely fails this many in a row."""

_SCRIPT_TYPES: Final = ("", "module", "text/javascript", "application/javascript")


class Subject(Enum):
    """What is rehearsed. The old version is rehearsed alone if the two never run side by side."""

    OLD = auto()
    NEW = auto()
    OLD_AGAIN = auto()

    @classmethod
    def of(cls, switch: Switch) -> Subject:
        if switch.phase is Phase.DROPPED:
            return cls.OLD_AGAIN
        return cls.NEW if switch.new or switch.holds_requests else cls.OLD


@dataclass(frozen=True, slots=True)
class Visit:
    """A page after its redirects. `missing` has the status of each of its `files` that failed; a good one for HTML."""

    status: int
    files: int = 0
    missing: Mapping[str, int] = field(default_factory=dict)
    is_remembered: bool = False
    slowest_s: float = 0.0


class Tried(NamedTuple):
    """The result for a path. `old` and `new` are statuses."""

    old: int
    new: int
    is_worse: bool = False
    text: str = ""
    closes: str = ""
    """The path that the release would have to close."""
    needs_https: bool = False
    """The new version redirects its health check to HTTPS."""

    @property
    def may_be_early(self) -> bool:
        """True if it is worse only by a status with which a proxy says that its upstream is not there yet."""
        return self.is_worse and self.new in (502, 503)

    @property
    def statuses(self) -> str:
        return f"the new version gives {status_in_words(self.new)}, the old one {status_in_words(self.old)}"


def prefix_of(service: ServiceSettings, path: str) -> str:
    """Return the longest of the service's `paths` that leads to this one."""
    plain = f"{path.partition('?')[0]}/"
    return max((each for each in service.paths if plain.startswith(f"{each}/")), key=len, default="")


def compare_statuses(path: str, old: int, new: int, switch: Switch) -> Tried:
    """Judge a single request, as for the health check and for a deploy without a watch."""
    return Tried(old, new, is_served(old) and not is_served(new) and not switch.allows(path, new))


def remembered(path: str, evidence: Evidence | None) -> Visit | None:
    """Return what history says of an old version that cannot be asked; None if it says nothing of this page."""
    routes = evidence.routes if evidence else {}
    page = routes.get(Route("GET", ID.sub("/*", path.partition("?")[0])))
    if page is None or not page.old.total:
        return None
    if page.old.is_broken:
        return Visit(500, is_remembered=True)
    missing = {
        route.path: 404 for route, each in routes.items() if not each.old.served and not is_hashed_file(route.path)
    }
    return Visit(404 if page.old.refused else 200, missing=missing, is_remembered=True)


def compare(path: str, old: Visit | None, new: Visit, switch: Switch) -> Tried:
    """`old` is None if nothing is known of the old version. A refusal may then be all that the page ever gave."""
    tried = Tried(old.status if old else NO_RESPONSE, new.status)
    if not is_served(new.status):
        was_asked = old is not None and not old.is_remembered
        if is_error(new.status):
            is_new = old is None or not is_error(old.status)
        elif new.status in (401, 403) and not was_asked:  # the visitors may all have had a login
            is_new = False
        else:
            is_new = old is not None and is_served(old.status)
        statuses = tried.statuses if was_asked else f"the new version gives {status_in_words(new.status)}"
        return tried._replace(
            is_worse=is_new and not switch.allows(path, new.status),
            text=f"to GET {path}, {statuses}",
            closes="" if is_error(new.status) else path.partition("?")[0],
        )
    known = set(map(without_hash, old.missing)) if old else set()
    is_repair = old is not None and is_error(old.status)
    for file, status in new.missing.items():
        if not is_repair and without_hash(file) not in known and not switch.allows(file, status):
            text = f"{path} needs {_lack(file, status)}"
            return tried._replace(is_worse=True, text=text, closes="" if is_error(status) else file)
    files = f" and {new.files} of its files" if new.files else ""
    lacks = [f"; it needs {_lack(file, status)}" for file, status in new.missing.items()]
    return tried._replace(text=f"{path}{files}{''.join(lacks[:1])}")


def compare_with_itself(path: str, before: Visit | None, now: Visit) -> Tried:
    """Judge the old version after an undo."""
    if before is None or is_error(before.status):
        return Tried(NO_RESPONSE, now.status)
    text = ""
    if is_error(now.status) or (is_served(before.status) and not is_served(now.status)):
        request = "its health check" if path == HEALTH_CHECK else f"GET {path}"
        text = f"to {request} it gives {status_in_words(now.status)}, and gave {before.status} before its stop"
    elif lost := now.missing.keys() - before.missing.keys():
        text = f"{path} needs {min(lost)}, which it no longer delivers"
    return Tried(before.status, now.status, is_worse=bool(text), text=text)


def _lack(file: str, status: int) -> str:
    return f"{file}, for which the new version gives {'HTML' if is_served(status) else status_in_words(status)}"


class PageFiles(HTMLParser):
    """Finds the scripts and style sheets that a browser would load: `names`, which are relative to `base`."""

    def __init__(self) -> None:
        super().__init__()
        self.base = ""
        self.names: list[str] = []
        self._inert = 0

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        values = {name: (value or "").strip() for name, value in attrs}
        self._inert += tag in ("template", "noscript")
        if self._inert:
            return
        name = ""
        if tag == "base":
            self.base = self.base or values.get("href", "")
        elif tag == "script" and values.get("type", "").lower() in _SCRIPT_TYPES and "nomodule" not in values:
            name = values.get("src", "")
        elif tag == "link" and {"stylesheet", "modulepreload"} & set(values.get("rel", "").lower().split()):
            name = values.get("href", "")
        if name and not name.startswith("#"):
            self.names.append(name)

    def handle_endtag(self, tag: str) -> None:
        if tag in ("template", "noscript") and self._inert:
            self._inert -= 1
