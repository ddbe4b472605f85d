"""The end of a release, also where its run has died at any step."""

import pytest

from rosterd_ctl.release.history import Outcome, Release
from rosterd_ctl.release.leftovers import leftovers, outcome_of
from rosterd_ctl.remote.running import RELEASE, SERVICE, Container
from tests.unit.ctl.world import World


@pytest.mark.parametrize(
    ("service", "state", "statuses", "removed", "outcome"),
    [
        ("worker", "finishing", "exited running", "old", "kept"),
        ("worker", "finishing", "running", "", "partial"),
        ("worker", "finishing", "exited restarting", "old", "partial"),
        ("worker", "unfinished", "running created", "new", "undone"),
        ("web", "finishing", "running running", "", "partial"),
        ("web", "unfinished", "running running", "", "partial"),
        ("web", "unfinished", "running exited", "new", "undone"),
        ("db", "unfinished", "exited running", "old", "undone"),
        ("db", "unfinished", "running created", "new", "undone"),
        ("migrate", "unfinished", "exited running", "old", "undone"),
    ],
)
def test_only_the_losing_version_goes(tmp_path, service, state, statuses, removed, outcome):
    replaced = (service,) if service in ("web", "worker") else ()
    release = Release(2, "", "", "", {}, Outcome(state), project=World(tmp_path).project(), replaced=replaced)
    containers = [
        Container(name, name, {SERVICE: service, RELEASE: number}, status)
        for name, number, status in zip(("old", "new"), "12", statuses.split(), strict=False)
    ]
    needless = leftovers(release, containers)
    assert [each.name for each in needless] == removed.split()
    assert outcome_of(release, [each for each in containers if each not in needless]) == outcome
