"""The versions of rosterd that a scenario measures side by side: this tree, and the releases of BENCH_RELEASE."""

from typing import TYPE_CHECKING

from testbed.releases import PRESENT, Release, install
from tools.bench.report import OURS, RELEASE_PREFIX
from tools.bench.time_limit import not_counted

if TYPE_CHECKING:
    from collections.abc import Iterable

    from tools.bench.scenarios.scenario import Bench


def versions_for(bench: Bench, word: str) -> dict[str, Release]:
    """Install the releases for a scenario, and return each version by its name in the report. The tree is the first."""
    versions = {OURS: PRESENT}
    for commit in bench.releases.get(word, ()):
        with not_counted():
            release = install(commit, bench.folder())
        versions[f"{RELEASE_PREFIX}{release.version} ({commit})"] = release
    return versions


def in_turn[Item](items: Iterable[Item], trial: int) -> list[Item]:
    """Return the order for a trial. Every second one is reversed, so that a machine that slows down favours none."""
    order = list(items)
    return order[::-1] if trial % 2 else order
