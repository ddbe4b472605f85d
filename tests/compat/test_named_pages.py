"""A page that a release names in a message or a shipped file is still there, at least as a pointer."""

import re

import pytest

from tests.compat.releases import COMMITS, TREE, output_of
from tests.support.mentions import SHIPPED, mentions, pointers


def named_by(commit):
    lines = output_of("git", "-C", TREE, "grep", "-hIF", ".md", commit, "--", *SHIPPED, ":!*.md")
    # Links in the descriptions of settings are relative to the reference, which had no folder up to 0.4.0.
    folder = output_of("git", "-C", TREE, "ls-tree", "--name-only", commit, "docs/reference").strip() or "docs"
    return mentions(re.sub(r"\]\((?=[a-z\\-]+\.md)", f"]({folder}/", lines))


@pytest.mark.parametrize("commit", COMMITS)
def test_pages_and_anchors_that_a_release_names_exist(commit):
    named = named_by(commit)
    assert named
    assert not {mention for mention in named if not mention.exists()}


def test_each_pointer_is_named_by_a_release():
    assert pointers() <= {mention.page for commit in COMMITS for mention in named_by(commit)}
