"""What the counts of a site's routes say of its present version, whose workers may have changed since."""

from rosterd.model.counters import NOTHING
from rosterd.releases.evidence import Evidence, History
from rosterd.releases.routes import Route


def key(path, status, server=1):
    return f"shop/answered/{server}/{status}/3/0/0/GET::00:{path}"


def test_a_route_that_has_only_failed_of_late_counts_as_broken():
    history = History()
    history.note(1, {key("/broken", 200): 900, key("/flaky", 200): 900, key("/other", 200, server=2): 1})
    history.note(1, {key("/broken", 200): 900, key("/broken", 500): 3, key("/flaky", 200): 910, key("/flaky", 500): 1})
    assert history.as_of_now("shop", {1}) == {key("/broken", 500): 3, key("/flaky", 200): 910, key("/flaky", 500): 1}


def test_a_site_that_has_just_passed_is_the_measure_for_its_workers():
    def counts(server, **statuses):
        return {key(f"/{path}", status, server).removeprefix("shop/"): 4 - server for path, status in statuses.items()}

    own_deploy, in_place = Evidence(), Evidence()
    own_deploy.note_old(NOTHING, counts(1, kept=200, unvisited=200, closed=200), {1})
    own_deploy.note_new(NOTHING, counts(2, kept=200, closed=404, added=200), {2}, 0)
    in_place.note_earlier_deploy(own_deploy)
    served = {route.path: record.old.served for route, record in in_place.routes.items()}
    assert served == {"/kept": 3, "/unvisited": 3, "/closed": 0, "/added": 2}


def test_a_forgotten_route_begins_at_zero():
    history = History()
    history.note(1, {key("/closed", 200): 900, key("/", 200): 5})
    history.forget("shop", {1}, lambda route: route == Route("GET", "/closed"))
    history.note(1, {key("/closed", 200): 900, key("/closed", 404): 1, key("/", 200): 5})
    assert history.as_of_now("shop", {1}) == {key("/closed", 404): 1, key("/", 200): 5}
