"""Members as a source of services: who gets which route."""

import random

import pytest
from pydantic import ValidationError

from rosterd.members.table import inherit
from rosterd.services.declared.claims import REMEMBER_S, settle
from rosterd.services.declared.declarers import Declarers
from rosterd.services.declared.permits import Permits
from rosterd.services.routes import Router
from rosterd.services.table import ServiceTable
from rosterd.settings import Settings
from testbed.members import record, table_of
from tests.support.seeds import seeds

APPS = {"hosts": ["*.apps.test"]}
ANY = {"hosts": ["*"]}


class Site:
    """The services stage of one balancer, in which each member that is not barred gets a server."""

    def __init__(self, *blocks, services=(), claims=None):
        self.settings = Settings(declared=blocks, services=services)
        self.permits = Permits(self.settings.declared, self.settings.services, "not_found", {"admin"})
        self.declarers, self.claims, self.served = Declarers(self.permits), claims or {}, {}

    def see(self, now=0.0, **members):
        """Take the tags of the members that are alive, by name."""
        table = table_of(*(record(name, **tags) for name, tags in members.items()))
        self.settle(table, now)
        lines = {role: {} for role in self.claims}
        for name, tags in members.items():
            role = tags["role"]
            if role in lines and (role, name) not in self.table.barred and not self._turns_away(role, tags):
                lines[role][name] = None
        self.served = lines
        return self.settle(table, now)

    def _turns_away(self, role, tags):
        return self.table.by_name[role].turns_away(tags)

    def settle(self, members, now=0.0):
        self.declarers.follow(members, self.served, self.claims)
        settlement = settle(self.claims, self.declarers.demands, self.permits, now)
        self.claims = settlement.claims
        source = settlement.source(self.permits, self.declarers)
        self.table = ServiceTable.of(self.settings.services, source)
        return self

    def route(self, url):
        host, _, path = url.partition("/")
        found = Router(self.table.services, "not_found", self.table.fences).matching(host, f"/{path}")
        return found[0][1] if found else None

    @property
    def refused(self):
        return {name: error.text for error in self.table.errors for name in error.members}


def shop(hosts="shop.apps.test", **tags):
    return {"role": "shop", "hosts": hosts, **tags}


def test_tags_make_a_service_that_inherits_the_keys_of_its_block():
    block = APPS | {"wait_for_server_s": 30, "check": {"rise": 5}, "sticky": "source"}
    site = Site(block).see(a=shop(paths="/api", strip_path="true", check="/up", sticky="cookie", wait_for_server_s="1"))
    (service,) = site.table.services
    assert (service.name, service.source, service.match) == ("shop", "declared", {"role": "shop"})
    assert (service.wait_for_server_s, service.sticky, service.strip_path) == (30, "cookie", True)
    assert (service.check.path, service.check.rise) == ("/up", 5)
    assert (site.route("shop.apps.test/api/x"), site.route("shop.apps.test/x")) == ("shop", None)


def test_international_name_is_the_one_of_the_settings_and_of_browsers():
    site = Site({"hosts": ["*.Bücher.test", "straße.test"]}).see(a=shop("*.neu.bücher.test,Straße.test"))
    assert [site.route(host) for host in ("a.neu.xn--bcher-kva.test", "xn--strae-oqa.test")] == ["shop", "shop"]


def test_routes_are_the_union_and_not_the_product():
    site = Site(APPS).see(a=shop("a.apps.test", paths="/one"), b=shop("b.apps.test"))
    assert [site.route(url) for url in ("a.apps.test/one", "b.apps.test/", "a.apps.test/two")] == ["shop", "shop", None]


def test_deploy_changes_keys_and_drops_routes_when_the_last_old_member_has_gone():
    old, new = shop("z.apps.test", check="/old"), shop("a.apps.test", check="/new")
    site = Site(APPS).see(old=old).see(old=old, new=new)
    service = site.table.by_name["shop"]
    assert (service.hosts, service.check.path) == (("z.apps.test", "a.apps.test"), "/old")
    service = site.see(new=new).table.by_name["shop"]
    assert (service.hosts, service.check.path) == (("a.apps.test",), "/new")


def test_owner_keeps_a_route_and_a_balancer_without_memory_goes_by_name():
    rival = {"role": "blog", "hosts": "blog.apps.test,shop.apps.test"}
    site = Site(APPS).see(a=shop()).see(a=shop(), b=rival)
    assert (site.route("shop.apps.test"), site.route("blog.apps.test")) == ("shop", "blog")
    assert list(site.refused) == ["b"]
    assert not site.table.barred
    assert Site(APPS, claims=site.claims).see(b=rival).route("shop.apps.test") == "shop"
    assert Site(APPS).see(a=shop(), b=rival).route("shop.apps.test") == "blog"
    assert site.see(a=shop("other.apps.test"), b=rival).route("shop.apps.test") == "blog"


def test_service_without_members_keeps_its_routes_for_a_day():
    rival = {"role": "blog", "hosts": "shop.apps.test"}
    site = Site(APPS).see(a=shop()).see(10.0).see(REMEMBER_S, b=rival)
    assert site.route("shop.apps.test") == "shop"
    assert "rosterd forget shop" in site.refused["b"]
    assert site.see(REMEMBER_S + 10, b=rival).route("shop.apps.test") == "blog"
    assert list(site.table.by_name) == ["blog"]


def test_server_whose_member_is_not_listed_yet_keeps_the_routes():
    site = Site(APPS).see(a=shop("a.apps.test"), b=shop("b.apps.test"))
    restarted = Site(APPS, claims=site.claims)
    restarted.served = site.served
    members = inherit(["a"], 0.0).with_entries(table_of(record("b", **shop("b.apps.test"))).entries)
    assert restarted.settle(members).claims == site.claims


def test_typo_bars_a_new_member_and_leaves_a_serving_one_as_it_was():
    site = Site(APPS).see(a=shop()).see(a=shop("shop.aps.test"), b=shop("shop apps"), c=shop("c.apps.test"))
    assert set(site.served["shop"]) == {"a", "c"}
    assert site.refused.keys() == {"a", "b"}
    assert site.route("shop.apps.test") == "shop"


CONFIGURED = (
    {"name": "www", "match": {"role": "web"}, "hosts": ["www.apps.test", "*.corp.test"], "paths": ["/v1"]},
    {"name": "static", "match": {"role": "files"}, "paths": ["/static"]},
    {"name": "rest", "match": {"role": "backend"}},
)
STRICT = {"hosts": ["*.internal.apps.test"], "balance": "leastconn"}


@pytest.mark.parametrize(
    ("tags", "cause"),
    [
        (shop("www.apps.test", paths="/other"), "service www"),
        (shop("a.corp.test"), "service www"),
        ({"role": "www", "hosts": "a.apps.test"}, "service www"),
        ({"role": "web", "hosts": "a.apps.test"}, "service www"),
        ({"role": "admin", "hosts": "a.apps.test"}, "section"),
        ({"role": "stats", "hosts": "a.apps.test"}, "frontend"),
        ({"role": "from", "hosts": "a.apps.test"}, "keyword"),
        ({"role": "shop", "paths": "/static/css"}, "service static"),
        ({"role": "shop", "paths": "/"}, "every request"),
        (shop("a.apps.test,a.internal.apps.test"), "different [[declared]] blocks"),
        (shop("a.internal.apps.test", sticky="source"), "leastconn"),
        (shop(",".join(f"{n}.x" for n in range(11)), paths=",".join(f"/{n}" for n in range(10))), "100 routes"),
    ],
)
def test_forbidden_declaration_affects_its_member_alone(tags, cause):
    site = Site(APPS, STRICT, ANY, services=CONFIGURED).see(bad=tags, good={"role": "blog", "hosts": "blog.apps.test"})
    assert list(site.refused) == ["bad"]
    assert cause in site.refused["bad"]
    assert list(site.claims) == ["blog"]


def test_paths_without_hosts_and_other_names_need_the_star():
    assert Site(APPS).see(a={"role": "api", "paths": "/api"}, b=shop("shop.test")).refused.keys() == {"a", "b"}


def test_wildcard_and_path_of_a_member_reach_no_name_that_it_could_not_claim():
    members = {"a": shop("*.apps.test"), "b": {"role": "api", "paths": "/api"}, "c": {"role": "all", "hosts": "*.test"}}
    site = Site(APPS, STRICT, ANY, services=CONFIGURED).see(**members)
    assert not site.refused
    assert [site.route(url) for url in ("x.apps.test", "x.org/api", "x.org", "x.test")] == [
        "shop",
        "api",
        "rest",
        "all",
    ]
    assert site.route("x.internal.apps.test/api") is None
    alone = Router(site.settings.services, "not_found")
    for host in ("www.apps.test", "a.corp.test"):
        for path in ("/", "/api", "/v1", "/static/a"):
            assert site.route(f"{host}{path}") == alone.matching(host, path)[0][1]


def test_role_stays_in_its_block_while_it_has_members_there():
    inside = shop("a.internal.apps.test")
    site = Site(APPS, STRICT).see(a=inside).see(a=inside, b=shop())
    assert (site.route("shop.apps.test"), site.table.barred) == (None, {("shop", "b")})
    assert site.see(b=shop()).route("shop.apps.test") == "shop"
    assert (site.route("a.internal.apps.test"), site.table.by_name["shop"].balance) == (None, "roundrobin")


GUARDED = APPS | {"match": {"env": "production"}}
PRODUCTION, STAGING = shop(env="production"), shop("staging.test", env="staging")


def test_member_that_fails_the_match_of_a_site_takes_its_role_only_when_the_site_is_forgotten():
    site = Site(GUARDED, ANY).see(p=PRODUCTION).see(p=PRODUCTION, s=STAGING).see(s=STAGING)
    assert (site.route("shop.apps.test"), site.route("staging.test"), site.served) == ("shop", None, {"shop": {}})
    assert all(each in site.refused["s"] for each in ("env=production", "rosterd forget shop"))
    restarted = Site(ANY, GUARDED, claims=site.claims).see(s=STAGING).see(p=PRODUCTION, s=STAGING)
    assert (restarted.route("shop.apps.test"), restarted.served) == ("shop", {"shop": {"p": None}})
    assert site.see(REMEMBER_S, s=STAGING).route("staging.test") == "shop"


def test_member_that_passes_the_match_moves_its_site_to_another_block():
    site = Site(GUARDED, ANY).see(p=PRODUCTION).see(p=shop("new.test", env="production"))
    assert (site.route("shop.apps.test"), site.route("new.test"), site.refused) == (None, "shop", {})


def test_site_moves_into_a_block_with_a_match():
    site = Site(GUARDED, ANY).see(s=STAGING).see(p=PRODUCTION)
    assert (site.route("shop.apps.test"), site.route("staging.test"), site.refused) == ("shop", None, {})


OFFICE = {"hosts": ["*.internal.apps.test"], "allow": ["10.0.0.0/8"]}


def test_role_does_not_take_a_name_of_another_block_while_a_server_stays_behind():
    owner = {"role": "wiki", "hosts": "taken.internal.apps.test"}
    site = Site(APPS, OFFICE).see(a=shop(), w=owner).see(a=shop(owner["hosts"]), w=owner)
    site.see(a=shop(owner["hosts"]), w=owner, b=shop("free.internal.apps.test"))
    assert (site.route("free.internal.apps.test"), site.route("shop.apps.test")) == (None, "shop")
    assert (site.refused.keys(), site.table.barred) == ({"a", "b"}, {("shop", "b")})
    site.see(w=owner).see(w=owner, b=shop("free.internal.apps.test"))
    assert (site.route("free.internal.apps.test"), site.route("shop.apps.test")) == ("shop", None)
    assert site.table.by_name["shop"].allow


@pytest.mark.seeded
@pytest.mark.parametrize("seed", seeds(40))
def test_each_route_has_the_rules_of_its_block_after_any_changes(seed):
    """The block of a name is its second label, and each block allows another network."""
    rng = random.Random(seed)  # noqa: S311
    networks = {"one": "10.1.0.0/16", "two": "10.2.0.0/16", "three": "10.3.0.0/16"}
    blocks = [{"hosts": [f"*.{zone}.test"], "allow": [each], "max_services": 2} for zone, each in networks.items()]
    hosts = [f"{name}.{zone}.test" for name in "ab" for zone in networks]
    site, members, served = Site(*blocks), {}, 0
    for step in range(60):
        name = f"m{rng.randrange(6)}"
        role = members[name]["role"] if name in members and rng.random() < 0.9 else rng.choice("xyz")
        members[name] = {"role": role, "hosts": ",".join(rng.sample([*hosts, "no host"], rng.choice((1, 1, 1, 2))))}
        members.pop(f"m{rng.randrange(24)}", None)
        if rng.random() < 0.1:  # a restart, with the blocks in another order
            before, site = site, Site(*rng.sample(blocks, len(blocks)), claims=site.claims)
            site.served = before.served
        site.see(step * REMEMBER_S / 10, **members)
        for host in filter(site.route, hosts):
            assert list(map(str, site.table.by_name[site.route(host)].allow)) == [networks[host.split(".")[1]]]
            served += 1
    assert served > 30


def test_flood_ends_at_the_limit_of_its_block_and_displaces_nothing():
    site = Site(APPS | {"max_services": 3}, ANY).see(z=shop())
    flood = {f"m{n}": {"role": f"a{n}", "hosts": f"{n}.apps.test"} for n in range(9)}
    site.see(z=shop(), other={"role": "other", "hosts": "other.org"}, **flood)
    assert list(site.claims) == ["a0", "a1", "other", "shop"]
    assert len(site.refused) == 7


def test_edit_that_takes_a_name_takes_it_from_the_claim():
    member = shop("a.apps.test,b.apps.test")
    edited = Site(APPS, services=[{"name": "own", "hosts": ["a.apps.test"]}], claims=Site(APPS).see(a=member).claims)
    assert [edited.see(a=member).route(host) for host in ("a.apps.test", "b.apps.test")] == ["own", "shop"]


@pytest.mark.parametrize(
    ("given", "cause"),
    [
        ({"declared": [APPS, APPS]}, "two blocks"),
        ({"declared": [APPS | {"name": "a"}]}, "cannot inherit name"),
        ({"declared": [{"hosts": []}]}, "is empty"),
        ({"declared": [APPS], "reload": {"on_text": "warn"}}, "on_text"),
    ],
)
def test_block_that_cannot_work_is_refused(given, cause):
    with pytest.raises(ValidationError, match=cause):
        Settings(**given)


def test_block_without_room_closes_its_names_to_present_members_too():
    closed = Site(ANY, APPS | {"max_services": 0}, claims=Site(ANY).see(a=shop()).claims).see(a=shop())
    assert (closed.claims, closed.route("shop.apps.test"), list(closed.refused)) == ({}, None, ["a"])


@pytest.mark.seeded
@pytest.mark.parametrize("seed", seeds(20))
def test_no_route_has_two_owners_or_leaves_a_role_that_declares_it(seed):
    rng = random.Random(seed)  # noqa: S311
    site, members = Site(APPS | {"max_services": 3}, STRICT), {}
    hosts = ["a.apps.test", "b.apps.test", "c.apps.test", "d.internal.apps.test", "no.test", "bad host"]
    for step in range(40):
        name = f"m{rng.randrange(6)}"
        members[name] = {"role": rng.choice("wxyz"), "hosts": ",".join(rng.sample(hosts, rng.choice((1, 1, 2))))}
        members.pop(f"m{rng.randrange(9)}", None)
        before = {host: site.route(host) for host in hosts} if step else {}
        site.see(step * REMEMBER_S / 4, **members)
        routes = [route for claim in site.claims.values() for route in claim.routes]
        assert len(routes) == len(set(routes))
        for role, service in site.table.by_name.items():
            assert {site.permits.block_of(route) for route in site.claims[role].routes} == {service.block}
        for name in members.keys() - site.refused.keys():
            role, own = members[name]["role"], members[name]["hosts"].split(",")
            assert {site.route(host) for host in own} == {role}
        for tags in members.values():
            if before.get(tags["hosts"]) == tags["role"]:
                assert site.route(tags["hosts"]) == tags["role"]
