"""A line of a log, as Docker gives it and as the user sees it."""

import re
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

import click

from rosterd_ctl.console import printable

_STAMP: Final = re.compile(r"[\d-]{10}T[\d:.]+Z")


class Line(NamedTuple):
    stamp: str
    source: str
    text: str

    def shown(self, *, timestamps: bool) -> str:
        text = self.text if self.text.isprintable() else printable(click.unstyle(self.text))
        if timestamps and self.stamp:
            text = f"{self.stamp} {text}"
        return f"{self.source} | {text}"


def parse_lines(log: Iterable[str], source: str, seen_until: str = "") -> Iterator[Line]:
    latest = seen_until
    for line in log:
        stamp, _, text = line.rstrip().partition(" ")
        if not _STAMP.fullmatch(stamp):  # a message of Docker, or the rest of a line
            yield Line(latest, source, line.rstrip())
        elif stamp > seen_until:
            latest = max(latest, stamp)
            yield Line(stamp, source, text)
