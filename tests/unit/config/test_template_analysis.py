import pytest
from jinja2 import nodes

from rosterd.config.templates.template_analysis import statements_in
from rosterd.config.templates.template_engine import Sandbox

INCLUDE = '{% include "part" %}'


@pytest.mark.parametrize(
    "source",
    [
        "{% if a %}HERE{% elif b %}HERE{% else %}HERE{% endif %}",
        "{% for a in b %}HERE{% else %}HERE{% endfor %}",
        "{% block a %}{% with b = 1 %}HERE{% endwith %}{% endblock %}",
        "{% macro a() %}HERE{% endmacro %}{% call a() %}HERE{% endcall %}",
        "{% set a | trim %}HERE{% endset %}{% filter upper %}HERE{% endfilter %}",
        "{% autoescape true %}HERE{% endautoescape %}",
    ],
)
def test_statements_are_found_wherever_jinja_allows_them(source):
    tree = Sandbox().parse(source.replace("HERE", INCLUDE))
    assert len(list(statements_in(tree, nodes.Include))) == source.count("HERE")
    assert list(statements_in(tree, nodes.Stmt)) == list(tree.find_all(nodes.Stmt))
