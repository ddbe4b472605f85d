"""Finds the chosen logs on all hosts, and prints them as one."""

import contextlib
import threading
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import chain
from typing import Final

import click
from docker.errors import APIError

from rosterd_ctl.commands.logs.choice import OWN_CONTAINERS, Choice, Life
from rosterd_ctl.commands.logs.kept import KeptLogs, life_of
from rosterd_ctl.commands.logs.lines import Line
from rosterd_ctl.commands.logs.live import LiveLog
from rosterd_ctl.commands.logs.times import format_timestamp
from rosterd_ctl.commands.session import Session
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.project.checkout import Targets
from rosterd_ctl.remote.engine import describe_error
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import ROOT, Container, parse_container
from rosterd_ctl.state.history import History, newest
from rosterd_ctl.waiting import wait_until

LOOK_AGAIN_S: Final = 2.0


@dataclass(frozen=True, slots=True)
class Found:
    history: History
    live: Sequence[tuple[Host, Container]]
    kept_lines: Sequence[Line] = ()
    unread_hosts: Sequence[str] = ()
    """Those whose kept logs cannot be read."""


def show_logs(session: Session, choice: Choice, *, follow: bool, timestamps: bool) -> None:
    """Print the lines of all containers in the order of their times, and then the new ones as they come."""

    def show(line: Line) -> None:
        click.echo(line.shown(timestamps=timestamps))

    def follow_until_end() -> bool:
        """Follow each chosen container, also a new one. Return whether the time of --until has come."""
        if choice.until and format_timestamp(datetime.now(UTC)) >= choice.until:
            return True
        for host, container in _containers(hosts, targets, choice):
            if choice.has_life(_life_of(container), found.history):
                log = logs.setdefault(container.id, LiveLog(host, container, choice))
                log.follow(show, is_running=container.is_running)
        return False

    hosts = session.hosts
    targets = session.chosen.targets
    found = find_logs(hosts, targets, choice)
    logs = {container.id: LiveLog(host, container, choice) for host, container in found.live}
    for line in sorted([*found.kept_lines, *_last_lines(logs.values())]):
        show(line)
    if follow:
        wait_until(follow_until_end, limit_s=None, poll_s=LOOK_AGAIN_S)
    if found.unread_hosts:
        raise CtlError(f"the logs of removed containers on {', '.join(found.unread_hosts)} are left out: see above")


def _last_lines(logs: Collection[LiveLog]) -> list[Line]:
    """Read the hosts at once, but the logs of one host in turn, since each may take one of sshd's few sessions."""
    is_over = threading.Event()

    def read(host: Host) -> list[Line]:
        lines = []
        for log in logs:
            if log.host is host and not is_over.is_set():
                lines += log.last_lines()
        return lines

    try:
        of_hosts = in_parallel(read, dict.fromkeys(log.host for log in logs))
    finally:
        is_over.set()  # after Ctrl-C, the threads begin no further log
    for log in logs:
        if log.warning:
            print_message(f"warning: {log.warning}")
    return list(chain.from_iterable(of_hosts))


def find_logs(hosts: Sequence[Host], targets: Targets, choice: Choice) -> Found:
    """Return the chosen containers, and the kept lines of removed ones. Raises Refused if a service has no log."""
    live = list(_containers(hosts, targets, choice))
    if not choice.looks_back or not _is_about_project(choice):
        _require_services([_life_of(container) for _, container in live], targets, choice)
        return Found(History(), live)
    with contextlib.ExitStack() as stack:
        stores = _open_stores(stack, hosts, targets.project)
        unread = [host.name for host in hosts if host not in stores]
        if choice.release and not stores:
            raise CtlError(f"--release needs the history on {', '.join(unread)}: give --since for the present logs")
        history = newest([History(), *(store.history() for store in stores.values())])
        choice.require_release(history)
        _print_other_hosts(hosts, targets, history)
        live = [(host, container) for host, container in live if choice.has_life(_life_of(container), history)]
        lives: dict[Host, list[Life]] = {host: [] for host in hosts}
        for host, container in live:
            lives[host].append(_life_of(container))
        lines = []
        present = {container.id for _, container in live}  # a removal may have failed after its log was kept
        for host, store in stores.items():
            for log in store.listed():
                if log.id not in present and choice.has_service(log.service) and choice.has_life(life_of(log), history):
                    lives[host].append(life_of(log))
                    lines += store.lines(log, choice)
    if not unread:
        _require_services([life for host in hosts for life in lives[host]], targets, choice)
    for host in stores:
        _print_gaps(host.name, lives[host], history, choice)
    return Found(history, live, lines, unread)


def _print_other_hosts(hosts: Sequence[Host], targets: Targets, history: History) -> None:
    for name, url in history.layout.urls.items():
        if url not in targets.urls and all(host.name != name for host in hosts):
            print_message(f"note: the project has logs on {name} too: add --on {url}")


def _print_gaps(host: str, lives: Sequence[Life], history: History, choice: Choice) -> None:
    for service, numbers in choice.gaps(lives, history, host):
        print_message(f"note: no log of {service} is kept for release {', '.join(map(str, numbers))} on {host}")


def _open_stores(stack: contextlib.ExitStack, hosts: Sequence[Host], project: str) -> dict[Host, KeptLogs]:
    """Return the kept logs of each host that can create a container, which one with a full disk cannot."""
    stores = {}
    for host in hosts:
        try:
            window = stack.enter_context(host.engine.mounted(host.image, ROOT))
        except APIError as error:
            print_message(f"warning: the kept logs on {host.name} cannot be read. {describe_error(error)}")
            if "no space left" in str(error.explanation):
                print_message(f"warning: the disk of {host.name} is full, so Docker drops all new lines there")
        else:
            stores[host] = KeptLogs(host, window, project)
    return stores


def _is_about_project(choice: Choice) -> bool:
    return not choice.services or not set(choice.services).issubset(OWN_CONTAINERS)


def _containers(hosts: Sequence[Host], targets: Targets, choice: Choice) -> Iterator[tuple[Host, Container]]:
    def chosen_on(host: Host) -> list[Container]:
        own = (host.engine.container(name) for name in choice.services if name in OWN_CONTAINERS)
        chosen = [parse_container(inspected) for inspected in own if inspected]
        if _is_about_project(choice):
            containers = host.containers(targets.project)
            chosen += (container for container in containers if choice.has_service(container.service))
        return chosen

    for host, containers in zip(hosts, in_parallel(chosen_on, hosts), strict=True):
        yield from ((host, container) for container in containers)


def _life_of(container: Container) -> Life:
    return Life(container.name if container.name in OWN_CONTAINERS else container.service, container.release or 0)


def _require_services(lives: Sequence[Life], targets: Targets, choice: Choice) -> None:
    unknown = set(choice.services) - {life.service for life in lives}
    if lives and not unknown:
        return
    missing = min(unknown, default=targets.name)
    if choice.release:
        raise Refused(
            f"these hosts have no log of {missing} for release {choice.release}: it did not run in that release, "
            f"or its log is not kept. {rosterctl('history')} lists the releases"
        )
    remedy = f"{rosterctl('ps')} lists the services and their containers"
    if not choice.looks_back:
        remedy += ", and --since includes the logs of removed ones"
    raise Refused(f"{missing} has no container on these hosts: {remedy}")
