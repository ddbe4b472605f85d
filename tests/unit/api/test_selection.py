"""Pages of a table: no row is missed or listed twice, and an invalid parameter is named in the error."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.api.overview import MAX_LIMIT, Selection, WrongParameter, cut, selection_of

NAMES = st.sets(st.text("abc", min_size=1, max_size=3), max_size=8).map(sorted)


@given(st.dictionaries(st.sampled_from("xyz"), NAMES), st.integers(1, 9), st.data())
def test_pages_list_each_row_that_stays_exactly_once(
    groups: dict[str, list[str]], limit: int, data: st.DataObject
) -> None:
    """Other rows may be added and removed between two pages."""
    rows = [(group, name) for group, names in groups.items() for name in names]
    stay = data.draw(st.sets(st.sampled_from(rows))) if rows else set()
    after, found = None, []
    while True:
        page = cut(groups, limit, after)
        listed = [(group, name) for group, names in page.groups.items() for name in names]
        assert len(listed) <= limit
        found += listed
        if page.last is None:
            break
        assert page.last == listed[-1]
        after = page.last
        groups = {group: [name for name in names if (group, name) in stay] for group, names in groups.items()}
    assert [row for row in found if row in stay] == [row for row in rows if row in stay]
    assert len(set(found)) == len(found)


def test_page_has_the_total_number_of_rows() -> None:
    assert cut({"x": ["a", "b"], "y": ["c"]}, 1, ("x", "a")).total == 3


def test_last_page_has_no_next_one() -> None:
    """A full page may be the last one, too."""
    assert cut({"x": ["a", "b"], "y": []}, 2).last is None
    assert cut({"x": ["a", "b"], "y": ["c"]}, 2).last == ("x", "b")


@pytest.mark.parametrize(
    ("query", "words"),
    [
        ({"limit": "0"}, f"limit: should be a number from 1 to {MAX_LIMIT}, and is '0'"),
        ({"limit": "\u0661"}, f"limit: should be a number from 1 to {MAX_LIMIT}, and is '\\u0661'"),
        ({"service": "shop"}, "service: should be one of nodes, and is 'shop'"),
        ({"state": "\x1b[2J"}, "state: should be one of up, down, and is '\\x1b[2J'"),
    ],
)
def test_error_for_an_invalid_parameter_names_it(query: dict[str, str], words: str) -> None:
    """The message has the value in printable characters."""
    with pytest.raises(WrongParameter) as wrong:
        selection_of(query, ("up", "down"), ["nodes"])
    assert str(wrong.value) == words


def test_selection_has_all_parameters() -> None:
    query = {"limit": "5", "after": "nodes/a", "service": "nodes", "state": "up", "other": "x"}
    assert selection_of(query, ("up", "down"), ["nodes"]) == Selection(5, "nodes/a", "nodes", "up")
