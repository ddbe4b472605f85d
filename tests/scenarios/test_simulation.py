"""Chosen incidents in clusters with virtual time; `make simulate` runs random ones, in CI too."""

from pathlib import Path

from tests.simulation.laws import GIVEN_UP_S, check_decision, serving
from tests.simulation.manner import LEASTCONN, PLAIN, SHARING, Manner
from tests.simulation.run import Size, broken_law
from tests.simulation.script import KINDS, SCALE_IN, Incident, play, script_of
from tests.simulation.world import world


async def test_service_is_in_panic_mode_for_an_hour_without_further_log_lines(tmp_path: Path) -> None:
    """Two of three servers fail their checks, and single checks are tried all the time."""

    def incident(what: str, node: int, value: str = "", pause_s: float = 100.0) -> Incident:
        return Incident(what, node, 0, value, pause_s, (0,))

    script = [incident("joins", node) for node in range(3)]
    script += [incident("fails checks", 1, "L7STS"), incident("fails checks", 2, "L7STS", 3600.0)]
    assert await broken_law(tmp_path, script, Size(members=3, balancers=1, incidents=len(script)), SHARING) == ""


async def test_trials_with_servers_on_standby_write_no_further_log_lines(tmp_path):
    """The only local server fails its check, so each trial gives the other zone a weight and takes it away."""
    script = [Incident("joins", node, 0, "", 100.0, (0,)) for node in (3, 4, 5)]
    script += [Incident("fails checks", 3, 0, "L7STS", 1.0, ()), Incident("fails checks", 5, 0, "L4CON", 600.0, ())]
    assert await broken_law(tmp_path, script, Size(members=6, balancers=1, incidents=len(script)), LEASTCONN) == ""


async def test_two_balancers_follow_ranges_through_a_new_count_a_drain_and_a_scale_in(tmp_path):
    steps = [*(("joins", node, "2") for node in range(7)), ("count of ports", 0, "3"), ("state", 1, "drain")]
    script = [Incident(what, node, 0, value, 100.0, (0, 1)) for what, node, value in steps]
    script.append(Incident(SCALE_IN, 0, 0, "2", GIVEN_UP_S, (0, 1)))
    assert await broken_law(tmp_path, script, Size(members=7, balancers=2, incidents=len(script)), PLAIN) == ""


async def test_healthy_member_gets_the_place_of_a_dead_server_in_a_full_service(tmp_path):
    async with world(tmp_path, 1, Manner("with two places", {}, {"max_servers": 2})) as place:
        (balancer,) = place.balancers
        for node in range(3):
            await play(place, Incident("joins", node, 0, "", 100.0, (0,)))
        for node in range(2):
            await play(place, Incident("fails checks", node, 0, "L7STS", 65.0, ()))
            check_decision(balancer)
        assert serving(balancer) == {"web-2"}


def test_scripts_have_all_kinds_of_incidents_and_depend_only_on_the_seed() -> None:
    scripts = [script_of(seed, length=200, members=6, balancers=2) for seed in (1, 1, 2)]
    assert scripts[0] == scripts[1] != scripts[2]
    assert {incident.what for script in scripts for incident in script} == set(KINDS)
