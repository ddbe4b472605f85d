"""`rosterd notify --test`, and the part of `rosterd check` that is about `[notify]`. Neither needs the daemon."""

import asyncio
import socket
from functools import partial
from pathlib import Path

import click

from rosterd.errors import SerfError, SettingsError
from rosterd.notify import sender
from rosterd.notify.receivers import Receivers, checked_by_apprise, read_receivers
from rosterd.notify.wording import trial_message
from rosterd.serf.own_node import own_node
from rosterd.settings import SerfSettings, load_notify, load_serf
from rosterd.settings.notify import NotifySettings
from rosterd.system.file_reader import FilesHang, read_within


def checked_receivers(settings: NotifySettings) -> Receivers:
    """Return the receivers. Raises `SettingsError` with each URL or file that is a mistake."""
    try:
        read = read_within(partial(read_receivers, settings))
    except FilesHang as error:
        raise SettingsError((f"the files that [notify] names: {error}",)) from error
    receivers = asyncio.run(checked_by_apprise(read))
    if receivers.mistakes:
        raise SettingsError((*receivers.mistakes, *receivers.misread))
    return receivers


def send_test(settings_file: Path | None) -> int:
    """Send one message to each receiver, and one heartbeat. Return 1 unless all are accepted."""
    settings = load_notify(settings_file)
    if not settings.is_on:
        raise SettingsError(("notify: there is no receiver: add a section [notify] with urls_file or urls",))
    receivers = checked_receivers(settings)
    for refusal in receivers.misread:
        click.echo(f"rosterd: {refusal}", err=True)
    errors = asyncio.run(_try_each(receivers, load_serf(settings_file)))
    for attempt, error in errors.items():
        if error:
            click.echo(f"rosterd: {attempt} has failed: {error}", err=True)
        else:
            click.echo(f"{attempt} was accepted")
    return 1 if receivers.misread or any(errors.values()) else 0


async def _try_each(receivers: Receivers, serf: SerfSettings) -> dict[str, str]:
    name = await _balancer_name(serf)
    message = trial_message(name)
    attempts = {f"{each.place}: the message": sender.send(each.url, message) for each in receivers.of_messages}
    if heartbeat := receivers.of_heartbeat:
        attempts[f"{heartbeat.place}: the heartbeat of {name}"] = sender.fetch(heartbeat.url_for(name))
    results = await asyncio.gather(*attempts.values())
    return {attempt: result.error for attempt, result in zip(attempts, results, strict=True)}


async def _balancer_name(serf: SerfSettings) -> str:
    try:
        return await own_node(serf.host_port, serf.plain_auth_key) or socket.gethostname()
    except SerfError:
        click.echo("rosterd: warning: the Serf agent does not respond, so the test uses the host's name", err=True)
        return socket.gethostname()
