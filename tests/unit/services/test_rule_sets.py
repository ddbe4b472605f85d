from ipaddress import ip_network
from itertools import permutations

import pytest
from pydantic import ValidationError

from rosterd.config.editing.rule_files import rule_files, with_rule_files
from rosterd.errors import TemplateError
from rosterd.services.routes import Route
from rosterd.services.rule_digests import digest_of_service
from rosterd.services.rule_sets import Rulebook, RuleProblem, RuleSet
from rosterd.settings import ServiceSettings, Settings
from testbed.shipped import SHIPPED_SOURCE
from tests.support.rendering import EXTENDS, WHOLE_TEMPLATE, blueprint_of, compile_template
from tests.support.rules import BCRYPT

LOGIN = {"service": "auth", "path": "/verify"}
SETS = {
    "office": {"allow": ["10.0.0.0/8", "2001:db8::/32"], "rate_limit_per_s": 500},
    "floor": {"allow": ["10.1.0.0/16", "192.0.2.0/24"], "rate_limit_per_s": 1000, "rate_limit_burst": 200},
    "home": {"allow": ["192.168.0.0/16"]},
    "staff": {"basic_auth_file": "/staff", "auth_exempt_paths": ["/api"], "auth_exempt_methods": ["OPTIONS"]},
    "guests": {"basic_auth_file": "/guests"},
    "sso": {"forward_auth": LOGIN, "auth_exempt_paths": ["/api/hooks", "/apiary"]},
    "admins": {"forward_auth": {**LOGIN, "path": "/verify?group=admins"}},
    "deny": {"response_headers": {"X-Frame-Options": "DENY"}, "compress": True},
    "same": {"response_headers": {"x-frame-options": "SAMEORIGIN"}},
}
BOOK = Rulebook({name: RuleSet(**keys) for name, keys in SETS.items()})
APP = ServiceSettings(name="app")


def networks(*texts):
    return tuple(map(ip_network, texts))


def test_sets_only_restrict_and_in_any_order():
    for names in permutations(["office", "floor", "staff", "sso", "deny"]):
        service = APP
        for name in (*names, names[0]):
            service = BOOK.apply(service, [name])

        assert service == BOOK.apply(APP, names)
        assert service.allow == networks("10.1.0.0/16")
        assert (service.rate_limit_per_s, service.rate_limit_burst) == (500, 200)
        assert (service.auth_exempt_paths, service.auth_exempt_methods) == (("/api/hooks",), ())
        assert (service.basic_auth_file.path, service.forward_auth.path, service.compress) == (
            "/staff",
            "/verify",
            True,
        )


def test_set_exempts_nothing_from_the_services_own_password():
    service = BOOK.apply(ServiceSettings(name="app", basic_auth_file="/staff"), ["staff"])

    assert (service.auth_exempt_paths, service.auth_exempt_methods) == ((), ())


def test_members_allow_cannot_widen_that_of_its_service():
    office = BOOK.apply(APP, ["office"])

    assert BOOK.apply(office, [], networks("0.0.0.0/0")).allow == networks("10.0.0.0/8")
    assert BOOK.apply(office, [], networks("10.2.0.0/16")).allow == networks("10.2.0.0/16")
    assert BOOK.apply(office, [], networks("192.0.2.0/24")).kind == "conflict"
    assert BOOK.apply(APP, [], ()).kind == "conflict"


@pytest.mark.parametrize("names", ["office home", "staff guests", "sso admins", "deny same"])
def test_conflict_names_both_sets(names):
    problem = BOOK.apply(APP, names.split())

    assert problem.kind == "conflict"
    assert all(f"rules.{name}" in problem.reason for name in names.split())


def test_each_rule_of_a_set_changes_the_digest_that_balancers_compare():
    services = [BOOK.apply(APP, [name]) for name in SETS.keys() - {"guests"}]
    services += (BOOK.apply(APP, [name]).with_keys({"auth_exempt_paths": ()}) for name in ("staff", "sso"))
    services += BOOK.apply(APP, ["guests"]), APP

    assert len(set(map(digest_of_service, services))) == len(services)


@pytest.mark.parametrize(
    ("given", "words"),
    [
        ({"services": [{"name": "a", "rules": ["ofice"]}]}, "no rule set ofice"),
        ({"declared": [{"hosts": ["*"], "rules": ["office", "home"]}]}, "rules.home and rules.office"),
        ({"services": [{"name": "a", "mode": "tcp", "bind": ":1", "rules": ["office"]}]}, "is for mode http"),
        ({"services": [{"name": "a", "rules": ["staff"], "auth_exempt_paths": ["/x"]}]}, "in the same table"),
        ({"services": [{"name": "a"}]}, "there is no service auth"),
        ({"rules": {"empty": {}}}, "has no rule"),
        ({"rules": {"a": {"basic_auth_file": "/u", "auth_exempt_paths": ["/"]}}}, "every path"),
        ({"rules": {"a": {"forward_auth": {**LOGIN, "headers": ["Cookie"]}}}}, "not its user"),
        ({"rules": {}, "services": [{"name": "a", "restore_prefix": True}]}, "strip_path"),
    ],
)
def test_settings_that_would_not_do_what_they_say_are_refused(given, words):
    with pytest.raises(ValidationError, match=words):
        Settings.model_validate({"rules": SETS, **given})


def test_declared_service_has_the_users_of_its_blocks_set_and_of_its_own(tmp_path):
    users = tmp_path / "users"
    users.write_text(f"ada:{BCRYPT}\n")
    blocks = [{"hosts": ["*.closed.test"], "rules": ["staff"]}, {"hosts": ["*"]}]
    given = {"rules": {"staff": {"basic_auth_file": users}}, "declared": blocks}
    settings = with_rule_files(Settings.model_validate(given))
    closed, other = (block.service(0, "app", [Route("a.closed.test", "")], {}) for block in settings.declared)
    book = blueprint_of(settings, compile_template(EXTENDS, "t")).rulebook

    assert rule_files(settings) == (users,)
    assert closed.basic_auth_file.users == book.apply(other, ["staff"]).basic_auth_file.users == (("ada", BCRYPT),)
    assert not isinstance(book.apply(other, [], networks("10.0.0.0/8")), RuleProblem)


@pytest.mark.parametrize("line", ["", "{{ proxy.auth_script }}", "frontend rosterd:auth", "!is_authorized"])
def test_template_that_would_ignore_a_set_which_members_can_select_is_rejected(line):
    source = SHIPPED_SOURCE.replace(line, "other") if line else WHOLE_TEMPLATE
    settings = Settings.model_validate({"rules": {"sso": SETS["sso"]}, "declared": [{"hosts": ["*"]}]})
    with pytest.raises(TemplateError, match=r"services\.forward_auth"):
        blueprint_of(settings, compile_template(source, "t"))


def test_members_allow_is_refused_with_a_template_that_ignores_it():
    settings = Settings.model_validate({"declared": [{"hosts": ["*"]}]})
    book = blueprint_of(settings, compile_template(WHOLE_TEMPLATE, "t")).rulebook

    assert book.apply(APP, [], networks("10.0.0.0/8")).kind == "unenforced"
