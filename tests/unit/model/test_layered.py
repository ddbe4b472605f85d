"""Mappings with shared entries behave like dicts, and their differences are found."""

from collections.abc import Mapping
from weakref import ref

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.model.layered import MAX_CHANGES, Layered, between_common_ends, changed_keys, with_changes

_keys = st.integers(0, 9)
_steps = st.lists(st.tuples(st.dictionaries(_keys, st.integers(0, 2), max_size=3), st.frozensets(_keys, max_size=2)))


@given(st.dictionaries(_keys, st.integers(0, 2)), _steps)
def test_layered_mapping_is_like_a_dict(
    first: dict[int, int], steps: list[tuple[dict[int, int], frozenset[int]]]
) -> None:
    expected, found = dict(first), with_changes(first, {})
    versions: list[tuple[dict[int, int], Mapping[int, int]]] = [(expected, found)]
    for changes, gone in steps:
        expected = {key: value for key, value in expected.items() if key not in gone} | changes
        found = with_changes(found, changes, gone)
        versions.append((expected, found))
    for as_dict, mapping in versions:
        assert (mapping == as_dict, as_dict == mapping, len(mapping)) == (True, True, len(as_dict))
        assert {key: mapping[key] for key in mapping} == dict(mapping.items()) == as_dict
        assert [(key in mapping, mapping.get(key)) for key in range(10)] == [
            (key in as_dict, as_dict.get(key)) for key in range(10)
        ]
        for other_dict, other in versions:
            assert (mapping == other) is (as_dict == other_dict)
            assert changed_keys(mapping, other) == {
                key for key in range(10) if as_dict.get(key) is not other_dict.get(key)
            }


def test_small_change_of_a_large_mapping_makes_no_new_dict() -> None:
    large = {number: str(number) for number in range(10 * MAX_CHANGES)}
    following: Mapping[int, str] = large
    for number in range(MAX_CHANGES):
        following = with_changes(following, {-number: "new"})
        assert isinstance(following, Layered)
    assert isinstance(with_changes(following, {-MAX_CHANGES: "new"}), dict)


def test_mapping_does_not_refer_to_an_earlier_one() -> None:
    """Each of them may have thousands of entries, and each change creates one."""
    first = with_changes(dict.fromkeys(range(10), "a"), {1: "b"})
    second, earlier = with_changes(first, {2: "c"}), ref(first)
    assert changed_keys(first, second) == changed_keys(second, first) == {2}
    del first
    assert earlier() is None


def test_absent_key_raises_key_error() -> None:
    mapping = with_changes({1: "a", 2: "b", 3: "c", 4: "d"}, {}, [2])
    for key in (2, 5):
        with pytest.raises(KeyError):
            mapping[key]


@given(st.lists(st.integers(0, 2), max_size=12), st.lists(st.integers(0, 2), max_size=12), st.sampled_from([0, 300]))
def test_sequences_are_equal_outside_the_parts_between_their_common_ends(
    one: list[int], other: list[int], more: int
) -> None:
    one, other = ([*range(more), *each, *range(more)] for each in (one, other))
    here, there = between_common_ends(one, other)
    assert (one[: here.start], one[here.stop :]) == (other[: there.start], other[there.stop :])
    rest, other_rest = one[here], other[there]
    assert not rest or not other_rest or (rest[0] != other_rest[0] and rest[-1] != other_rest[-1])
