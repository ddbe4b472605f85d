"""What the counts of a site's routes say of its present version, whose workers may have changed since."""

from rosterd.releases.evidence import History
from rosterd.releases.routes import Route


def key(path, status, server=1):
    return f"shop/answered/{server}/{status}/3/0/0/GET::00:{path}"


def test_a_route_that_has_only_failed_of_late_counts_as_broken():
    history = History()
    history.note(1, {key("/broken", 200): 900, key("/flaky", 200): 900, key("/other", 200, server=2): 1})
    history.note(1, {key("/broken", 200): 900, key("/broken", 500): 3, key("/flaky", 200): 910, key("/flaky", 500): 1})
    assert history.as_of_now("shop", {1}) == {key("/broken", 500): 3, key("/flaky", 200): 910, key("/flaky", 500): 1}


def test_a_forgotten_route_begins_at_zero():
    history = History()
    history.note(1, {key("/closed", 200): 900, key("/", 200): 5})
    history.forget("shop", {1}, lambda route: route == Route("GET", "/closed"))
    history.note(1, {key("/closed", 200): 900, key("/closed", 404): 1, key("/", 200): 5})
    assert history.as_of_now("shop", {1}) == {key("/closed", 404): 1, key("/", 200): 5}
