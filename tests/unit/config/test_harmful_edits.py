import pytest

from rosterd.config.harmful_edits import harm_of
from rosterd.reconcile.catalog import declared_once
from rosterd.settings import Settings
from tests.simulation.manner import TEMPLATE
from tests.support.members import record, table_of
from tests.support.rendering import blueprint_of, compile_template

ANY, WIKI = {"hosts": ["*"]}, {"hosts": ["wiki.test"]}
SHOP = record("a", role="shop", hosts="shop.test")


def harm(before, after, *members):
    applied, edited = (blueprint_of(Settings(**each), compile_template(TEMPLATE, "t")) for each in (before, after))
    return harm_of(declared_once(applied, table_of(*members), {}, {}), edited, table_of(*members))


def test_first_block_does_not_silently_remove_the_default_service_while_it_has_members():
    assert "nodes" in harm({}, {"declared": [ANY]}, record("a"))
    assert not harm({}, {"declared": [ANY]}, SHOP)
    assert not harm({}, {"declared": [ANY], "services": []}, record("a"))


@pytest.mark.parametrize("after", [{"declared": [WIKI]}, {}])
def test_edit_that_forgets_a_served_site_is_rejected(after):
    assert "shop.test" in harm({"declared": [ANY]}, after, SHOP)
    assert not harm({"declared": [ANY]}, after)


@pytest.mark.parametrize(
    "after",
    [
        {"declared": [WIKI, ANY]},
        {"declared": [WIKI, ANY | {"max_services": 0}]},
        {"services": [{"name": "own", "hosts": ["*.test"]}]},
        {"services": [{"name": "own", "match": {"role": "shop"}}]},
    ],
)
def test_site_can_be_kept_closed_or_taken_over(after):
    assert not harm({"declared": [ANY]}, after, SHOP)
