"""docs/setups/from-haproxy.md: a running `haproxy.cfg` becomes a template, and `rosterd check` names each next step.

The page's own file gets the edits of the page. Three typical files in `tests/fixtures/running_haproxy` get the same
edits by program.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import pytest
from click.testing import CliRunner

from rosterd.cli import app
from testbed.markdown import Block, Page
from tests.support.documented import TREE

PAGE: Final = Page(TREE / "docs" / "setups" / "from-haproxy.md")
FILES: Final = TREE / "tests" / "fixtures" / "running_haproxy"

NO_DESCRIPTION, NO_SOCKET, NO_LINE, VALID = (
    "lacks the line `description rosterd:{{ structure }}`",
    "section global has no runtime socket, by which rosterd controls HAProxy",
    "a server has no line",
    "are valid",
)
LOOP: Final = """\
{% for server in services[NUMBER].servers %}
    server {{ server.name }} {{ server.address }}:{{ server.port }} id {{ server.id }} weight WEIGHT OPTIONS
    {%- if server.state.value == "maint" %} disabled{% endif +%}
{% endfor %}
""".replace("WEIGHT", '{{ 0 if server.state.value == "drain" else server.weight }}')


@dataclass(frozen=True, slots=True)
class Balancer:
    """Settings and template in a folder of their own, without running processes."""

    directory: Path
    services: str

    def check(self, template: str) -> str:
        """Return the output of `rosterd check` for this template."""
        file, settings = self.directory / "haproxy.cfg.j2", self.directory / "rosterd.toml"
        file.write_text(template, encoding="utf-8")
        settings.write_text(f'{self.services}\n[proxy]\ntemplate_file = "{file}"\n', encoding="utf-8")
        return CliRunner().invoke(app, ["check", "--settings", str(settings)]).output


def blocks(language: str) -> Iterator[Block]:
    """Yield the page's blocks of a language."""
    return (block for block in PAGE.blocks if block.language == language)


def edited(text, edit):
    """Return the text with one edit: lines with a blank or `-` are replaced by those with a blank or `+`.

    The lines have to be there exactly once, or ValueError is raised.
    """
    lines = edit.splitlines(keepends=True)
    before = "".join(line[1:] for line in lines if line[0] in " -")
    after = "".join(line[1:] for line in lines if line[0] in " +")
    whole = f"\n{text}"
    if whole.count(f"\n{before}") != 1:
        raise ValueError(f"the text does not have these lines once:\n{before}")
    return whole.replace(f"\n{before}", f"\n{after}").removeprefix("\n")


def test_steps_of_the_page_lead_from_a_file_to_a_template(tmp_path: Path) -> None:
    """After each step, `rosterd check` prints the output that the page shows."""
    (services,) = (block.text for block in blocks("toml"))
    file, *answers = blocks("text")
    balancer, template = Balancer(tmp_path, services), file.text
    assert NO_DESCRIPTION in balancer.check(template)
    assert len(answers) == 3
    for answer in answers:
        for step in blocks("diff"):
            if step.anchor == answer.anchor:
                template = edited(template, step.text)
        assert answer.text.strip() in balancer.check(template), answer.anchor


# --- typical files ----------------------------------------------------------------------------------------------

SERVICES: Final[Mapping[str, Sequence[Mapping[str, Any]]]] = {
    "two_services": ({"name": "web", "port": 3000}, {"name": "api", "port": 8000, "hosts": ["api"]}),
    "database": ({"name": "postgres", "port": 5432, "mode": "tcp", "bind": ":5432"},),
    "shop": ({"name": "app", "port": 5001},),
}
OF_THE_SUPERVISOR: Final = re.compile(r"^\s+(daemon|pidfile|user|group|chroot)\b.*\n", re.MULTILINE)
SERVER: Final = re.compile(r"^\s+server (?P<name>\S+) \S+ (?P<options>.*)\n", re.MULTILINE)


def with_global(text: str) -> str:
    """Return the text after the first step."""
    return OF_THE_SUPERVISOR.sub("", text).replace(
        "global\n",
        "global\n    description rosterd:{{ structure }}\n"
        "    hard-stop-after {{ (1000 * proxy.hard_stop_after_s) | int }}ms\n    max-spread-checks 10ms\n",
        1,
    )


def with_socket(text: str) -> str:
    """Return the text after the second step."""
    line = "    stats socket {{ proxy.runtime_socket }} mode 660 level admin expose-fd listeners\n"
    return re.sub(r"^\s+stats socket .*\n", lambda _: line, text, count=1, flags=re.MULTILINE)


def with_loop(text: str, number: int, name: str) -> str:
    """Return the text with a loop instead of the servers of one service."""
    head, title, rest = re.split(rf"^((?:backend|listen) {name}\n)", text, maxsplit=1, flags=re.MULTILINE)
    section, *others = re.split(r"^(?=\S)", rest, maxsplit=1, flags=re.MULTILINE)
    first = next(SERVER.finditer(section))
    options = re.sub(rf"\b{first['name']}\b", "{{ server.name }}", first["options"])
    loop = LOOP.replace("NUMBER", str(number)).replace("OPTIONS", options)
    return "".join([head, title, SERVER.sub("", section).rstrip("\n") + "\n", loop, "\n", *others])


@pytest.mark.parametrize("name", SERVICES)
def test_file_of_a_running_haproxy_becomes_a_template(name: str, tmp_path: Path) -> None:
    """`rosterd check` names each next step."""
    services = SERVICES[name]
    balancer = Balancer(tmp_path, "\n".join(map(section_of, services)))
    template = (FILES / f"{name}.cfg").read_text(encoding="utf-8")
    assert NO_DESCRIPTION in balancer.check(template)
    template = with_global(template)
    assert NO_SOCKET in balancer.check(template)
    template = with_socket(template)
    for number, service in enumerate(services):
        assert NO_LINE in balancer.check(template)
        template = with_loop(template, number, service["name"])
    assert VALID in balancer.check(template)


def section_of(service: Mapping[str, Any]) -> str:
    """Return the settings of a service as TOML."""
    lines = (f"{key} = {value!r}" for key, value in service.items())
    return "\n".join(["[[services]]", *lines, f'match = {{ role = "{service["name"]}" }}'])


def test_every_file_is_tested() -> None:
    assert {path.stem for path in FILES.iterdir()} == set(SERVICES)
