"""A file that is compiled in pieces behaves like the whole file."""

import random

import pytest

from rosterd.config.templates import pieces
from rosterd.config.templates.pieces import PIECE_PREFIX, cut
from rosterd.config.templates.server_loops import prepared, separated, whole
from rosterd.config.templates.template import MAX_TEXT, Part, Template
from rosterd.config.templates.template_engine import Sandbox, rendered
from rosterd.config.templates.template_types import Loops
from rosterd.config.templates.template_variables import SAMPLES, in_each_service, variables
from rosterd.errors import TemplateError
from rosterd.settings import ProxySettings, ServiceSettings

SERVICES = [ServiceSettings(name="shop")]
GIVEN = variables("s", ProxySettings(), SERVICES, in_each_service(SERVICES, SAMPLES))
BACKENDS = "".join(f"backend b{number}\n    balance {{{{ 'first' }}}}\n" for number in range(200))
LINES_OF_BACKENDS = 400


def compiled_pieces(source):
    loaded = prepared(Template("t.j2", source)).cache.values()
    return {id(file.root_render_func.__code__) for file in loaded if str(file.name).startswith(PIECE_PREFIX)}


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("backend b100\n", "backend b100\n    retries 2\n"),
        ("backend b100\n", "backend new\n{% if tls %}\n    retries 2\n{% endif %}\nbackend b100\n"),
        ("backend b0\n", "{% set added = 1 %}\nbackend b0\n"),
    ],
)
def test_edit_compiles_at_most_the_pieces_beside_it(old, new):
    before = compiled_pieces(BACKENDS)
    after = compiled_pieces(BACKENDS.replace(old, new))
    assert len(after) > 8
    assert len(after - before) <= 2


STATEMENTS = (
    "backend a\n",
    "listen b{{ x | default(0) }}\n",
    "frontend c\r\n",
    "    {{ x | default('unset') }} {{ _y | default('unset') }} {{ m() if m is defined else 'no macro' }}\n",
    "{% set x = 1 %}",
    "{%- set x = x | default(0) ~ 1 -%}\n",
    "{% set _y %}\nbackend d\n{% endset %}",
    "{% set x | upper %}\nbackend e\n{% endset %}",
    "{% macro m() %}\nbackend f {{ x | default('none') }}\n{% endmacro %}",
    "{% if services %}\nbackend g\n{% set x = 7 %}{% endif %}\n",
    "{% for x in (3, 4) %}\nbackend h{{ x }}\n{% endfor -%}\n",
    "{% with x = 5 %}\nbackend i{{ x }}\n{% endwith %}\n",
    "{# {% endif %}\nbackend j\n#}\n",
    "{% raw -%}\nbackend {{ k }} {% endif %}\nbackend {# l\n{% endraw %}\n",
    '{{ "{% end\nbackend m\n" }}\n',
    "  {%- if true %} \n{% endif -%}  \n\n",
    "\r",
)


@pytest.mark.seeded
def test_output_is_that_of_the_whole_file(monkeypatch):
    monkeypatch.setattr(pieces, "SECTIONS_IN_PIECE", 1)
    chance = random.Random(1)  # noqa: S311  seeded
    were_cut = 0
    for _ in range(300):
        source = "".join(chance.choices(STATEMENTS, k=5) + chance.choices(STATEMENTS[:4] * 4 + STATEMENTS[10:], k=5))
        expected = Sandbox().from_string(source).render(services=GIVEN.services)
        assert whole(Template("t.j2", source), GIVEN, MAX_TEXT, {}) == expected, source
        were_cut += bool(compiled_pieces(source))
    assert were_cut > 75


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize(
    "mistake", ["{{ missing }}", "{{ 1 | missing }}", "{{ 1 + }}", "{% endfor %}", '{% include "missing" %}']
)
def test_error_has_the_line_in_the_whole_file(mistake, newline):
    for lines_above in 0, 3:  # the second time, the piece has been compiled for another place
        source = ("#\n" * lines_above + BACKENDS + f"{mistake}\n").replace("\n", newline)
        with pytest.raises(TemplateError, match=rf"^t\.j2:{lines_above + LINES_OF_BACKENDS + 1}: "):
            rendered(Template("t.j2", source), GIVEN)


def test_included_file_sees_the_names_of_its_loop_in_each_piece():
    part = Part("part", BACKENDS + "{{ n }}\n", "part")
    assert cut(part.name, part.source).pieces
    template = Template("t.j2", '{% for n in (1, 2) %}{% include "part" %}{% endfor %}', (part,))
    assert [line for line in rendered(template, GIVEN).split("\n") if line.isdecimal()] == ["1", "2"]


def test_error_names_the_first_of_equal_pieces():
    broken = BACKENDS + "{{ missing }}\n" + BACKENDS
    parts = Part("live", broken + broken, "live"), Part("staging", broken, "staging")
    template = Template("t.j2", '{% include "live" %}{% include "staging" %}', parts)
    with pytest.raises(TemplateError, match=f"^live:{LINES_OF_BACKENDS + 1}: "):
        rendered(template, GIVEN)


def test_obstacle_has_the_line_in_the_whole_file():
    template = Template("t.j2", BACKENDS + "{{ cycler(1).next() }}\n")
    obstacle = separated(template, GIVEN, Loops(frozenset()), MAX_TEXT).obstacle
    assert obstacle.startswith(f"t.j2:{LINES_OF_BACKENDS + 1} ")


def test_servers_under_another_name_are_still_rendered_apart():
    loop = "backend shop\n{% for server in named %}\nserver {{ server.name }}\n{% endfor %}\n"
    template = Template("t.j2", "{% set named = services.shop.servers %}\n" + BACKENDS + loop)
    output = separated(template, GIVEN, Loops(frozenset({"shop"}), GIVEN.services), MAX_TEXT)
    assert (output.obstacle, output.lines) == ("", "".join(f"server {each.name}\n" for each in SAMPLES))
