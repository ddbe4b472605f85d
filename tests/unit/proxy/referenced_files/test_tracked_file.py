"""What becomes of a changed file, and when."""

import math
from dataclasses import replace
from pathlib import Path

import pytest

from rosterd.proxy.referenced_files.references import Kind, Reference
from rosterd.proxy.referenced_files.tracked_file import (
    Rejection,
    Step,
    TrackedFile,
    due_at,
    sent_together,
    step_of,
)
from rosterd.proxy.referenced_files.versions import ABSENT, Version

CLIENT = ("192.0.2.1", 40000, 80)


def version(digest, *, inode=1, entries=3):
    return Version((0, inode, digest), digest, size=10 * entries, entries=entries)


def read(file, digest, at=10.0, **options):
    return file.read(version(digest, **options), at, former_entries=file.version.entries)


def loaded(name="a.lst", kind=Kind.LIST):
    file = read(TrackedFile(Reference(name, Path(name), Path(), kind)), "old", at=0.0)
    return file.reloaded(file.disk, file.version, "")


def sent(file, **options):
    return file.sent(file.version.digest, 20.0, **{"is_read_once": False, "connected": (), **options})


def step(file, *, is_edit_rejected=False):
    return step_of(file, is_edit_rejected=is_edit_rejected)


def due(*files, is_any_changing=False):
    return due_at(files, is_any_changing=is_any_changing)


def test_only_a_list_goes_in_without_a_reload():
    assert step(loaded()) is Step.CURRENT
    assert step(read(loaded(), "new")) is Step.SEND
    assert step(read(loaded(kind=Kind.PLAIN), "new")) is Step.RELOAD
    assert step(sent(read(loaded(), "new"))) is Step.CURRENT
    assert step(read(read(loaded(), "new"), "old")) is Step.CURRENT


def test_list_waits_until_it_is_quiet_but_not_for_ever():
    file = read(loaded(), "new", at=10.0)
    assert due(file) == 11.5
    for second in range(11, 15):
        file = read(file, f"new{second}", at=second)
    assert due(file) == 15.0
    assert due(file.hurried(14.5)) == -math.inf
    assert due(read(sent(file.hurried(14.5)), "next", at=30.0)) == 31.5


def test_busy_list_waits_a_little_longer_for_a_commit_of_others():
    feed = read(read(loaded("feed"), "1", at=10.0), "2", at=14.0)
    assert due(feed, read(loaded("map"), "new", at=14.2)) == 15.7
    assert due(feed, read(loaded("map"), "new", at=14.9)) == 16.0
    assert due(read(loaded(), "new", at=10.0), is_any_changing=True) == 15.0


def test_correction_of_a_rejected_list_waits_anew():
    file = read(loaded(), "bad", at=10.0)
    file = file.judged(Rejection(file.version.stamp, "an error"))
    assert (step(file), file.error) == (Step.REJECTED, "an error")
    assert due(read(file, "good", at=100.0)) == 101.5
    assert read(file, "old").error == ""


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (lambda file: read(file, "empty", entries=0), Step.EMPTIED),
        (lambda file: read(read(file, "empty", entries=0), "empty", entries=0), Step.EMPTIED),
        (lambda file: read(file, "empty", entries=0).hurried(11.0), Step.SEND),
        (lambda file: read(read(file, "empty", entries=0), "new"), Step.SEND),
        (lambda file: read(file, "empty", entries=0, inode=2), Step.SEND),
        (lambda file: read(file.touched(is_replaced=True), "empty", entries=0), Step.SEND),
        (lambda file: read(read(file, "one", entries=1), "empty", entries=0), Step.SEND),
    ],
    ids=["cut", "cut twice", "meant", "filled", "renamed", "created with the same inode", "last entry"],
)
def test_only_a_list_that_is_cut_in_place_waits_for_content(change, expected):
    assert step(change(loaded())) is expected


def test_lists_that_were_declined_together_are_tried_again_only_together():
    routes, denied = (read(loaded(name), "new").declined("new") for name in ("routes", "denied"))
    other = read(loaded("other"), "new")
    assert (step(routes), step(read(routes, "newer"))) == (Step.RELOAD, Step.SEND_OR_RELOAD)
    assert sent_together([routes, denied, other], is_edit_rejected=False) == [other]
    together = sent_together([read(routes, "newer"), denied], is_edit_rejected=False)
    assert [each.name for each in together] == ["routes", "denied"]


def test_map_is_held_only_while_the_edit_is_rejected():
    file = read(loaded(), "new").held("new")
    assert (step(file, is_edit_rejected=True), step(file)) == (Step.HELD, Step.SEND)
    assert step(read(file, "newer"), is_edit_rejected=True) is Step.SEND


def test_list_that_went_in_may_need_a_reload_all_the_same():
    changed = read(loaded(), "new")
    assert step(sent(changed, is_read_once=True)) is Step.RELOAD
    connected = sent(changed, connected=[CLIENT])
    assert (step(connected.still_connected({CLIENT})), step(connected.still_connected(()))) == (
        Step.RELOAD,
        Step.CURRENT,
    )
    assert step(connected.reloaded(connected.disk, connected.version, "")) is Step.CURRENT
    copied = loaded().found_under_copy()
    assert (step(copied), step(copied.with_writer(is_at_work=True))) == (Step.RELOAD, Step.CURRENT)


@pytest.mark.parametrize(
    ("renames", "after", "expected"),
    [
        (0, version("old"), ("old",)),
        (1, version("new", inode=2), ("old", "new")),
        (2, version("new", inode=2), ()),
        (0, version("new", entries=2), ()),
        (0, version("new", entries=4), (ABSENT, "old", "new")),
        (0, None, ()),
    ],
    ids=["unchanged", "renamed", "renamed twice", "rewritten", "appended", "being written"],
)
def test_reload_guesses_no_content_of_a_file_that_changes_meanwhile(renames, after, expected):
    before = file = loaded()
    for _ in range(renames):
        file = file.touched(is_replaced=True)
    if after is not None and after.stamp[1] != 1:
        after = replace(after, origin=after.stamp)
    assert file.reloaded(before.disk, after, "").worker.contents == expected


def test_foreign_worker_has_only_a_file_that_is_older_and_unchanged():
    file = loaded().with_new_worker()
    stamp = file.version.stamp
    assert file.examined(1.0, stamp, "").worker.contents == ("old",)
    assert file.examined(-1.0, stamp, "").worker.contents == ()
    assert file.examined(1.0, (0, 2), "").worker.contents == ()
    assert file.examined(-1.0, stamp, "copy").worker.contents == ("copy",)
