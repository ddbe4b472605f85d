"""What each message says beside its news: whether clients are served, and what else is wrong. Pure."""

from typing import Final

from rosterd.api import schema, wording
from rosterd.escaping import first_few
from rosterd.notify.evidence import Evidence
from rosterd.notify.findings import findings_in
from rosterd.notify.wording import Situation

MAX_NAMED: Final = 5
_NOT_SERVED: Final = "not served by {}"


def situation_of(seen: Evidence) -> Situation:
    return Situation(_clients(seen), tuple(each for each in findings_in(seen).values() if not each.is_reminder))


def _clients(seen: Evidence) -> str:
    """Say what clients get. A server that is up proves no good response, so the text claims none."""
    if not seen.status["haproxy"]["reachable"]:
        return "probably not served, since HAProxy does not respond"
    if not seen.services and not seen.status["ready"]:
        return "HAProxy runs, but its servers are not known yet"
    by_effect: dict[str, list[str]] = {_NOT_SERVED: []}  # the worst comes first
    for name, service in seen.services.items():
        if not wording.canary_of(service) or service["serving"]:  # else its main service takes its clients
            by_effect.setdefault(_effect(service, seen), []).append(name)
    for row in seen.status["other_backends"]:
        if row["down"]:
            by_effect[_NOT_SERVED].append(row["name"])
        elif row["serving"]:
            by_effect.setdefault("", []).append(row["name"])
    unaffected = by_effect.pop("", [])
    parts = [effect.format(first_few(names, MAX_NAMED)) for effect, names in by_effect.items() if names]
    if unaffected:
        parts.append(f"servers take the requests of {first_few(unaffected, MAX_NAMED)}")
    return "; ".join(parts) or "there is no service"


def _effect(service: schema.Service, seen: Evidence) -> str:
    if service["name"] in seen.closed:
        return "the maintenance page is on for {}"
    if wording.is_idle(service):
        return "no server is expected for {}"
    if wording.is_down(service) or wording.is_removed(service) or service["missing_auth_server"]:
        return _NOT_SERVED
    if service["degraded"]:
        return "requests to {} get errors"
    if wording.has_only_static_up(service):
        return "only static servers take the requests of {}"
    return ""
