"""`rosterd render --static`: prints the template with today's servers, as a file for a HAProxy without rosterd."""

import asyncio
import os
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path

import click

from rosterd.cli.dry_run import Present, present
from rosterd.config.rendering.render_child import RenderChild
from rosterd.config.rendering.renderer import Renderer
from rosterd.config.static import Edited
from rosterd.config.static.daemon_lines import needs_of_daemon, without_daemon_lines
from rosterd.config.static.folders import CONFIG_FILE, copy_advice, successor, with_plain_paths
from rosterd.config.static.process import process_warnings
from rosterd.config.static.servers import (
    servers_without_traffic,
    service_warnings,
    with_full_weights,
    with_manual_states,
)
from rosterd.errors import DaemonUnreachable, ProxyError, TemplateError
from rosterd.proxy.config_text.json_log import with_valid_early_logs
from rosterd.proxy.referenced_files.references import Kind, Reference, in_certificate_list, references_in
from rosterd.proxy.referenced_files.versions import BESIDE_CERTIFICATE
from rosterd.proxy.socket import HAProxySocket, observe
from rosterd.system.file_reader import FilesHang, read_within


def render_static(settings_file: Path | None, members_file: str | None, child: RenderChild) -> int:
    """Print the file, and warn of all that is left to do. Raises `TemplateError` if the template needs the daemon."""
    return asyncio.run(_render(settings_file, members_file, Renderer(child)))


async def _render(settings_file: Path | None, members_file: str | None, renderer: Renderer) -> int:
    try:
        now = await present(settings_file, members_file, renderer)
    except DaemonUnreachable as error:
        remedy = "without the daemon, give --members the output of `serf members -format=json`"
        raise DaemonUnreachable(f"{error}\n{remedy}") from error
    proxy = now.revision.settings.proxy
    text, of_lines = without_daemon_lines(await _output_of_template(now, renderer), proxy)
    text, of_states = await _with_running_states(text, now)
    plain, of_paths = with_plain_paths(text)
    try:
        of_files = read_within(partial(_file_warnings, text, plain, proxy.config_file))
    except FilesHang as error:
        of_files = [f"further files may have to be moved: the named ones were {error}"]
    click.echo(plain.encode("utf-8", "surrogateescape"), nl=False)
    of_servers = (*_member_warnings(now), *of_states, *servers_without_traffic(plain))
    for warning in dict.fromkeys((*of_servers, *of_paths, *of_files, *of_lines, *process_warnings(plain))):
        click.echo(f"rosterd: warning: {warning}", err=True)
    return 0


async def _output_of_template(now: Present, renderer: Renderer) -> str:
    """Render the template without the lines that rosterd adds."""
    revision = now.revision
    revision.check_rules()
    backends = [with_full_weights(each, revision.table.by_name[each.service]) for each in now.backends]
    (text,) = await renderer.texts(revision.template, [revision.variables(backends)])
    if reasons := list(needs_of_daemon(text, revision.settings.proxy)):
        raise TemplateError("\n".join((f"{revision.template.label}: cannot work without the daemon", *reasons)))
    return with_valid_early_logs(text)


async def _with_running_states(text: str, now: Present) -> Edited:
    proxy = now.revision.settings.proxy
    try:
        running = await observe(HAProxySocket(proxy.runtime_socket, proxy.socket_timeout_s))
    except ProxyError as error:
        return Edited(text, [f"the file may lack states that were set on HAProxy's socket: {error}"])
    members = {(backend.service, server.name) for backend in now.backends for server in backend.servers}
    return with_manual_states(text, running.backends, members)


def _member_warnings(now: Present) -> Iterator[str]:
    """Yield a warning wherever the present servers may not be those that the operator wants for good."""
    for backend in now.backends:
        yield from service_warnings(backend, now.revision.table.by_name[backend.service])
    for service in now.status.get("services", ()):
        for row in service["servers"]:
            if row.get("kept"):
                yield f"{service['name']}/{row['name']} is only kept for now ({row['kept']}): check its line"
    addresses = {str(server.address) for backend in now.backends for server in backend.servers}
    for node in now.status.get("missing_nodes", ()):
        if node["address"] not in addresses:
            yield f"{node['node']} at {node['address']} is missing, and has no line: add one if it is to serve again"


def _file_warnings(text: str, plain: str, config_file: Path) -> list[str]:
    """Return a warning for each file in rosterd's folders that no line names by its whole path."""
    after = references_in(plain, CONFIG_FILE, Path("/"), os.environ)
    warnings: list[str] = []
    for reference in references_in(text, config_file, Path("/"), os.environ).values():
        warnings += _of_file(reference, after)
        for entry in _entries_of(reference):
            warnings += _of_file(entry, {})
            if (new := successor(entry.name)) != entry.name:
                warnings.append(f"in {successor(str(reference.path))}, replace {entry.name} by {new}")
    return warnings


def _of_file(reference: Reference, after: Mapping[str, Reference]) -> Iterator[str]:
    """Yield what to do for one file and those beside it. `after` has the references of the printed configuration."""
    if reference.kind is Kind.LUA_PATH:
        return
    files = [reference.path]
    if reference.kind is Kind.CERTIFICATE:
        files += filter(os.path.exists, (reference.companion(reference.path, each) for each in BESIDE_CERTIFICATE))
    yield from (copy_advice(str(file)) for file in files if _goes_with_rosterd(file))
    new = successor(str(reference.path))
    if reference.name in after and str(after[reference.name].path) != new:
        yield f"{reference.name} would mean {after[reference.name].path}: write {new} in its place"
    with suppress(OSError):
        files += reference.path.iterdir()
    for file in files:
        target = Path(os.path.realpath(file))
        if target != file and _goes_with_rosterd(target):
            yield f"{file} is a link to {target}, which goes with rosterd: put a copy at {successor(str(file))}"


def _entries_of(reference: Reference) -> list[Reference]:
    if reference.kind is Kind.CERTIFICATE_LIST:
        with suppress(OSError):
            return list(in_certificate_list(reference.path.read_text(encoding="utf-8", errors="replace"), reference))
    return []


def _goes_with_rosterd(path: Path) -> bool:
    return successor(str(path)) != str(path)
