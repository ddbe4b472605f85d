"""Decides which problems are news. Pure.

- A problem is news once it has lasted `after_s`, and again if it gets worse. Its end is news after the same time.
- A problem that comes back within `MEMORY_S` is the same incident. Its short spells add up, and its end has to outlast
  its pauses so far. So flapping makes a few messages.
- A problem that is only hidden has not ended. One of a closed site is news only after the site has opened.
- News waits for other news that is on its way, so that one cause makes one message.

Durations are sums of the time between observations. So setting the clock has no effect on a running daemon.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final, TypeAlias

from rosterd.members.missing import SHOWN_AFTER_S

MEMORY_S: Final = 900.0
MAX_GROUP_WAIT_S: Final = 60.0
PAUSES_BEFORE_END: Final = 3
"""The end of an incident has to last this many times its longest pause."""

FLAPPING_SPELLS: Final = 3
"""From this many spells on, they add up to `after_s`."""
PERSISTENT_SPELLS = 10
PERSISTENT_S = 1800.0
"""So many spells over so long a time are news, however short each is."""

FOUND_AGAIN_WITHIN_S: Final = 120.0
"""A new daemon needs time to find some problems again, such as a degraded service."""

MAX_NAMES: Final = 100

Key: TypeAlias = tuple[str, str]
"""The kind and the subject of a problem."""


@dataclass(frozen=True, slots=True)
class Finding:
    """A problem in words that may leave the balancer. `severity` is its exit code of `status --check`."""

    kind: str
    subject: str
    severity: int
    text: str
    remedy: str
    is_symptom: bool = False
    """It may end while its cause lasts, as when the servers of a lost host are removed."""
    is_lost_machine: bool = False
    is_about_messages: bool = False
    headline: str = ""
    names: tuple[str, ...] = ()
    """The servers or members that have the problem."""
    error_limit: float = 0.0
    """The share of errors that a degraded service has exceeded."""

    @property
    def key(self) -> Key:
        return self.kind, self.subject

    @property
    def is_reminder(self) -> bool:
        """True for a note that fails no check. It is sent once, and its end is not."""
        return self.severity == 0


@dataclass(frozen=True, slots=True)
class Ending:
    """What has become of a problem. The text's first clause, up to a semicolon, can be a title."""

    text: str
    is_well: bool
    """There is evidence that the subject works."""


@dataclass(frozen=True, slots=True)
class Notice:
    """The news of one problem. Times are Unix time, and `spells` says how often the problem has appeared."""

    finding: Finding
    began_at: float
    spells: int = 1
    ended_at: float | None = None
    ending: Ending | None = None
    """0.8.0 has stored ends without one."""
    first_text: str = ""
    """The first cause. A later text may have only its effect, or the recovery."""
    accepted_by: tuple[str, ...] = ()
    """In an outbox, the ids of the URL's recipients that have it already."""


@dataclass(frozen=True, slots=True)
class Observation:
    """The problems at one moment, `elapsed_s` after the last observation."""

    findings: Mapping[Key, Finding]
    elapsed_s: float
    time_of_day: float
    is_complete: bool = True
    """False if problems may be hidden, as those of services are while HAProxy does not respond."""
    endings: Mapping[Key, Ending] = field(default_factory=dict)
    hidden: Collection[Key] = ()
    """Announced problems that no longer fail the check, although they may last."""
    muted: Collection[Key] = ()
    """Known problems of sites that are closed."""
    has_fresh_failure: bool = False
    """A member has just failed, so the status may soon name a lost machine."""


@dataclass(frozen=True, slots=True)
class Announcement:
    """A problem that has been news, and whose end has not. Those of one message have the same `group`."""

    notice: Notice
    group: float


@dataclass(frozen=True, slots=True)
class Pending:
    """A problem that is not news yet. It is stored, or a daemon that keeps dying would never send it."""

    notice: Notice
    lasted_s: float
    waited_s: float
    seen_at: float


@dataclass(frozen=True, slots=True)
class Incident:
    """The history of one problem: spells in which it is present, with pauses between them."""

    latest: Notice
    steady_s: float = 0.0
    """The length of the current spell or pause."""
    present_s: float = 0.0
    age_s: float = 0.0
    longest_pause_s: float = 0.0
    has_lasted: bool = False
    announced: Announcement | None = None
    is_inherited: bool = False
    """An earlier daemon has announced it, and this one has not seen it yet."""
    was_muted: bool = False
    """Its site was closed after the announcement, so it is news again if it lasts."""
    names: tuple[str, ...] = ()
    """All servers or members that have had the problem since it was announced."""

    @property
    def is_present(self) -> bool:
        return self.latest.ended_at is None


@dataclass(frozen=True, slots=True)
class Incidents:
    by_key: Mapping[Key, Incident] = field(default_factory=dict)
    waited_s: float = 0.0
    """How long news has waited for other news."""

    @property
    def announced(self) -> tuple[Announcement, ...]:
        return tuple(each.announced for each in self.by_key.values() if each.announced)

    def pending(self, time_of_day: float) -> tuple[Pending, ...]:
        untold = (each for each in self.by_key.values() if each.is_present and each.announced is None)
        return tuple(Pending(each.latest, each.present_s, self.waited_s, time_of_day) for each in untold)


def inherit(announced: Iterable[Announcement], pending: Iterable[Pending] = (), time_of_day: float = 0.0) -> Incidents:
    """Return the incidents with which a daemon goes on where the last one has stopped."""
    recent = [each for each in pending if time_of_day - each.seen_at < MEMORY_S]
    inherited = [Incident(each.notice, steady_s=each.lasted_s, present_s=each.lasted_s) for each in recent]
    for each in announced:
        names = each.notice.finding.names
        inherited.append(Incident(each.notice, has_lasted=True, announced=each, is_inherited=True, names=names))
    waited_s = max((each.waited_s for each in recent), default=0.0)
    return Incidents({each.latest.finding.key: each for each in inherited}, waited_s)


def advance(before: Incidents, seen: Observation, after_s: float) -> tuple[Incidents, tuple[Notice, ...]]:
    """Return the incidents after an observation, and the news to send now, as one message."""
    incidents = _observed(before.by_key, seen, after_s)
    for key in _faded_symptoms(incidents, after_s):
        del incidents[key]
    raised = [key for key, each in incidents.items() if _is_new_or_worse(each)]
    ended = [key for key, each in incidents.items() if seen.is_complete and _has_ended(each, after_s)]
    if not raised and not ended:
        return Incidents(incidents), ()

    may_wait_s = min(after_s, MAX_GROUP_WAIT_S) - before.waited_s
    more_is_due = any(0 < _news_in_s(each, after_s) <= may_wait_s for each in incidents.values())
    names_machine = any(incidents[key].latest.finding.is_lost_machine for key in raised)
    awaits_machine = seen.has_fresh_failure and not names_machine and may_wait_s > 0
    if more_is_due or awaits_machine:
        return Incidents(incidents, before.waited_s + seen.elapsed_s), ()

    news = []
    for key in raised:
        notice = replace(incidents[key].latest, ended_at=None)
        announced = Announcement(notice, group=seen.time_of_day)
        incidents[key] = replace(incidents[key], announced=announced, was_muted=False, names=notice.finding.names)
        news.append(notice)
    for key in ended:
        news.append(_end_of(incidents[key], seen.endings.get(key)))
        incidents[key] = _closed(incidents[key])
    return Incidents(incidents), tuple(news)


def _observed(before: Mapping[Key, Incident], seen: Observation, after_s: float) -> dict[Key, Incident]:
    incidents = {}
    for key, finding in seen.findings.items():
        incident = _present(before[key], finding, seen) if key in before else _new(finding, seen)
        incidents[key] = replace(incident, has_lasted=incident.has_lasted or _has_lasted(incident, after_s))
    for key, known in before.items():
        if key in seen.findings:
            continue
        if key in seen.muted and known.announced is None:
            continue
        incident = _not_found(known, seen)
        if incident.announced or incident.has_lasted or incident.steady_s < MEMORY_S:
            incidents[key] = incident
    return incidents


def _not_found(incident: Incident, seen: Observation) -> Incident:
    key = incident.latest.finding.key
    lasting = replace(incident.latest, ended_at=None)
    if key in seen.muted:
        return Incident(lasting, announced=incident.announced, was_muted=True, names=incident.names)
    if not seen.is_complete:
        return incident
    return replace(incident, latest=lasting) if key in seen.hidden else _absent(incident, seen)


def _unseen_s(finding: Finding) -> float:
    """Return how long a problem has lasted when the status first has it."""
    return SHOWN_AFTER_S if finding.is_lost_machine else 0.0


def _new(finding: Finding, seen: Observation) -> Incident:
    notice = Notice(finding, seen.time_of_day - _unseen_s(finding), first_text=finding.text)
    return Incident(notice, steady_s=_unseen_s(finding))


def _present(incident: Incident, finding: Finding, seen: Observation) -> Incident:
    latest = replace(incident.latest, finding=finding, ended_at=None)
    updated = replace(
        incident,
        latest=latest,
        present_s=incident.present_s + seen.elapsed_s,
        age_s=incident.age_s + seen.elapsed_s,
        is_inherited=False,
        names=tuple(dict.fromkeys((*incident.names, *finding.names)))[-MAX_NAMES:],
    )
    if incident.is_present or (incident.is_inherited and incident.announced):
        return replace(updated, steady_s=incident.steady_s + seen.elapsed_s)
    # It has come back.
    adds_up = incident.present_s > 0 and latest.spells + 1 >= FLAPPING_SPELLS
    if incident.announced is None and not adds_up:
        latest = replace(latest, began_at=seen.time_of_day - _unseen_s(finding), first_text=finding.text)
    longest_pause_s = max(incident.longest_pause_s, incident.steady_s)
    return replace(
        updated,
        latest=replace(latest, spells=latest.spells + 1),
        steady_s=_unseen_s(finding),
        longest_pause_s=longest_pause_s,
    )


def _absent(incident: Incident, seen: Observation) -> Incident:
    incident = replace(incident, age_s=incident.age_s + seen.elapsed_s)
    if incident.is_present:
        return replace(incident, latest=replace(incident.latest, ended_at=seen.time_of_day), steady_s=0.0)
    return replace(incident, steady_s=incident.steady_s + seen.elapsed_s)


def _has_lasted(incident: Incident, after_s: float) -> bool:
    spells = incident.latest.spells
    adds_up = spells >= FLAPPING_SPELLS and incident.present_s >= after_s
    persists = spells >= PERSISTENT_SPELLS and incident.age_s >= max(after_s, PERSISTENT_S)
    return incident.steady_s >= after_s or adds_up or persists


def _is_new_or_worse(incident: Incident) -> bool:
    if incident.announced is None:
        return incident.has_lasted
    if incident.was_muted:
        return incident.has_lasted and incident.is_present
    return incident.is_present and incident.latest.finding.severity > incident.announced.notice.finding.severity


def _has_ended(incident: Incident, after_s: float) -> bool:
    return incident.announced is not None and not incident.is_present and _news_in_s(incident, after_s) <= 0


def _end_of(incident: Incident, ending: Ending | None) -> Notice:
    """Return the news of an end. It recalls the problem as it was announced, and not its last moment."""
    told = incident.announced.notice if incident.announced else incident.latest
    return replace(incident.latest, finding=told.finding, ending=ending)


def _closed(incident: Incident) -> Incident:
    """Return an incident that has ended. Its spells and pauses still count if it comes back."""
    return replace(incident, announced=None, has_lasted=False, was_muted=False, present_s=0.0, age_s=0.0)


def _faded_symptoms(incidents: Mapping[Key, Incident], after_s: float) -> list[Key]:
    """Return the symptoms that have ended although a machine of their message is still lost. That is no news."""
    lost = (each for each in incidents.values() if each.latest.finding.is_lost_machine and each.is_present)
    groups = {each.announced.group for each in lost if each.announced}
    beside_lost = {key: each for key, each in incidents.items() if each.announced and each.announced.group in groups}
    return [key for key, each in beside_lost.items() if each.latest.finding.is_symptom and _has_ended(each, after_s)]


def _news_in_s(incident: Incident, after_s: float) -> float:
    """Return the time until the current spell or pause becomes news; not above 0 if there is nothing to wait for."""
    if incident.is_present:
        return 0.0 if incident.has_lasted else after_s - incident.steady_s
    if incident.announced is None:
        return 0.0
    if incident.is_inherited:
        return max(after_s, FOUND_AGAIN_WITHIN_S) - incident.steady_s
    outlasts_pauses_s = min(PAUSES_BEFORE_END * incident.longest_pause_s, MEMORY_S)
    return max(after_s, outlasts_pauses_s) - incident.steady_s
