"""A run beside the published one."""

import pytest

from tools.bench.regressions import changes


def edits(ours, handlers):
    return {"template": {"rosterd": {"edit_p50_s": ours}, "handlers": {"edit_p50_s": handlers}}}


def rates(ours, minimal):
    return {"throughput": {"rosterd": {"shipped_rps": ours, "retrying_rps": minimal}}}


def joins(ours, nginx):
    return {"join_5": {"rosterd": {"p50_s": ours}, "nginx": {"p50_s": nginx}}}


@pytest.mark.parametrize(
    ("published", "report", "verdicts"),
    [
        pytest.param(edits(4, 1), edits(5, 1), [True], id="a quarter worse"),
        pytest.param(edits(4, 1), edits(4.9, 1), [False], id="a little worse"),
        pytest.param(edits(4, 1), edits(12, 3), [False], id="a slower machine"),
        pytest.param(rates(90, 100), rates(70, 100), [True], id="less throughput"),
        pytest.param(rates(70, 100), rates(90, 100), [False], id="more throughput"),
        pytest.param(joins(1, 1), joins(2, 1), [True], id="a row of the page without a goal"),
        pytest.param(joins(1, 1), edits(9, 1), [], id="never published"),
        pytest.param(edits(4, 1), edits(9, None), [], id="without its peer"),
    ],
)
def test_ratio_is_a_regression_if_it_is_a_quarter_worse(published, report, verdicts):
    assert [change.is_regression for change in changes(report, published)] == verdicts
