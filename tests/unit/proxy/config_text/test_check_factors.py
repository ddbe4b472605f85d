"""The check intervals of each service are recorded in the configuration text, so that a restart keeps them."""

from rosterd.model import Backend
from rosterd.proxy.config_text.parser import factors_in, with_factors


def test_factors_are_read_back_from_the_text_that_records_them() -> None:
    slow = Backend("shop", (), 32), Backend("cache.eu", (), 2)
    assert factors_in(with_factors("global\n", (Backend("few", ()), *slow))) == slow


def test_text_is_unchanged_when_no_service_has_longer_intervals() -> None:
    assert with_factors("global\n", (Backend("few", ()),)) == "global\n"
    assert factors_in("global\n") == ()


def test_last_factors_count_in_a_text_that_has_more() -> None:
    """A template may be made from a configuration, with its comments."""
    template = with_factors("global\n", (Backend("shop", (), 32), Backend("gone", (), 4)))
    assert factors_in(with_factors(template, (Backend("shop", (), 2),))) == (Backend("shop", (), 2),)
