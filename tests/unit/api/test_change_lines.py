"""Events as text for people."""

from __future__ import annotations

from typing import Any

import pytest

from rosterd.api.wording import changes
from tests.page.scenes import changed, event, joined

MANY = 1000


class TestChanges:
    """Events, grouped into changes."""

    def test_events_are_grouped_by_trace(self) -> None:
        """Events keep their order; the trace with the latest event comes first."""
        found = changes([changed(3, "a", "t.1"), joined(2, "b", "t.2"), joined(1, "a", "t.1")], MANY)
        assert [(change.trace, [line.name for line in change.events]) for change in found] == [
            ("t.1", ["member.joined", "servers.changed"]),
            ("t.2", ["member.joined"]),
        ]
        assert found[0].time == "2026-11-25T16:00:03.115128Z"

    def test_number_of_changes_is_limited_to_the_newest(self) -> None:
        """Older traces are left out."""
        assert [change.key for change in changes([joined(n, "a", f"t.{n}") for n in range(9)], 2)] == ["t.8", "t.7"]

    def test_event_without_a_trace_is_a_change_of_its_own(self) -> None:
        """This also holds for events of the same moment."""
        found = changes([event(1, "agent.reached"), {**event(1, "proxy.reached"), "id": "ab12-2"}], MANY)
        assert [(change.key, change.trace) for change in found] == [("ab12-2", ""), ("ab12-1", "")]

    def test_event_is_shown_with_subject_reason_and_duration(self) -> None:
        """Commands and reasons are lines of their own."""
        (change,) = changes([changed(1, "web-1", "t.1")], MANY)
        (line,) = change.events
        assert line.text == "web-1 joined, applied in 5 ms, triggered by Serf"
        assert line.details == (
            "add server nodes/web-1 10.0.0.1:3000 id 17 weight 100",
            "enable health nodes/web-1",
            "nodes/web-1: its first check",
        )
        assert not line.is_loud

    @pytest.mark.parametrize(
        ("fields", "text"),
        [
            ({"member": "web-1", "node": "shop", "detail": "weight 1 to 2"}, "web-1 (shop), weight 1 to 2"),
            ({"member": "web-1", "node": "web-1", "detail": ""}, "web-1"),
            ({"service": "nodes", "server": "web-1", "why": "failed"}, "nodes/web-1, failed"),
            ({"service": "nodes", "server": "web-1", "was": "failed"}, "nodes/web-1, was failed"),
            ({"error": "gone", "retry_in_s": 12.34}, "gone, retry in 12.3 s"),
            ({"settings": ["a.b", "c.d"], "template": False}, "settings a.b c.d, template False"),
            ({"changes": ["nodes/a removed", "nodes/b weight 7"]}, "nodes/a removed, nodes/b weight 7"),
            ({"pid": 7, "actions_total": 3}, ""),
        ],
    )
    def test_fields_are_shown_as_text(self, fields: dict[str, Any], text: str) -> None:
        """The subject is first. A field has its name only if its value needs one."""
        (change,) = changes([event(1, "x.y", level="warning", **fields)], MANY)
        assert change.events[0].text == text
        assert change.events[0].is_loud

    def test_event_with_unknown_or_missing_fields_is_shown(self) -> None:
        """The event may come from a daemon of another version."""
        (change,) = changes([{"new": {"a": 1}}], MANY)
        assert (change.events[0].name, change.events[0].text, change.time) == ("-", "new {'a': 1}", "")


def test_changed_lines_are_details_with_their_sign() -> None:
    (change,) = changes(
        [event(1, "proxy.reloaded", lines_added=["global: b"], lines_removed=["global: a"], lines_total=2)], MANY
    )
    assert change.events[0].details == ("- global: a", "+ global: b")
    assert "lines" not in change.events[0].text
