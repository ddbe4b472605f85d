"""Asks hosts whether they still have their addresses. `rosterd_node.hosts.admit` decides what follows."""

from typing import Final

from docker.errors import APIError

from rosterd_ctl.errors import Refused
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.remote.hosts import AGENT, Host
from rosterd_node.hosts import config
from rosterd_node.hosts.address_note import parse_note
from rosterd_node.hosts.published_ports import stale_port_problems

AS_AGENT: Final = ("setpriv", "--reuid=900", "--regid=900", "--clear-groups")
_REFUSAL: Final = "rosterd-host: "


def address_after_setup(host: Host, declared: str) -> str | None:
    """Return the address that `up` would give a host. Raises Refused if it would not admit the host, as for a copy.

    None if the agent is stopped or of an earlier release. `up` then refuses the same, only later.
    """
    step = ["python", "-m", "rosterd_node.hosts.setup", "check", f"--address={declared}"]
    try:
        exit_code, output, errors = host.engine.execute(AGENT, [*AS_AGENT, *step])
    except APIError:
        return None
    if exit_code == 1 and errors.startswith(_REFUSAL):
        reason = errors.removeprefix(_REFUSAL).strip()
        raise Refused(f"{host.url or 'this machine'}: {_with_url(reason, host)}")
    return None if exit_code else output.strip()


def address_problems(host: Host) -> list[str]:
    """Return a sentence if the host waits for its address, and one for each port that is published at an old one."""
    problems = []
    old_addresses = {host.former_address}
    note = parse_note((host.engine.read(AGENT, str(config.ADDRESS_NOTE)) or b"").decode(errors="replace"))
    if note and note.own == host.address and (note.problem or note.in_use != note.own):
        old_addresses.add(note.own)
        if note.problem:  # a host that serves at another address tells the balancer itself
            problems.append(note.problem)
    for old in sorted(filter(None, old_addresses)):
        ids = [container["Id"] for container in host.engine.api.containers(all=True)]
        problems += stale_port_problems(filter(None, in_parallel(host.engine.container, ids)), old)
    return [f"{host.name}: {problem}" for problem in problems]


def _with_url(message: str, host: Host) -> str:
    """A host does not know its URL. `leave` must reach the copy, and not the original."""
    return message.replace("--on ssh://HOST", f"--on {host.url or 'default'}")
