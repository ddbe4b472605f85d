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
from testbed.loopback import free_address
from testbed.markdown import Block, Page
from tests.support.documented import TREE

PAGE: Final = Page(TREE / "docs" / "setups" / "from-haproxy.md")
FILES: Final = TREE / "tests" / "fixtures" / "running_haproxy"

NO_LINE, VALID = "a server has no line", "are valid"
LOOP: Final = """\
{% for server in services["NAME"].servers %}
    {{ server.line }} OPTIONS
{% endfor %}
"""


@dataclass(frozen=True, slots=True)
class Balancer:
    """Settings and template in a folder of their own, without running processes."""

    directory: Path
    services: str

    def check(self, template: str) -> str:
        """Return the output of `rosterd check` for this template."""
        file, settings = self.directory / "haproxy.cfg.j2", self.directory / "rosterd.toml"
        # `check` names whatever else listens on these ports, as other tests may.
        own_binds = re.sub(r"(?m)^(\s*bind\s+)[*0-9.]*:", rf"\g<1>{free_address()}:", template)
        file.write_text(own_binds, encoding="utf-8")
        shipped = (TREE / "haproxy" / "rosterd.toml").read_text(encoding="utf-8").partition("[[services]]")[0]
        shipped = shipped.replace("127.0.0.1:9780", "127.0.0.1:1")  # `check` would ask any daemon of this machine
        settings.write_text(shipped.replace("/etc/rosterd/haproxy.cfg.j2", str(file)) + self.services, encoding="utf-8")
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
    assert NO_LINE in balancer.check(template)
    assert len(answers) == 3
    for answer in answers:
        for step in blocks("diff"):
            if step.anchor == answer.anchor:
                template = edited(template, step.text)
        output = balancer.check(template)
        assert all(line in output for line in answer.text.splitlines()), output
        assert output.count("warning") == answer.text.count("cannot start"), output


# --- typical files ----------------------------------------------------------------------------------------------

SERVICES: Final[Mapping[str, Sequence[Mapping[str, Any]]]] = {
    "two_services": ({"name": "web", "port": 3000}, {"name": "api", "port": 8000}),
    "database": ({"name": "postgres", "port": 5432, "mode": "tcp"},),
    "shop": ({"name": "app", "port": 5001},),
}
SERVER: Final = re.compile(r"^\s+server (?P<name>\S+) \S+ (?P<options>.*)\n", re.MULTILINE)


def with_loop(text: str, name: str) -> str:
    """Return the text with a loop instead of the servers of one service."""
    head, title, rest = re.split(rf"^((?:backend|listen) {name}\n)", text, maxsplit=1, flags=re.MULTILINE)
    section, *others = re.split(r"^(?=\S)", rest, maxsplit=1, flags=re.MULTILINE)
    first = next(SERVER.finditer(section))
    options = re.sub(rf"\b{first['name']}\b", "{{ server.node }}", first["options"])
    loop = LOOP.replace("NAME", name).replace("OPTIONS", options)
    return "".join([head, title, SERVER.sub("", section).rstrip("\n") + "\n", loop, "\n", *others])


@pytest.mark.parametrize("name", SERVICES)
def test_file_of_a_running_haproxy_becomes_a_template(name: str, tmp_path: Path) -> None:
    """`rosterd check` names each next step."""
    services = SERVICES[name]
    balancer = Balancer(tmp_path, "\n".join(map(section_of, services)))
    template = (FILES / f"{name}.cfg").read_text(encoding="utf-8")
    for service in services:
        assert NO_LINE in balancer.check(template)
        template = with_loop(template, service["name"])
    named = re.findall(r"j2:(\d+): HAProxy cannot start", balancer.check(template))
    kept = (line for number, line in enumerate(template.splitlines(keepends=True), 1) if str(number) not in named)
    assert VALID in balancer.check("".join(kept))


def section_of(service: Mapping[str, Any]) -> str:
    """Return the settings of a service as TOML."""
    lines = (f"{key} = {value!r}" for key, value in service.items())
    return "\n".join(["[[services]]", *lines, f'match = {{ role = "{service["name"]}" }}'])


def test_every_file_is_tested() -> None:
    assert {path.stem for path in FILES.iterdir()} == set(SERVICES)
