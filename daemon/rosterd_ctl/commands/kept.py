"""Finds a project on its hosts, without the lock: a shell is needed most while a release goes wrong."""

from __future__ import annotations

import contextlib

from rosterd_ctl.console import print_message
from rosterd_ctl.project.checkout import Targets
from rosterd_ctl.remote.hosts import Host, members, reachable
from rosterd_ctl.state.survey import Survey, former_host, survey


def find_project(targets: Targets, stack: contextlib.ExitStack) -> tuple[list[Host], Survey]:
    """Read the hosts that respond, also those that only the history names."""
    project = targets.project
    hosts = reachable(targets.urls, stack)
    seen = survey(hosts, project)
    names = {host.name for host in hosts}
    further: list[Host] = []
    for name, url in seen.history.layout.urls.items():
        if name in names or url in targets.urls:
            continue
        found = former_host(name, url, lambda urls: members(urls, stack))
        if not found:
            print_message(f"warning: {project} also runs on {name}, which does not respond at {url}")
        further += found
    if further:
        hosts += further
        seen = survey(hosts, project)
    return hosts, seen
