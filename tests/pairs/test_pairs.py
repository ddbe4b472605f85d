"""Where requests go before, during and after an event, and that the status says the same.

`PAIRS` is the number of cases to run, or `all` for all pairs, or `every` for every combination. `SEED` chooses them.
"""

import os
from math import sqrt

import pytest

from tests.pairs.cluster import LOST, Cluster
from tests.pairs.table import EVENTS, FEATURES, all_cases, covering_cases

PAIRS, SEED = os.environ.get("PAIRS") or "3", int(os.environ.get("SEED") or "1")
CASES = all_cases() if PAIRS == "every" else covering_cases(SEED)[: None if PAIRS == "all" else int(PAIRS)]

REQUESTS = 1000
MAX_STANDBY_SHARE = 0.01


@pytest.mark.parametrize("case", CASES, ids=str)
def test_requests_go_where_the_status_says(tmp_path, case):
    features, event = [FEATURES[name] for name in case.features], EVENTS[case.event]
    settings = {key: value for feature in features for key, value in feature.settings.items()}
    with Cluster.running(tmp_path, balance=case.algorithm, **settings) as cluster:
        check(cluster, features, {})
        with cluster.background_traffic() as meanwhile:
            event.happen(cluster)
        assert event.loses_requests(case.features) or not meanwhile[LOST], f"{meanwhile}\n{cluster.daemon.tail()}"
        check(cluster, features, event.parts)


def check(cluster, features, drained):
    for feature in features:
        feature.provoke(cluster)
    labels = [node.label for node in cluster.nodes]
    reasons, parts = dict.fromkeys(labels, ""), dict.fromkeys(labels, 1.0)
    for feature in features:
        reasons |= {labels[node]: reason for node, reason in feature.reasons.items()}
        parts |= {labels[node]: part for node, part in feature.parts.items()}
    reasons |= {labels[node]: "" for node in drained}
    parts |= {labels[node]: part for node, part in drained.items()}

    went, weights = cluster.until(lambda: measured(cluster, reasons), f"a steady status with {reasons}")

    shown = f"requests {dict(went)}, weights in the status {weights}"
    assert not went[LOST], shown
    assert not any(went[label] for label in labels if not weights[label]), shown
    assert not any(weights[labels[node]] for node in drained), shown
    # Three standard deviations, since `random` and a hash vary.
    limit = MAX_STANDBY_SHARE * REQUESTS
    limit += 3 * sqrt(limit) if cluster.service["balance"] == "random" or "sticky" in cluster.service else 0
    assert sum(went[label] for label in labels if not parts[label]) <= limit, shown
    for label in labels:
        expected = parts[label] / sum(parts.values())
        assert weights[label] / sum(weights.values()) == pytest.approx(expected, abs=MAX_STANDBY_SHARE), shown
        if expected and cluster.service["balance"] != "first":
            assert_share(went[label] / REQUESTS, expected, cluster, shown)


def assert_share(found, expected, cluster, shown):
    if cluster.service["balance"] == "leastconn" and expected < 0.1:
        assert 0 < found < 0.2, shown  # an idle server gets the next request whatever its weight
    elif cluster.nodes[0].passes_checks:
        assert expected / 3 < found < expected * 2, shown
    else:
        assert 0 < found < expected * 2, shown  # a trial of panic mode takes a server out for a moment


def measured(cluster, reasons):
    """Return where requests went and the weights, if the status had these reasons all the time; otherwise None."""
    cluster.send(50)  # an ejection needs requests
    mark, before = cluster.daemon.mark(), snapshot(cluster)
    if before is None or before[0] != reasons:
        return None
    went = cluster.send(REQUESTS)
    is_steady = snapshot(cluster) == before and not cluster.daemon.events("server.readmitted", mark)
    return (went, before[1]) if is_steady else None


def snapshot(cluster):
    """Return the reasons and weights by the status, if HAProxy runs what the daemon wants."""
    rows = cluster.rows()
    if not cluster.balancer.is_converged() or not all(row["up"] or row["state"] != "ready" for row in rows.values()):
        return None
    return tuple({label: row[key] for label, row in rows.items()} for key in ("weight_reason", "running_weight"))
