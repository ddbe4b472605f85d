"""Which harms of applied edits the status names, and for how long as a warning."""

from rosterd.config.review.harms import WARNS_FOR_S, Harm, NamedHarm, Review, named_after

LOG = Harm("lost-log", "haproxy.cfg.j2:2", "1")
WEIGHTS = Harm("unequal-weights", "haproxy.cfg.j2:9", "2")


def test_harm_that_was_never_new_is_not_named() -> None:
    assert named_after(Review(new=(LOG,), kept=(WEIGHTS,)), (), 5.0) == (NamedHarm(LOG, 5.0),)


def test_later_edit_moves_a_harm_and_does_not_prolong_its_warning() -> None:
    moved = LOG._replace(place="haproxy.cfg.j2:3")
    (named,) = named_after(Review(kept=(moved,)), [NamedHarm(LOG, 0.0), NamedHarm(WEIGHTS, 0.0)], 60.0)
    assert named.harm == moved
    assert (named.is_warning(WARNS_FOR_S - 1), named.is_warning(WARNS_FOR_S)) == (True, False)
