"""Nothing disappears from the recorded interface of the last release by accident. Additions are fine."""

import json
import os

import pytest

from rosterd import compat
from rosterd.config.templates.template_variables import SAMPLES, in_each_service
from rosterd.proxy.config_text.lines import config_lines
from rosterd.settings import Settings
from rosterd.settings.load import variable_of
from testbed import forked_rosterd
from testbed.shipped import SHIPPED_SOURCE
from tests.compat import interface
from tests.compat.releases import TREE, recorded_interface
from tests.support.clean_environment import clean_environment
from tests.support.rendering import compile_template, extending, render

WITHDRAWN = ()
"""The beginnings of items that are gone on purpose. The changelog names each. Empty this after a release."""

KEYS_OF_THE_FIRST_RELEASE = "answer_timeout_s", "apply", "check_spread_s", "check_timeout_s", "errors_503_file", "retry"


def under_old_names(items):
    """Yield the settings that the reference lists only under their current names."""
    renamed = {old: new for old, new in compat.SETTINGS.items() if new}
    variables = {variable_of(old): variable_of(new) for old, new in renamed.items()}
    for kind, table in {"setting": renamed, "variable": variables}.items():
        for old, new in table.items():
            current = f"{kind} {new}"
            yield from (item.replace(new, old, 1) for item in items if f"{item} ".startswith(f"{current} "))


@pytest.fixture(scope="module")
def present():
    items = interface.items(TREE)
    return items | set(under_old_names(items))


def test_no_item_of_the_release_is_lost(present):
    items = {item for item in recorded_interface() if not item.startswith(("template ", *WITHDRAWN))}
    assert len(items) > 500
    assert sorted(items - present) == []


def test_shipped_template_has_its_blocks_in_their_sections():
    places = {
        "global": "global",
        "defaults": "defaults",
        "frontend": "frontend",
        "backend": "backend",
        "server_options": "backend",
        "sections": "backend",
    }
    template = compile_template(extending(**{name: f"in-{name}" for name in places}), "t.j2")
    settings = Settings()
    config = render(template, "s", settings.proxy, settings.services, in_each_service(settings.services, SAMPLES))
    found = {line.words[-1]: line.section.keyword for line in config_lines(config) if line.words[-1].startswith("in-")}
    assert found == {f"in-{name}": section for name, section in places.items()}


def test_templates_have_the_variables_of_all_releases(tmp_path):
    names = {item.split()[1] for item in recorded_interface() if item.startswith("template ")}
    names |= {f"proxy.{key}" for key in KEYS_OF_THE_FIRST_RELEASE}
    assert len(names) > 80
    probes = "".join(f"# {name} {{{{ {name} is defined }}}}\n" for name in sorted(names | {"proxy.no_such_key"}))
    loops = "{% for service in services %}{% for server in service.servers %}{% for route in routes %}\n"
    (tmp_path / "t.j2").write_text(SHIPPED_SOURCE + loops + probes + "{% endfor %}" * 3, encoding="utf-8")
    (tmp_path / "s.toml").write_text(
        f'[proxy]\ntemplate_file = "{tmp_path}/t.j2"\nstate_dir = "{tmp_path}"\n[tls]\ncertificates = "{tmp_path}"\n'
        '[[services]]\nname = "nodes"\nhosts = ["a.example"]\n'
    )
    member = {"name": "web", "address": "192.0.2.1", "status": "alive", "tags": {"role": "backend"}}
    arguments = "render", "--members", "-", "--settings", str(tmp_path / "s.toml")
    with clean_environment():
        done = forked_rosterd.run(arguments, os.environ, json.dumps({"members": [member]}), 90)
    assert done.returncode == 0, done.stderr
    lines = set(done.stdout.splitlines())
    assert "# proxy.no_such_key False" in lines
    assert sorted(name for name in names if f"# {name} True" not in lines) == []
    warned = [line for line in done.stderr.splitlines() if "proxy.errors_503_file" in line]
    assert ["proxy.error_503_file" in line for line in warned] == [True]
