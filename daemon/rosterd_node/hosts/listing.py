"""A host's list of containers, as its agent writes it and the balancers read it. No I/O.

    GET /v1/containers      {"containers": {"shop-app-1-3fa9c2": {"node": "shop-app-1", "port": "61003", ...}},
                             "roles": ["shop-app"], "alone": false, "problems": [{"text": "...", "container": ""}]}

`roles` are those that are meant to run on the host, also if their containers have crashed; null if that is not known.
`alone` is true for a host that knows of no other host or balancer to join.

`problems` are shown by `rosterd status`. `stopped` has the roles whose containers were stopped, and still exist.
A host of 0.13.0 lists the containers with a long tag apart, in `large`.

`retired` has the short ids of containers, of any host, that a deploy has replaced or undone and could not remove.

`host` is the host's name, and `admissions` has the latest admission that it knows of each name: see `twins`.

Each run of a container has a name of its own, and the tags of a member. Its ports are those of the host. With the
`ETag` of the present list in `If-None-Match`, the response waits for a change, or is 304 after `LONG_POLL_S`.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple, TypeAlias

from rosterd_node.hosts import twins
from rosterd_node.shared.sites import further_sites
from rosterd_node.shared.tags import BALANCER, KEY, NAME, NUMBER, quoted

Listing: TypeAlias = Mapping[str, Mapping[str, str]]
"""The tags of each container, by the name of its run."""

HOST = "registrar.host"
"""The tag with the host's name, of its own member and of those of its containers."""
LIST_PORT = "registrar.list"
"""The tag of a host's member with the port of its list."""
TARGET = "registrar.target"
"""The tag of a container's member with the address and port to which the host forwards its `port`."""
COMPOSE = "registrar.compose"
"""PROJECT/SERVICE of a container that Compose has created."""
SINCE = "registrar.since"
"""The Unix time at which the host's first container of this role was created."""
IMAGE = "registrar.image"
RELEASE = "registrar.release"
RETIRED = "registrar.retired"
"""A balancer gives this tag to a container that any host has called retired."""

PATH = "/v1/containers"
LONG_POLL_S = 5.0

PORTS = range(61000, 65000)
"""The ports that a host forwards to its containers. Linux takes those of outgoing connections from below 61000."""

MAX_CONTAINERS = 500
MAX_TAGS = 64
TAGS_OF_AGENT = 3
"""The agent adds the target, the health and a state to the tags from labels."""
MAX_TEXT = 512
MAX_VALUE = 8192
MAX_BYTES = 1024 * 1024
MAX_BYTES_OF_TAGS = 3 * MAX_BYTES // 4
"""The rest is for roles, problems and the tags of the agent."""
MAX_PROBLEMS = 100
MAX_RETIRED = 500

SHORT_ID = re.compile(r"[0-9a-f]{12}")


class Problem(NamedTuple):
    """What is wrong on a host, or with one of its containers. The text has the remedy, and is constant meanwhile."""

    text: str
    container: str = ""
    crashes: int = 0
    """How often the container has crashed, if that is the problem. Otherwise the host refuses the container."""


class ListError(ValueError):
    """A list is not valid, and is refused as a whole."""


def member_name(run: str, host: str) -> str:
    """Return the name that a container's member has on every balancer."""
    return f"{run}.{host}"


def port_tags(tags: Mapping[str, str]) -> list[str]:
    """Return the tags whose ports a host forwards."""
    of_sites = {f"{site}.port" for site in further_sites(tags)}
    return [key for key in tags if key.partition(".")[0] == "port" or key in of_sites]


def encode(  # noqa: PLR0913  one for each field
    listing: Listing,
    roles: Collection[str] | None = None,
    *,
    is_alone: bool = False,
    problems: Iterable[Problem] = (),
    stopped: Collection[str] | None = None,
    retired: Iterable[str] = (),
    host: str | None = None,
    admissions: twins.Admissions | None = None,
) -> bytes:
    own_first = sorted(set(problems), key=lambda problem: (problem.container, problem.text))
    rows = [_problem_row(problem) for problem in own_first[:MAX_PROBLEMS]]
    fields = {
        "containers": dict(listing),
        "roles": _names(roles),
        "stopped": _names(stopped),
        "alone": is_alone,
        "problems": rows,
        "retired": list(retired),
        "host": host,
        "admissions": admissions or {},
    }
    return json.dumps(fields, sort_keys=True).encode()


def _problem_row(problem: Problem) -> dict[str, object]:
    text = _one_line(problem.text)
    name = _one_line(problem.container)
    if problem.crashes:
        return {"text": text, "crashing": name, "crashes": problem.crashes}
    return {"text": text, "container": name}


def _names(roles: Collection[str] | None) -> list[str] | None:
    if roles is None or len(roles) > MAX_CONTAINERS:
        return None
    return sorted(filter(NAME.fullmatch, roles))


def _one_line(text: str) -> str:
    return "".join(each if each.isprintable() else " " for each in text[:MAX_TEXT])


def decode(content: bytes) -> Listing:
    """Read the response of a host. Raises ListError."""
    if len(content) > MAX_BYTES:
        raise ListError(f"the list is larger than {MAX_BYTES} bytes")
    try:
        fields = json.loads(content)
        containers = fields["containers"] | fields.get("large", {})
    except (ValueError, LookupError, TypeError, RecursionError):
        raise ListError("the response is not JSON with the object `containers`") from None
    return checked(containers)


def roles_in(content: bytes, field: str = "roles") -> frozenset[str] | None:
    """Return the roles of a response that `decode` accepts; None unless they are a list of names."""
    roles = json.loads(content).get(field)
    if isinstance(roles, list) and len(roles) <= MAX_CONTAINERS and all(map(_is_text, roles)):
        return frozenset(roles)
    return None


def is_from_lone_host(content: bytes) -> bool:
    """Return whether a response that `decode` accepts says `alone`."""
    return json.loads(content).get("alone") is True


def problems_in(content: bytes) -> tuple[Problem, ...]:
    """Return the problems of a response that `decode` accepts. A malformed one costs no container its place."""
    rows = json.loads(content).get("problems")
    if not isinstance(rows, list):
        return ()
    problems = []
    for row in rows[:MAX_PROBLEMS]:
        match row:
            case {"text": str(text), "crashing": str(container), "crashes": int(crashes)} if crashes > 0:
                problems.append(Problem(_one_line(text), _one_line(container), crashes))
            case {"text": str(text), "container": str(container)}:
                problems.append(Problem(_one_line(text), _one_line(container)))
    return tuple(problems)


def retired_in(content: bytes) -> tuple[str, ...]:
    """Return the retired containers of a response that `decode` accepts."""
    ids = json.loads(content).get("retired")
    if not isinstance(ids, list):
        return ()
    return tuple(filter(SHORT_ID.fullmatch, filter(_is_text, ids[-MAX_RETIRED:])))


def host_in(content: bytes) -> str | None:
    """Return the host's name in a response that `decode` accepts; None before 0.7.0."""
    name = json.loads(content).get("host")
    return name if isinstance(name, str) else None


def admissions_in(content: bytes) -> twins.Admissions:
    """Return the admissions of a response that `decode` accepts."""
    return twins.parse_admissions(json.loads(content).get("admissions"))


def with_retired(known: Iterable[str], added: Iterable[str], limit: int = MAX_RETIRED) -> tuple[str, ...]:
    """Return each id once, the latest last. Beyond the limit, the earliest ones are forgotten."""
    latest = dict.fromkeys(added)
    earlier = (short_id for short_id in known if short_id not in latest)
    return (*earlier, *latest)[-limit:]


def checked(containers: object) -> Listing:
    """Return a list that has the right shape and keeps the limits. Names and values are validated as any member's.

    Raises:
        ListError: it does not.
    """
    if not isinstance(containers, dict):
        raise ListError("`containers` is not an object")
    if len(containers) > MAX_CONTAINERS:
        raise ListError(f"the list has {len(containers)} containers, and the limit is {MAX_CONTAINERS}")
    for name, tags in containers.items():
        if not _is_text(name) or not isinstance(tags, dict):
            raise ListError(f"the entry {quoted(name)} is not a name with tags")
        if problem := problem_of(tags) or _problem_of_ports(tags):
            raise ListError(f"the container {quoted(name)} {problem}")
    return containers


def problem_of(tags: Mapping[str, object], room: int = 0) -> str:
    """Return why a container with these tags cannot be listed, as the rest of a sentence; empty if it can."""
    if len(tags) > MAX_TAGS - room:
        return f"has {len(tags)} tags, and the limit is {MAX_TAGS - room}"
    for key, value in tags.items():
        if not KEY.fullmatch(key) or not _is_text(value, MAX_VALUE):
            return f"has the tag {quoted(key)}, which is not a name with up to {MAX_VALUE} printable characters"
    if str(tags.get("role")).strip() == BALANCER:
        return f"has the role {BALANCER}, which is reserved"
    return ""


def _problem_of_ports(tags: Mapping[str, str]) -> str:
    for key in ("port", *port_tags(tags)):
        value = tags.get(key, "")
        if not NUMBER.fullmatch(value) or int(value) not in PORTS:
            return f"has {quoted(value)} as {key}, which is not from {PORTS[0]} to {PORTS[-1]}"
    return ""


def _is_text(value: object, max_length: int = MAX_TEXT) -> bool:
    return isinstance(value, str) and len(value) <= max_length and value.isprintable()
