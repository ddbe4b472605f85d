"""A site's switch in a real thread. The other tests of releases run it in virtual time, without `Thread.start`."""

from unittest.mock import Mock

from rosterd_ctl.apply.context import ApplyContext
from rosterd_ctl.apply.switch import SiteSwitch


class Noting(SiteSwitch):
    has_run = False

    def run(self) -> None:
        self.has_run = True


def test_switch_overwrites_nothing_that_its_thread_needs() -> None:
    switch = Noting(ApplyContext("shop", "Ada", hosts=[], balancer=Mock(), judging=Mock()), "web")
    switch.start()
    switch.join()
    assert switch.has_run
