"""What members declare besides routes: settings, protections, redirects and further sites."""

import random
from ipaddress import ip_network

import pytest

from rosterd.members.table import inherit
from rosterd.reconcile.decide.catalog import declared_once, permits_of
from rosterd.reconcile.decide.claims_file import ClaimsFile
from rosterd.services.declared.claims import settle
from rosterd.services.declared.declarers import Declarers
from rosterd.services.keys import Duty, tag_keys, template_keys, word_of
from rosterd.services.routes import Router
from rosterd.settings import ServiceSettings, Settings
from testbed.members import record, table_of
from tests.simulation.manner import TEMPLATE
from tests.support.rendering import blueprint_of, compile_template

APPS = {"hosts": ["*.apps.test"]}
SHOP, WWW, ADMIN = "shop.apps.test", "www.apps.test", "admin.apps.test"
SETS = {
    "office": {"allow": ["10.0.0.0/8"]},
    "home": {"allow": ["192.168.0.0/16"]},
    "frames": {"response_headers": {"X-Frame-Options": "DENY"}},
}
SHIPPED = compile_template('{% extends "rosterd:shipped" %}', "shipped")


class Stage:
    """The services stage of one balancer, in which each member that is not barred gets a server."""

    def __init__(self, *blocks, sets=SETS, services=(), template=SHIPPED, claims=None):
        self.revision = blueprint_of(Settings(declared=blocks or [APPS], rules=sets, services=services), template)
        self.claims, self.served = claims or {}, {}

    def see(self, **members):
        """Take the tags of the members that are alive, by name."""
        table = table_of(*(record(name, **tags) for name, tags in members.items()))
        self.served = {
            service: {name: None for name in names if name in members} for service, names in self.served.items()
        }
        for _ in range(2):
            self.settle(table)
            self.served = {
                service.name: {
                    each.name: None
                    for each in table.members()
                    if service.matches(each.tags) and (service.name, each.name) not in self.table.barred
                }
                for service in self.table.services
            }
        self.members = {each.name: each for each in table.members()}
        return self

    def settle(self, members):
        self.applied = declared_once(self.revision, members, self.served, self.claims)
        self.table, declarers = self.applied.table, Declarers()
        declarers.follow(members, self.served, self.claims)
        self.claims = settle(self.claims, declarers.demands, permits_of(self.revision), 0.0).claims

    def __getitem__(self, name):
        return self.table.by_name[name]

    def route(self, url):
        host, _, path = url.partition("/")
        found = Router(self.table.services, "not_found", self.table.fences).matching(host, f"/{path}")
        return found[0][1] if found else None

    def servers(self, service="shop"):
        return sorted(self.served[service])

    @property
    def refused(self):
        return {name: error.text for error in self.table.errors for name in error.members}


def shop(hosts=SHOP, **tags):
    return {"role": "shop", "hosts": hosts, **tags}


def networks(*texts):
    return tuple(map(ip_network, texts))


# --- settings ---


def test_tags_tune_the_members_own_site():
    tags = {"compress": "Yes", "server_timeout_s": "300", "check.type": "connect", "server_tls": "unverified"}
    site = Stage(APPS | {"check": {"path": "/up", "rise": 5}}).see(a=shop(**tags), b={"role": "blog", "hosts": WWW})
    own, other = site["shop"], site["blog"]
    assert (own.compress, own.server_timeout_s, own.server_tls.verify) == (True, 300, False)
    assert (own.check.type, own.check.rise) == ("connect", 5)
    assert (other.compress, other.server_timeout_s, other.server_tls, other.check.type) == (
        False,
        None,
        None,
        "request",
    )


def test_tag_restores_the_prefix():
    site = Stage().see(a=shop(paths="/app", strip_path="true", restore_prefix="true"))
    assert (site.refused, site["shop"].restore_prefix) == ({}, True)


def test_shipped_template_counts_as_using_every_key():
    source = "".join(part.source for part in SHIPPED.parts)
    keys = {*tag_keys(ServiceSettings)}
    keys |= {key for key, mark in template_keys(ServiceSettings).items() if mark.duty is not Duty.MAY}
    assert [key for key in sorted(keys) if word_of(ServiceSettings, key) not in source] == []


@pytest.mark.parametrize(
    ("block", "tags", "word"),
    [
        ({}, {"compress": "gzip"}, "true or false"),
        ({}, {"server_timeout_s": "5m"}, "seconds"),
        ({}, {"server_timeout_s": "nan"}, "server_timeout_s"),
        ({}, {"server_timeout_s": "3601"}, "max_server_timeout_s"),
        ({"max_server_timeout_s": 60}, {"server_timeout_s": "61"}, "max_server_timeout_s"),
        ({}, {"check.type": "tcp"}, "connect"),
        ({}, {"check.type": "connect", "check": "/up"}, "leave out"),
        ({}, {"server_tls": "true"}, "unverified"),
        ({"server_tls": {"ca_file": "/ca.pem"}}, {"server_tls": "unverified"}, "block"),
        ({}, {"redirect_from": "*.old.apps.test"}, "wildcard"),
        ({}, {"redirect_from": SHOP}, "remove it from one"),
        ({}, {"redirect_from": "www.elsewhere.test"}, "no [[declared]] block"),
    ],
)
def test_tag_that_is_not_valid_or_would_lift_a_rule_is_refused(block, tags, word):
    site = Stage(APPS | block).see(a=shop(**tags))
    assert (word in site.refused["a"], site.table.services) == (True, ())


# --- protections ---


def test_sets_and_allow_add_to_the_rules_of_the_block():
    site = Stage(APPS | {"allow": ["10.1.0.0/16", "172.16.0.0/12"]})
    service = site.see(a=shop(rules="office, frames", allow="10.1.2.0/24,10.2.0.0/16,172.16.0.1"))["shop"]
    assert (service.allow, service.response_headers) == (networks("10.1.2.0/24"), {"X-Frame-Options": "DENY"})
    assert (site.servers(), site.refused) == (["a"], {})


def test_protection_comes_with_the_first_member_that_names_it_and_goes_with_the_last():
    site = Stage().see(old=shop())
    assert site.see(old=shop(), new=shop(rules="office"))["shop"].allow == networks("10.0.0.0/8")
    assert site.see(new=shop(rules="office"), newer=shop())["shop"].allow == networks("10.0.0.0/8")
    assert site.servers() == ["new", "newer"]
    assert site.see(newer=shop())["shop"].allow is None


@pytest.mark.parametrize(("first", "second"), [("office", "home"), ("home", "office")])
def test_of_two_sets_that_conflict_the_newcomers_is_refused(first, second):
    site = Stage().see(old=shop(rules=first)).see(old=shop(rules=first), new=shop(rules=second))
    assert (site.servers(), site["shop"].rules, list(site.refused)) == (["old"], (first,), ["new"])
    assert site.see(new=shop(rules=second)).servers() == ["new"]


@pytest.mark.parametrize(
    "tags",
    [{"rules": "ofice"}, {"rules": ""}, {"rules": "a b"}, {"rules": "office,home"}, {"allow": ""}, {"allow": "office"}],
)
def test_protection_that_cannot_be_had_keeps_the_route_and_bars_the_member(tags):
    site = Stage().see(a=shop()).see(a=shop(**tags))
    assert (site.route(SHOP), site.servers(), len(site.table.errors)) == ("shop", [], 1)
    assert Stage().see(old=shop(), new=shop(**tags)).servers() == ["old"]


@pytest.mark.parametrize("tags", [{"rule": "office"}, {"middlewares": "office"}, {"forward_auth": "authelia"}])
def test_near_miss_of_a_protection_bars_the_member(tags):
    assert Stage().see(a=shop(**tags)).servers() == []


def test_member_that_declares_nothing_serves_only_where_its_sets_apply():
    joined = {"role": "shop", "rules": "office"}
    assert Stage().see(a=shop(), b=joined).servers() == ["a"]
    assert Stage().see(a=shop(rules="office"), b=joined).servers() == ["a", "b"]
    configured = {"name": "shop", "match": {"role": "shop"}}
    assert Stage(services=[configured]).see(b=joined, other={"role": "shop", "rules": "v2"}).servers() == ["other"]
    assert Stage(services=[configured | {"rules": ["office"]}]).see(b=joined).servers() == ["b"]


@pytest.mark.parametrize("tags", [{"allow": "10.0.0.0/8"}, {"compress": "true"}])
def test_template_that_ignores_a_tag_gets_no_such_member(tags):
    site = Stage(sets={}, template=compile_template(TEMPLATE, "own")).see(a=shop(**tags))
    assert ("template" in site.refused["a"], site.served.get("shop", {})) == (True, {})


def test_claims_outlive_their_members_and_a_restart(tmp_path):
    tags = {"rules": "frames", "allow": "10.0.0.0/8", "compress": "true", "redirect_from": WWW, "admin.hosts": ADMIN}
    site = Stage().see(a=shop(**tags))
    before = site.table.services
    ClaimsFile(tmp_path).write(site.see().claims, 0.0)
    assert Stage(claims=ClaimsFile(tmp_path).read(0.0)).see().table.services == before


def test_server_of_an_unknown_member_is_barred_once_its_set_is_gone():
    claims = Stage().see(a=shop(rules="office")).claims
    for sets, barred in (SETS, set()), ({}, {("shop", "a")}):
        site = Stage(sets=sets, claims=claims)
        site.served = {"shop": {"a": None}}
        site.settle(inherit(["a"], 0.0))
        assert (site.route(SHOP), site.table.barred) == ("shop", barred)


def test_no_member_ever_serves_without_what_it_asks_for():
    chance, site, members = random.Random(56), Stage(), {}  # noqa: S311  a seeded test
    choices = {
        "rules": ["office", "home", "frames", "office,frames", "missing"],
        "allow": ["10.1.0.0/16", "192.168.1.0/24", "10.1.0.0/16,192.168.1.0/24"],
        "hosts": [WWW, "not allowed", "other.test"],
    }
    for _ in range(300):
        name = chance.choice("abcd")
        members[name] = shop() | {tag: chance.choice(each) for tag, each in choices.items() if chance.random() < 0.4}
        if chance.random() < 0.3:
            del members[name]
        for server in site.see(**members).served.get("shop", ()):
            tags, service = members[server], site["shop"]
            assert set(filter(None, tags.get("rules", "").split(","))) <= set(service.rules)
            if "allow" in tags:
                assert set(service.allow) <= set(networks(*tags["allow"].split(",")))


# --- redirects ---


def test_redirect_leads_to_the_host_that_is_written_first():
    service = Stage().see(a=shop(f"{SHOP},{ADMIN}", redirect_from=WWW))["shop"]
    assert (service.hosts[0], service.redirect_from) == (SHOP, (WWW,))


def test_redirected_name_is_claimed_like_a_host():
    redirecting, other = shop(redirect_from=WWW), {"role": "blog", "hosts": WWW, "paths": "/blog"}
    site = Stage().see(a=redirecting).see(a=redirecting, b=other)
    assert (site["shop"].redirect_from, site.route(f"{WWW}/blog"), list(site.refused)) == ((WWW,), None, ["b"])
    site = Stage().see(b=other).see(a=redirecting, b=other)
    assert (site["shop"].redirect_from, site.route(f"{WWW}/blog"), site.servers()) == ((), "blog", ["a"])
    assert list(site.refused) == ["a"]


def test_deploy_that_swaps_two_names_makes_no_loop():
    old, new = shop(redirect_from=WWW), shop(WWW, redirect_from=SHOP)
    site = Stage().see(old=old).see(old=old, new=new)
    assert (site["shop"].redirect_from, site.route(SHOP), site.route(WWW)) == ((), "shop", "shop")
    assert (site.see(new=new)["shop"].hosts, site["shop"].redirect_from) == ((WWW,), (SHOP,))


# --- further sites ---


def test_further_site_has_its_own_port_tags_and_members():
    further = {
        "admin.hosts": ADMIN,
        "admin.port": "9000",
        "admin.rules": "office",
        "api.paths": "/api",
        "api.hosts": SHOP,
    }
    site = Stage().see(old=shop(port="80"), new=shop(port="80", compress="true", **further))
    ports = {each.name: site.applied.ports.port_of(site.members["new"], each) for each in site.table.services}
    assert ports == {"shop": 80, "shop.admin": 9000, "shop.api": 80}
    assert (site.servers(), site.servers("shop.admin"), site.refused) == (["new", "old"], ["new"], {})
    assert (site["shop"].allow, site["shop.admin"].allow) == (None, networks("10.0.0.0/8"))
    assert (site.route(ADMIN), site.route(f"{SHOP}/api"), site["shop.admin"].compress) == (
        "shop.admin",
        "shop.api",
        False,
    )


def test_each_site_fails_closed_by_itself():
    site = Stage().see(a=shop(**{"admin.hosts": ADMIN, "admin.basic_auth_file": "users"}))
    assert (site.servers(), site.servers("shop.admin"), site.route(ADMIN)) == (["a"], [], "shop.admin")


def test_further_site_does_not_lead_past_a_configured_service():
    site = Stage(services=[{"name": "own", "match": {"role": "shop"}}]).see(a=shop(**{"admin.hosts": ADMIN}))
    assert list(site.table.by_name) == ["own"]


def test_role_does_not_join_the_further_site_of_its_name():
    first = shop(**{"admin.hosts": ADMIN})
    site = Stage().see(a=first).see(a=first, b={"role": "shop.admin", "hosts": WWW})
    assert (site.servers("shop.admin"), site.route(WWW), list(site.refused)) == (["a"], None, ["b"])


def test_tags_of_another_program_declare_nothing_without_a_main_site():
    assert Stage().see(a={"role": "shop", "db.hosts": ADMIN}).table.services == ()


def test_further_site_with_only_paths_is_on_the_hosts_of_the_main_one():
    site = Stage({"hosts": ["*"]}).see(a=shop(**{"admin.paths": "/admin", "admin.allow": "10.0.0.0/8"}))
    assert [site.route(url) for url in (f"{SHOP}/admin", SHOP, f"{WWW}/admin")] == ["shop.admin", "shop", None]


@pytest.mark.parametrize(
    "mistake", [{"admin.paths": "admin"}, {"admin.path": "/admin"}, {"admin.paths": "/admin", "admin.compress": "gzip"}]
)
def test_main_site_does_not_serve_the_path_of_a_protected_site_that_is_refused(mistake):
    tags = shop(port="80", **mistake, **{"admin.allow": "10.0.0.0/8"})
    assert Stage().see(a=tags).servers() == []
    assert Stage().see(a=tags | {"admin.port": "9000"}).servers() == ["a"]


@pytest.mark.parametrize("protection", [{"admn.allow": "10.0.0.0/8"}, {"admn.rules": "office"}])
@pytest.mark.parametrize("further", [{"admin.paths": "/admin"}, {"admin.hosts": ADMIN, "admin.port": "9000"}])
def test_protection_under_a_misspelt_name_closes_all_sites_of_the_member(further, protection):
    site = Stage().see(a=shop(port="80", **further, **protection))
    assert (site.servers(), site.servers("shop.admin")) == ([], [])
