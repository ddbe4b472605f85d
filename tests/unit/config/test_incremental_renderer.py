"""A text made from its changed lines is exactly the text of the whole template."""

import os
import signal
from contextlib import closing
from dataclasses import replace
from ipaddress import IPv4Address, IPv6Address

import pytest
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from rosterd.config.rendering.incremental_renderer import IncrementalRenderer
from rosterd.config.rendering.renderer import Renderer
from rosterd.config.templates.template import Part
from rosterd.errors import TemplateError
from rosterd.model import AdminState, Backend, Server
from rosterd.settings import ServiceSettings, Settings
from tests.fixtures.render.record import TREE
from tests.support.rendering import WHOLE_TEMPLATE, InProcessRenderer, blueprint_of, compile_template, extending

SETTINGS = Settings(
    services=(ServiceSettings(name="nodes"), ServiceSettings(name="tcp", match={"role": "x"}, mode="tcp", bind=":5432"))
)
SHIPPED = (TREE / "haproxy" / "haproxy.cfg.j2").read_text(encoding="utf-8")
LOOP = "{% for server in service.servers %}"


def with_option(option, before=""):
    return before + WHOLE_TEMPLATE.replace("{{ ' disabled' if", option + "{{ ' disabled' if")


PARTS = (
    Part("base", with_option("{% block options scoped %}{% endblock %}"), "base"),
    Part("names", "{% for s in services %}{{ s.name }}{% endfor %}", "names"),
    Part("whole", WHOLE_TEMPLATE, "whole"),
    Part("hidden", WHOLE_TEMPLATE.replace("service.servers", "service['servers']"), "hidden"),
    Part("position", "{{ ' backup' if loop is defined and not loop.first }}", "position"),
)
SEPARABLE = {
    "shipped": SHIPPED,
    "by name": with_option("{{ ' backup' if server.name.endswith('4') }}"),
    "between static backups": WHOLE_TEMPLATE.replace(
        LOOP, "default-server backup\nserver z 10.9.9.8:80\n" + LOOP
    ).replace("{% endfor %}", "{% endfor %}\nserver a 10.9.9.9:80\n", 1),
    "all backups at times": with_option(" backup").replace(
        LOOP, "{{ 'option allbackups' if services[1].servers }}\n" + LOOP
    ),
    "by weight": with_option("{{ ' backup' if server.weight < 8 }}"),
    "by the order of services": with_option("{{ ' backup' if not first }}").replace(
        LOOP, "{% set first = loop.first %}\n" + LOOP
    ),
    "by whether another service has servers": with_option("{{ ' backup' if services[1].servers }}"),
    "by a loop over all services": with_option("{% for s in services %} {{ s.name }}{% endfor +%}"),
    "by a captured loop": with_option(
        " {{ all }}", "{% set all %}{% for s in services %}{{ s.name }}{% endfor %}{% endset %}"
    ),
    "by a filter": with_option(" maxconn {{ services | selectattr('servers') | list | length }}"),
    "extending": extending(server_options="maxconn {{ server.weight + 1 }}", backend="# {{ service.name }}"),
    "else": WHOLE_TEMPLATE.replace("{% endfor %}", "{% else %}\n    # none\n{% endfor %}", 1),
    "by a captured file": with_option(" {{ all }}", "{% set all %}{% include 'names' %}{% endset %}"),
    "in an included file": "{% include 'whole' %}# {% include 'names' +%}\n",
    "by a block": "{% extends 'base' %}{% block options %} cookie {{ server.id }}{{ super() }}{% endblock %}",
}
INSEPARABLE = {
    "position": with_option("{{ ' backup' if not loop.first }}"),
    "position in a block": "{% extends 'base' %}{% block options %}{{ ' backup' if loop.last }}{% endblock %}",
    "position in an included file": with_option("{% block b scoped %}{% include 'position' %}{% endblock +%}"),
    "number": WHOLE_TEMPLATE + "backend many\n    fullconn {{ services[0].servers | length }}\n",
    "number for one server": with_option("{{ ' maxconn %d' % service.servers | length if server.id == 1004 }}"),
    "swallowed test": with_option("{{ ' backup' if service.servers is sequence }}"),
    "namespace": with_option("{% set n.i = n.i + 1 %} maxconn {{ n.i }}", "{% set n = namespace(i=0) %}"),
    "list": with_option("{{ seen.append(1) or '' }} maxconn {{ seen | length }}", "{% set seen = [] %}"),
    "iterator": with_option(" maxconn {{ numbers | first }}", "{% set numbers = range(1, 999) | select %}"),
    "sorted": WHOLE_TEMPLATE.replace("in service.servers", "in service.servers | sort(attribute='weight')"),
    "unrecognised in an included file": "{% include 'hidden' %}",
    "second line": WHOLE_TEMPLATE.replace(LOOP, LOOP + "\n    use-server {{ server.name }} if FALSE"),
    "second loop": WHOLE_TEMPLATE + "{% for s in services[0].servers %}\n# {{ s.name }}\n{% endfor %}",
    "captured": "{% filter replace('web-004 ', 'web-004  ') %}" + WHOLE_TEMPLATE + "{% endfilter %}",
}


class CountingRenderer(InProcessRenderer):
    def __init__(self):
        self.whole, self.lines = 0, []

    async def desired(self, *arguments):
        self.whole += 1
        return await super().desired(*arguments)

    async def separated(self, *arguments, **options):
        found = await super().separated(*arguments, **options)
        self.lines.append(found.lines.count("\n"))
        return found


def server(number, weight=100, state=AdminState.READY):
    address = IPv6Address(number + 1) if number % 3 == 0 else IPv4Address(number + 1)
    return Server(f"web-{number:03}", 1000 + number, address, 80, weight, state)


def backends(*numbers):
    return Backend("nodes", tuple(map(server, numbers))), Backend("tcp", (server(1),))


def blueprint(source):
    return blueprint_of(
        SETTINGS, compile_template(source, "t.j2", [each for each in PARTS if repr(each.name) in source])
    )


_servers = st.builds(server, st.integers(0, 6), st.sampled_from([0, 7, 100]), st.sampled_from(AdminState))
_lines = st.lists(_servers, max_size=5, unique_by=lambda each: each.name).map(
    lambda found: tuple(sorted(found, key=lambda each: each.name))
)


@pytest.mark.parametrize("name", SEPARABLE | INSEPARABLE)
@settings(max_examples=3, derandomize=True, deadline=None, phases=[Phase.generate])
@given(steps=st.lists(st.tuples(_lines, _lines, st.sampled_from([1, 1, 1, 2])), min_size=4, max_size=6))
async def test_incremental_text_equals_the_whole_text(name, steps):
    made, renderer = blueprint((SEPARABLE | INSEPARABLE)[name]), CountingRenderer()
    incremental = IncrementalRenderer(renderer)
    grown = [backends(*range(count)) for count in (2, 3, 4, 5, 6)]
    for wanted in (*grown, *((Backend("nodes", a, factor), Backend("tcp", b)) for a, b, factor in steps)):
        desired, whole = await incremental.desired(made, wanted), await InProcessRenderer().desired(made, wanted)
        assert (desired, desired.omitted) == (whole, whole.omitted)
    assert (renderer.whole == 0) is (name in SEPARABLE)


async def test_change_renders_only_the_lines_of_its_servers():
    made, renderer = blueprint(SHIPPED), CountingRenderer()
    incremental = IncrementalRenderer(renderer)
    nodes, tcp = backends(*range(50))
    await incremental.desired(made, (nodes, tcp))
    joined = nodes.with_servers({"web-077": server(77)}, ())
    desired = await incremental.desired(made, (joined, tcp))
    await incremental.desired(made, (joined.with_servers({}, ["web-003"]), tcp))
    assert renderer.lines == [0, 51, 1]
    assert "check" in desired.contents.options["nodes", "web-077"]


async def test_process_repeats_only_a_request_that_it_has():
    made = blueprint(SHIPPED)
    with closing(Renderer()) as renderer:
        incremental = IncrementalRenderer(renderer)
        for count in range(1, 9):
            wanted = backends(*range(count))
            assert await incremental.desired(made, wanted) == await InProcessRenderer().desired(made, wanted)
            if count == 3:
                await renderer.desired(blueprint(WHOLE_TEMPLATE), wanted)
            elif count == 5:
                os.kill(renderer._child._process.pid, signal.SIGKILL)
        assert incremental._inseparable is None


async def test_error_for_one_server_names_its_line_and_does_not_end_the_separation():
    made, renderer = blueprint(with_option("{{ nonsense if server.name == 'web-004' }}")), CountingRenderer()
    incremental = IncrementalRenderer(renderer)
    await incremental.desired(made, backends(1))
    with pytest.raises(TemplateError, match=r"t\.j2:7: 'nonsense' is undefined"):
        await incremental.desired(made, backends(1, 4))
    await incremental.desired(replace(made), backends(1, 2))
    assert renderer.whole == 1
