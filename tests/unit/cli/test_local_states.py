"""`--local` warns where a manual state will not outlast the node's agent."""

import pytest

from rosterd.api.server_names import is_renamed_at_each_start


@pytest.mark.parametrize(
    ("name", "node", "is_renamed"),
    [("web1-563aea", "web1", True), ("web1", "web1", False), ("web1", "s1", False), ("web1-backup", "web1", False)],
)
def test_only_our_agents_take_a_new_name(name, node, is_renamed):
    assert is_renamed_at_each_start(name, node) == is_renamed
