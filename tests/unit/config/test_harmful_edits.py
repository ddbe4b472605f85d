import pytest

from rosterd.config.editing.harmful_edits import harm_of
from rosterd.reconcile.decide.catalog import declared_once
from rosterd.settings import Settings
from testbed.members import record, table_of
from tests.simulation.manner import TEMPLATE
from tests.support.rendering import blueprint_of, compile_template

ANY, WIKI = {"hosts": ["*"]}, {"hosts": ["wiki.test"]}
SHOP = record("a", role="shop", hosts="shop.test")
SHOP_TAGS = {"role": "shop", "hosts": "shop.test", "port": "80"}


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


OWN = {"name": "shop", "match": {"role": "shop"}, "hosts": ["shop.test"]}
ADMIN = {"name": "admin", "match": {"role": "shop"}, "hosts": ["admin.test"], "port": 9000}


@pytest.mark.parametrize("services", [[ADMIN], [{"name": "nodes"}, ADMIN], [ADMIN, OWN]])
def test_service_for_a_second_port_neither_ends_nor_moves_the_site(services):
    error = harm({"declared": [ANY]}, {"declared": [ANY], "services": services}, record("a", **SHOP_TAGS))
    assert "rosterd.admin.hosts=admin.test and rosterd.admin.port=9000" in error


@pytest.mark.parametrize(
    "after",
    [
        {"services": [OWN, ADMIN]},
        {"services": [ADMIN, OWN | {"port": 80}]},
        {"services": [ADMIN, {"name": "other", "hosts": ["shop.test"]}]},
        {"services": [ADMIN], "declared": [ANY, {"hosts": ["shop.test"], "max_services": 0}]},
    ],
)
def test_site_can_move_into_the_settings_or_end_on_purpose(after):
    assert not harm({"declared": [ANY]}, {"declared": [ANY]} | after, record("a", **SHOP_TAGS))


def test_further_site_is_not_lost_with_its_role():
    member = record("a", **SHOP_TAGS, **{"admin.hosts": "admin.test"})
    assert "admin.test" in harm({"declared": [ANY]}, {"declared": [ANY], "services": [OWN]}, member)


def test_port_from_the_image_is_written_down_before_the_label_hosts_can_go():
    member = record("a", **SHOP_TAGS, **{"registrar.port": "image"})
    assert "port = 80" in harm({"declared": [ANY]}, {"declared": [ANY], "services": [OWN]}, member)
    assert not harm({"declared": [ANY]}, {"declared": [ANY], "services": [OWN | {"port": 80}]}, member)


def test_set_stays_while_a_site_names_it():
    before = {"declared": [ANY], "rules": {"office": {"compress": True}}}
    assert "rules.office" in harm(before, {"declared": [ANY]}, record("a", **SHOP_TAGS, rules="office"))
    assert not harm(before, {"declared": [ANY]}, SHOP)


@pytest.mark.parametrize("is_listed", [False, True])
def test_second_port_is_not_mixed_up_whichever_tag_matches(is_listed):
    def harm_with(service, **tags):
        member = record("a", **SHOP_TAGS, console="yes", **tags)
        if is_listed:
            of_host = {b"port": b"61000", b"registrar.host": b"web1", b"registrar.target": b"172.18.0.2:80"}
            member = member._replace(port=0, tags=member.tags | of_host)
        return harm({"declared": [ANY]}, {"declared": [ANY], "services": [service]}, member)

    console = ADMIN | {"match": {"console": "yes"}}
    assert "rosterd.admin.port=9000" in harm_with(console)
    assert not harm_with(console, **{"port.shop": "80", "port.admin": "9000"})
    assert not harm_with(console | {"hosts": ["shop.test"]})


def test_match_of_a_block_may_take_some_members_of_a_site_and_all_only_on_purpose():
    before, strict = {"declared": [ANY]}, ANY | {"match": {"env": "production"}}
    assert "declared.match" in harm(before, {"declared": [strict]}, SHOP)
    assert not harm(before, {"declared": [strict]}, SHOP, record("b", "10.0.0.2", env="production", **SHOP_TAGS))
    assert not harm(before, {"declared": [strict, {"hosts": ["shop.test"], "max_services": 0}]}, SHOP)
