"""How long old workers may serve the requests of each service."""

import pytest

from rosterd.settings import ProxySettings, ServiceSettings, earlier_stops, max_hard_stop_s

PROXY = ProxySettings(hard_stop_after_s=30)


@pytest.mark.parametrize(
    ("stops", "longest", "earlier"),
    [
        ((None, None), 30, {}),
        ((None, 600), 600, {"a": 30}),
        ((5, None), 30, {"a": 5}),
        ((5, 600), 600, {"a": 5}),
        ((5, 5), 30, {"a": 5, "b": 5}),
    ],
)
def test_old_worker_may_run_as_long_as_the_longest_service_needs(
    stops: tuple[float | None, ...], longest: float, earlier: dict[str, float]
) -> None:
    """The daemon ends the requests of the other services earlier."""
    services = [ServiceSettings(name=name, hard_stop_after_s=stop) for name, stop in zip("ab", stops, strict=True)]
    assert max_hard_stop_s(PROXY, services) == longest
    assert earlier_stops(PROXY, services) == earlier
