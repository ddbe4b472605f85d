"""With an operator's own section and no key that describes it, rosterd does as well as an edit and a reload."""

from collections import Counter

import pytest

from testbed.haproxy_process import version_under_test
from tests.twins.fleet import DRAIN_TIMEOUT_S, results_of
from tests.twins.sections import SECTIONS


def faults_of(section, result):
    worse = result.failed - result.twin_failed
    if section.leave_cuts and result.first_cut_after_s >= DRAIN_TIMEOUT_S:
        del worse["leave"]
    if worse:
        yield f"fails more writes than its twin: {result}"
    join_reloads = section.joins_at_run_time > version_under_test()
    if result.reloads != Counter(join=int(join_reloads), leave=int(section.leave_reloads), reload=1):
        yield f"has other reloads: {result.reloads}"


@pytest.mark.release  # CI has such sections in tests/idioms
def test_sections_fail_no_more_writes_than_their_twins_and_reload_only_for_a_change(tmp_path):
    results = results_of(tmp_path, SECTIONS)
    assert [(each.name, fault) for each in SECTIONS for fault in faults_of(each, results[each.name])] == []
