"""The problems of a status, and what follows from them: its two headlines and its severity."""

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from rosterd.api import wording
from rosterd.api.problems import balancer, certificates, hosts, kinds, servers, services
from rosterd.api.problems.kinds import Kind, Problem, Severity
from rosterd.api.problems.manual_notes import of_manual_notes
from rosterd.api.wording import states_in

if TYPE_CHECKING:
    from rosterd.api import schema

MAX_SHOWN: Final = 20
"""Problems shown of each kind; without a limit, members would control the size of the page."""

_DETECTORS: Final = (
    *(balancer.of_parts, balancer.of_gossip, balancer.of_configuration, balancer.of_restart, balancer.of_files),
    balancer.of_findings,
    hosts.of_hosts,
    *(certificates.of_acme, certificates.of_files, certificates.of_template),
    services.of_other_backends,
    *(services.of_services, services.of_logins, services.of_responses, services.of_releases),
    *(servers.of_servers, servers.of_displaced, servers.of_tags, servers.of_exclusions, servers.of_members),
    servers.of_cookies,
    hosts.of_missing_nodes,
    of_manual_notes,
    servers.of_entries,
)
"""In the order in which their problems are listed."""


def problems_of(status: schema.Facts) -> Iterator[Problem]:
    for detect in _DETECTORS:
        yield from detect(status)


def severity_of(verdict: schema.Verdict) -> Severity:
    return Severity[verdict["severity"].upper()]


def judge(status: schema.Facts, problems: Sequence[Problem]) -> schema.Verdict:
    """Return the verdict that follows from the problems. The status only gives the headlines for a lack of them."""
    are_checks_pending = any(states_in(service)[wording.UNKNOWN_STATE] for service in status["services"])
    present = {each.kind for each in problems if not (are_checks_pending and each.kind.awaits_checks)}
    ranked = [kind for kind in kinds.KINDS if kind in present]
    health = next((_health(kind, problems) for kind in ranked if kind.health), None)
    sync = next((_headline(kind, kind.sync) for kind in ranked if kind.sync), None)
    return {
        "severity": max((kind.severity for kind in ranked), default=Severity.OK).word,
        "health": health or _good_health(status["services"], are_checks_pending=are_checks_pending),
        "sync": sync or _good_sync(status),
        "problems": [_answer(each) for each in shortened(problems)],
    }


def _health(kind: Kind, problems: Sequence[Problem]) -> schema.Headline:
    cases = list(dict.fromkeys((each.subject, each.detail) for each in problems if each.kind is kind))
    subject, detail = cases[0]
    text = kind.health[0] if len(cases) == 1 else kind.health[-1]
    return _headline(kind, text.format(subject=subject, detail=detail, count=len(cases)))


def _headline(kind: Kind, text: str) -> schema.Headline:
    return {"text": text, "mood": "bad" if kind.severity is Severity.CRITICAL else "warn"}


def _good_health(rows: Sequence[schema.Service], *, are_checks_pending: bool) -> schema.Headline:
    if not rows:
        return {"text": "no services yet", "mood": "waiting"}
    if are_checks_pending:
        return {"text": "health checks pending", "mood": "waiting"}
    if closed := [service["name"] for service in rows if service["maintenance"]]:
        subject = f"{len(closed)} services" if closed[1:] else f"service {closed[0]}"
        return {"text": f"{subject} in maintenance", "mood": "out"}
    return {"text": "healthy", "mood": "good"}


def _good_sync(status: schema.Facts) -> schema.Headline:
    if status["plan"]["action"] != "nothing" or status["changed_files"]:
        return {"text": "applying changes", "mood": "waiting"}
    return {"text": "in sync", "mood": "good"}


def shortened(problems: Iterable[Problem]) -> list[Problem]:
    """Return at most `MAX_SHOWN` problems of each kind and one for its rest, the urgent ones first."""
    groups: dict[tuple[str, bool], list[Problem]] = {}
    for problem in problems:
        groups.setdefault((problem.kind.word, problem.is_listed), []).append(problem)
    shown: list[Problem] = []
    for alike in groups.values():
        shown += alike[:MAX_SHOWN]
        if rest := alike[MAX_SHOWN:]:
            worst = max(rest, key=lambda each: each.severity)
            shown.append(Problem(worst.kind, "", f"and {len(rest)} more", is_listed=worst.is_listed))
    return sorted(shown, key=lambda each: not each.kind.is_urgent)


def _answer(problem: Problem) -> schema.Problem:
    return {
        "kind": problem.kind.word,
        "subject": problem.subject,
        "severity": problem.severity.word,
        "text": problem.text,
        "remedy": problem.remedy,
        "command": str(problem.command or ""),
        "help": problem.kind.section,
        "for_s": problem.for_s,
        "urgent": problem.kind.is_urgent,
        "listed": problem.is_listed,
    }
