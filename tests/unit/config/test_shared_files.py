"""Templates share the work on their unchanged files."""

import pytest

from rosterd.config.editing.files import with_current_shipped
from rosterd.config.templates.server_loops import prepared, whole
from rosterd.config.templates.template import MAX_TEXT, Part, Template
from rosterd.config.templates.template_engine import rendered
from rosterd.config.templates.template_variables import variables
from rosterd.errors import TemplateError
from rosterd.settings import ProxySettings, ServiceSettings
from tests.support.rendering import extending


def shipped_with(line):
    return with_current_shipped(Template("t.j2", extending(frontend=line)))


def with_services(*names):
    return variables("s", ProxySettings(), [ServiceSettings(name=name) for name in names], ())


def test_edit_compiles_no_unchanged_file():
    before, after = shipped_with("# before"), shipped_with("# after")
    for part in before.parts:
        old, new = (prepared(template).get_template(part.name) for template in (before, after))
        assert old.root_render_func.__code__ is new.root_render_func.__code__, part.name


def test_error_names_the_path_of_each_copy_of_a_file():
    source = "{% macro broken() %}\n{{ missing }}{% endmacro %}\n{{ broken() }}"
    for path in "edited.j2", "last-good.j2":
        with pytest.raises(TemplateError, match=f"^{path}:2: "):
            rendered(Template(path, source), with_services("shop"))


def test_fragment_of_an_unused_feature_is_not_compiled():
    template = shipped_with("# without logins")
    whole(template, with_services("shop"), MAX_TEXT, {})
    loaded = {file.name for file in prepared(template).cache.values()}
    assert "rosterd:access" in loaded
    assert loaded.isdisjoint({"rosterd:login", "rosterd:passwords", "rosterd:acme"})


def test_unchanged_file_follows_an_edit_of_the_file_that_includes_it():
    part, known = Part("part", "{% for service in services %}{{ service.name }}{{ n }} {% endfor %}", "part"), {}
    for source in (
        "{% set n = 1 %}HERE",
        "{% set n = 2 %}HERE",
        "{% set n = services | length %}HERE",
        "{% for n in (1, 2) %}HERE{% endfor %}",
        "{% set n = 1 %}{% filter upper %}HERE{% endfilter %}",
        "{% set n = cycler(3).next() %}HERE",
    ):
        template = Template("t.j2", source.replace("HERE", '{% include "part" %}'), (part,))
        for given in with_services("a"), with_services("a", "b"):
            assert whole(template, given, MAX_TEXT, known) == rendered(template, given), source
