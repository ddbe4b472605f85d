"""Names in a narrow column."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.cli.names import shortened


@pytest.mark.parametrize(
    "expected",
    [
        {"web-1": "web-1", "a-name-without-a-twin": "a-name-with…"},
        {"shop-app-10-8e603f": "shop-app-10…", "shop-app-11-0c0702": "shop-app-11…"},
        {"my-shop-app-10-8e603f": "…hop-app-10…", "my-shop-app-11-0c0702": "…hop-app-11…"},
        {"production-web-10": "…tion-web-10", "production-web-11": "…tion-web-11"},
    ],
)
def test_name_keeps_the_word_that_sets_it_apart(expected: dict[str, str]) -> None:
    assert shortened(expected, 12) == expected


@given(st.sets(st.text("ab1-", min_size=1, max_size=12)), st.integers(3, 8))
def test_different_names_never_look_alike(names: set[str], width: int) -> None:
    short = shortened(names, width)
    assert len(set(short.values())) == len(names)
    assert all(len(text) <= width or text == name for name, text in short.items())
