"""The members that a new decision drops."""

import pytest

from rosterd.model.layered import with_changes
from rosterd.reconcile.state.decisions import dropped_members


def servers(*names):
    return {name: object() for name in names}


@pytest.mark.parametrize("stored_as", [dict, lambda layered: layered], ids=["plain", "layered"])
def test_only_members_that_lose_a_server_are_dropped(stored_as):
    web = servers("leaves", "two-ports:3001", "changes", *(f"stays-{number}" for number in range(10)))
    changed = with_changes(web, servers("changes", "joins"), gone=["leaves", "two-ports:3001"])
    before = {"web": web, "removed": servers("last")}
    after = {"web": stored_as(changed), "added": servers("first")}
    assert dropped_members(before, after) == {"leaves", "two-ports", "last"}


def test_one_leave_looks_at_no_other_server():
    looked_up = set()

    class Name(str):
        __slots__ = ()

        def __hash__(self):
            looked_up.add(str(self))
            return super().__hash__()

    before = servers(*(Name(f"web-{number}") for number in range(100)))
    after = with_changes(before, {}, gone=[Name("web-7")])
    looked_up.clear()
    assert dropped_members({"web": before}, {"web": after}) == {"web-7"}
    assert looked_up == {"web-7"}
