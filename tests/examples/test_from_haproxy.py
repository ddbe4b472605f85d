"""docs/setups/from-haproxy.md: a running `haproxy.cfg` becomes a template, and `rosterd check` names each next step.

The page's own file gets the edits of the page. Three typical files in `tests/fixtures/running_haproxy` get the same
edits by program.
"""

import json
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

CONSUL, FINISHED = "from-consul-template", "the-finished-files"
NO_STEPS: Final = ("go-back", CONSUL, FINISHED)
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
    settings: str

    def check(self, template: str) -> str:
        """Return the output of `rosterd check` for this template."""
        # `check` names whatever else listens on these ports, as other tests may.
        own_binds = re.sub(r"(?m)^(\s*bind\s+)[*0-9.]*:", rf"\g<1>{free_address()}:", template)
        return CliRunner().invoke(app, ["check", "--settings", self._write(own_binds)]).output

    def render(self, template: str, *tags: Mapping[str, str]) -> str:
        """Return the configuration for the members web1, web2 and so on, which have these tags."""
        members = [
            {"name": f"web{number}", "address": f"192.0.2.1{number}", "status": "alive", "tags": each}
            for number, each in enumerate(tags, 1)
        ]
        arguments = ["render", "--settings", self._write(template), "--members", "-"]
        done = CliRunner().invoke(app, arguments, input=json.dumps({"members": members}))
        assert done.exit_code == 0, done.output
        return done.stdout

    def _write(self, template: str) -> str:
        """Write the template, and the shipped settings with this balancer's keys. Return the settings' path."""
        file, settings = self.directory / "haproxy.cfg.j2", self.directory / "rosterd.toml"
        file.write_text(template, encoding="utf-8")
        shipped = (TREE / "haproxy" / "rosterd.toml").read_text(encoding="utf-8").partition("[[services]]")[0]
        shipped = shipped.replace("127.0.0.1:9780", "127.0.0.1:1")  # `check` would ask any daemon of this machine
        sections, heading, services = self.settings.partition("[[services]]")
        if sections:  # a whole file, which replaces the shipped one
            shipped = sections.replace(
                "[proxy]\n", f'[admin]\nlisten = "127.0.0.1:1"\n[proxy]\ntemplate_file = "{file}"\n'
            )
        shipped = shipped.replace("/etc/rosterd/haproxy.cfg.j2", str(file))
        settings.write_text(shipped + heading + services, encoding="utf-8")
        return str(settings)


def blocks(language: str) -> Iterator[Block]:
    """Yield the blocks of a language from the page's steps."""
    return (block for block in PAGE.blocks if block.language == language and block.anchor not in NO_STEPS)


def texts_in(anchor: str) -> list[str]:
    """Return the texts of a section's blocks."""
    return [block.text for block in PAGE.blocks if block.anchor == anchor]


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
    finished_settings, finished_template, _ = texts_in(FINISHED)
    assert "weight = 1\n" in services
    assert finished_settings == services.replace("weight = 1\n", "")
    assert finished_template == SERVER.sub("", template)


def test_finished_files_render_what_the_page_shows(tmp_path: Path) -> None:
    settings, template, shown = texts_in(FINISHED)
    balancer = Balancer(tmp_path, settings)
    output = balancer.check(template)
    assert VALID in output
    assert "warning" not in output
    rendered = balancer.render(template, {"role": "web"}, {"role": "web"})
    assert re.fullmatch(".*".join(map(re.escape, shown.split("..."))), rendered, re.DOTALL), rendered
    own_lines = [line for line in template.splitlines() if "{%" not in line and "{{" not in line]
    assert [line for line in rendered.splitlines() if line in own_lines] == own_lines


def test_translated_consul_loop_has_only_the_members_with_the_tag(tmp_path: Path) -> None:
    _, settings, loop = texts_in(CONSUL)
    _, finished, _ = texts_in(FINISHED)
    rendered = Balancer(tmp_path, settings).render(
        finished.partition("{% for")[0] + loop,
        {"role": "web", "env": "production"},
        {"role": "web", "env": "production", "port": "3001"},
        {"role": "web", "env": "staging"},
        {"role": "web"},
        {"role": "api", "env": "production"},
    )
    servers = re.findall(r"(?m)^ +server (\S+ \S+) .* check$", rendered)
    assert servers == ["web1 192.0.2.11:3000", "web2 192.0.2.12:3001"]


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
