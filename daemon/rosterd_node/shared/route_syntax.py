"""Host names and paths, as the balancer's settings and a member's tags have them. No I/O.

Each function returns a text that is safe in HAProxy's configuration, or raises ValueError with the remedy.
"""

from __future__ import annotations

import re

from rosterd_node.shared.tags import quoted

WILDCARD = "*."
"""Prefix of a host name that matches all names with the same end."""

MAX_HOST_NAME = 253
MAX_LABEL = 63
MAX_PATH_PREFIX = 255

DOT_SEGMENT = re.compile(r"([/\\]|%2f|%5c)(\.|%2e){2}($|[/\\;#]|%2f|%5c|%3b)", re.IGNORECASE)
"""A `..` segment in any form that a server might resolve. The shipped template has the same expression."""


def check_host_length(name: str) -> None:
    if len(name) > MAX_HOST_NAME:
        raise ValueError(f"has {len(name):,} characters, and the limit of a host name is {MAX_HOST_NAME}: shorten it")


def refuse_traefik_rule(text: str) -> None:
    if re.search(r"\b(Host|HostRegexp|HostSNI|Path|PathPrefix|PathRegexp)(\(|:\s*[A-Za-z/])", text):
        raise ValueError(
            f"{quoted(text)} is a rule in Traefik's syntax: put the names alone into hosts, such as a.example.org, "
            "and the prefixes into paths, such as /api"
        )


def unresolvable(name: str) -> str:
    """Return why DNS cannot have a name that `host_name` accepts, with the remedy; empty if it can."""
    if ".." in name:
        return f"{quoted(name)} has two dots in a row: remove one, or add the part between them"
    if any(len(label) > MAX_LABEL for label in name.split(".")):
        return f"{quoted(name)} has more than {MAX_LABEL} characters between two dots: shorten that part"
    return ""


def host_name(value: str) -> str:
    """Accept a host name in ASCII without a port, or a wildcard."""
    refuse_traefik_rule(value)
    name = value.removeprefix(WILDCARD)
    if "*" in name:
        raise ValueError(f"{quoted(value)}: a wildcard is a first label alone, such as *.example.org")
    if name.endswith("."):
        raise ValueError(f"{quoted(value)} ends with a dot, and clients send none: leave it out")
    check_host_length(name)
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9.-]*", name):
        raise ValueError(
            f"{quoted(value)} is not a host name as clients send it, without a port, such as www.example.org or "
            "*.example.org"
        )
    return value


def path_prefix(path: str) -> str:
    """Accept a prefix of paths, and return it without a trailing slash."""
    if not path.startswith("/"):
        refuse_traefik_rule(path)
    if "*" in path:
        raise ValueError(
            f"{quoted(path)} has a wildcard: write the prefix alone, such as /api, which also matches /api/v1"
        )
    if not re.fullmatch(r"/|(/([A-Za-z0-9._~:@+=,-]|%[0-9A-Fa-f]{2})+)+/?", path):
        raise ValueError(
            f"{quoted(path)} is not a path prefix: write one such as /api/v1, without a query or //, and "
            "percent-encode all but letters, digits and ._~:@+=,-"
        )
    if DOT_SEGMENT.search(path) or "/./" in f"{path}/":
        raise ValueError(
            f"{quoted(path)} has a segment . or .., which clients do not send: write the path that it stands for"
        )
    return path.rstrip("/") or "/"


def one_literal_prefix(path: str) -> str:
    """A comma or a colon may be part of a path, as in /maps/@1,2 and /jobs:run, but not in these places."""
    if re.search(r",\s*(/|$)", path):
        raise ValueError(f"{quoted(path)} is not one prefix")
    if found := re.search(r"/(:[A-Za-z_]\w*\??|\{.*\}|<.*>|\[.*\])(/|$)", path):
        raise ValueError(
            f"{quoted(path)} has the parameter {found[1]}, but a prefix is literal: write "
            f'"{path[: found.start()] or "/"}", which matches every path below it'
        )
    return path


def check_path(path: str) -> str:
    """Accept the path of a health check, which may have a query."""
    if not re.fullmatch(r"/([A-Za-z0-9._~!$&()*+,;=:@/?-]|%[0-9A-Fa-f]{2})*", path):
        raise ValueError(f"{quoted(path)} is not a path: begin it with /, and percent-encode blanks and quotes")
    return path
