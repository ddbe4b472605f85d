"""Which names of builds a deploy removes from an engine that others use too."""

import pytest

from rosterd_ctl.project.builds import BUILDS
from rosterd_ctl.remote.build_names import KEPT_S, needless_names

NOW = 1_800_000_000
SUFFIX = f".{NOW}-aaaaaa"
OWN = f"{BUILDS}:shop.app{SUFFIX}"
RECENT = f"{BUILDS}:shop.app.{NOW - KEPT_S}-bbbbbb"
OLD = f"{BUILDS}:shop.app.{NOW - KEPT_S - 1}-cccccc"
RELEASED = "rosterd.invalid/release:shop.0123456789abcdef"


@pytest.mark.parametrize(
    ("names", "removed"),
    [
        pytest.param([OWN, RELEASED], [OWN], id="released"),
        pytest.param([OWN], [], id="dry run"),
        pytest.param([OWN, RECENT], [OWN], id="repeated dry run"),
        pytest.param([OWN, OLD], [OLD], id="base that is still used"),
        pytest.param([RECENT, RELEASED], [], id="run of a colleague"),
        pytest.param([OLD], [OLD], id="abandoned"),
        pytest.param([OLD.replace("shop", "shop-2"), "shop:app.1-cccccc"], [], id="other projects"),
        pytest.param([f"{BUILDS}:shop.app"], [], id="run of an older rosterctl"),
    ],
)
def test_run_removes_only_its_own_and_abandoned_names(names, removed):
    assert needless_names(names, "shop", SUFFIX, NOW) == removed
