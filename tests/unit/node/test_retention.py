"""Which snapshots outlast failed releases."""

import json

import pytest

from rosterd_node.lock.retention import parse_outcomes, spared
from rosterd_node.lock.snapshots import BEFORE_RELEASE, BEFORE_RESTORE, Copy

ENDS = {
    "K": {"outcome": "kept", "project": None},
    "u": {"outcome": "undone", "project": None},
    "p": {"outcome": "partial", "project": None},
    "L": {"outcome": "partial", "project": {"name": "shop"}},
    "?": {"outcome": "unfinished", "project": {"name": "shop"}},
}


@pytest.mark.parametrize(
    ("ends", "expected"),
    [
        ("KKKK", [2, 3, 4]),
        ("KKKuuu?", [1, 2, 3, 4]),
        ("KuuKpuu", [1, 4, 5]),
        ("uuuu", [1]),
        ("KuLLpuu", [1, 2, 4]),
    ],
)
def test_snapshots_from_before_what_has_run_are_spared(ends, expected):
    releases = [{"number": number, **ENDS[end]} for number, end in enumerate(ends, 1)]
    taken_by = {release["number"]: release["number"] for release in releases}
    copies = [Copy(number, "web", BEFORE_RELEASE, None, 0, [], 0) for number in taken_by]
    copies += [Copy(20, "blog", BEFORE_RELEASE, None, 0, [], 0), Copy(21, "web", BEFORE_RESTORE, None, 0, [], 0)]
    assert spared(copies, "web", taken_by, parse_outcomes(json.dumps({"releases": releases}).encode())) == expected
