"""The flight recorder: decisions are kept with their input, written to a file, and made again."""

import asyncio
import json
import os
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from rosterd.errors import RecordingError, SettingsError
from rosterd.policy.inputs import EndpointUse
from rosterd.recording.anonymous import anonymized
from rosterd.recording.frames import Frame, FrameEncoder, TimedDecision, inputs_of, json_of
from rosterd.recording.recorder import (
    MAX_WAITING,
    NAMES,
    DiskRing,
    FlightRecorder,
    frames_in,
    frames_of,
    frames_since,
    text_of,
)
from rosterd.recording.replay import replayed
from rosterd.settings import ServiceSettings
from testbed.members import record
from tests.support.loop import SETTINGS, Loop, loop_beside_haproxy
from tests.support.waiting import until

NODES = ServiceSettings(name="nodes", prefer="zone", spill_priority=("paris",), tags={"zone": "[a-z]+"})
ZONED = SETTINGS.model_copy(update={"services": (NODES,)})
BEGIN = datetime(2026, 12, 21, 3, 0, tzinfo=UTC)
INCIDENTS = sorted((Path(__file__).parents[2] / "fixtures" / "incidents").glob("*.jsonl"))


async def run_incident(loop: Loop) -> None:
    """Two nodes serve and a third one joins. One fails and is removed, one drains, and one gets an invalid tag."""
    first, second, third = (
        record("shop-1", **{"weight.nodes": "50", "zone": "paris"}),
        record("shop-2", "10.0.0.2"),
        record("shop-3", "10.0.0.3"),
    )
    loop.members(first, second)
    await loop.turns(4)
    loop.members(first, second, third)
    await loop.turns(4)
    loop.members(first, record("shop-2", "10.0.0.2", "failed"), third)
    await loop.turns(2)
    loop.members(first, record("shop-2", "10.0.0.2", "failed"), record("shop-3", "10.0.0.3", state="drain"))
    await loop.turns(2, step_s=40.0)
    loop.members(first, record("shop-3", "10.0.0.3", port="x"), record("sh op", "10.0.0.4"))
    await loop.turns(2)


@pytest.fixture
async def frames(tmp_path: Path) -> Sequence[Frame]:
    """Return the frames of this incident."""
    async with loop_beside_haproxy(tmp_path, ZONED) as loop:
        await run_incident(loop)
    encoder, found = FrameEncoder(), []
    for outcome, now in loop.decisions:
        time = (BEGIN + timedelta(seconds=now - 1000.0)).isoformat(timespec="milliseconds")
        found.append(encoder.frame(TimedDecision(outcome, json_of(outcome.revision.settings), now, time)))
    assert len(found) > 4
    return found


def test_replay_with_the_same_rules_has_the_same_decisions(frames: Sequence[Frame]) -> None:
    """This also holds for a recording from a file. Only the first frame is complete, and later ones have changes."""
    assert [frame["is_whole"] for frame in frames] == [True] + [False] * (len(frames) - 1)
    assert frames[-1]["set"]["members"].keys() == {"shop-2", "shop-3", "sh op"}
    again = replayed(frames_of(text_of(frames).splitlines(), "file"))
    assert (again.decisions, again.differences) == (len(frames), ())


async def test_recording_keeps_a_weight_of_0_and_who_was_dead(tmp_path):
    async with loop_beside_haproxy(tmp_path, ZONED) as loop:
        await run_incident(loop)
    outcome, now = loop.decisions[-1]
    uses = EndpointUse("dead", now + 5, was_dead=True), EndpointUse("drained", now + 6), EndpointUse("shop-1")
    history = {("nodes", ip_address("10.0.0.1"), 3000): uses}
    view = replace(outcome.view, zeroed=frozenset({("nodes", "shop-1")}), history=history)
    moment = TimedDecision(replace(outcome, view=view), json_of(ZONED), now, BEGIN.isoformat())
    (frame,) = frames_of(text_of([FrameEncoder().frame(moment)]).splitlines(), "file")
    read = inputs_of(frame["set"], now).view
    assert (read.zeroed, read.history) == (view.zeroed, history)

    (hidden,) = anonymized([frame], b"key")
    read = inputs_of(hidden["set"], now).view
    (hidden_uses,) = read.history.values()
    assert [use.was_dead for use in hidden_uses] == [True, False, False]
    assert [name for _, name in read.zeroed] == [hidden_uses[2].name]


def test_replay_with_another_setting_shows_the_differences(frames: Sequence[Frame]) -> None:
    """With a hold of 1 s, the failed server is removed long before the recorded time. Differences are listed once."""
    differences = replayed(frames, ["policy.hold_s=1", "policy.max_hold_s=1"]).differences
    assert {(each.service, each.server) for each in differences} == {("nodes", "shop-2")}
    assert "(kept: failed)" in differences[0].recorded
    assert differences[0].replayed == "no server"


def test_replay_shows_the_end_of_a_hold_between_two_recorded_decisions() -> None:
    """No decision was recorded in the second after the crash. With a hold of 1 s, the server is removed then."""
    frames = list(frames_of((INCIDENTS[0]).read_text(encoding="ascii").splitlines(), "crash"))
    (gone,) = replayed(frames, ["policy.hold_s=1"]).differences
    assert gone.replayed == "no server"
    assert gone.time not in {frame["time"] for frame in frames}


def test_replay_refuses_a_setting_without_an_effect_on_its_decisions(frames: Sequence[Frame]) -> None:
    """This includes settings with an input that is not recorded."""
    for assignment in ("proxy.maxconn=1", "policy.flap_limit=1"):
        with pytest.raises(SettingsError):
            replayed(frames, [assignment])


def test_anonymous_recording_has_the_same_decisions_without_the_names(frames: Sequence[Frame]) -> None:
    """Names and addresses are replaced, and an invalid name stays invalid."""
    other = anonymized(frames, b"key")
    text = text_of(other)
    assert not any(word in text for word in ("shop", "sh op", "10.0.0.", "0a000002", "paris"))
    assert replayed(other).differences == ()


def test_recording_begins_with_the_decision_that_was_in_force(frames: Sequence[Frame]) -> None:
    """Its first frame is complete. A recording without a newer decision has the last one."""
    since = list(frames_since(frames, frames[3]["time"]))
    assert [frame["time"] for frame in since] == [frame["time"] for frame in frames[2:]]
    assert since[0]["is_whole"]
    assert replayed(since).differences == ()
    assert len(list(frames_since(frames, "9999"))) == 1


def test_disk_keeps_the_newest_frames(frames: Sequence[Frame], tmp_path: Path) -> None:
    """Two files are used in turn, each begins with a complete frame, and an incomplete last line is ignored."""
    ring, whole = DiskRing(tmp_path, max_bytes=1), frames[0]
    for number in range(12):
        ring.append({**whole, "time": f"{number:02}"})
    kept = [frame["time"] for frame in frames_in(tmp_path)]
    assert kept == [f"{number:02}" for number in range(12 - len(kept), 12)]
    assert 4 < len(kept) < 12
    with (tmp_path / NAMES[0]).open("a") as file:
        file.write('{"at": 1')
    assert len(list(frames_in(tmp_path))) == len(kept)
    assert {path.stat().st_mode & 0o777 for path in tmp_path.glob("recording-*")} == {0o600}


@pytest.mark.parametrize("rest", [b'{"at": 1', b'{"at": "\xff', b"\0\0\0"])
def test_incomplete_frame_does_not_damage_the_next_one(frames: Sequence[Frame], tmp_path: Path, rest: bytes) -> None:
    """The daemon was killed while it wrote a line, or the disk was full. The next frame is a complete one."""
    DiskRing(tmp_path).append(frames[0])
    (path,) = tmp_path.glob("recording-*")
    with path.open("ab") as file:
        file.write(rest)
    ring = DiskRing(tmp_path)
    for frame in (frames[0], frames[1]):
        ring.append(frame)
    assert list(frames_in(tmp_path)) == [frames[0], frames[0], frames[1]]


def test_ring_without_a_format_is_read_and_continued(frames: Sequence[Frame], tmp_path: Path) -> None:
    """Release 0.1 wrote none, and reads any line with the fields of a frame."""
    path = tmp_path / NAMES[0]
    path.write_text("".join(f"{json.dumps(frame)}\n" for frame in frames))
    DiskRing(tmp_path).append(frames[0])
    assert list(frames_in(tmp_path)) == json.loads(json.dumps([*frames, frames[0]]))
    assert json.loads(path.read_text().splitlines()[-1]) == {"rosterd_recording": 1, **frames[0]}


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ('{"rosterd_recording":2,"moment":1}', "has format 2, and this rosterd has format 1"),
        ('{"at":1,"rosterd_recording":10}', "has format 10"),
        ('{"other": 1}', "line 3: not a decision"),
        ("[1]", "line 3: is damaged"),
    ],
)
async def test_newer_or_damaged_ring_file_is_an_error_and_stays_untouched(
    tmp_path: Path, line: str, reason: str
) -> None:
    async with loop_beside_haproxy(tmp_path, SETTINGS) as loop:
        await run_incident(loop)

    def record(recorder: FlightRecorder) -> str:
        for decision in loop.decisions:
            recorder.note(*decision)
            recorder.write()
        return recorder.error

    earlier = FlightRecorder(DiskRing(tmp_path), lambda: BEGIN)
    earlier.note(*loop.decisions[0])
    earlier.write()
    path = tmp_path / NAMES[0]
    path.write_text(content := f"{path.read_text()}{line}\n")
    with pytest.raises(RecordingError, match=reason):
        list(frames_in(tmp_path))
    recorder = FlightRecorder(DiskRing(tmp_path, max_bytes=1), lambda: BEGIN)
    assert reason in record(recorder)
    assert path.read_text() == content
    assert not (tmp_path / NAMES[1]).exists()
    path.rename(tmp_path / "elsewhere")
    assert record(recorder) == ""
    assert replayed(frames_in(tmp_path)).decisions == len(loop.decisions)


async def test_recorded_decisions_can_be_made_again(tmp_path: Path) -> None:
    """This also holds after a restart of the daemon."""
    recorder = FlightRecorder(DiskRing(tmp_path), lambda: BEGIN)
    async with loop_beside_haproxy(tmp_path, SETTINGS) as loop:
        await run_incident(loop)
        for outcome, now in loop.decisions:
            recorder.note(outcome, now)
            recorder.write()
        later = FlightRecorder(DiskRing(tmp_path), lambda: BEGIN)
        later.note(*loop.decisions[-1])
        later.write()
    frames = list(frames_in(tmp_path))
    assert len(frames) == len(loop.decisions) + 1
    assert replayed(frames).differences == ()


async def test_many_decisions_and_the_last_ones_are_written_at_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise the oldest ones would be dropped, and the last ones lost."""
    monkeypatch.setattr("rosterd.recording.recorder.ENDS_WITHIN_S", 60.0)
    recorder = FlightRecorder(DiskRing(tmp_path), lambda: BEGIN, gather_s=1000.0)
    async with loop_beside_haproxy(tmp_path, SETTINGS) as loop:
        await run_incident(loop)
    running = asyncio.create_task(recorder.run())
    many = [loop.decisions[number % 2] for number in range(MAX_WAITING // 2 + 1)]
    for decision in many:
        recorder.note(*decision)
    await until(lambda: len(list(frames_in(tmp_path))) == len(many))
    recorder.note(*loop.decisions[2])
    running.cancel()
    await asyncio.wait({running})
    assert len(list(frames_in(tmp_path))) == len(many) + 1


async def test_write_error_is_logged_once(tmp_path: Path) -> None:
    """When writing is possible again, the recording continues with a complete frame."""
    folder = tmp_path / "state"
    recorder = FlightRecorder(DiskRing(folder), lambda: BEGIN, gather_s=0.01)
    async with loop_beside_haproxy(tmp_path, SETTINGS) as loop:
        await run_incident(loop)
    running = asyncio.create_task(recorder.run())
    with capture_logs() as lines:
        for decision in loop.decisions[:3]:
            recorder.note(*decision)
        await until(lambda: bool(lines))
        recorder.note(*loop.decisions[3])
        folder.mkdir()
        recorder.note(*loop.decisions[4])
        await until(lambda: not recorder.error)
    assert [line["event"] for line in lines] == ["recording.failed"]
    running.cancel()
    assert next(iter(frames_in(folder)))["is_whole"]


async def test_pipe_in_place_of_a_recording_does_not_block_the_daemon(tmp_path: Path) -> None:
    """The pipe may have a reader or none."""
    async with loop_beside_haproxy(tmp_path, SETTINGS) as loop:
        await run_incident(loop)
    for name in NAMES:
        os.mkfifo(tmp_path / name)
    recorder = FlightRecorder(DiskRing(tmp_path), lambda: BEGIN)
    recorder.note(*loop.decisions[0])
    recorder.write()
    assert recorder.error
    reader = os.open(tmp_path / NAMES[0], os.O_RDONLY | os.O_NONBLOCK)
    other = os.open(tmp_path / NAMES[1], os.O_RDONLY | os.O_NONBLOCK)
    recorder.note(*loop.decisions[1])
    recorder.write()
    os.close(reader)
    os.close(other)
    assert recorder.error == f"{tmp_path}: not a regular file"
    with pytest.raises(OSError, match="regular file"):
        list(frames_in(tmp_path))


HEAD = json.dumps({"rosterd_recording": 1, "version": "1.0"})


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "f: not a recording; make one with `rosterd record FILE`"),
        ("hello", "f: line 1: is damaged or truncated: "),
        ("[]", "f: not a recording"),
        ('{"rosterd_recording": 9, "version": "7.0"}', "f: has the format 9, and this version reads 1"),
        (f"{HEAD}\n{{}}", "f: line 2: not a decision"),
        (f'{HEAD}\n{{"at": 1', "f: line 2: is damaged or truncated: "),
        (f"{HEAD}\n{'[' * 100_000}", "f: line 2: is damaged or truncated: "),
        (
            f'{HEAD}\n{{"at":1,"time":"","is_whole":false,"set":{{}},"gone":{{}}}}',
            "f: line 2: the first frame is not",
        ),
    ],
    ids=["empty", "text", "list", "format", "object", "cut", "deep", "no beginning"],
)
def test_damaged_recording_is_an_error_that_names_the_line(text: str, reason: str) -> None:
    """The message has the remedy if there is one."""
    with pytest.raises(RecordingError) as refused:
        list(frames_of(text.splitlines(), "f"))
    assert str(refused.value).startswith(reason)


@pytest.mark.parametrize("incident", INCIDENTS, ids=lambda path: path.stem)
def test_recorded_incident_has_the_same_decisions(incident: Path) -> None:
    """`tests/fixtures/incidents/record.py` records them on real clusters. A changed rule may need new recordings."""
    again = replayed(frames_of(incident.read_text(encoding="ascii").splitlines(), incident.name))
    assert again.decisions > 5
    assert again.differences == ()
