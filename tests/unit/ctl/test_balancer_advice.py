"""What a balancer advises is about the project that the user has chosen."""

from contextlib import closing
from dataclasses import replace

import pytest

from rosterd_ctl.hints import Invocation, set_invocation
from rosterd_ctl.remote.balancer_advice import with_user_options
from tests.simulation.releases.balancer import Balancer
from tests.simulation.releases.world import World
from tests.unit.ctl.endings import ending


@pytest.fixture(autouse=True)
def preview():
    set_invocation(Invocation("deploy", ["-p", "pr7"]))
    yield
    set_invocation(Invocation())


@pytest.mark.parametrize(
    ("advised", "printed"),
    [
        (
            "see `rosterctl logs 'a b'`, or `rosterctl ps`",
            "see `rosterctl -p pr7 logs 'a b'`, or `rosterctl -p pr7 ps`",
        ),
        ("`rosterctl status --on ssh://HOST`", None),
        ("`rosterctl -p pr7 logs web`", None),
        ("`rosterctl logs it's`", None),
        ("`rosterctl  `", None),
    ],
)
def test_only_a_command_for_the_project_gets_the_options(advised, printed):
    assert with_user_options(advised) == (printed or advised)


def test_a_release_adds_them_to_its_progress_and_its_ending(tmp_path, monkeypatch):
    facts = Balancer._facts
    problems = ["web is down: see `rosterctl logs web`"]
    monkeypatch.setattr(Balancer, "_facts", lambda *arguments: replace(facts(*arguments), problems=problems))
    with closing(World(tmp_path)) as world:
        command = world.deploy()
    assert "`rosterctl -p pr7 logs web`" in ending(command).why
    assert "`rosterctl logs" not in command.output
