"""Gives a surviving host a balancer, in a cluster that has lost its last one."""

import json
from collections.abc import Collection, Iterator, Sequence
from typing import Final

from docker.errors import APIError

from rosterd_ctl.cluster import open_projects, settings
from rosterd_ctl.cluster.addresses import AS_AGENT
from rosterd_ctl.cluster.own_images import REGISTRAR_IMAGE
from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.jobs import run
from rosterd_ctl.remote.engine import WITHOUT_PROXY
from rosterd_ctl.remote.hosts import AGENT, Host
from rosterd_node.shared.endpoints import split_endpoint

_PRINT_STATUS: Final = (
    "import dataclasses, json; from rosterd_node.hosts.agent_client import status; "
    "print(json.dumps(dataclasses.asdict(status())))"
)
"""The agent may be of an earlier release."""


def require_no_balancer(hosts: Sequence[Host]) -> None:
    """Raise Refused unless gossip tells each of these hosts that no balancer is alive."""
    for host in hosts:
        if alive := _alive_balancers(host):
            address, _ = split_endpoint(alive[0], 0)
            raise Refused(
                f"the balancer of {host.name} is alive at {address}: name that host in x-rosterd.balancers. "
                "If it has only just died, run this again in a minute"
            )


def _alive_balancers(host: Host) -> list[str]:
    unknown = Refused(
        f"the agent of {host.name} cannot tell whether a balancer is alive: "
        f"run {rosterctl('up', '--on', host.url or 'default')}, and then this again"
    )
    try:
        has_failed, output, _ = host.engine.execute(AGENT, [*AS_AGENT, "python", "-c", _PRINT_STATUS])
    except APIError:
        raise unknown from None
    if has_failed:
        raise unknown
    status = json.loads(output)
    if not status["hosts"]:  # it has not read its members yet
        raise unknown
    return list(status["balancers"])


def questions(host: Host, projects: Collection[str], files: settings.Files) -> Iterator[str]:
    yield (
        f"no balancer is alive, so {host.name} gets one, in the same cluster; no data moves. "
        f"With a backup and an empty host, you can run {rosterctl('restore')} instead"
    )
    source = f"those in {settings.LOCAL}/" if settings.MAIN in files else "the default settings, without HTTPS"
    yield f"the lost balancer's certificates, maintenance and settings are unknown: {host.name} starts with {source}"
    yield f"the sites of {open_projects.in_words(projects)} open, also if they were protected or in maintenance there"
    if open_projects.ALL not in projects:
        yield f"the sites of other projects stay closed until their own {rosterctl('setup')}"


def appoint(host: Host, files: settings.Files) -> None:
    """Make the next `up` start a balancer. The files come first, so that it never runs without them."""
    require_no_balancer([host])  # the question and the images may have taken minutes
    settings.write(host.engine, REGISTRAR_IMAGE, settings.ON_HOST, files)
    options = ["--rm", "--network=none", "--userns=host", "--security-opt=label=disable", f"--volumes-from={AGENT}"]
    options += WITHOUT_PROXY
    step = ["-m", "rosterd_node.hosts.setup", "add_balancer", f"--settings={settings.ON_HOST}"]
    command = ["docker", "run", *options, "--user=900:900", "--entrypoint=python", REGISTRAR_IMAGE, *step]
    done = run(command, {**host.engine.environ, "DOCKER_DEFAULT_PLATFORM": ""})
    if done.returncode:
        raise CtlError(f"{host.name} has got no balancer: mend the cause, and run this again\n{done.stderr.strip()}")
    host.engine.api.restart(AGENT)  # it reads the host's configuration only at its start
