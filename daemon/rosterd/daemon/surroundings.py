"""What the loop works with, built from the settings."""

from __future__ import annotations

import os
import random
import time
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from pathlib import Path

from rosterd.certificates.admission import Admission, without_https
from rosterd.config.edits import Edits
from rosterd.config.files import Sources, template_within
from rosterd.config.first_rollout import first_rollout
from rosterd.config.good_template import GoodTemplate
from rosterd.config.incremental_renderer import IncrementalRenderer
from rosterd.config.renderer import Renderer, combine_edit
from rosterd.config.rollout import Rollout
from rosterd.errors import SettingsError
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.installer import Checker, Installer
from rosterd.proxy.reload import Master
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.events.journal import Journal
from rosterd.reconcile.haproxy_check import check_server_lines
from rosterd.reconcile.parts import Surroundings
from rosterd.reconcile.planning.outcome import Outcome
from rosterd.reconcile.state import HAProxyState
from rosterd.reconcile.watches.old_workers import OldWorkers
from rosterd.serf.round_trips import round_trips
from rosterd.settings import ProxySettings, Settings, earlier_stops
from rosterd.system.sd_notify import Notifier
from rosterd.telemetry.counters import Metrics
from rosterd.telemetry.trace import traces


async def build_edits(
    settings_file: Path | None, settings: Settings, renderer: Renderer, follow: Callable[[Iterable[Path]], object]
) -> Edits:
    """Read the template, and build the reader of later edits; `follow` is called with the files to watch."""
    sources = Sources(settings_file, settings.proxy.template_file)
    text = template_within(sources)
    admission = Admission()
    try:
        settings = await admission.at_start(settings)
    except SettingsError:  # the first reading of the files reports it
        settings = without_https(settings)
    rollout = await first_rollout(settings, text, renderer)
    combine = partial(combine_edit, renderer, rollout)
    vet = partial(check_server_lines, renderer)
    return Edits(rollout, sources, text, follow, combine, time.monotonic, admission.of_edit, vet)


def build_surroundings(
    settings: Settings, edits: Edits, renderer: Renderer, process_id: str, record: Callable[[Outcome, float], None]
) -> Surroundings:
    """Build what the loop works with. Nothing is started, read or asked."""
    proxy, clock, pid = settings.proxy, time.monotonic, os.getpid()
    socket = HAProxySocket(proxy.master_socket, proxy.socket_timeout_s)
    master = Master(socket, proxy.reload_timeout_s, proxy.stderr_file)
    file = ConfigFile(proxy.config_file, proxy.state_dir)
    return Surroundings(
        pid=pid,
        edits=edits,
        good_template=GoodTemplate(proxy.state_dir),
        renderer=IncrementalRenderer(renderer),
        file=file,
        runtime=HAProxySocket(proxy.runtime_socket, proxy.socket_timeout_s),
        installer=Installer(file, Checker(proxy.binary, proxy.validate_timeout_s), master, clock),
        notifier=Notifier(os.environ, pid, clock),
        journal=Journal(traces(process_id), Metrics(), clock),
        clock=clock,
        jitter=random.SystemRandom().random,
        round_trips=partial(round_trips, settings.serf.host_port, settings.serf.plain_auth_key),
        record=record,
    )


def build_old_workers(proxy: ProxySettings, rollout: Rollout, haproxy: HAProxyState, metrics: Metrics) -> OldWorkers:
    """Build the part that ends old workers, by the settings that HAProxy was last proven to run."""

    def stops() -> Mapping[str, float]:
        settings = rollout.last_good_or_candidate.settings
        return earlier_stops(settings.proxy, settings.services)

    master = Master(HAProxySocket(proxy.master_socket, proxy.socket_timeout_s), proxy.reload_timeout_s)
    return OldWorkers(master, stops, lambda: haproxy.running.pid if haproxy.running else None, metrics, time.monotonic)
