"""The field `acme` of `/v1/status` in words. It is None without ACME, and for a daemon of an earlier release."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

MAX_WAITING: Final = 5
"""Pending and skipped names that the details list."""


def sentence(row: Mapping[str, Any]) -> str:
    """Describe one name."""
    name, state, expires_at, next_at = row["name"], row["state"], row["expires_at"], row["next_attempt_at"]
    if state == "file":
        return f"{name} has a certificate in tls.certificates"
    if state == "skipped":
        return f"{name} is not ordered: {row['reason']}"
    has = f"has a certificate until {expires_at}" if expires_at else "has no certificate yet"
    trouble = {"overdue": ", and its renewal is overdue", "failed": ", and its renewal failed"}.get(state, "")
    reason = f": {row['reason']}" if row["reason"] else ""
    planned = f"; {'renewal' if state == 'valid' else 'next attempt'} at {next_at}" if next_at else ""
    return f"{name} {has}{trouble if expires_at else ''}{reason}{planned}"


def problems(acme: Mapping[str, Any] | None) -> Iterator[tuple[str, bool]]:
    """Yield each problem, and whether it is urgent."""
    if acme is None:
        return
    if acme["error"]:
        yield f"nothing is ordered or renewed: {acme['error']}", True
    for row in acme["names"]:
        if row["state"] == "overdue" or (row["state"] == "failed" and not acme["error"]):
            yield sentence(row), row["state"] == "overdue"


def details(acme: Mapping[str, Any] | None) -> Iterator[tuple[str, str]]:
    if acme is None:
        return
    counts = ", ".join(f"{number} {state}" for state, number in acme["states"].items() if number)
    yield "ACME", f"{f'names: {counts}' if counts else 'no service has `hosts`'}; from {acme['directory']}"
    waiting = [row for row in acme["names"] if row["state"] in {"pending", "skipped"} and row["reason"]]
    yield from (("ACME", sentence(row)) for row in waiting[:MAX_WAITING])
