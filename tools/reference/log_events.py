"""Makes `docs/reference/log-events.md`."""

from collections.abc import Iterable, Sequence
from functools import cache
from typing import Final

from tools.reference.logged_events import Logged, of_json_log, of_logger, of_members
from tools.reference.tables import TREE, as_code, read_meanings, require_same, table

MEANINGS: Final = "log_events.toml"

OPENING: Final = """\
# Log events

<!-- Made by `python -m tools.generated_docs` from the source and tools/reference/log_events.toml. -->

`rosterd events` or `rosterctl events` shows a balancer's recent events.

On a Docker host, `rosterctl logs rosterd-balancer` shows the balancer's log.
[The registrar](#the-registrar) and [the host agent](#the-host-agent) have logs of their own:
`rosterctl logs rosterd-registrar` and `rosterctl logs rosterd-agent`.

A `warning` is a problem that rosterd works around, and an `error` is a problem that it cannot work around.
[Troubleshooting](../guide/troubleshooting.md) has the remedies.

- Each line has the [common fields](monitoring.md#log-format), and those in the tables. Durations are in seconds.
- All events of one change have the same `trace`. The field `effect` says what follows from the event.
- When the same thing happens to more than five servers at once, the daemon logs one event for all of them, such as
  `servers.down`. A list in a field has at most 20 entries.
- The daemon logs at most 40 events a minute about one member or server, and 300 a minute of any other kind. Members
  that joined in the last hour also share a budget of 10,000 events, which refills at 5 a second.
- The field `suppressed` counts the similar lines that were left out before this line.
"""


@cache
def events_of_source() -> tuple[Logged, ...]:
    return (
        *of_logger(TREE / "daemon" / "rosterd"),
        *of_members(),
        *of_json_log(TREE / "daemon" / "rosterd_node" / "registrar"),
        *of_json_log(TREE / "daemon" / "rosterd_node" / "hosts"),
        *of_logger(TREE / "webapp"),
    )


def page() -> str:
    return page_of(events_of_source())


def page_of(events: Iterable[Logged]) -> str:
    """Raises StaleMeanings."""
    calls: dict[str, list[Logged]] = {}
    for event in events:
        if event.name:
            calls.setdefault(event.name, []).append(event)
    sections = read_meanings(MEANINGS)
    require_same(MEANINGS, explained=(name for section in sections.values() for name in section), in_code=calls)
    parts = [OPENING]
    for title, meanings in sections.items():
        rows = (_row(name, calls[name], meaning) for name, meaning in meanings.items())
        parts += [f"## {title}\n", table(("event", "level", "fields", "meaning"), rows)]
    return "\n".join(parts)


def _row(name: str, calls: Sequence[Logged], meaning: str) -> tuple[str, ...]:
    levels = dict.fromkeys(call.level for call in calls)
    fields = dict.fromkeys(field for call in calls for field in call.fields)
    return f"`{name}`", ", ".join(levels), as_code(fields), meaning
