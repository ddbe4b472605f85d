"""A haproxy.cfg becomes a template by one loop for each backend."""

from contextlib import closing
from dataclasses import replace
from ipaddress import ip_address

import pytest

from rosterd.config.editing.files import Sources, template_within
from rosterd.config.editing.last_good import GoodTemplate, first_rollout
from rosterd.config.rendering.incremental_renderer import IncrementalRenderer
from rosterd.config.rendering.renderer import Renderer
from rosterd.config.route_check import check_routes
from rosterd.config.templates.template_variables import SAMPLES
from rosterd.errors import SettingsError, TemplateError
from rosterd.model import Backend, ServerText
from rosterd.proxy.config_text.lines import config_lines
from rosterd.proxy.config_text.node_comments import nodes_in
from rosterd.settings import Settings
from rosterd.system.state_writer import StateWriters
from tests.support.rendering import EXTENDS, InProcessRenderer, blueprint_of, compile_template, desired_of

BACKEND = """\
backend web
{% for server in services["web"].servers %}
    {{ server.line }} check cookie {{ server.node }}
{% endfor %}
"""
WEB, API, DB = {"name": "web"}, {"name": "api"}, {"name": "db", "mode": "tcp"}


def revision_of(source, *services):
    return blueprint_of(Settings(services=services or [WEB]), compile_template(source, "t.j2"))


def lines_of(source, *servers):
    revision = revision_of(source)
    assert not revision.broken_rules
    return list(config_lines(desired_of(revision, (Backend("web", servers),)).text))


@pytest.mark.parametrize("service", ['services["web"]', "services.web", "services[0]"])
def test_line_has_all_that_rosterd_manages(service):
    lines = lines_of(BACKEND.replace('services["web"]', service), replace(SAMPLES[0], node_tag="web1"), *SAMPLES[1:])
    assert [line.text.strip() for line in lines if line.words[0] == "server"] == [
        "server sample-v4 192.0.2.1:1 id 1 weight 100 check cookie web1",
        "server sample-v6 [2001:db8::1]:2 id 2 weight 0 check cookie sample-v6",
        "server sample-off 192.0.2.2:3 id 3 weight 0 disabled check cookie sample-off",
    ]


@pytest.mark.parametrize(("name", "node_tag"), [("web1", ""), ("web1:3001", ""), ("web1-a1:3001", "web1")])
def test_machine_has_no_port_and_outlasts_a_restart(name, node_tag):
    revision = revision_of(BACKEND.replace("cookie {{ server.node }}", "verifyhost {{ server.machine }}.example.org"))
    text = desired_of(revision, (Backend("web", (replace(SAMPLES[0], name=name, node_tag=node_tag),)),)).text
    assert " verifyhost web1.example.org\n" in text
    assert nodes_in(text).get(name, "") == node_tag


def test_wrong_name_gets_the_names_that_exist():
    with pytest.raises(TemplateError, match=r"t\.j2:2: .*'web'.* api, db$"):
        revision_of(BACKEND, API, DB)


async def test_changes_render_only_their_lines_and_keep_the_structure():
    revision, renderer = revision_of(BACKEND), IncrementalRenderer(InProcessRenderer())
    one, two = (replace(SAMPLES[0], name=f"web{n}-a1", id=n, node_tag=f"web{n}") for n in (1, 2))
    structures = set()
    for servers in (), (one,), (one, two), (replace(one, name="web1-b2"), two), (two,):
        backends = (Backend("web", servers),)
        desired = await renderer.desired(revision, backends)
        assert isinstance(desired.written, ServerText)
        assert desired.text == desired_of(revision, backends).text
        assert nodes_in(desired.text) == {server.name: server.node for server in servers}
        structures.add(desired.structure)
    assert len(structures) == 1


@pytest.mark.parametrize(
    "head",
    [
        "",
        "global\n",
        "global # the process\r\n",
        "global\n    description our balancer\n",
        "global\n    description one\ndefaults\nglobal\n    description two\n",
        "global\n    # description rosterd:{{ structure }}\n",
        "global\n    description rosterd:{{ structure }}\n",
        "global\n    stats socket {{ proxy.runtime_socket }} level admin\n",
        "global\n    stats socket /run/haproxy/admin.sock level admin\n",
        'global\n    stats socket "${ADMIN}"\n',
        "frontend www\n    description rosterd:{{ structure }}\n",
        ".if defined(X)\nglobal\n.endif\n",
    ],
)
def test_description_and_socket_are_added_where_they_are_missing(head):
    lines = lines_of(head + BACKEND)
    certain = [line.words for line in lines if line.section.keyword == "global" and not line.is_conditional]
    *others, shown = (words[1] for words in certain if words[0] == "description")
    assert shown.startswith("rosterd:")
    assert not any(each.startswith("rosterd:") for each in others)
    (socket,) = (words for words in certain if "/run/rosterd/haproxy.sock" in words)
    assert "admin" in socket


def test_template_that_names_the_socket_by_a_variable_gets_no_second_one():
    head = 'global\n    description rosterd:{{ structure }}\n    stats socket "$SOCKET" level admin\n'
    assert sum(line.words[0] == "stats" for line in lines_of(head + BACKEND)) == 1


@pytest.mark.parametrize(
    ("source", "refused"),
    [
        (EXTENDS, ["services[2].bind", "services[1]"]),
        ("use_backend %[req.hdr(host),map({{ proxy.hosts_file }})]", ["services[1]"]),
        ("{% for route in routes %}{% endfor %}", ["services[1]"]),
        ('bind {{ services["db"].bind }}', ["services[2].bind"]),
        ("bind {{ proxy.http_bind }},{{ tls.bind }}\n# hosts, paths and routes\n{# service.bind #}", []),
        ('{{ services["hosts"].port }} {{ services.bind.port }} {% include "rosterd:json-log" %}', []),
    ],
)
@pytest.mark.parametrize("second", [API, {**API, "paths": ["/"]}])
def test_service_needs_a_route_only_if_the_template_uses_it(source, refused, second):
    problems = ()
    try:
        check_routes(compile_template(source, "t.j2"), Settings(services=[WEB, second, DB]))
    except SettingsError as error:
        problems = error.problems
    assert [problem.partition(":")[0] for problem in problems] == refused


async def test_daemon_starts_from_the_last_good_settings_if_a_service_lacks_its_route(tmp_path):
    file = tmp_path / "t.j2"
    file.write_text(EXTENDS)
    good, bad = (Settings(services=each, proxy={"state_dir": tmp_path}) for each in ([WEB], [WEB, API]))
    text = template_within(Sources(None, file))
    await GoodTemplate(tmp_path, StateWriters()).keep(text.template())
    with closing(Renderer()) as renderer:
        assert (await first_rollout(bad, text, renderer, good)).newest.settings == good
        with pytest.raises(SettingsError):
            await first_rollout(bad, text, renderer)


def test_no_member_can_claim_a_listener_of_the_template():
    assert (ip_address("192.0.2.1"), 8443) in revision_of(f"frontend www\n    bind 192.0.2.1:8443\n{BACKEND}").binds


@pytest.mark.parametrize("node", ["id", "weight", "disabled"])
def test_node_that_is_named_like_an_option_keeps_its_cookie(node):
    desired = desired_of(revision_of(BACKEND), (Backend("web", (replace(SAMPLES[0], node_tag=node),)),))
    assert list(desired.contents.options.values()) == [("check", "cookie", node)]


@pytest.mark.parametrize(
    ("line", "spreads"), [("", ["2ms"]), ("max-spread-checks 1s", ["1s"]), ("description rosterd:{{ structure }}", [])]
)
def test_first_checks_are_prompt_unless_the_template_decides(line, spreads):
    lines = lines_of(f"global\n    {line}\n{BACKEND}")
    assert [line.words[1] for line in lines if line.words[0] == "max-spread-checks"] == spreads
