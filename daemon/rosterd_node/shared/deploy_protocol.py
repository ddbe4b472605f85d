"""What `rosterctl` and `rosterd deploy-step --protocol=VERSION` tell each other, as lines of JSON. Pure.

The client sends a `Report`, and gets any number of `Progress` lines and one `Answer`. It runs the answer's commands,
and reports again. All sites of a release share one connection, on which `site` numbers them.

The client keeps each site's `state`, so it can repeat its last report on a new connection. The balancer's side acts
only on a message, so a silent client loses its lock.

Names of classes and fields are the format. A new field needs a default, and older readers skip it. Any other change
needs a new version. A balancer exits with code 2 if it does not speak the one that is asked for.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass, is_dataclass
from enum import StrEnum
from functools import cache
from types import UnionType
from typing import Any, Final, cast, get_args, get_origin, get_type_hints

VERSION: Final = 1

ID_LENGTH: Final = 12
WAIT_S: Final = 60.0


@dataclass(frozen=True, slots=True)
class Judging:
    """The user's options for the verdict. A time is None for the default."""

    given_wait_s: float | None = None
    watch_s: float | None = None
    paths: tuple[str, ...] = ()
    closed: tuple[str, ...] = ()
    skipped: tuple[str, ...] = ()
    no_fallback: bool = False
    is_rollback: bool = False

    @property
    def wait_s(self) -> float:
        return WAIT_S if self.given_wait_s is None else self.given_wait_s


@dataclass(frozen=True, slots=True)
class Request:
    """`name` is the Compose project and service. `hosts` names the engines, by number."""

    name: str
    owner: str
    hosts: tuple[str, ...]
    judging: Judging
    stops_first: bool = False
    only_recovers: bool = False
    start_s: float = 0.0
    """The time for a HEALTHCHECK to pass, if that is more than `wait_s`."""
    admits: bool = False
    """The client wants `Verb.ADMIT`."""
    grace_period_s: float = 0.0
    """How long a site that is stopped first may take for the writes that it has begun, before requests are held."""
    is_in_place: bool = False
    """The site keeps its containers, and is judged while the client replaces workers that it uses.

    Give `only_recovers` too, and no containers in the first report.
    """


@dataclass(frozen=True, slots=True)
class Container:
    host: int
    id: str
    name: str
    hostname: str = ""
    is_running: bool = True
    restarts: int = 0
    health: str = ""
    """The result of Docker's HEALTHCHECK; empty without one."""
    addresses: tuple[str, ...] = ()
    try_label: str = ""
    fallback_label: str = ""
    is_restarting: bool = False
    """It has crashed, and counts as running only because Docker will start it again."""
    start_period_s: float = 0.0

    @property
    def ref(self) -> str:
        return f"{self.host}:{self.id}"


@dataclass(frozen=True, slots=True)
class Engines:
    """What the client has seen. `has_failed` is about its last commands."""

    containers: tuple[Container, ...] = ()
    lost_hosts: frozenset[int] = frozenset()
    has_failed: bool = False
    is_interrupted: bool = False
    is_approved: bool = False
    """The whole project has passed, so that its sites may keep their new version."""

    @property
    def running(self) -> list[Container]:
        return [container for container in self.containers if container.is_running]

    def among(self, refs: Sequence[str]) -> list[Container]:
        return [container for container in self.containers if container.ref in refs]


class Verb(StrEnum):
    LOOK = "look"
    """Only report again, as after any other command."""
    MIGRATE = "migrate"
    START = "start"
    ADMIT = "admit"
    """The new version gets the held requests next, unless this fails."""
    SWITCHED = "switched"
    PASSED = "passed"
    """These two tell how far a site has got that awaits approval."""
    KEEP = "keep"
    """Keep the images of these containers for a rollback."""
    LOGS = "logs"
    REMOVE = "remove"
    RESTORE = "restore"
    """Remove the new containers, and start the old ones again."""


@dataclass(frozen=True, slots=True)
class Command:
    verb: Verb
    containers: tuple[Container, ...] = ()


@dataclass(frozen=True, slots=True)
class Report:
    """`state` is that of the last answer. Without one, the deploy of `request` begins."""

    site: int
    state: str
    request: Request
    engines: Engines


@dataclass(frozen=True, slots=True)
class Renew:
    """Keeps the lock while the client is busy. It has no answer."""

    site: int
    state: str


@dataclass(frozen=True, slots=True)
class Cancel:
    """Gives the requests back to the old version, even if the client dies next. It has no answer."""

    site: int
    state: str


@dataclass(frozen=True, slots=True)
class Progress:
    site: int
    text: str


@dataclass(frozen=True, slots=True)
class Aftermath:
    """What is known of both versions, once a site that was stopped first is undone."""

    new_failure: str = ""
    new_serves: bool = False
    """It had passed its health check, and had not crashed."""
    old_failure: str = ""
    """Why the old version no longer serves as it did before its stop."""


@dataclass(frozen=True, slots=True)
class Answer:
    """With an `exit_code` the site's deploy is over."""

    site: int
    state: str
    commands: tuple[Command, ...] = ()
    exit_code: int | None = None
    aftermath: Aftermath = Aftermath()
    may_probe: bool = False
    """The containers that are starting pass the balancers' health checks."""


Message = Report | Renew | Cancel | Progress | Answer

_TYPES: Final = {kind.__name__: kind for kind in get_args(Message)}
_fields_of: Final = cache(get_type_hints)


def line_of(message: Message) -> bytes:
    fields = {"type": type(message).__name__, **asdict(message)}
    return f"{json.dumps(fields, default=sorted)}\n".encode()


def message_in(line: bytes) -> Message:
    """Raises ValueError."""
    try:
        fields = json.loads(line)
        return cast("Message", _typed(_TYPES[fields["type"]], fields))
    except (KeyError, TypeError, ValueError) as error:
        raise ValueError(f"{line!r:.200} is no message of a deploy ({error})") from None


def _typed(kind: Any, value: object) -> object:  # noqa: ANN401  an annotation
    if isinstance(kind, UnionType):
        return None if value is None else _typed(get_args(kind)[0], value)
    if isinstance(value, list) and (collection := get_origin(kind)):
        return collection(_typed(get_args(kind)[0], item) for item in value)
    if isinstance(value, dict) and isinstance(kind, type) and is_dataclass(kind):
        return kind(**{name: _typed(field, value[name]) for name, field in _fields_of(kind).items() if name in value})
    if type(value) is kind or (kind, type(value)) in ((float, int), (Verb, str)):
        return kind(value)
    raise TypeError(f"{value!r:.40} is no {kind.__name__}")
