"""Tags as people type them."""

import pytest

from rosterd_node.shared.tags import TagError, fitting, parse_tags, require_room


@pytest.mark.parametrize(
    ("words", "tags"),
    [
        (["zone=eu-1", "weight=010"], {"zone": "eu-1", "weight": "10"}),
        (["zone = eu-1, port.api=8001"], {"zone": "eu-1", "port.api": "8001"}),
        (["note=a, b and $c", "url=/?a=b", "empty="], {"note": "a, b and $c", "url": "/?a=b", "empty": ""}),
        (["state.api=Drain"], {"state.api": "drain"}),
    ],
)
def test_tags_are_accepted_as_typed(words: list[str], tags: dict[str, str]) -> None:
    assert parse_tags(words) == tags


@pytest.mark.parametrize(
    "word",
    ["zone", "=x", "a b=c", "a=b\nc", "a=\udcff", "weight=257", "weight=1.5", "port.api=0", "state=off", "role=x"],
)
def test_tag_that_would_be_refused_or_quarantined_is_an_error(word: str) -> None:
    with pytest.raises(TagError):
        parse_tags([word])


@pytest.mark.parametrize("word", ["zone=a weight=10", "zone=a;weight=10", 'zone="a"', "zone=a,zone=b"])
def test_tag_that_would_be_misread_is_an_error(word: str) -> None:
    with pytest.raises(TagError, match=r"commas|quotes|twice"):
        parse_tags([word])


def test_tags_leave_room_for_a_drain() -> None:
    require_room({"a": "x" * 493})
    with pytest.raises(TagError, match="513 bytes"):
        require_room({"a": "x" * 494})


def test_longest_optional_tag_gives_way() -> None:
    needed = {"node": "web1", "state.api": "drain", "zone": "eu"}
    assert fitting(needed | {"note": "x" * 500}, {}) == needed
