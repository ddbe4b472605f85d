"""Tags that look like a setting, and have no effect."""

import pytest

from rosterd.services.routes import Route
from rosterd.services.unused_tags import TagCheck, warnings_by_tag
from rosterd.settings import Settings
from testbed.members import record, table_of

OFFICE = "10.0.0.0/8"


def configured(*others, **keys):
    return Settings(services=[{"name": "shop", "match": {"role": "shop"}, **keys}, *others]).services


def declared(**keys):
    (block,) = Settings(declared=[{"hosts": ["*"], **keys}]).declared
    return (block.service(0, "shop", (Route("shop.test", ""),), {}),)


def judged(services, tags):
    """Return the warnings for a member with the role shop, and the services that it is barred from."""
    check = TagCheck(has_blocks=services[0].source == "declared")
    table = table_of(record("web", **{"role": "shop", **tags}))
    check.follow(table, services)
    return [each.text for each in warnings_by_tag(check.found, table)], [each.service for each in check.errors({})]


@pytest.mark.parametrize(
    ("tag", "meant"),
    [
        ("path", "paths"),
        ("Paths", "paths"),
        ("prot", "port"),
        ("wieght", "weight"),
        ("strip-path", "strip_path"),
        ("protokol", "protocol"),
        ("check.path", "check"),
        ("retries", "retries"),
        ("maintenance", "maintenance"),
        ("rate_limit", "rate_limit_per_s"),
        ("server_timeout", "server_timeout_s"),
        ("redirect-from", "redirect_from"),
        ("allowed", "allow"),
    ],
)
def test_setting_or_near_miss_is_a_warning_that_names_what_was_meant(tag, meant):
    (warning,), barred = judged(declared(), {"hosts": "shop.test", tag: "secret"})
    assert (repr(tag) in warning, f" {meant} " in warning, "secret" in warning, barred) == (True, True, False, [])


def test_tags_of_rosterd_and_of_other_programs_are_left_alone():
    own = ("node", "registrar", "registrar.port", "enable", "service.api", "port.api", "weight.api", "hosts", "sticky")
    others = ("zone", "stage", "kind", "model", "rack", "version", "dc", "env", "height", "yellow", "author", "host")
    assert judged(declared(), dict.fromkeys((*own, *others), "10")) == ([], [])
    assert judged(configured(), {"role": "database", "mode": "primary", "allow": OFFICE}) == ([], [])


@pytest.mark.parametrize(
    ("services", "tags"),
    [
        (configured(), {"hosts": "shop.test"}),
        (configured(), {"sticky": "cookie"}),
        (declared(), {"check": "/up"}),
        (declared(), {"role": "blog", "host": "blog.test"}),
    ],
)
def test_tag_that_needs_something_else_is_a_warning(services, tags):
    warnings, barred = judged(services, tags)
    assert (len(warnings), barred) == (1, [])


@pytest.mark.parametrize("services", [configured(), declared(), declared(allow=["10.0.0.0/7"])])
@pytest.mark.parametrize(
    ("tag", "value"),
    [
        ("allow", OFFICE),
        ("allow", "10.0.0.0/33"),
        ("Allow", "2001:db8::/32"),
        ("alow", OFFICE),
        ("allow_from", OFFICE),
        ("ipwhitelist.sourcerange", OFFICE),
        ("basic_auth_file", "/etc/rosterd/users"),
        ("basic-auth", "true"),
        ("basicauth.users", "ada"),
        ("htpasswd", "users"),
    ],
)
def test_member_that_asks_for_a_protection_is_barred_without_it(services, tag, value):
    assert judged(services, {tag: value}) == ([], ["shop"])


def test_auth_is_no_warning_as_another_programs_tag_or_as_the_name_of_a_site():
    assert judged(configured(), {"auth": "ldap"}) == ([], [])
    assert judged(declared(), {"hosts": "shop.test", "auth.hosts": "auth.test", "auth.port": "9091"}) == ([], [])


@pytest.mark.parametrize("label", ["auth", "password", "login", "sso", "auth.users"])
@pytest.mark.parametrize("origin", [{"registrar": "web1/0123"}, {}], ids=["container", "machine"])
def test_label_or_tag_that_asks_for_a_login_closes_a_site_that_has_none(label, origin):
    container = {"hosts": "shop.test", **origin}
    assert judged(declared(), {**container, label: "secret"}) == ([], ["shop"])
    for services, value in (declared(basic_auth_file="/users"), "secret"), (declared(), "false"), (declared(), "none"):
        warnings, barred = judged(services, {**container, label: value})
        assert (len(warnings), barred) == (1, [])


def test_label_that_asks_for_a_login_closes_only_its_own_site():
    (main,) = declared()
    admin = main.model_copy(update={"name": "shop.admin"})
    tags = {"hosts": "shop.test", "registrar": "web1/0123", "admin.paths": "/admin", "admin.password": "secret"}
    assert judged((main, admin), tags) == ([], ["shop.admin"])
    assert judged((main,), tags)[1] == ["shop"]  # the further site was refused, so the main one would serve /admin


def test_doubtful_request_bars_only_from_a_declared_service():
    assert judged(declared(), {"allow": "office"})[1] == ["shop"]
    assert judged(configured(), {"allow": "robots"})[1] == []
    assert judged(declared(), {"basic_auth": "false"})[1] == []


def test_service_that_has_the_protection_keeps_the_member():
    canary = {"name": "next", "match": {"role": "next"}, "canary_of": "shop", "canary_percent": 5}
    services = configured(canary, allow=["10.1.0.0/16", "192.0.2.1"], basic_auth_file="/users")
    for role in ("shop", "next"):
        warnings, barred = judged(services, {"role": role, "allow": f"{OFFICE},192.0.2.0/24", "basic_auth_file": "x"})
        assert (len(warnings), barred) == (2, [])
    assert judged(services, {"role": "next", "allow": OFFICE})[1] == ["next"]
    assert judged(services, {"deny": f"{OFFICE},192.0.2.0/24"})[1] == ["shop"]


@pytest.mark.parametrize(
    "services",
    [configured(match={"allow": OFFICE}), configured(tags={"allow": "[0-9./]+"}), declared(prefer="allow")],
)
def test_tag_that_the_settings_name_has_an_effect(services):
    assert judged(services, {"allow": OFFICE}) == ([], [])


def test_findings_follow_members_and_services():
    check, table = TagCheck(has_blocks=False), table_of(record("web", role="shop", allow=OFFICE))
    check.follow(table, configured())
    assert [(each.members, each.spared) for each in check.errors({"shop": {"web": None}})] == [(("web",), frozenset())]
    check.follow(table, configured(allow=[OFFICE]))
    assert (check.errors({}), list(check.found)) == ((), ["web"])
    check.follow(table, configured())
    check.follow(table_of(), configured())
    assert (check.errors({}), check.found) == ((), {})
