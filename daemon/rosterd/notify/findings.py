"""Takes from the balancer's problems what a message may say. Pure."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from rosterd.api import wording
from rosterd.api.problems import kinds
from rosterd.api.problems.hosts import of_serving_missing_nodes
from rosterd.api.problems.kinds import Problem
from rosterd.escaping import first_few
from rosterd.notify.endings import MAX_NAMED, ending_of, is_about_servers
from rosterd.notify.evidence import Evidence
from rosterd.notify.incidents import MAX_NAMES, Finding, Incidents, Key, Observation

_SYMPTOMS: Final = (kinds.DOWN, kinds.DEGRADED, kinds.GUARD, kinds.NO_GOSSIP)
_HIDING_OTHERS: Final = (kinds.HAPROXY, kinds.NOT_READY)
_GUARD: Final[Key] = (kinds.GUARD.word, "")
MAX_LINES: Final = 3


def observation_of(seen: Evidence, known: Incidents, elapsed_s: float, time_of_day: float) -> Observation:
    """Return the present problems, and what has become of the announced ones that have vanished."""
    findings = _with_serving_machines(findings_in(seen), seen, known)
    vanished = {key: each for key, each in known.by_key.items() if each.announced and key not in findings}
    endings = {key: ending_of(replace(each.latest.finding, names=each.names), seen) for key, each in vanished.items()}
    return Observation(
        findings=findings,
        elapsed_s=elapsed_s,
        time_of_day=time_of_day,
        is_complete=not any(each.kind in _HIDING_OTHERS for each in seen.problems),
        endings={key: ending for key, ending in endings.items() if ending},
        hidden={key for key, ending in endings.items() if ending is None},
        muted={key for key in known.by_key if _is_muted(key, seen)},
    )


def findings_in(seen: Evidence) -> dict[Key, Finding]:
    """Return the problems that fail `status --check`, and the reminders. Those with one key make one finding."""
    by_key: dict[Key, list[Problem]] = {}
    for problem in seen.problems:
        if (problem.fails_check or problem.kind.is_reminder) and not _is_muted(problem.key, seen):
            by_key.setdefault(problem.key, []).append(problem)
    return {key: _with_service(_finding(lines), seen) for key, lines in by_key.items()}


def _with_serving_machines(findings: dict[Key, Finding], seen: Evidence, known: Incidents) -> dict[Key, Finding]:
    """Add the missing machines that still serve, unless an alert on this balancer's own gossip covers them."""
    machines = [_finding([each]) for each in of_serving_missing_nodes(seen.status) if each.fails_check]
    guard = known.by_key.get(_GUARD)
    if guard is not None and guard.announced:
        if _GUARD in findings and seen.status["agent"]["health_score"]:
            covered = tuple(each.subject for each in machines)
            return findings | {_GUARD: replace(findings[_GUARD], names=covered)}
        # After a repair the covered machines return one by one, so their time counts from now.
        machines = [replace(each, is_lost_machine=each.subject not in guard.names) for each in machines]
    return findings | {each.key: each for each in machines}


def _is_muted(key: Key, seen: Evidence) -> bool:
    kind, subject = key
    return is_about_servers(kind) and subject in seen.closed


def _finding(lines: Sequence[Problem]) -> Finding:
    worst = max(lines, key=lambda each: each.severity)
    texts = list(dict.fromkeys(each.public_text for each in lines))
    if rest := texts[MAX_LINES:]:
        texts = [*texts[:MAX_LINES], f"and {len(rest)} more"]
    return Finding(
        kind=worst.kind.word,
        subject=worst.subject,
        severity=int(worst.severity),
        text="; ".join(texts),
        remedy=worst.remedy,
        is_symptom=worst.kind in _SYMPTOMS,
        headline=worst.kind.health[0].format(subject=worst.subject, detail=worst.detail) if worst.kind.health else "",
        is_lost_machine=worst.kind in (kinds.MISSING, kinds.MISSING_BUT_SERVING),
        is_about_messages=worst.kind == kinds.MESSAGE_WAITS,
        names=tuple(name for each in lines for name in each.names)[:MAX_NAMES],
    )


def _with_service(finding: Finding, seen: Evidence) -> Finding:
    """Add what a reader of the status has in its table of servers, and a reader of a message lacks."""
    name = finding.subject
    match finding.kind:
        case kinds.DOWN.word:  # the status counts the servers of all services
            service = seen.services[name]
            servers = wording.counted(wording.states_in(service).total(), "server")
            return replace(finding, headline=f"{name}: {wording.failed_in(service)} of {servers} down")
        case kinds.TOO_FEW.word | kinds.TOO_MANY.word:
            up = first_few(seen.servers_in(name, "up"), MAX_NAMED) or "none"
            return replace(finding, text=f"{finding.text} (up: {up})")
        case kinds.DEGRADED.word if degraded := seen.services[name]["degraded"]:
            return replace(finding, error_limit=degraded["limit"])
        case _:
            return finding
