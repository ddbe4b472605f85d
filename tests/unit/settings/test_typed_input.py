"""Settings as people type them give the result of the clean form, or a message with the place and the remedy."""

import json
import re
from pathlib import Path

import pytest

from rosterd.errors import SettingsError
from rosterd.settings import doubtful_values, load, load_admin
from rosterd.settings.load import variable_of
from tests.support.settings_files import Set, Write, all_keys, messages_of, problems_of

OF_BLOCK = {(), ("hosts",), ("max_services",)}  # its other keys are those of a service
KEYS = {".".join(path): types for path, types in all_keys() if path[0] != "declared" or path[1:] in OF_BLOCK}
ODD_VALUES = (
    *("true", "-1", "1.2", "1e99", "nan", "2020-01-01", '""', '"x"', '"1,5"', f'"{"a" * 300}"', f'"{"9" * 5000}"'),
    *('"a\\u0000"', "[1]", '[""]', "[{}]", "{a = 1}", '{"a b" = "c"}'),
)
OF_PYDANTIC = re.compile(r"should |Input |Unable to |Field required|<class|\[key\]|embedded null")


def line(key: str, value: str) -> str:
    section, _, rest = key.partition(".")
    if section == "declared" and rest:
        return f"[[declared]]\n{rest} = {value}\n" + ("" if rest == "hosts" else "hosts = ['*']")
    if section == "rules" and rest:
        return f"[rules.a]\n{rest} = {value}"
    if section != "services" or not rest:
        return f"{key} = {value}"
    return f"[[services]]\n{rest} = {value}\n" + ("" if rest == "name" else "name = 'a'")


def test_no_key_is_refused_in_the_words_of_the_library(write: Write) -> None:
    problems: list[str] = []
    for key in KEYS:
        for value in ODD_VALUES:
            try:
                load(write(line(key, value)))
            except SettingsError as error:
                problems += error.problems
    assert len(problems) > len(KEYS)
    assert [problem for problem in problems if OF_PYDANTIC.search(problem)] == []


def test_true_is_no_number(write: Write) -> None:
    numbers = [key for key, types in KEYS.items() if types & {int, float}]
    assert {"services.canary_percent", "policy.own_ports", "services.check.port"} < set(numbers)
    for key in numbers:
        for value in ("true", "[true]"):
            assert any("instead of true" in problem for problem in problems_of(write(line(key, value)))), key


def test_switch_as_a_number_and_false_for_off_keep_their_meaning(write: Write) -> None:
    settings = load(write("proxy.keep_counters = 1\nproxy.retries = false\npolicy.hold_s = '5'"))
    assert (settings.proxy.keep_counters, settings.proxy.retries, settings.policy.hold_s) == (True, 0, 5)


@pytest.mark.parametrize("path", ["~/x", "$HOME/x", "/x\r", '"/x"'])
def test_path_that_needs_a_shell_is_refused(write: Write, path: str) -> None:
    for key in (key for key, types in KEYS.items() if Path in types):
        (problem,) = problems_of(write(line(key, json.dumps(path))))
        assert re.search("full path|remove it", problem), key


@pytest.mark.parametrize(
    ("key", "value", "words"),
    [
        ("services.paths", '["/api,/v2"]', '["/api", "/v2"]'),
        ("services.paths", '["/api, /v2"]', '["/api", "/v2"]'),
        ("services.paths", '["/api/:id"]', 'write "/api"'),
        ("services.paths", '["/api/{id}/x"]', 'write "/api"'),
        ("services.hosts", '["a.org,b.org"]', '["a.org", "b.org"]'),
        ("services.spill_priority", '["eu,us"]', '["eu", "us"]'),
        ("services.match", '{ role = "web*" }', "one exact value"),
        ("services.match", '{ service.api = "yes" }', '"service.api"'),
        ("services.match", "{ version = 2 }", "in quotes"),
        ("services.hosts", f'["{"a" * 254}"]', "limit of a host name is 253"),
        ("services.check.host", f'"{"a" * 254}"', "limit of a host name is 253"),
        ("admin.hosts", f'["{"a" * 254}"]', "limit of a host name is 253"),
        ("services.static_servers", json.dumps([f"a:{port + 1}" for port in range(1001)]), "limit of 1,000"),
        ("services.server_maxconn", str(2**32), "at most 2,147,483,647"),
        ("services.panic_ratio", "50", "0.5 for 50%"),
        ("proxy.server_timeout_s", "600000", "write seconds"),
        ("proxy.http_bind", '":80,8080"', "write :8080"),
        ("proxy.state_dir", '""', "write a directory"),
        ("proxy.runtime_bind", '"localhost:9999"', "127.0.0.1"),
        ("tls.min_version", "1.3", "in quotes"),
        ("policy.hold_s", "10s", "without unit"),
    ],
    ids=lambda text: text[:24],
)
def test_value_that_would_be_misread_is_refused_with_the_remedy(write: Write, key: str, value: str, words: str) -> None:
    (problem,) = problems_of(write(line(key, value)))
    assert words in problem


def test_comma_and_colon_may_be_part_of_a_path(write: Write) -> None:
    paths = ("/maps/@1,2", "/jobs:run", "/:w:/r")
    assert load(write(line("services.paths", json.dumps(paths)))).services[0].paths == paths


def test_match_ignores_whitespace_as_tags_do(write: Write) -> None:
    assert load(write(line("services.match", '{ "role " = " web" }'))).services[0].matches({"role": "web"})


@pytest.mark.parametrize(
    ("keys", "warned"),
    [
        ('match = { role = "web,api" }', ["services[0].match.role"]),
        (r"check = { send = 'PING\r\n' }", ["services[0].check.send"]),
        (r'check = { send = "PING\r\n" }', []),
        ("max_ejected_ratio = 0.5", ["services[0].max_ejected_ratio"]),
        ("max_waiting = 5", ["services[0].max_waiting"]),
    ],
)
def test_value_that_may_be_meant_literally_gets_a_warning(write: Write, keys: str, warned: list[str]) -> None:
    services = load(write(f"[[services]]\nname = 'a'\nmode = 'tcp'\nbind = ':81'\n{keys}")).services
    assert [warning.partition(": ")[0] for warning in doubtful_values(services)] == warned


@pytest.mark.parametrize(
    ("key", "items"),
    [
        ("proxy.trusted_proxies", ["10.0.0.0/8", "192.168.0.0/16"]),
        ("policy.networks", ["fd00::/8"]),
        ("policy.own_ports", ["80", "81"]),
        ("serf.seeds", ["[fd00::1]:7946", "web"]),
        ("admin.hosts", ["a.org", "b.org"]),
    ],
)
def test_list_in_a_variable_may_have_commas(set_variable: Set, key: str, items: list[str]) -> None:
    set_variable(variable_of(key), json.dumps(items))
    wanted = load(None)
    for text in (",".join(items), f" {', '.join(items)},\r", " ".join(items)):
        set_variable(variable_of(key), text)
        assert load(None) == wanted


@pytest.mark.parametrize(
    ("variable", "text", "words"),
    [
        ("ROSTERD_SERVICES", '[{"name":"app"},]', "column 16: a comma follows the last item"),
        ("ROSTERD_SERVICES", '[\n{"name":"app",}\n]', "line 2, column 14: a comma follows the last item"),
        ("ROSTERD_SERVICES", "[{'name':'app'}]", "column 3: found a single quote"),
        ("ROSTERD_SERVICES", '[{"name":app}]', "column 10: found a bare word"),
        ("ROSTERD_SERVICES", "[{\u201cname\u201d:1}]", "column 3: found left double quotation mark"),
        ("ROSTERD_SERVICES", '[{"name":"app"}', "column 16: it ends too early"),
        ("ROSTERD_SERVICES", '[{"name":"a","name":"b"}]', "'name' has two values"),
        ("ROSTERD_SERVICES__0__PORT", "80", "write ROSTERD_SERVICES="),
        ("ROSTERD_POLICY__NETWORKS", "[10.0.0.0/8]", "without brackets"),
        ("ROSTERD_POLICY__NETWORKS", "", "write []"),
    ],
)
def test_error_in_a_variable_has_place_and_cause(set_variable: Set, variable: str, text: str, words: str) -> None:
    set_variable(variable, text)
    (problem,) = messages_of(None)
    assert problem.startswith(f"{variable}: ")
    assert words in problem


def test_section_admin_alone_has_the_same_messages(write: Write) -> None:
    path = write("[admin]\nlisten = 80")
    with pytest.raises(SettingsError) as refused:
        load_admin(path)
    assert list(refused.value.problems) == messages_of(path)
