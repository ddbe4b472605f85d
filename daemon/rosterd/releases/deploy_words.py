"""What a deploy tells its user of the rehearsal and the verdict. Pure."""

from collections.abc import Iterator, Mapping, Sequence
from shlex import quote
from typing import Final

from rosterd.releases.findings import Outcome
from rosterd.releases.rehearsal import FRONT_PAGE, HEALTH_CHECK, Tried
from rosterd.releases.routes import is_served
from rosterd.releases.verdict import Verdict

_WORSE: Final = "worse than the old version"
_KEEP: Final = "to keep such a release, give"


def failed_rehearsal(results: Mapping[str, Tried], *, has_old: bool) -> str:
    """Return the lines for the first path that is worse; none if all have passed."""
    failed = _WORSE if has_old else "the rehearsal has failed"
    for path, tried in results.items():
        if tried.is_worse and path == HEALTH_CHECK:
            remedy = "if that is intended, name another path in the label rosterd.check"
            return f"{failed}: to the health check, {tried.statuses}; {remedy}"
        if tried.is_worse:
            unwatched = "--watch 0" if path == FRONT_PAGE else f"--watch 0, and do not try {path}"
            option = f"--closes {quote(tried.closes)}" if tried.closes else unwatched
            finding = tried.text or f"to GET {path}, {tried.statuses}"
            return "\n".join((f"{failed}: {finding}", *_of_redirected_check(results), f"{_KEEP} {option}"))
    return ""


def _of_redirected_check(results: Mapping[str, Tried]) -> Iterator[str]:
    if any(tried.needs_https for tried in results.values()):
        yield (
            "warning: the health check is redirected to HTTPS, and so passes even if the app is not ready: "
            "add the label rosterd.check.https=true"
        )


def of_rehearsal(results: Mapping[str, Tried]) -> Iterator[str]:
    for path, tried in results.items():
        if tried.text:
            yield f"rehearsed {tried.text}" if is_served(tried.new) else f"warning: {tried.text}"
        elif path != HEALTH_CHECK and (tried.old or tried.new):
            yield f"{'tried' if is_served(tried.new) else 'warning: tried'} GET {path}: {tried.statuses}"
    yield from _of_redirected_check(results)


def rehearsed(results: Mapping[str, Tried]) -> tuple[str, ...]:
    return tuple(path for path, tried in results.items() if tried.text and is_served(tried.new))


def awaiting_writes(number: int, limit_s: float) -> str:
    return f"waiting up to {limit_s:g} s for {_writes(number)} in progress; the site still serves"


def writes_left(number: int, limit_s: float) -> Iterator[str]:
    if number:
        yield f"warning: the stop may cut {_writes(number)}: to wait longer than {limit_s:g} s, raise stop_grace_period"


def _writes(number: int) -> str:
    return f"{number} write{'' if number == 1 else 's'}"


def watching(verdict: Verdict, limit_s: float | None) -> str:
    reason = f", since {verdict.doubt}" if verdict.doubt else ""
    return f"watching for up to {verdict.watch_length_s(limit_s):g} s{reason}"


def worse(verdict: Verdict, counts: Sequence[str]) -> str:
    remedy = (verdict.notes.worse and verdict.notes.worse.remedy) or "--watch 0"
    return "\n".join((f"{_WORSE}: {verdict.why_worse or verdict}", *counts, f"{_KEEP} {remedy}"))


def kept(verdict: Verdict, pages: Sequence[str], counts: Sequence[str]) -> Iterator[str]:
    if doubt := verdict.doubt or verdict.notes.unsettled:
        yield f"not verified: too few requests to tell whether it is worse: {doubt}"
    elif pages or verdict.new.served:
        requests = sum(verdict.got.values())
        judged = f"{requests} request{'' if requests == 1 else 's'}"
        yield f"not {_WORSE}: rehearsed {', '.join(pages) or 'no page'}, and judged {judged}"
    else:
        yield "not verified: too little traffic, and no page to rehearse: add --try PATH, or the label rosterd.try"
    if any(verdict.got.values()):
        yield from counts
    if closed := verdict.notes.closed:
        yield f"warning: the new version refuses {closed}"
    if redirected := verdict.notes.redirected:
        yield f"warning: {redirected}. If that is the login, the new version has logged them out"
    if slower := verdict.notes.slower:
        yield f"warning: the new version is several times slower at {slower}"


def paused(seconds: float, held: Sequence[int | None], waiting: int, verdict: Verdict) -> Iterator[str]:
    """`held` has the number of each balancer, or None if it has not counted."""
    number = sum(filter(None, held))
    if not held or None in held:
        yield f"paused for {seconds:.1f} s; the counts may lack held requests, as after a reload of HAProxy"
    else:
        rest = f"; still open: {waiting}" if waiting else ""
        yield f"paused for {seconds:.1f} s, and held {number} request{'' if number == 1 else 's'}{rest}"
    if any(verdict.got.values()):
        yield visitors_got(verdict)


def visitors_got(verdict: Verdict) -> str:
    parts = []
    for outcome in Outcome:
        number = verdict.got.get(outcome, 0)
        example = verdict.notes.examples.get(outcome)
        words = f"{number} {'rescued by the old version' if outcome is Outcome.RESCUED else outcome}"
        parts.append(f"{words} ({example})" if number and example else words)
    return f"requests: {', '.join(parts)}"
