"""Templates that extend the shipped one."""

from contextlib import closing
from dataclasses import replace

import pytest

from rosterd.config.editing.files import Sources, shipped_parts
from rosterd.config.editing.last_good import GoodTemplate, first_rollout
from rosterd.config.rendering.renderer import Renderer
from rosterd.config.templates.server_loops import separated
from rosterd.config.templates.template import MAX_TEXT, plain_includes
from rosterd.config.templates.template_engine import ignored_lines, included_names, rendered
from rosterd.config.templates.template_types import Loops
from rosterd.config.templates.template_variables import SAMPLES, in_each_service, variables
from rosterd.errors import TemplateError
from rosterd.settings import ProxySettings, Settings
from rosterd.system.state_writer import StateWriters
from testbed.balancer import TEMPLATE
from testbed.shipped import SHIPPED_SOURCE
from tests.support.rendering import EXTENDS, block, compile_template, extending

SETTINGS = Settings()
VARIABLES = variables("s", SETTINGS.proxy, SETTINGS.services, in_each_service(SETTINGS.services, SAMPLES))


def written(directory, source, **others):
    """Return the files as read, with the template under the name that the shipped one has too."""
    for name, text in {"haproxy.cfg.j2": source, **others}.items():
        (directory / name).write_text(text, encoding="utf-8")
    return Sources(None, directory / "haproxy.cfg.j2").template_files()


def test_template_without_blocks_is_the_shipped_one_and_only_its_own_file_is_watched(tmp_path):
    found = written(tmp_path, f"{EXTENDS}\n# a comment for HAProxy\n{{# one for Jinja #}}\n")
    assert rendered(found.template(), VARIABLES) == rendered(compile_template(SHIPPED_SOURCE, "shipped"), VARIABLES)
    assert found.files == (tmp_path / "haproxy.cfg.j2",)


def test_blocks_see_variables_macros_and_files_of_the_user(tmp_path):
    source = '{% extends "site" %}\n{% set limit = 7 %}\n' + block(
        "server_options", "{{ super() }}\nmaxconn {{ limit }}"
    )
    site = extending(server_options="maxqueue {{ server.id }}", backend="{% include 'rule' %}")
    text = rendered(written(tmp_path, source, site=site, rule="    timeout queue {{ ms(2) }}\n").template(), VARIABLES)
    assert "\n    timeout queue 2000ms\n" in text
    (line,) = (line for line in text.splitlines() if "server sample-v4" in line)
    assert line.split()[-4:] == ["maxqueue", "1", "maxconn", "7"]


@pytest.mark.parametrize(
    ("source", "error"),
    [
        (extending(fronted="x"), "2: the extended template has no block 'fronted'; its blocks are global, "),
        (EXTENDS + "\n# comment\n    maxconn 5\n", "4: a line outside any block is ignored"),
        (extending(frontend="") + "{% if tls %}\n{{ structure }}\n{% endif %}", "6: a line outside any block"),
        (EXTENDS + "{% if tls %}\n" + block("frontend", "x") + "{% endif %}", "3: block 'frontend' ignores the cond"),
        (extending(server_options="backup\n# why\nmaxconn 5"), "4: a # comment would hide"),
        (extending(frontend="{{ service.name }}"), "3: 'service' is undefined"),
        (extending(server_options="{{ server.tags.zone }}"), "3: the tag `zone` is not declared: name it in"),
        (extending(server_options="{{ service.request_headers.zone }}"), "3: dict has no attribute 'zone'; if that"),
        (extending(server_options="{{ server.nmae }}"), "3: server has no attribute 'nmae'"),
        (extending(backend="{{ ms('soon') }}"), "3: "),
        (extending(backend="{% if %}"), "3: Expected an expression"),
        *(
            (f"{{% extends {name} %}}", '1: .*write {% extends "rosterd:shipped" %}')
            for name in ("'haproxy.cfg.j2'", "'rosterd:shiped'", "'/usr/share/rosterd/haproxy.cfg.j2'", "shipped")
        ),
    ],
)
def test_mistake_is_reported_with_the_line_of_the_users_file(tmp_path, source, error):
    with pytest.raises(TemplateError, match=f"^{tmp_path}/haproxy.cfg.j2:{error}"):
        rendered(written(tmp_path, source).template(), VARIABLES)


def test_ignored_lines_are_only_a_warning_with_a_base_of_the_users_own(tmp_path):
    source = '{% extends "base" %}\nlost\n' + block("b", "x")
    template = written(tmp_path, source, base="{% block a %}kept{% endblock %}").template()
    assert rendered(template, VARIABLES) == "kept"
    assert template.may_ignore_lines
    assert [each.split(":")[1] for each in ignored_lines(template)] == ["2", "3"]


@pytest.mark.parametrize("use", ["{{ loop.index }}", "{{ service.servers | length }}"])
def test_reason_for_rendering_whole_names_the_line_of_the_users_file(tmp_path, use):
    template = written(tmp_path, extending(server_options=f"maxconn {use}")).template()
    assert separated(
        template, VARIABLES, Loops(frozenset({"nodes"}), VARIABLES.services), MAX_TEXT
    ).obstacle.startswith(f"{tmp_path}/haproxy.cfg.j2:3")


async def started(directory, source, line_then):
    """Start with `source` on disk, after a version with another shipped template has kept the last good one."""
    good = written(directory, extending(frontend="# mine")).template()
    then = [replace(part, source=part.source + line_then * (part.name == "rosterd:global")) for part in good.parts]
    kept = replace(good, parts=tuple(then))
    await GoodTemplate(directory, StateWriters()).keep(kept)
    with closing(Renderer()) as renderer:
        settings = Settings(proxy=ProxySettings(state_dir=directory))
        return good, kept, await first_rollout(settings, written(directory, source), renderer)


async def test_upgrade_makes_the_new_shipped_template_a_candidate_beside_the_old_one(tmp_path):
    good, kept, rollout = await started(tmp_path, extending(frontend="# mine"), "# earlier\n")
    assert (rollout.candidate.template, rollout.last_good.template) == (good, kept)


async def test_last_good_template_survives_a_rollback_that_lacks_a_variable_of_the_shipped_one(tmp_path):
    good, _, rollout = await started(tmp_path, "{% if", "{{ proxy.of_a_later_version }}\n")
    assert rollout.newest.template == good


def test_copy_of_the_outline_works_with_a_fragment_of_its_own(tmp_path):
    shipped = {part.name: part.source for part in written(tmp_path, EXTENDS).parts}
    outline = shipped["rosterd:shipped"].replace('"rosterd:stats"', '"stats"')
    found = written(tmp_path, outline, stats=shipped["rosterd:stats"].replace("refresh 5s", "refresh 9s"))
    expected = rendered(compile_template(EXTENDS, "shipped"), VARIABLES).replace("refresh 5s", "refresh 9s")
    assert rendered(found.template(), VARIABLES) == expected
    assert found.files == (tmp_path / "haproxy.cfg.j2", tmp_path / "stats")


@pytest.mark.parametrize(
    "source",
    [
        EXTENDS,
        SHIPPED_SOURCE,
        '{#\n{% include "rosterd:stats" %}\n#}',
        'a {#\n{% include "rosterd:stats" %}\n#}',
        '{% raw %}\n{% include "rosterd:stats" %}\n{% endraw %}',
        '{% include "rosterd:stats" %}{% include "mine" %}',
    ],
    ids=range(6),
)
def test_names_found_without_the_parser_are_those_of_the_parser(source):
    assert plain_includes(source) in (None, included_names(source, "t"))


def test_installed_template_is_read_without_the_parser():
    sources = (TEMPLATE.read_text(encoding="utf-8"), *(part.source for part in shipped_parts(["rosterd:shipped"])))
    assert None not in map(plain_includes, sources)
