"""The lock's messages, against the lines that releases send."""

import io
import json

import pytest

from rosterd_node.lock import protocol, warden
from rosterd_node.lock.snapshots import Copy, Label
from rosterd_node.lock.swap import Swap

LABEL = {"site": "web", "reason": "release", "release": 2}
COPY = {"number": 1, **LABEL, "taken_at": 1.5, "sources": ["data"], "size": 3}
OLD = {"a": {"policy": {"Name": "always"}, "since": "then"}}


@pytest.mark.parametrize(
    ("request_", "message"),
    [
        (protocol.Ping(), {}),
        (protocol.WriteRecords("h", "l"), {"history": "h", "ledger": "l"}),
        (protocol.WriteRecords("h", None), {"history": "h"}),
        (protocol.SetSwaps([Swap(OLD, ["b"])]), {"swaps": [{"old": OLD, "new": ["b"]}]}),
        (protocol.SetSwaps([]), {"swaps": []}),
        (protocol.PruneShipped([]), {"shipped": []}),
        (protocol.KeepLog("a"), {"keep_log": "a"}),
        (protocol.ListSnapshots(), {"snapshot": {"action": "list"}}),
        (protocol.MeasureSnapshot(["data"]), {"snapshot": {"action": "measure", "sources": ["data"]}}),
        (
            protocol.MeasureSmallSnapshot(["data"], 5),
            {"snapshot": {"action": "limit", "sources": ["data"], "max_bytes": 5}},
        ),
        (
            protocol.TakeSnapshot(["data"], Label(**LABEL)),
            {"snapshot": {"action": "take", "sources": ["data"], "label": LABEL}},
        ),
        (
            protocol.RestoreSnapshot(["data"], 1, Label(**LABEL)),
            {"snapshot": {"action": "restore", "sources": ["data"], "number": 1, "label": LABEL}},
        ),
    ],
)
def test_request_has_its_released_form(request_, message):
    assert json.loads(protocol.encode_request(request_)) == message
    assert protocol.decode_requests(json.dumps(message | {"later": 1}).encode()) == [request_]


@pytest.mark.parametrize(
    ("line", "response"),
    [
        ('{"version": 7, "later": 1}', protocol.Greeting(7)),
        ("ok", protocol.Done()),
        (json.dumps({"error": "", "copies": [COPY | {"later": 1}]}), protocol.SnapshotResult("", [Copy(**COPY)])),
        ("docker: no such image", protocol.Failure("docker: no such image")),
        ('{"later": 1}', None),
        ('{"error": "", "cop', None),
        ("", None),
    ],
)
def test_response_of_this_release_and_its_neighbours_is_understood(line, response):
    assert protocol.decode_response(f"{line}\n".encode()) == response


def test_warden_greets_as_released_and_ignores_a_line_that_was_cut(tmp_path):
    output = io.StringIO()
    lines = [b'{"history": "whole", "later": 1}\n', b'{"history": "cut"}']
    warden.keep_watch(None, tmp_path, tmp_path / "swaps.json", lines, output)
    version, *responses = output.getvalue().splitlines()
    assert json.loads(version) == {"version": protocol.VERSION}
    assert responses == ["ok", "ok"]
    assert (tmp_path / protocol.HISTORY).read_text() == "whole"
