"""A page that a release names in a message or a shipped file is still there, or the index says where it is now."""

import re

import pytest

from testbed.markdown import Page, spans
from tests.compat.releases import COMMITS, TREE, output_of
from tests.support.mentions import SHIPPED, Mention, mentions, pointers

INDEX = Page(TREE / "docs" / "README.md")


def named_by(commit):
    lines = output_of("git", "-C", TREE, "grep", "-hIF", ".md", commit, "--", *SHIPPED, ":!*.md")
    # Links in the descriptions of settings are relative to the reference, which had no folder up to 0.4.0.
    folder = output_of("git", "-C", TREE, "ls-tree", "--name-only", commit, "docs/reference").strip() or "docs"
    return mentions(re.sub(r"\]\((?=[a-z\\-]+\.md)", f"]({folder}/", lines))


def moved_pages():
    """Return each old path in the index's table, with the pages to which its row links."""
    moved = {}
    for row in INDEX.rows("old path"):
        (old_path,) = spans(row["old path"])
        links = re.findall(r"\]\(([^)#]+)", row["the page now"])
        moved[TREE / old_path] = [INDEX.path.parent / link for link in links]
    return moved


def can_be_found(mention):
    """Return whether the page has the mention's anchor, at its old path or where the index leads."""
    places = [mention.page, *moved_pages().get(mention.page, ())]
    return any(Mention(page, mention.anchor).exists() for page in places)


@pytest.mark.parametrize("commit", COMMITS)
def test_pages_and_anchors_that_a_release_names_can_be_found(commit):
    named = named_by(commit)
    assert named
    assert not {mention for mention in named if not can_be_found(mention)}


def test_page_without_a_row_and_anchor_that_the_new_page_lacks_are_not_found():
    assert can_be_found(Mention(TREE / "docs/upgrade.md", "renamed"))
    assert not can_be_found(Mention(TREE / "docs/upgrade.md", "no-such-heading"))
    assert not can_be_found(Mention(TREE / "docs/no-such-page.md", ""))


@pytest.mark.parametrize("commit", COMMITS)
def test_links_of_released_alerts_need_no_table(commit):
    """Whoever is woken by an alert follows its link, and does not read the index."""
    linked = mentions(output_of("git", "-C", TREE, "show", f"{commit}:docs/monitoring/rules.yml"))
    assert linked
    assert not {mention for mention in linked if not mention.exists()}


def test_each_pointer_and_each_old_path_is_named_by_a_release():
    named = {mention.page for commit in COMMITS for mention in named_by(commit)}
    assert pointers() | moved_pages().keys() <= named
