"""Words a message: plain text that fits a phone, with the worst problem first. Pure."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final, Literal

from rosterd.escaping import escaped, first_few
from rosterd.notify.incidents import Ending, Finding, Key, Notice

_SEVERITIES: Final = ("NOTE", "WARNING", "CRITICAL")
_LEVELS: Final[tuple[Literal["info", "warning", "failure"], ...]] = ("info", "warning", "failure")
"""The word and Apprise's type of a lasting problem, by its severity."""

MAX_TEXTS: Final = 3
"""Further problems of one kind are only named."""
MAX_NAMED: Final = 10
MAX_TITLE = 120
MAX_LINE = 400

_LOOKALIKES: Final = str.maketrans(
    {
        "@": "\N{FULLWIDTH COMMERCIAL AT}",
        "<": "\N{FULLWIDTH LESS-THAN SIGN}",
        ">": "\N{FULLWIDTH GREATER-THAN SIGN}",
        "&": "\N{FULLWIDTH AMPERSAND}",
        "[": "(",
        "]": ")",
    }
)
"""Chat services find mentions and links even in plain text: `@channel`, `<!here>`, `&#64;all`, `[text](url)`."""


@dataclass(frozen=True, slots=True)
class Message:
    title: str
    body: str
    level: Literal["info", "success", "warning", "failure"]
    """Apprise's type of message, which services show as a colour or an icon."""


@dataclass(frozen=True, slots=True)
class Situation:
    """The whole balancer when a message is sent: what its clients get, and all its problems."""

    clients: str
    findings: tuple[Finding, ...]


def trial_message(balancer: str) -> Message:
    body = f"This is a test. The balancer {balancer} will send its problems here."
    return Message(_inert(f"Balancer {balancer}: test", MAX_TITLE), _inert(body, MAX_LINE), "info")


def message_of(balancer: str, notices: Iterable[Notice], situation: Situation | None = None) -> Message:
    """Return one message for all notices, with a paragraph for each kind of problem."""
    ordered = sorted(notices, key=_rank)
    lasting = [each for each in ordered if each.ended_at is None]
    ended = [each for each in ordered if each.ended_at is not None]
    paragraphs = [*map(_lasting_lines, _by_kind(lasting)), *map(_ended_lines, _by_kind(ended))]
    if situation:
        paragraphs.append(_situation_lines(situation, lasting, is_end=bool(ended)))
    body = "\n\n".join("\n".join(_inert(line, MAX_LINE) for line in lines) for lines in paragraphs)

    first, *others = lasting or ended
    title = _inert(f"Balancer {balancer}: {_summary(first)}{_and_others(first, others)}", MAX_TITLE)
    if not lasting:
        return Message(title, body, "success" if all(_ending(each).is_well for each in ended) else "info")
    return Message(title, body, _LEVELS[first.finding.severity])


def _rank(notice: Notice) -> tuple[bool, int, bool, bool, Key]:
    """Return the order of the paragraphs. The first gives the title, which says RESOLVED only if all are."""
    finding = notice.finding
    return _ending(notice).is_well, -finding.severity, not finding.is_lost_machine, finding.is_symptom, finding.key


def _by_kind(notices: Iterable[Notice]) -> Iterable[list[Notice]]:
    kinds: dict[tuple[str, bool], list[Notice]] = {}
    for notice in notices:
        kinds.setdefault((notice.finding.kind, _ending(notice).is_well), []).append(notice)
    return kinds.values()


def _lasting_lines(alike: Sequence[Notice]) -> Iterator[str]:
    yield f"{_heading(alike[0])}, since {_time(min(each.began_at for each in alike))}"
    for notice in alike[:MAX_TEXTS]:
        yield from _causes(notice, "-")
    yield from _rest(alike)
    if (spells := max(each.spells for each in alike)) > 1 and not alike[0].finding.is_reminder:
        yield f"It has appeared {spells} times. Its end is sent once it stays away."
    yield f"Remedy: {alike[0].finding.remedy}"


def _ended_lines(alike: Sequence[Notice]) -> Iterator[str]:
    began_at = min(each.began_at for each in alike)
    ended_at = max(each.ended_at or began_at for each in alike)
    for notice in alike[:MAX_TEXTS]:
        yield f"{_state(notice)}: {_ending(notice).text}"
        yield from _causes(notice, "- was:")
    yield from _rest(alike)
    yield f"The status said `{alike[0].finding.kind}` from {_time(began_at)} to {_time(ended_at)}."


def _ending(notice: Notice) -> Ending:
    return notice.ending or Ending(f"the status no longer says {_label(notice.finding)}", is_well=False)


def _causes(notice: Notice, bullet: str) -> Iterator[str]:
    finding = notice.finding
    line = f"{bullet} {finding.text}"
    if finding.text:
        yield line
    if any(name not in line[: MAX_LINE - 3] for name in finding.names):
        yield f"- affected: {first_few(finding.names, MAX_NAMED)}"
    if notice.first_text not in finding.text:
        yield f"- at first: {notice.first_text}"


def _rest(alike: Sequence[Notice]) -> Iterator[str]:
    if rest := alike[MAX_TEXTS:]:
        yield f"- and {len(rest)} more: {', '.join(each.finding.subject for each in rest)}"


def _situation_lines(situation: Situation, lasting: Iterable[Notice], *, is_end: bool) -> Iterator[str]:
    yield f"Clients now: {situation.clients}."
    told = {each.finding.key for each in lasting}
    # That a message waits may be over when this one arrives.
    others = [each for each in situation.findings if each.key not in told and not each.is_about_messages]
    others.sort(key=lambda each: -each.severity)
    if others:
        listed = first_few([each.headline or _label(each) for each in others], MAX_NAMED)
        yield f"{'Still' if is_end else 'Also'} wrong: {listed}."


def _label(finding: Finding) -> str:
    return f"{finding.kind} ({finding.subject})" if finding.subject else finding.kind


def _summary(notice: Notice) -> str:
    finding = notice.finding
    if notice.ended_at is not None:
        return f"{_state(notice)}: {_ending(notice).text.partition(';')[0]}"
    return f"{_state(notice)}: {finding.headline or _label(finding)}"


def _and_others(first: Notice, others: Sequence[Notice]) -> str:
    """Return the end of a title, with the likely cause: a lost machine, or a headline if the first problem has none."""
    headed = [each.finding for each in others if each.finding.headline and each.ended_at is None]
    causes = [each for each in headed if each.is_lost_machine or not first.finding.headline]
    causes.sort(key=lambda each: not each.is_lost_machine)
    cause = f", {causes[0].headline}" if causes else ""
    has_more = len(others) > (1 if causes else 0)
    return f"{cause}, and more" if has_more else cause


def _heading(notice: Notice) -> str:
    return f"{_state(notice)}: {notice.finding.kind}"


def _state(notice: Notice) -> str:
    if notice.ended_at is not None:
        return "RESOLVED" if _ending(notice).is_well else "UPDATE"
    return _SEVERITIES[notice.finding.severity]


def _time(unix_time: float) -> str:
    return datetime.fromtimestamp(unix_time, UTC).strftime("%d %b %H:%M UTC")


def _inert(text: str, max_length: int) -> str:
    """Return the text as one line that mentions nobody, and hides no link. Members have written parts of it."""
    line = escaped(text).translate(_LOOKALIKES)
    return line if len(line) <= max_length else f"{line[: max_length - 3]}..."
