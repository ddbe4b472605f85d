"""A deploy is one entry of the recent changes."""

from collections.abc import Iterable, Sequence

import pytest

from rosterd.api.changes import changes
from rosterd.api.wording import Mood
from tests.page.deploys import Log
from tests.page.scenes import Json

MANY = 1000
OLD, NEW, NEXT = ["app-1", "app-2", "app-3"], ["app-4", "app-5", "app-6"], ["app-7", "app-8", "app-9"]


def texts(events: Iterable[Json]) -> Sequence[str]:
    return [change.text for change in changes(events, MANY)]


def test_deploy_is_one_change_that_has_every_step() -> None:
    (deploy,) = changes(Log().deploy(OLD, NEW), MANY)
    assert deploy.text == "app: 3 servers replaced"
    assert [step.text for step in deploy.steps][:4] == [
        *(f"{node} joined" for node in NEW),
        "rosterd ran ready app-4 app-5 app-6",
    ]
    assert len(deploy.steps) == 14
    assert any(line.startswith("add server app/app-4") for line in deploy.steps[0].details)


def test_deploy_keeps_its_key_while_it_goes_on() -> None:
    log, seen = Log(), []
    for step in (lambda: log.join(NEW), lambda: log.set_state("drain", OLD), lambda: log.leave(OLD[:1])):
        (deploy,) = changes(step(), MANY)
        seen.append((deploy.key, deploy.text))
    assert seen == [
        ("ab12-0", "app: 3 servers joined"),
        ("ab12-0", "app: 3 servers joined, 3 drained"),
        ("ab12-0", "app: 3 servers joined, 1 left, 2 drained"),
    ]


@pytest.mark.parametrize(
    ("log", "expected"),
    [
        (Log().join(NEW).set_state("drain", NEW).leave(NEW), ["app: 3 servers joined and left again"]),
        (Log().deploy(OLD[:1], NEW[:1]), ["app: 1 server replaced"]),
        (Log().deploy(OLD, NEW).pause(10).deploy(NEW, NEXT), ["app: 3 servers replaced"] * 2),
        (
            Log().join(OLD).add("daemon.ready").deploy(OLD, NEW),
            ["app: 3 servers replaced", "rosterd ready", "app: 3 servers joined"],
        ),
        (Log().set_state("drain", OLD).set_state("ready", OLD), ["app: 3 servers back in service"]),
        (Log().join(NEW[:2]).pause(61).join(NEW[2:]), ["app-6 joined", "app-5 joined", "app-4 joined"]),
        (
            Log().join(NEW).join(["api-2"], "api").leave(OLD).leave(["api-1"], "api"),
            ["api: 1 server replaced", "app: 3 servers replaced"],
        ),
        (
            Log().set_state("drain", OLD[:1]).change_role("app-1", "app", "worker", "removed"),
            ["app: 1 server changed role"],
        ),
        (
            Log().join(NEW).change_role("app-1", "spare", "app", "added at 10.0.0.1 port 80"),
            ["app: 3 servers joined, 1 changed role"],
        ),
        (Log().leave(OLD).join(OLD), ["app: 3 servers back in service"]),
    ],
    ids=[
        "rolled back",
        "one",
        "twice",
        "after the start",
        "in place",
        "far apart",
        "two services",
        "out",
        "in",
        "back",
    ],
)
def test_line_says_what_became_of_the_servers(log: Log, expected: Sequence[str]) -> None:
    assert texts(log) == expected


def test_problem_stays_visible_until_it_is_resolved() -> None:
    log = Log().join(NEW).add("server.down", level="warning", service="app", server="app-4-c0ffee")
    assert [(each.text, each.mood) for each in changes(log, MANY)] == [
        ("app/app-4-c0ffee went down", Mood.WARN),
        ("app: 3 servers joined", Mood.GOOD),
    ]
    log.add("member.left", member="app-4-c0ffee", node="app-4")
    assert texts(log) == ["app: 3 servers joined, 1 left"]


def test_other_changes_during_a_deploy_keep_their_lines() -> None:
    log = Log().join(NEW).add("server.up", service="app", server="other")
    log.add("member.updated", member="app-4-c0ffee", node="app-4", detail="tag weight set to 5").leave(OLD)
    assert texts(log) == ["app: 3 servers replaced", "app-4 changed: tag weight set to 5", "app/other came up"]


@pytest.mark.parametrize("loss", ["member.failed", "member.unseen"])
def test_removal_of_a_lost_member_is_no_step_of_its_join(loss):
    log = Log().join(NEW).lose("app-4", loss)
    assert texts(log)[0] == "app/app-4-c0ffee removed"
    (deploy,) = (each for each in changes(log, MANY) if each.steps)
    assert [step.text for step in deploy.steps] == [f"{node} joined" for node in NEW]


def test_lost_member_that_leaves_after_all_is_part_of_the_deploy():
    log = Log().join(NEW).lose("app-4").add("member.left", member="app-4-c0ffee", node="app-4")
    assert texts(log) == ["app: 3 servers joined, 1 left", "app-4 stopped responding to gossip"]


def test_lost_member_that_joins_anew_is_part_of_the_next_deploy():
    log = Log().lose("app-4").pause(600).join(NEW).add("server.up", service="app", server="app-4-c0ffee")
    assert texts(log)[0] == "app: 3 servers joined"
