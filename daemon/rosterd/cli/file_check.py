"""The command `check`: whether settings, template and the configuration made from them are valid."""

from __future__ import annotations

import asyncio
from pathlib import Path

import typer

from rosterd.admin.http.certificate import certificate_of
from rosterd.api.troubles import OPEN_GOSSIP
from rosterd.certificates.admission import Admission
from rosterd.cli.certificate_check import certificate_warnings
from rosterd.cli.dry_run import check_against_daemon
from rosterd.cli.rendering import blueprint_of
from rosterd.config.files import load_within
from rosterd.config.render_child import RenderChild
from rosterd.config.renderer import Renderer
from rosterd.config.template_rules import ignored_settings
from rosterd.config.template_types import Loops
from rosterd.config.template_variables import SAMPLES, in_each_service
from rosterd.errors import SerfError
from rosterd.policy.ports import ambiguous_ports
from rosterd.proxy.config_text.state_file import reads_server_state
from rosterd.reconcile.haproxy_check import check_texts
from rosterd.serf.rpc_call import gossip_encryption
from rosterd.settings import Settings, ignored_variables

AGENT_WITHIN_S = 1.0
"""How long `check` waits for the agent; without an answer, it checks the files alone."""


def check(settings_file: Path | None, child: RenderChild) -> int:
    """Read settings and template, and let `haproxy -c` check the rendered text, without servers and with samples."""
    renderer = Renderer(child)
    loaded = load_within(settings_file)
    blueprint = asyncio.run(blueprint_of(loaded, settings_file, renderer))
    certificate_of(loaded.admin)
    certificates = asyncio.run(Admission().checked(loaded))
    warnings = [*certificate_warnings(loaded, certificates)]
    blueprint.check_rules()
    check_against_daemon(blueprint)
    warnings += (*ambiguous_ports(loaded.services), *ignored_settings(blueprint.template, loaded))
    samples = [in_each_service(loaded.services, servers) for servers in ((), SAMPLES)]
    texts = [asyncio.run(renderer.desired(blueprint, backends)).text for backends in samples]
    warnings += check_texts(loaded.proxy, texts, blueprint.template.source, certificates.copies)
    if not reads_server_state(texts[0], str(loaded.proxy.server_state_file)):
        warnings.append(
            f"{loaded.proxy.template_file}: has a server-state-file or load-server-state-from-file line of its own, so "
            "a reload forgets which servers were down: take the line out, and rosterd adds what is needed"
        )
    if not loaded.policy.networks and asyncio.run(_gossip_is_open(loaded)):
        warnings.append(OPEN_GOSSIP)
    for variable in ignored_variables():
        typer.echo(f"rosterd: warning: {variable} is ignored: a container platform set it, and it is no key", err=True)
    for warning in warnings:
        typer.echo(f"rosterd: warning: {warning}", err=True)
    names = frozenset(service.name for service in loaded.services)
    if why := asyncio.run(renderer.separated(blueprint, blueprint.variables(samples[1]), Loops(names))).obstacle:
        typer.echo(f"note: each change renders the whole template, which is slow with thousands of servers: {why}")
    typer.echo(f"settings, template {loaded.proxy.template_file} and the configuration made from them are valid")
    return 0


async def _gossip_is_open(loaded: Settings) -> bool:
    """Return True if the agent reports that gossip is not encrypted; False if it does not answer in time."""
    try:
        async with asyncio.timeout(AGENT_WITHIN_S):
            encrypted = await gossip_encryption(loaded.serf.host_port, loaded.serf.plain_auth_key)
    except (SerfError, TimeoutError):
        return False
    return encrypted is False
