"""Validates configurations with HAProxy as the daemon would, without installing them."""

import asyncio
from collections.abc import Sequence
from pathlib import Path

from rosterd.certificates.changes import Copies, changes_of_copies
from rosterd.certificates.keeper import write_copies
from rosterd.config.rendering.renderer import Renders
from rosterd.config.revision import ConfigRevision
from rosterd.config.samples import sample_backends
from rosterd.config.templates.template import Template
from rosterd.config.templates.template_variables import SAMPLES
from rosterd.errors import ConfigRefused, ProxyBinaryError, ProxyError, TemplateError
from rosterd.model import Server
from rosterd.proxy.config_check import check, mirror_of
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.config_text.diagnostics import explain
from rosterd.proxy.config_text.state_file import NO_HEALTH
from rosterd.proxy.config_text.without_values import RefusedFile, refusal_without_values
from rosterd.proxy.reload import Master
from rosterd.proxy.socket import HAProxySocket
from rosterd.proxy.start_check import try_start
from rosterd.settings import ProxySettings


def check_texts(
    proxy: ProxySettings, texts: Sequence[str], template: Template, copies: Copies | None = None
) -> tuple[str, ...]:
    """Return HAProxy's warnings, each once.

    Raises `ConfigRefused` with the offending lines and their places in the template, or `ProxyBinaryError`.
    """
    warnings: dict[str, None] = {}
    for text in texts:
        warnings |= dict.fromkeys(asyncio.run(check_text(proxy, text, template, copies)))
    return tuple(warnings)


async def check_text(
    proxy: ProxySettings, text: str, template: Template, copies: Copies | None = None
) -> tuple[str, ...]:
    try:
        return await _check(proxy, text, copies or {})
    except ConfigRefused as refused:
        raise ConfigRefused(explain(str(refused), str(proxy.config_file), text, template.own_lines.origins())) from None


async def check_server_lines(renderer: Renders, revision: ConfigRevision) -> None:
    """Raise `TemplateError` if HAProxy refuses the template's server lines, or a service that members may declare.

    The usual check before a reload reports all other mistakes. The error is for the log, and quotes no value.
    """
    settings = revision.settings

    async def refusal(tried: ConfigRevision, servers: tuple[Server, ...]) -> str:
        text = (await renderer.desired(tried, sample_backends(tried, servers))).text
        try:
            await _validate(settings.proxy, text, {})
        except ConfigRefused as refused:
            file = RefusedFile(str(settings.proxy.config_file), text, revision.template.own_lines.origins())
            return refusal_without_values(str(refused), file)
        except ProxyBinaryError, OSError:
            pass
        return ""

    if (why := await refusal(revision.with_samples(), SAMPLES)) and not await refusal(revision, ()):
        place, refuses, rest = why.partition("HAProxy refuses")
        raise TemplateError(f"{place or f'{revision.template.label}: '}with sample servers, {refuses}{rest}")


def master_of(proxy: ProxySettings) -> Master:
    return Master(HAProxySocket(proxy.master_socket, proxy.socket_timeout_s), proxy.reload_timeout_s)


async def _validate(proxy: ProxySettings, text: str, copies: Copies) -> tuple[tuple[str, ...], str]:
    """Run `haproxy -c`; return its warnings, and the text with the paths that were used."""
    seen = master_of(proxy).process_context()
    with mirror_of(proxy.config_file.parent) as directory:
        if str(proxy.tls_dir) in text:
            # The copies are the daemon's, and those of new certificates may not exist yet.
            trial = directory.parent / f"{proxy.tls_dir.name}-check"
            write_copies(trial, copies, changes_of_copies(copies, {}))
            text = text.replace(str(proxy.tls_dir), str(trial))
        path = directory / proxy.config_file.name
        path.unlink(missing_ok=True)  # in the mirror, it is a link to the real file
        # Before the daemon has run, these files do not exist; HAProxy would refuse the text, or warn.
        for absent in (each for each in (proxy.hosts_file, proxy.counters_file) if not each.exists()):
            text = text.replace(str(absent), "/dev/null")
        text = _with_state_file(text, proxy.server_state_file, directory.parent)
        path.write_text(text, encoding="utf-8", errors="surrogateescape")
        warnings = await check(
            proxy.binary,
            path,
            proxy.validate_timeout_s,
            shown_as=proxy.config_file,
            directory=None if seen is None else seen.directory,
        )
    return warnings, text


def _with_state_file(text: str, file: Path, folder: Path) -> str:
    """Replace the state file by an empty one. It may be missing or have a reload's rows, and HAProxy warns of both."""
    stand_in = folder / f"{file.name}-check"
    stand_in.write_text(NO_HEALTH, encoding="ascii")
    return text.replace(str(file), str(stand_in))


async def _check(proxy: ProxySettings, text: str, copies: Copies) -> tuple[str, ...]:
    warnings, text = await _validate(proxy, text, copies)
    master = master_of(proxy)
    seen = master.process_context()
    try:
        version = (await master.processes()).version
    except ProxyError:
        return warnings  # no HAProxy runs, so the conditions of its start are not known
    held = ConfigFile(proxy.config_file, proxy.state_dir).known_good()
    try_start(text, held, seen, version, proxy.config_file)
    return warnings
