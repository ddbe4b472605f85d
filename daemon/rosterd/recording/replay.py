"""Replays a recording, and reports where the decisions differ. Pure."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from itertools import chain, pairwise

from rosterd.errors import SettingsError
from rosterd.model import Server, ServerKey
from rosterd.policy import Decision, ServersByBackend, decide
from rosterd.recording.frames import Frame, Inputs, State, advanced, inputs_of, lines_of, reasons_of
from rosterd.settings import with_assignment

MAX_REVIEWS = 1000
"""Maximum number of decisions between two frames."""


@dataclass(frozen=True, slots=True)
class Difference:
    """One server whose recorded and replayed decisions differ, both as text."""

    time: str
    service: str
    server: str
    recorded: str
    replayed: str
    source: str = "settings"
    """Where the service comes from."""


@dataclass(frozen=True, slots=True)
class Replay:
    decisions: int
    differences: tuple[Difference, ...]


def replayed(frames: Iterable[Frame], assignments: Sequence[str] = ()) -> Replay:
    """Decide each frame again; `assignments` are other values of settings, such as `policy.hold_s=10`.

    With other settings, each decision starts from the servers of the one before, as in the daemon, and more decisions
    are due between those of the recording: when a hold ends by the other value. A difference counts when it begins or
    changes.

    Raises:
        SettingsError: an assignment names no setting, or has no valid value.
    """
    state: State = {}
    served: ServersByBackend | None = None
    open_differences: Mapping[ServerKey, Difference] = {}
    found: list[Difference] = []
    decisions = 0
    for frame, following in pairwise(chain(frames, (None,))):
        assert frame is not None  # noqa: S101  only the last one is None
        state = advanced(state, frame)
        inputs = _with_settings(inputs_of(state, frame["at"]), assignments)
        if assignments and served is not None and not frame["is_whole"]:
            inputs = replace(inputs, view=replace(inputs.view, served=served))
        ends = following["at"] if assignments and following is not None else frame["at"]
        for now, decision in _decisions(inputs, ends):
            served = decision.lines
            decisions += 1
            time = _time_of_day(frame, now)
            differences = {
                (each.service, each.server): each
                for each in _differences(state, decision.lines, reasons_of(decision), time)
            }
            found += [each for key, each in differences.items() if not _is_same(open_differences.get(key), each)]
            open_differences = differences
    return Replay(decisions, tuple(found))


def _decisions(inputs: Inputs, ends: float) -> Iterator[tuple[float, Decision]]:
    """Yield the decision of a frame, and those that time alone makes due before the next one."""
    for _ in range(MAX_REVIEWS):
        decision = decide(inputs.table, inputs.services, inputs.view, inputs.limits, inputs.now)
        yield inputs.now, decision
        if decision.review_at is None or decision.review_at >= ends:
            return
        inputs = replace(inputs, view=replace(inputs.view, served=decision.lines), now=decision.review_at)


def _time_of_day(frame: Frame, now: float) -> str:
    time = datetime.fromisoformat(frame["time"]) + timedelta(seconds=now - frame["at"])
    return time.isoformat(timespec="milliseconds")


def _with_settings(inputs: Inputs, assignments: Iterable[str]) -> Inputs:
    for assignment in assignments:
        if assignment.startswith("policy.flap_"):
            raise SettingsError((f"'{assignment}': a recording has the members that were damped, not their penalties",))
        limits, services = with_assignment(inputs.limits, inputs.services, assignment)
        inputs = replace(inputs, limits=limits, services=services)
    return inputs


def _is_same(old: Difference | None, new: Difference) -> bool:
    return old is not None and (old.recorded, old.replayed) == (new.recorded, new.replayed)


def _differences(
    state: State, lines: ServersByBackend, reasons: Mapping[ServerKey, str], time: str
) -> Iterator[Difference]:
    recorded = _flat(lines_of(state, "decided"))
    now = _flat(lines)
    known = state.get("why", {})
    declared = state["settings"].get("declared", ())
    for key in sorted(recorded.keys() | now.keys()):
        before = _in_words(recorded.get(key), known.get("/".join(key), ""))
        after = _in_words(now.get(key), reasons.get(key, ""))
        if before != after:
            yield Difference(time, *key, before, after, "declared" if key[0] in declared else "settings")


def _in_words(server: Server | None, reason: str) -> str:
    """Return how a server is decided. Its id is left out: it follows from the name, which may have been replaced."""
    line = "no server" if server is None else f"{server.state.value}, weight {server.weight}"
    place = "" if server is None else f" at {server.address} port {server.port}"
    return f"{line}{place}{f' ({reason})' if reason else ''}"


def _flat(lines: ServersByBackend) -> dict[ServerKey, Server]:
    return {(service, name): server for service, servers in lines.items() for name, server in servers.items()}
