"""Runs commands on a host's folder of projects, which only root can read."""

from collections.abc import Sequence
from pathlib import PurePosixPath

from docker.types import LogConfig

from rosterd_ctl.errors import CtlError
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import ROOT


def list_entries(host: Host) -> list[PurePosixPath]:
    """Return the entries of each project's folder. Raises CtlError."""
    listing = run_as_root(host, ["find", ROOT, "-mindepth", "3", "-maxdepth", "3", "-ignore_readdir_race"])
    return [PurePosixPath(line) for line in sorted(listing.splitlines())]


def run_as_root(host: Host, command: Sequence[str]) -> str:
    """Run a command on the projects' folders, and return its output. Raises CtlError."""
    api = host.engine.api
    config = api.create_host_config(
        binds=[f"{ROOT}:{ROOT}"],
        network_mode="none",
        userns_mode="host",
        security_opt=["label=disable"],
        log_config=LogConfig(type="json-file"),
    )
    container = api.create_container(host.image, entrypoint=list(command), user="0", host_config=config)["Id"]
    try:
        api.start(container)
        exit_code = api.wait(container)["StatusCode"]
        output = api.logs(container).decode(errors="replace")
    finally:
        api.remove_container(container, v=True, force=True)
    if exit_code:
        raise CtlError(f"on {host.name}, {output.strip()}")
    return output
