"""Rendering in the test's own process, with the functions of the process for templates; and a search for that one."""

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from rosterd.config.editing.files import with_current_shipped
from rosterd.config.revision import ConfigRevision, trial_of
from rosterd.config.templates import template_variables as rendering
from rosterd.config.templates.server_loops import separated
from rosterd.config.templates.template import MAX_TEXT, Part, Template
from rosterd.config.templates.template_engine import compiled, rendered
from rosterd.config.templates.template_rules import rule_samples
from rosterd.config.templates.template_types import Variables
from rosterd.members.table import Table
from rosterd.model import Backend, Desired
from rosterd.policy import PolicyInput
from rosterd.proxy.config_text.host_map import with_hosts
from rosterd.reconcile.state.outcome import Outcome, next_decision
from rosterd.settings import ProxySettings, ServiceSettings, Settings, TlsSettings
from rosterd.settings.schema import effective_service
from testbed.forked_rosterd import RENDERER
from testbed.markdown import Page

WHOLE_TEMPLATE = """\
global
    description rosterd:{{ structure }}
    stats socket {{ proxy.runtime_socket }} mode 660 level admin expose-fd listeners
{% for service in services %}
backend {{ service.name }}
{% for server in service.servers %}
    server {{ server.name }} {{ '[%s]' % server.address if server.address.version == 6 else server.address }}:{{ \
server.port }} id {{ server.id }} weight {{ 0 if server.state.value == 'drain' else server.weight }}{{ \
' disabled' if server.state.value == 'maint' }}
{% endfor %}
{% endfor %}
"""
"""The smallest template that follows all rules for templates."""

EXTENDS = '{% extends "rosterd:shipped" %}\n'


def block(name, lines):
    return f"{{% block {name} %}}\n{lines}\n{{% endblock %}}\n"


def extending(**blocks):
    """Return a template that extends the shipped one with these blocks."""
    return EXTENDS + "".join(block(name, lines) for name, lines in blocks.items())


def recipes():
    """Return the templates of docs/reference/templates.md by the anchors of their chapters."""
    page = Page(Path(__file__).parents[2] / "docs" / "reference" / "templates.md")
    return {each.anchor: each.text for each in page.blocks if each.language == "jinja"}


def compile_template(source: str, label: str, parts: Iterable[Part] = ()) -> Template:
    """Return a template that compiles; TemplateError names the mistake if it does not."""
    template = with_current_shipped(Template(label, source, tuple(parts)))
    compiled(template)
    return template


def render(
    template: Template,
    structure: str,
    proxy: ProxySettings,
    services: Iterable[ServiceSettings],
    backends: Iterable[Backend],
    tls: TlsSettings = rendering.WITHOUT_TLS,
) -> str:
    """Return the configuration with these servers."""
    services = tuple(services)
    variables = rendering.variables(structure, proxy, services, backends, tls=tls)
    hosts = [effective_service(each, proxy) for each in services]
    return with_hosts(
        rendering.finished(rendered(template, variables), proxy, variables.structure), str(proxy.hosts_file), hosts
    )


def trial(template: Template, proxy: ProxySettings, services: Iterable[ServiceSettings]) -> rendering.Trial:
    """Return the texts that the checks of a template read."""
    services = tuple(services)
    trials = rendering.trial_variables(proxy, services, rule_samples(services))
    return rendering.Trial(*(rendering.finished(rendered(template, each), proxy, each.structure) for each in trials))


def structure_digest(template: Template, proxy: ProxySettings, services: Iterable[ServiceSettings]) -> str:
    """Return the digest of what the template makes with these settings."""
    return rendering.structure_digest(template, trial(template, proxy, services))


def blueprint_of(settings: Settings, template: Template) -> ConfigRevision:
    """Combine settings and template."""
    return ConfigRevision.of(settings, template, [rendered(template, each) for each in trial_of(settings)])


async def combine_in_process(settings: Settings, template: Template) -> ConfigRevision:
    """Combine settings and template as `combine_edit` does."""
    return blueprint_of(settings, template)


def desired_of(blueprint: ConfigRevision, backends: tuple[Backend, ...]) -> Desired:
    """Return the desired state with these servers."""
    return blueprint.desired(backends, rendered(blueprint.template, blueprint.variables(backends)))


class InProcessRenderer:
    """Renders in the test's own process; tests/unit/config/test_renderer.py compares it with the real renderer."""

    async def desired(self, blueprint: ConfigRevision, backends: tuple[Backend, ...]) -> Desired:
        """Return the desired state with these servers."""
        return desired_of(blueprint, backends)

    async def configuration(self, blueprint: ConfigRevision, variables: Variables) -> str:
        """Return the template's text with these variables."""
        return rendering.finished(rendered(blueprint.template, variables), variables.proxy, variables.structure)

    async def separated(self, blueprint, variables, loops):
        return separated(blueprint.template, variables, loops, MAX_TEXT)


def outcome_of(
    table: Table, blueprint: ConfigRevision, view: PolicyInput, now: float, last: Outcome | None = None
) -> Outcome:
    """Decide and render."""
    decision, desired = next_decision(table, blueprint, view, now, last)
    return Outcome(table, blueprint, view, decision, desired or desired_of(blueprint, decision.backends))


def rendering_processes(parent: int) -> list[int]:
    """Return the child processes of `parent` that render."""
    children: set[str] = set()
    for thread in Path(f"/proc/{parent}/task").iterdir():
        with suppress(OSError):  # the thread has ended
            children.update((thread / "children").read_text().split())
    return [pid for pid in map(int, children) if _renders(pid)]


def _renders(pid: int) -> bool:
    with suppress(OSError):  # it has ended
        is_fork = Path(f"/proc/{pid}/comm").read_text().strip() == RENDERER
        return is_fork or "rosterd.config.render_process" in command_line(pid)
    return False


def command_line(pid: int) -> str:
    """Return the command line of a process; empty when it has ended."""
    try:
        return Path(f"/proc/{pid}/cmdline").read_text()
    except OSError:
        return ""
