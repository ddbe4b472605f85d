"""After an undo of its workers, a site's health checks lag behind. That must not bring the rejected version back."""

import pytest

from rosterd.releases.deploy.state import Deploy, DeployStep, Facts, Options
from rosterd.releases.deploy.undoing import retry_old
from rosterd.releases.rehearsal import Tried
from rosterd.releases.standing import Standing
from rosterd.releases.switch import Phase, Switch
from rosterd_node.shared.deploy_protocol import Engines

WAIT_S = 60
SWITCH = Switch("12345678", "shop/front", "12345678", "ann", Phase.DROPPED, is_in_place=True)
RETRYING = Deploy(Options(SWITCH, wait_s=WAIT_S), SWITCH, 0, DeployStep.RETRY_OLD, paths=("/",), expects_old=True)
ANSWERED = {"/": Tried(200, 200)}


def after(deploy, now, old_up, tried):
    standings = {"lb": Standing(Phase.DROPPED, old_up=old_up)}
    return retry_old(deploy, Facts(now, Engines(), standings=standings, tried=tried)).deploy


@pytest.mark.parametrize("tried", [{}, ANSWERED])
def test_site_that_goes_down_late_gets_time_to_return(tried):
    waiting = after(RETRYING, now=3, old_up=0, tried=tried)
    assert waiting.step is DeployStep.RETRY_OLD
    ended = after(waiting, now=6, old_up=1, tried=ANSWERED)
    assert (ended.step, ended.aftermath.old_failure) == (DeployStep.END, "")


def test_site_that_stays_down_has_failed():
    ended = after(RETRYING, now=WAIT_S, old_up=0, tried={})
    assert ended.step is DeployStep.END
    assert ended.aftermath.old_failure
