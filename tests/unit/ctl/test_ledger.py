"""The files on the hosts. The sample is what users have there, so it is never edited."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from rosterd_ctl.errors import Refused
from rosterd_ctl.state.history import History, Outcome, Release, newest
from rosterd_ctl.state.ledger import parse_ledger, text_of

SAMPLE = Path(__file__).with_name("ledger-0.6.0.json").read_bytes()


def leaves(value, path=()):
    if not isinstance(value, dict | list):
        return {(*path, value)}
    items = value.items() if isinstance(value, dict) else enumerate(value)
    return {path}.union(*(leaves(item, (*path, key)) for key, item in items))


def test_every_field_of_a_stored_ledger_is_read_and_written_again():
    written = text_of(parse_ledger(SAMPLE, "web1"))
    assert leaves(json.loads(SAMPLE)) <= leaves(json.loads(written))


def test_a_ledger_of_a_later_format_is_refused():
    with pytest.raises(Refused, match="web1"):
        parse_ledger(json.dumps(json.loads(SAMPLE) | {"version": 2}).encode(), "web1")


def test_a_host_that_returns_does_not_open_an_undone_release_again():
    release = Release(1, "", "ann", "", {}, Outcome.FINISHING)
    stale, ended = History(2, releases=(release,)), History(2, releases=(replace(release, outcome=Outcome.UNDONE),))
    assert newest([stale, ended]) == newest([ended, stale]) == ended
