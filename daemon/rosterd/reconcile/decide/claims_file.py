"""The claims of declared services in the state directory, so that each route keeps its owner over a restart."""

import time
from pathlib import Path
from typing import Any, Final

from rosterd.services.declared.blocks import Redirects
from rosterd.services.declared.claims import Claims, History, StoredClaim
from rosterd.services.declared.permits import options_of
from rosterd.services.declared.protections import Protection
from rosterd.services.routes import Route
from rosterd.system.stored_json import StoredJson
from rosterd_node.shared.declaration import OPTIONS, parse
from rosterd_node.shared.route_syntax import host_name, one_literal_prefix, path_prefix
from rosterd_node.shared.setting_tags import LIST_TAGS, SETTING_TAGS
from rosterd_node.shared.tags import plain_name

NAME: Final = "declared-services.json"


class ClaimsFile:
    """Reads and writes the claims. Times are Unix time in the file; in memory they are monotonic, as `now` is."""

    def __init__(self, state_dir: Path) -> None:
        self.path = state_dir / NAME

    def read(self, now: float) -> Claims:
        """Raises OSError, or ValueError if the file is newer or damaged."""
        return self._stored(now).read() or {}

    def write(self, claims: Claims, now: float) -> None:
        """Raises what `read` does."""
        self._stored(now).write({"services": {role: _row(claim, now) for role, claim in sorted(claims.items())}})

    def _stored(self, now: float) -> StoredJson[Claims]:
        def claims_in(found: Any) -> Claims:  # noqa: ANN401  any JSON value
            # Up to 0.13.0, some roles were stored in two further sections.
            rows = {**found["services"], **found.get("protected_services", {}), **found.get("parts", {})}
            return {role: _claim(role, row, now) for role, row in rows.items()}

        return StoredJson(self.path, claims_in)


def _row(claim: StoredClaim, now: float) -> dict[str, object]:
    since = None if claim.vacant_since is None else round(time.time() - (now - claim.vacant_since))
    optional = {
        "redirect_from": claim.redirects.names,
        "redirect_to": claim.redirects.to,
        "site_of": claim.site_of,
        "rules": claim.protection.rules,
        "allow": claim.protection.allow,
        "history": None if claim.history is History.SERVED else claim.history.value,
        "part_of": claim.part_of,
        "places": sorted(claim.places),
    }
    row = {"routes": [f"{host}{path}" for host, path in claim.routes], **dict(claim.options), "vacant_since": since}
    return row | {key: value for key, value in optional.items() if value}


def _claim(role: str, row: Any, now: float) -> StoredClaim:  # noqa: ANN401  any JSON value
    """Validate a row by the grammar of the tags that it came from."""
    tags = {tag: str(row[tag]) for tag in (*OPTIONS, *SETTING_TAGS) if tag in row and tag not in LIST_TAGS}
    declaration = parse({"role": role, "paths": "/", **tags})
    options = options_of(declaration) if declaration else ()
    routes = tuple(map(_route, row["routes"]))
    if not routes:
        raise ValueError(f"{role} has no route")
    since = row["vacant_since"]
    vacant_since = None if since is None else now - max(0.0, time.time() - since)
    redirect_from = tuple(map(host_name, row.get("redirect_from", ())))
    site_of = plain_name(row["site_of"]) if "site_of" in row else ""
    rules = tuple(map(plain_name, row.get("rules", ())))
    allow = tuple(map(str, row.get("allow", ())))
    return StoredClaim(
        routes=routes,
        options=options,
        vacant_since=vacant_since,
        redirects=Redirects(redirect_from, str(row.get("redirect_to", ""))),
        site_of=site_of,
        protection=Protection(rules, allow),
        history=History(row.get("history", History.SERVED)),
        part_of=plain_name(row["part_of"]) if "part_of" in row else "",
        places=frozenset(map(str, row.get("places", ()))),
    )


def _route(text: str) -> Route:
    """Parse a stored route, less strictly than a tag: 0.3.0 stored names such as a..example.org."""
    host, _, path = text.partition("/")
    host = host and host_name(host).lower()
    prefix = path_prefix(one_literal_prefix(f"/{path}"))
    return Route(host, prefix.rstrip("/"))
