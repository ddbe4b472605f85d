"""The claims of declared services in the state directory, so that each route keeps its owner over a restart."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Any, Final

from rosterd.services.claims import Claim, Claims
from rosterd.services.routes import Route
from rosterd.system.stored_json import StoredJson
from rosterd_node.declaration import OPTIONS, Declaration, parse

NAME: Final = "declared-services.json"


class ClaimsFile:
    """Times are monotonic in memory, where `now` is the present one, and Unix time in the file."""

    def __init__(self, state_dir: Path) -> None:
        self.path = state_dir / NAME

    def read(self, now: float) -> Claims:
        """Raises OSError, or ValueError if the file is newer or damaged."""
        return self._stored(now).read() or {}

    def write(self, claims: Claims, now: float) -> None:
        """Raises what `read` does."""
        self._stored(now).write({"services": {role: _row(claim, now) for role, claim in sorted(claims.items())}})

    def _stored(self, now: float) -> StoredJson[Claims]:
        return StoredJson(
            self.path, lambda found: {role: _claim(role, row, now) for role, row in found["services"].items()}
        )


def _row(claim: Claim, now: float) -> dict[str, object]:
    since = None if claim.vacant_since is None else round(time.time() - (now - claim.vacant_since))
    return {"routes": [f"{host}{path}" for host, path in claim.routes], **dict(claim.options), "vacant_since": since}


def _claim(role: str, row: Any, now: float) -> Claim:  # noqa: ANN401  any JSON value
    """Validate a row by the grammar of the tags that it came from."""
    tags = {"role": role, **{key: str(row[key]) for key in OPTIONS if key in row}}
    declarations = [_declaration(tags, route) for route in row["routes"]]
    routes = tuple(Route("".join(each.hosts), each.paths[0].rstrip("/")) for each in declarations)
    options = tuple((key, getattr(declarations[0], key)) for key in OPTIONS if key in row)
    if not routes:
        raise ValueError(f"{role} has no route")
    since = row["vacant_since"]
    return Claim(routes, options, None if since is None else now - max(0.0, time.time() - since))


def _declaration(tags: dict[str, str], route: str) -> Declaration:
    host, _, path = route.partition("/")
    found = parse({**tags, "paths": f"/{path}", **({"hosts": host} if host else {})})
    if found is None or found.hosts[1:] or found.paths[1:]:
        raise ValueError(f"{route} is not one route")
    return found
