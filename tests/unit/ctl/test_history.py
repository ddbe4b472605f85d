"""`rosterctl history` says which release runs."""

from dataclasses import replace

import pytest

from rosterd_ctl.commands.history import describe_outcome, running_release
from rosterd_ctl.project.model import Project
from rosterd_ctl.remote.running import RELEASE, SERVICE, Container, HostState
from rosterd_ctl.state.history import Outcome, Release
from tests.simulation.releases.world import World


@pytest.fixture(scope="module")
def first(tmp_path_factory):
    """A history with one kept release."""
    world = World(tmp_path_factory.mktemp("hosts"))
    try:
        world.hosts = ["web1"]
        world.deploy()
        return world.history()
    finally:
        world.close()


@pytest.mark.parametrize(
    ("outcome", "has_passed", "containers", "running"),
    [
        (Outcome.KEPT, True, {"web": 2}, 2),
        (Outcome.UNDONE, False, {"web": 1}, 1),
        (Outcome.UNFINISHED, True, {"web": 1, "worker": 2}, 1),
        (Outcome.FINISHING, True, {"web": 2}, 2),
        (Outcome.PARTIAL, True, {"web": 2}, 2),
        (Outcome.PARTIAL, False, {"web": 1}, 1),
        (Outcome.PARTIAL, False, {"web": 2}, None),
        (Outcome.KEPT, True, {"db": 1}, None),
        (Outcome.KEPT, True, {}, None),
    ],
)
def test_the_release_that_runs(first, outcome, has_passed, containers, running):
    second = replace(first.releases[0], number=2, outcome=outcome, project=first.current if has_passed else None)
    labels = [{SERVICE: name, RELEASE: str(number)} for name, number in containers.items()]
    host = HostState("web1", "", "", containers=tuple(Container("id", "name", each) for each in labels))
    found = running_release(first.begun(second, first.layout), [host])
    assert (found and found.number) == running


@pytest.mark.parametrize("outcome", Outcome)
def test_only_a_kept_rollback_has_gone_back(outcome):
    project = None if outcome is Outcome.UNDONE else Project("shop", {})
    text = describe_outcome(Release(4, "", "", "", {}, outcome, rollback_to=2, project=project), is_running=False)
    assert text.split()[0] == outcome
    assert ("(back to 2)" in text, "failed" in text) == (outcome is Outcome.KEPT, outcome is Outcome.UNDONE)
