"""A change of one service renders one service, and the text stays exactly that of the whole template."""

from contextlib import closing
from ipaddress import IPv4Address

import pytest

from rosterd.config.rendering.incremental_renderer import IncrementalRenderer
from rosterd.config.rendering.renderer import Renderer
from rosterd.config.templates.server_loops import separated, whole
from rosterd.config.templates.template import MAX_TEXT, Part, Template
from rosterd.config.templates.template_engine import rendered
from rosterd.config.templates.template_types import Loops
from rosterd.config.templates.template_variables import variables
from rosterd.errors import TemplateError
from rosterd.model import AdminState, Backend, Server
from rosterd.services.table import ServiceTable
from rosterd.settings import ProxySettings, ServiceSettings, Settings
from tests.support.calls import counted_calls
from tests.support.rendering import (
    EXTENDS,
    WHOLE_TEMPLATE,
    InProcessRenderer,
    blueprint_of,
    compile_template,
    extending,
)


def service(name, **keys):
    return ServiceSettings(name=name, match={"app": name}, hosts=(f"{name}.example.org",), **keys)


A, B, C = map(service, "abc")
SERIES = [(A,), (A, B), (A, B, C), (C, A, B), (C, service("a", weight=7), B), (A, C)]

PARTS = {
    "count": "{{ services | length }}",
    "loop": "{% for s in services %}{{ s.name }}{{ n }} {% endfor %}",
    "macros": "{% set all = services | length %}{% macro total() %}{{ all }}{% endmacro %}"
    "{% macro own(s) %}{{ s.weight }}{% endmacro %}",
    "base": "{% for s in services %}{{ s.name }}{% block each scoped %}{% endblock %} {% endfor %}",
}


def each(body, before=""):
    return f"{before}{{% for s in services %}}{{{{ s.name }}}}{body} {{% endfor %}}"


CACHED = {
    "own keys": each("{{ s.weight }}"),
    "settings": each("{{ limit }}", "{% set limit = proxy.maxconn %}"),
    "macro": each("{{ own(s) }}", "{% from 'macros' import own, total with context %}"),
    "included loop": "{% set n = 1 %}{% include 'loop' %}",
    "block": "{% extends 'base' %}{% block each %}{{ s.weight }}{% endblock %}",
    "test": "{% for s in services if s.weight > 7 %}{{ s.name }} {% endfor %}",
    "sorted": "{% for s in services | sort(attribute='name') %}{{ s.name }} {% endfor %}",
}
NOT_CACHED = {
    "services": each("{{ services | length }}"),
    "routes": each("{{ routes | length }}"),
    "position": each("{{ loop.index }}"),
    "variable": each("{{ m }}", "{% set n = services | length %}{% set m = n %}"),
    "tuple": each("{{ m }}", "{% set n, m = 1, services | length %}"),
    "captured variable": each("{{ n }}", "{% set n %}{{ services | length }}{% endset %}"),
    "condition": each("{{ n }}", "{% set n = 0 %}{% if false %}{% elif services[2:] %}{% set n = 1 %}{% endif %}"),
    "else": each("{{ n }}", "{% set n = 0 %}{% if false %}{% elif services[2:] %}{% else %}{% set n = 1 %}{% endif %}"),
    "with": "{% with n = services | length %}" + each("{{ n }}") + "{% endwith %}",
    "macro": each("{{ m() }}", "{% macro m() %}{{ services | length }}{% endmacro %}"),
    "alias": each("{{ m() }}", "{% from 'macros' import total as m with context %}"),
    "module": each("{{ m.all }}", "{% import 'macros' as m with context %}"),
    "include": each("{% include 'count' %}"),
    "block": "{% extends 'base' %}{% block each %}{{ services | length }}{% endblock %}",
    "self": each("{{ self.b() }}", "{% block b %}{{ services | length }}{% endblock %}"),
    "outer loop": "{% for n in [services | length] %}{% include 'loop' %}{% endfor %}",
    "included twice": "{% set n = 1 %}{% include 'loop' %}{% set n = 2 %}{% include 'loop' %}",
    "captured loop": "{% set n = 1 %}{% filter upper %}{% include 'loop' %}{% endfilter %}",
    "namespace": each("{% set n.i = n.i + 1 %}{{ n.i }}", "{% set n = namespace(i=0) %}"),
    "list": each("{{ seen['append'](1) }}{{ seen | length }}", "{% set seen = [] %}"),
}


@pytest.mark.parametrize(
    ("source", "is_cached"),
    [pytest.param(source, True, id=f"cached {name}") for name, source in CACHED.items()]
    + [pytest.param(source, False, id=name) for name, source in NOT_CACHED.items()],
)
def test_text_with_reused_iterations_equals_the_whole_text(source, is_cached):
    parts = [Part(name, part, name) for name, part in PARTS.items() if repr(name) in source]
    template, known = compile_template(source, "t.j2", parts), {}
    for proxy in ProxySettings(maxconn=100), ProxySettings(maxconn=200):
        for services in (*SERIES, SERIES[0]):
            values = variables("", proxy, services, ())
            assert whole(template, values, MAX_TEXT, known) == rendered(template, values)
    assert bool(known) is is_cached


def test_shipped_template_runs_only_for_the_new_service():
    template, proxy, known = compile_template(EXTENDS, "t.j2"), ProxySettings(last_server_grace_s=5), {}
    whole(template, variables("", proxy, (A, B), ()), MAX_TEXT, known)
    known.update(dict.fromkeys(known, "reused\n"))
    text = whole(template, variables("", proxy, (A, C, B), ()), MAX_TEXT, known)
    sections = [line.split()[1] for line in text.splitlines() if line.startswith(("frontend ", "backend "))]
    assert {name.partition(":")[0] for name in sections} & set("abc") == {"c"}


def test_unknown_filter_is_found_in_a_file_that_no_condition_includes_yet():
    source = "{% if services[5:] %}{% include 'later' %}{% endif %}"
    template = Template("t.j2", source, (Part("later", "{{ services | lenght }}", "later.j2"),))
    with pytest.raises(TemplateError, match=r"later\.j2:1: .*lenght"):
        whole(template, variables("", ProxySettings(), (A,), ()), MAX_TEXT, {})


def test_template_is_compiled_once_for_whole_texts_and_for_frames():
    template, values = compile_template(each("once"), "t.j2"), variables("", ProxySettings(), (A,), ())
    with counted_calls() as calls:
        assert whole(template, values, MAX_TEXT, {}) == separated(template, values, Loops(frozenset()), MAX_TEXT).frame
    assert calls["Sandbox.prepare"] == 1


def test_reused_text_counts_toward_the_limit():
    template, known = compile_template(each("x" * 10), "t.j2"), {}
    whole(template, variables("", ProxySettings(), (A,), ()), 20, known)
    with pytest.raises(TemplateError, match="longer than 20 characters"):
        whole(template, variables("", ProxySettings(), (A, B), ()), 20, known)


class CountingRenderer(Renderer):
    lines = 0

    async def separated(self, *arguments):
        found = await super().separated(*arguments)
        self.lines += found.lines.count("\n")
        return found


def backends_of(services):
    servers = tuple(Server(f"web-{n}", n, IPv4Address(n), 80, 100, AdminState.READY) for n in (1, 2))
    return tuple(Backend(each.name, servers) for each in services)


@pytest.mark.parametrize(
    ("by_edit", "options", "lines"),
    [
        (True, "maxconn {{ service.weight }}", [2, 2, 2, 0, 2, 2, 4]),
        (False, "maxconn {{ service.weight }}", [2, 2, 2, 0, 2, 2, 4]),
        (False, "maxconn {{ services | length }}", [2, 4, 6, 6, 6, 4, 6]),
    ],
    ids=["edit", "table", "dependent"],
)
async def test_server_lines_of_unchanged_services_are_kept_unless_they_depend_on_others(by_edit, options, lines):
    template, proxy = compile_template(extending(server_options=options), "t.j2"), ProxySettings(last_server_grace_s=5)
    canary = ServiceSettings(name="next", match={"app": "next"}, canary_of="a", canary_percent=5)
    series, counts = (*SERIES, (A, C, canary)), []
    plain = InProcessRenderer()
    with closing(CountingRenderer()) as renderer:
        incremental = IncrementalRenderer(renderer)
        first = blueprint_of(Settings(proxy=proxy, services=(A, B, C, canary)), template)
        for services in series:
            if by_edit:
                revision = await renderer.revision(Settings(proxy=proxy, services=services), template)
            else:
                revision = first.with_services(ServiceTable.of(services))
            backends, renderer.lines = backends_of(services), 0
            assert await incremental.desired(revision, backends) == await plain.desired(revision, backends)
            counts.append(renderer.lines)
    assert counts == lines


async def test_lines_of_another_template_are_not_kept_after_a_restart_of_the_process():
    settings, backends = Settings(services=(A,)), backends_of((A,))
    with closing(Renderer()) as renderer:
        incremental = IncrementalRenderer(renderer)
        for options in "maxconn 1", "maxconn 2":
            source = WHOLE_TEMPLATE.replace(" id ", f" {options} id ")
            revision = blueprint_of(settings, compile_template(source, "t.j2"))
            assert (await incremental.desired(revision, backends)).text.count(options) == 2
            renderer.close()


@pytest.mark.parametrize(
    "last",
    [{"sticky": "cookie"}, {"wait_for_server_s": 5}, {"static_servers": ("192.0.2.9:80",), "match": {}}, {}],
    ids=["sticky", "waiting", "static", "plain"],
)
def test_appending_a_service_keeps_the_digest(last):
    """Blank lines and comments before its heading belong to the section above it."""
    template = compile_template(extending(backend="# The end of {{ service.name }}.\n"), "t.j2")
    before = (A, ServiceSettings(**{"name": "b", "match": {"app": "b"}, "hosts": ("b.example.org",), **last}))
    one, other = (blueprint_of(Settings(services=each), template) for each in (before, (*before, C)))
    assert one.structure == other.structure


def test_edit_of_a_comment_for_haproxy_changes_the_digest():
    """Operators get a reload this way, for instance for a changed Lua script."""
    templates = (compile_template(extending(frontend=f"# script {version}"), "t.j2") for version in (1, 2))
    assert len({blueprint_of(Settings(), each).structure for each in templates}) == 2
