"""Missing nodes in the verdict and among the troubles."""

import pytest

from rosterd.api.problems.verdict import problems_of, severity_of
from tests.page.scenes import quiet, server, service
from tests.support.answers import judged


@pytest.mark.parametrize(("warning", "headline", "severity"), [(True, "web2 is missing", 1), (False, "healthy", 0)])
def test_missing_node_is_named_and_is_a_warning_only_for_its_time(warning, headline, severity):
    row = {"node": "web2", "address": "10.0.0.2", "since": "2027-01-01T00:00:00Z", "refuses": False, "warning": warning}
    status = {**quiet(service("nodes", server("web1"))), "missing_nodes": [row]}
    assert (judged(status)["health"]["text"], severity_of(judged(status))) == (headline, severity)
    assert [each.key for each in problems_of(status)] == [("missing", "web2")]
