"""Asks the balancers what they serve, and tells the cluster which containers are retired."""

import contextlib
import json
from collections.abc import Collection, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, cast

from rosterd_ctl.errors import CtlError
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.project.model import Document
from rosterd_ctl.remote.balancer_views import View, hold_problem, parse_serving
from rosterd_ctl.remote.engine import FAILURES, describe_error
from rosterd_ctl.remote.hosts import AGENT, BALANCER, Host
from rosterd_ctl.remote.serving import SHORT_ID, Serving

if TYPE_CHECKING:
    from rosterd.api import schema

_GET_FROM_DAEMON: Final = r"""
grep -qsw admin /etc/rosterd/local/rosterd.toml && exit
printf 'GET %s HTTP/1.0\r\nHost: 127.0.0.1:9780\r\n\r\n' "$0" | socat -t5 - TCP:127.0.0.1:9780,shut-none
"""
"""Prints the daemon's response for the path in $0, unless the user's settings may have moved its interface."""


def serving(hosts: Sequence[Host], project: str, skipped: Collection[str] = ()) -> Serving:
    """Ask the balancers of these hosts. A balancer has the name of its host."""
    views: dict[str, View] = {}
    silent: dict[str, str] = {}

    def look_at(host: Host) -> None:
        try:
            views[host.name] = read_view(host)
        except FAILURES as error:
            silent[host.name] = describe_error(error)

    in_parallel(look_at, [host for host in hosts if host.settings and host.name not in skipped])
    return parse_serving(views, silent, project, skipped)


def possible_traffic_reason(hosts: Sequence[Host], deploy: str) -> str:
    """Return nothing only if every balancer vouches that a deploy's new version has had no request."""
    balancers = [host for host in hosts if host.settings]
    try:
        views = in_parallel(read_view, balancers)
    except FAILURES as error:
        return f"a balancer does not respond: {describe_error(error)}"
    return hold_problem({host.name: view for host, view in zip(balancers, views, strict=True)}, deploy)


def retire(host: Host, container_ids: Collection[str]) -> None:
    """Have a host tell all balancers, for good, that these containers of any host must get no requests.

    Raises one of `FAILURES` if the host has not stored them.
    """
    short_ids = sorted(container_id[:SHORT_ID] for container_id in container_ids)
    exit_code, _, errors = host.engine.execute(AGENT, ["python", "-m", "rosterd_node.hosts.retire", *short_ids])
    if exit_code:
        raise CtlError(f"{host.name} has not stored the retired containers: {errors.strip()}")


def read_view(host: Host) -> View:
    status, members = in_parallel(partial(_ask, host), ("status", "members"))
    if not status["haproxy"]["reachable"]:
        raise CtlError(f"HAProxy does not respond: {status['haproxy']['error']}")
    return View(cast("schema.Status", status), members["members"])


def _ask(host: Host, command: str) -> Document:
    """Return what `rosterd COMMAND --json` prints, which is the daemon's response for /v1/COMMAND.

    The command starts a Python on the host. So it runs only if the daemon is not found where it usually is: it knows
    where else to look, and explains a failure. Its exit code tells nothing, since that is 1 while any site is down.
    """
    _, response, _ = host.engine.execute(BALANCER, ["sh", "-c", _GET_FROM_DAEMON, f"/v1/{command}"])
    head, _, body = response.partition("\r\n\r\n")
    if head.split()[1:2] == ["200"] and "x-rosterd-version:" in head.lower():
        with contextlib.suppress(ValueError):  # it was cut short
            return dict(json.loads(body))
    exit_code, output, errors = host.engine.execute(BALANCER, ["rosterd", command, "--json"])
    try:
        return dict(json.loads(output))
    except ValueError:
        raise CtlError(errors.strip() or f"`rosterd {command}` has ended with code {exit_code}") from None
