"""The sites of one member. No I/O.

The tag `hosts` or `paths` declares its main site, whose service has the name of its role. Beside that, `admin.hosts` or
`admin.paths` declares a further one, the service `ROLE.admin`. Its tags all begin with `admin.`, and it inherits
nothing but the hosts and the port.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from rosterd_node.shared.tags import LISTS, PORT_COUNT, REGISTRAR

if TYPE_CHECKING:
    from collections.abc import Mapping

_NAME = re.compile(r"[A-Za-z][A-Za-z0-9_-]*")

_RESERVED = frozenset({"port", "weight", "state", "service", "check", REGISTRAR, *LISTS})
"""Tags that begin with these words and a dot mean something else."""


def declares(tags: Mapping[str, str]) -> bool:
    """Return whether the tags are meant as a declaration, valid or not."""
    return "hosts" in tags or "paths" in tags


def names_in(tags: Mapping[str, str]) -> str:
    """Return a text that is equal for members whose sites have the same hosts and paths; empty without a site."""
    if not declares(tags):
        return ""
    return repr(sorted(each for each in tags.items() if each[0].endswith(LISTS)))


def split_tag(tag: str) -> tuple[str, str]:
    """Return the further site that a tag could belong to, and the rest of it. The site is empty if there is none."""
    site, _, rest = tag.partition(".")
    if rest and site not in _RESERVED and _NAME.fullmatch(site):
        return site, rest
    return "", tag


def further_sites(tags: Mapping[str, str]) -> list[str]:
    if not declares(tags) or "role" not in tags:
        return []
    return sorted({site for site, rest in map(split_tag, tags) if site and rest in LISTS})


def service_of(tags: Mapping[str, str], site: str) -> str:
    return f"{tags['role']}.{site}" if site else tags.get("role", "")


def tags_by_site(tags: Mapping[str, str]) -> dict[str, dict[str, str]]:
    """Return the tags of each site without their prefix. The main site has the empty name, and all other tags."""
    found: dict[str, dict[str, str]] = {site: {} for site in ("", *further_sites(tags))}
    for tag, value in tags.items():
        site, rest = split_tag(tag)
        if site in found:
            found[site][rest] = value
        else:
            found[""][tag] = value
    return found


def tags_in(tags: Mapping[str, str], service: str) -> Mapping[str, str]:
    """Return the tags of the further site that is this service; else those of the main site."""
    by_site = tags_by_site(tags)
    return next((own for site, own in by_site.items() if service_of(tags, site) == service), by_site[""])


def match_of(role: str, service: str) -> dict[str, str]:
    """Return the tags by which the service of a further site finds its members."""
    return {"role": role, f"service.{service}": "yes"}


def implied_tags(tags: Mapping[str, str]) -> dict[str, str]:
    """Return the tags that further sites stand for: those by which any member serves in a second service."""
    implied = {}
    for site in further_sites(tags):
        service = service_of(tags, site)
        implied[f"service.{service}"] = "yes"
        if (port := tags.get(f"{site}.port", tags.get("port"))) is not None:
            implied[f"port.{service}"] = port
        if PORT_COUNT in tags and f"{site}.port" not in tags:
            implied[f"{PORT_COUNT}.{service}"] = tags[PORT_COUNT]
    return implied
