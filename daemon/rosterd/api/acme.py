"""The automatic certificates in `/v1/status`, `/v1/balancers` and the explanation of a URL."""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final
from urllib.parse import unquote

from rosterd.api import schema
from rosterd.api.acme_wording import remedy_for, sentence
from rosterd.certificates.acme.schedule import NameStatus, Schedule, State
from rosterd.certificates.changes import utc_time
from rosterd.model.member import BalancerState
from rosterd.report import Report
from rosterd_node.shared import advice

MAX_NAMES: Final = 100

_RANK = {state: number for number, state in enumerate(State)}


def acme_answer(schedule: Schedule | None) -> schema.Acme | None:
    if schedule is None:
        return None
    statuses = sorted(schedule.statuses(), key=lambda each: (_RANK[each.state], each.expires_at or 0.0, each.name))
    counts = Counter(each.state for each in statuses)
    return {
        "directory": schedule.settings.directory,
        "thumbprint": schedule.thumbprint or None,
        "error": schedule.error,
        "states": {state.value: counts[state] for state in State},
        "served": sum((each.expires_at or 0.0) > schedule.now for each in statuses),
        "clock_offset_s": round(schedule.clock_offset_s / 60) * 60,
        "names": [_row(each, schedule) for each in statuses[:MAX_NAMES]],
    }


def _row(status: NameStatus, schedule: Schedule) -> schema.AcmeName:
    return {
        "name": status.name,
        "state": status.state.value,
        "reason": status.reason,
        "remedy": status.check or remedy_for(status.name, status.reason, by_dns=schedule.by_dns(status.name)),
        "budget": status.budget,
        "services": list(schedule.services.get(status.name, ())),
        "expires_at": None if status.expires_at is None else utc_time(status.expires_at),
        "next_attempt_at": None if status.next_at is None else utc_time(status.next_at),
    }


def is_redirected(report: Report, host: str, path: str) -> bool:
    """Return whether the shipped template redirects plain HTTP for this URL to HTTPS."""
    tls = report.tls
    schedule = report.acme
    if schedule is None:
        return tls.is_on and tls.redirect
    return tls.redirect and not _is_challenge(path) and bool(tls.client_ca_file or schedule.is_redirected(host))


def acme_stages(schedule: Schedule | None, scheme: str, host: str, path: str) -> Iterator[tuple[str, bool, str]]:
    """Yield what ACME means for a URL: the name of the stage, whether a request passes it, and why."""
    if schedule is None:
        return
    has_one = schedule.has_certificate(host)
    if _is_challenge(path):
        yield "challenge", False, "HAProxy answers ACME challenges itself, and passes none to a server"
    elif name := schedule.name_for(host):
        status = schedule.status_of(name)
        is_valid = status.state is State.FILE or (status.expires_at or 0.0) > schedule.now
        yield "certificate", is_valid or not (scheme == "https" or has_one), sentence(_row(status, schedule))
    elif not has_one:
        yield (
            "certificate",
            scheme != "https",
            f"{host} has none: only the exact names in `hosts`, and wildcards in acme.dns_zones, get one",
        )


def _is_challenge(path: str) -> bool:
    return all(part in unquote(path).lower() for part in (".well-known", "acme-challenge"))


def differing_accounts(states: Mapping[str, BalancerState]) -> Iterator[schema.Difference]:
    """Yield each balancer whose account key is not the most common one: it fails the challenges of the others."""
    holders: dict[str, list[str]] = {}
    for name, state in sorted(states.items()):
        holders.setdefault(state.acme_thumbprint, []).append(name)
    common = max(filter(None, holders), key=lambda thumbprint: len(holders[thumbprint]), default="")
    for thumbprint, names in holders.items():
        for name in names if thumbprint != common else ():
            first = holders[common][0]
            has = f"the ACME thumbprint {thumbprint}" if thumbprint else "no ACME account"
            remedy = f"copy the key with `{advice.EXPORT_KEY}` and `import-key`" if thumbprint else "enable ACME there"
            text = f"{name} has {has}, and {first} has {common}, so challenges may fail: {remedy}"
            yield {"balancers": [name], "text": text, "for_s": None}
