import pytest
from pydantic import ValidationError

from rosterd.config.ignored_settings import ignored_settings
from rosterd.errors import TemplateError
from rosterd.proxy.config_text.host_map import host_changes
from rosterd.services.rules import rule_set
from rosterd.settings import ServiceSettings, Settings
from testbed.shipped import SHIPPED_SOURCE
from tests.support.rendering import EXTENDS, WHOLE_TEMPLATE, blueprint_of, compile_template, desired_of

TCP = {"mode": "tcp", "bind": ":6000"}
CANARY = {"canary_of": "main", "canary_percent": 5}
ALL = {
    "allow": ["10.0.0.0/8"],
    "basic_auth_file": "/users",
    "rate_limit_per_s": 1,
    "rate_limit_burst": 2,
    "request_headers": {"A": "b"},
    "response_headers": {"A": "b"},
    "compress": True,
    "maintenance": True,
    "maintenance_file": "/page",
}


@pytest.mark.parametrize(
    ("keys", "cause"),
    [
        ({"allow": []}, "is empty"),
        ({"allow": ["10.0.0.1/8"]}, "ambiguous"),
        ({"basic_auth_file": "users"}, "full path"),
        ({"basic_auth_file": {"path": "/a", "users": []}}, "full path"),
        ({"rate_limit_burst": 5}, "only with rate_limit_per_s"),
        ({"redirect_from": ["a.test"]}, "first name of `hosts`"),
        ({"hosts": ["*.a.test"], "redirect_from": ["b.test"]}, "first name of `hosts`"),
        ({"hosts": ["a.test"], "redirect_from": ["*.b.test"]}, "wildcard"),
        ({"hosts": ["a.test"], "redirect_from": ["Main.test"]}, "already leads to main"),
        ({"request_headers": {"A b": "c"}}, "not the name"),
        ({"request_headers": {"A": "b\n    http-request allow"}}, "one line"),
        ({"request_headers": {"Content-Length": "1"}}, "protocol"),
        ({"response_headers": {"A": "1", "a": "2"}}, "two spellings"),
        ({"response_headers": {"A": "x" * 5000}}, "limit"),
        *(({**TCP, key: ALL[key]}, "mode http") for key in sorted(ALL.keys() - {"allow", "rate_limit_burst"})),
        *(({**CANARY, key: ALL[key]}, "set it on main") for key in sorted(ALL.keys() - {"rate_limit_burst"})),
    ],
)
def test_mistake_is_refused(keys, cause):
    with pytest.raises(ValidationError, match=cause):
        Settings(services=[{"name": "main", "hosts": ["main.test"]}, {"name": "a", **keys}])


def test_services_share_lines_exactly_if_their_rules_are_equal():
    def name(service="a", **keys):
        return rule_set(ServiceSettings(name=service, **keys))

    assert (name(), name(compress=True, maintenance=True)) == (None, None)
    assert name(**ALL) == name("b", **ALL, hosts=["b.test"])
    assert len({name(**ALL), name(**ALL | {"allow": ["10.0.0.0/9"]}), name(**ALL | {"basic_auth_file": "/b"})}) == 3


def test_further_service_with_known_rules_changes_only_the_map_and_its_rules_outlast_its_route():
    def desired(*names):
        settings = Settings(services=[{"name": name, "hosts": [name], "allow": ["10.0.0.0/8"]} for name in names])
        return desired_of(blueprint_of(settings, compile_template(EXTENDS, "t")), ())

    one, two = desired("a"), desired("a", "b")
    assert one.structure == two.structure
    added = [each.name for each in host_changes(one.contents.hosts, two.contents.hosts, "map")]
    assert added.index("b:RULES") < added.index("b")
    assert [each.name for each in host_changes({"b": "b", "b:RULES": "rules:1"}, {}, "map")] == ["b", "b:RULES"]


def test_shipped_template_ignores_no_key_and_a_whole_one_is_warned_of():
    keys = {key: ALL[key] for key in ALL.keys() - {"allow", "basic_auth_file"}} | {"redirect_from": ["b.test"]}
    settings = Settings(services=[{"name": "a", "hosts": ["a.test"], **keys}])
    assert list(ignored_settings(compile_template(EXTENDS, "t"), settings)) == []
    assert len(list(ignored_settings(compile_template(WHOLE_TEMPLATE, "t"), settings))) == len(keys)


@pytest.mark.parametrize("key", ["allow", "basic_auth_file"])
@pytest.mark.parametrize("section", ["services", "declared"])
@pytest.mark.parametrize(
    "source",
    [
        WHOLE_TEMPLATE,
        WHOLE_TEMPLATE + "# service.allow service.basic_auth_file 10.0.0.0/8 http_auth\n",
        SHIPPED_SOURCE.replace("    acl {{ name }} {{ address }}", "#").replace("http_auth", "other"),
        "".join(line for line in SHIPPED_SOURCE.splitlines(True) if "deny deny_status 40" not in line),
    ],
    ids=["whole", "comment", "lines removed", "refusals removed"],
)
def test_template_that_would_leave_a_service_open_is_rejected(source, section, key):
    given = {"name": "a"} if section == "services" else {"hosts": ["*.test"]}
    settings = Settings.model_validate({section: [{**given, key: ALL[key]}]})
    with pytest.raises(TemplateError, match=f"services.{key}"):
        blueprint_of(settings, compile_template(source, "t"))
