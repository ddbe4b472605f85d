"""The field `acme` of `/v1/status` in words. It is None without ACME."""

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from rosterd_node.shared import advice

if TYPE_CHECKING:
    from rosterd.api import schema

MAX_WAITING: Final = 5
"""Names that wait or are skipped, which the details list."""


_REMEDIES = {
    "dns": "{name} does not resolve for the CA: check its DNS record",
    "connection": "the CA cannot connect to {name}: check its DNS record, and that port 80 is open",
    "unauthorized": "the CA got a wrong response from {name}: check that all of its DNS records point to the balancers",
    "caa": "a CAA record forbids this CA to certify {name}: change that record",
}
"""By the type of the CA's error, with which its reason begins."""

_URL_AND_ITS_REPEAT = re.compile(r'(?P<first>(?P<url>http://[^\s"]+)[":].*?)(?: Get "(?P=url)":| "(?P=url)")')
"""Go's HTTP client quotes a challenge's URL, which the CA has named already."""


def remedy_for(name: str, reason: str, *, by_dns: bool) -> str:
    kind = reason.partition(":")[0]
    if kind.startswith("cannot add the TXT record"):
        retry = advice.rosterd("acme", "retry")
        return f"{name} cannot be validated by DNS: check the DNS provider's credentials, and run `{retry}`"
    if by_dns and kind in {"dns", "unauthorized"}:
        return f"the CA has not found the TXT record for {name}: check that the provider serves the public zone"
    return _REMEDIES.get(kind, "").format(name=name)


def with_url_once(reason: str) -> str:
    return _URL_AND_ITS_REPEAT.sub(r"\g<first>", reason)


def sentence(row: schema.AcmeName) -> str:
    """Describe one name: first what to do, if that is known."""
    name = row["name"]
    state = row["state"]
    if state == "file":
        return f"{name} has a certificate in tls.certificates"
    if state == "skipped":
        return f"{name} is not ordered: {row['reason']}"
    remedy = row["remedy"]
    budget = row["budget"]
    text = f"{remedy}. It {_standing(row)}" if remedy else f"{name} {_standing(row)}"
    if reason := row["reason"].removeprefix(remedy).removeprefix("; "):
        text += ": " + with_url_once(reason)
    if budget not in row["reason"]:
        text += f"; {budget}"
    if row["next_attempt_at"]:
        text += f"; {'renewal' if state == 'valid' else 'next attempt'} at {row['next_attempt_at']}"
    return text


def _standing(row: schema.AcmeName) -> str:
    if not row["expires_at"]:
        return "has no certificate yet"
    trouble = {"overdue": ", and its renewal is overdue", "failed": ", and its renewal failed"}.get(row["state"], "")
    return f"has a certificate until {row['expires_at']}{trouble}"


def marks(acme: schema.Acme | None) -> dict[str, tuple[str, str]]:
    """Return the services with a name in trouble, each with a word for its state and a sentence."""
    found: dict[str, tuple[str, str]] = {}
    for row in acme["names"] if acme else ():
        if row["state"] in {"overdue", "failed", "pending"}:
            word = "not renewed" if row["expires_at"] else "no certificate"
            for service in row["services"]:
                found.setdefault(service, (word, sentence(row)))
    return found


def details(acme: schema.Acme | None) -> Iterator[tuple[str, str]]:
    if acme is None:
        return
    counts = ", ".join(f"{number} {state}" for state, number in acme["states"].items() if number)
    yield "ACME", f"{f'names: {counts}' if counts else 'no service has `hosts`'}; from {acme['directory']}"
    waiting = [row for row in acme["names"] if row["state"] in {"pending", "skipped", "valid"} and row["reason"]]
    yield from (("ACME", sentence(row)) for row in waiting[:MAX_WAITING])
