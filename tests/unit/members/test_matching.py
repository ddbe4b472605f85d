"""The services of a member are found by its tags, with the same result as a comparison with each service."""

from hypothesis import given
from hypothesis import strategies as st

from rosterd.members.table import Matching
from rosterd.settings import ServiceSettings

_TAGS = st.dictionaries(st.sampled_from(["role", "app", "zone"]), st.sampled_from(["a", "b"]))


@given(st.lists(_TAGS.filter(bool), max_size=8), _TAGS)
def test_services_are_those_that_match_the_tags_in_their_order(
    matches: list[dict[str, str]], tags: dict[str, str]
) -> None:
    services = [ServiceSettings(name=f"s{number}", match=match) for number, match in enumerate(matches)]
    assert Matching(services).services_of(tags) == tuple(each for each in services if each.matches(tags))


class _Counted(ServiceSettings):
    """A service that counts how often it is compared."""

    def matches(self, tags: object) -> bool:
        COMPARED.append(self.name)
        return super().matches(tags)  # type: ignore[arg-type]


COMPARED: list[str] = []


def test_member_is_compared_only_with_services_that_share_a_rare_tag() -> None:
    """All services match the same role, so that tag does not narrow the search."""
    matching = Matching(_Counted(name=f"s{number}", match={"role": "web", "app": str(number)}) for number in range(99))
    COMPARED.clear()
    assert [each.name for each in matching.services_of({"role": "web", "app": "7", "zone": "a"})] == ["s7"]
    assert COMPARED == ["s7"]
