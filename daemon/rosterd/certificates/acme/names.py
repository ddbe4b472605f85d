"""Which names get a certificate. Pure."""

import re
from collections.abc import Container, Iterable
from typing import Final

from rosterd.certificates.changes import wildcard_of
from rosterd.settings import WILDCARD, ServiceSettings, Settings
from rosterd.settings.acme import AcmeSettings

MAX_NAME: Final = 200
"""A name becomes a part of a file's name."""

_RESERVED = frozenset(
    {"alt", "arpa", "corp", "example", "home", "internal", "invalid", "lan", "local", "localhost", "onion", "test"}
)
_LABEL = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")


def names_of(
    settings: Settings, services: Iterable[ServiceSettings], issued: Container[str] = ()
) -> dict[str, list[str]]:
    """Return the names to get a certificate for, each with the services that need it.

    A wildcard that can be ordered stands for the names directly below it. Until it is among the `issued` ones, a name
    that has a certificate keeps it: a wildcard that a member declares, and that waits for the budget, stops no renewal.
    """
    hosts = [(host.lower(), each.name) for each in services for host in (*each.hosts, *each.redirect_from)]
    of_blocks = [host for block in settings.declared if block.max_services for host in block.hosts]
    patterns = (each for each in (*of_blocks, *(host for host, _ in hosts)) if each.startswith(WILDCARD))
    wildcards = dict.fromkeys(each for each in patterns if not why_not_ordered(each, settings.acme))
    found: dict[str, list[str]] = {name: [] for name in wildcards}
    for host, service in hosts:
        wildcard = wildcard_of(host)
        is_covered = wildcard in wildcards and (wildcard in issued or host not in issued)
        found.setdefault(wildcard if is_covered else host, []).append(service)
    return {name: list(dict.fromkeys(each)) for name, each in found.items()}


def why_not_ordered(name: str, settings: AcmeSettings) -> str:
    """Return why a name is never sent to the CA; empty if it may be."""
    labels = name.removeprefix(WILDCARD).split(".")
    if name.startswith(WILDCARD) and not settings.zone_of(name):
        return "a wildcard needs a DNS challenge: add its zone to acme.dns_zones"
    if labels[-1].isdigit():
        return "it is an address"
    if len(name) > MAX_NAME:
        return f"it has more than {MAX_NAME} characters"
    if not all(map(_LABEL.fullmatch, labels)):
        return "it is not a valid DNS name"
    if (len(labels) == 1 or labels[-1] in _RESERVED) and settings.is_lets_encrypt:
        return "it is not a public name, and Let's Encrypt certifies no others"
    return ""


def domain_of(name: str) -> str:
    """Below a suffix such as co.uk this is wider than the registered domain, so the budget errs on the safe side."""
    return ".".join(name.split(".")[-2:])
