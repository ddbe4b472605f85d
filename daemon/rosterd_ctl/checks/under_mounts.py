"""Finds the files that a new mount would cover: those of a container's own, and those of an outer volume."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from requests import HTTPError

from rosterd_ctl.checks import stored_files
from rosterd_ctl.checks.diffs import Diffs
from rosterd_ctl.checks.late_volumes import Covered, new_mounts
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.console import waiting
from rosterd_ctl.planning.moves import Place
from rosterd_ctl.project.model import Project
from rosterd_ctl.remote.container_files import find_file, read_status
from rosterd_ctl.remote.engine import ignore_failure
from rosterd_ctl.remote.hosts import Host, host_named
from rosterd_ctl.remote.journals import open_journal
from rosterd_ctl.remote.running import Container
from rosterd_ctl.remote.storage import read_entry
from rosterd_ctl.transfer.data import has_content


def find_covered(proposal: Proposal, hosts: Sequence[Host], diffs: Diffs, *, copies_data: bool) -> Iterator[Covered]:
    """Yield each new mount that covers files of a container. This takes the time that it needs.

    With `--copy-data`, yield the others too, since the container may write there until it stops.
    """
    for state, container, mount, destination in new_mounts(proposal):
        with waiting(f"{container.service}: looking for files in {mount.target}"):
            example = _file_below(mount.target, host_named(hosts, state.name), container, diffs)
        covered = Covered(state, container, mount, destination, example)
        if copies_data or (example and not covered.is_cache):
            yield _with_details(covered, proposal.project, hosts)
        elif example:
            yield covered


def _file_below(target: str, host: Host, container: Container, diffs: Diffs) -> str:
    """Return one of the files that count as data at or below a path; empty if there is none."""

    def is_data(path: str) -> bool:
        if not stored_files.is_within(path, target) or stored_files.mount_around(path, container) is not outer:
            return False
        # Whoever mounts a folder such as `audit_logs` wants its files.
        return stored_files.is_disposable(target) or stored_files.may_be_data(path, container)

    outer = stored_files.mount_around(target, container)
    if outer:
        with ignore_failure("some engines read no file of a container that has their socket", HTTPError):
            return find_file(host.engine, container.id, target, is_data)
        return f"any in {outer.source}"
    diffs.begin(host, container)
    paths = filter(is_data, diffs.result(container).leaves)
    return next((path for path in paths if _may_be_file(host, container, path)), "")


def _may_be_file(host: Host, container: Container, path: str) -> bool:
    with ignore_failure("some engines read no file of a container that has their socket", HTTPError):
        status = read_status(host.engine, container.id, path)
        return status is not None and status.is_regular
    return True


def _with_details(covered: Covered, project: Project, hosts: Sequence[Host]) -> Covered:
    """Add what the storage has, and what would spoil a copy."""
    storage = Place(covered.destination.name, project.device_of(covered.mount) or covered.mount.source)
    is_used = bool(storage.name) and has_content(storage, hosts)
    host = host_named(hosts, covered.host.name)
    journal = ""
    remaps_owners = "name=userns" in (host.engine.api.info().get("SecurityOptions") or ())
    if covered.is_file:
        with ignore_failure("the copy itself looks again", HTTPError):
            journal = open_journal(host, covered.container, covered.mount.target)
    if not covered.example and not covered.container.is_running:
        with ignore_failure("the copy itself looks again", HTTPError):
            entry = read_entry(host.engine, covered.container.id, covered.mount.target)
            covered = replace(covered, stays_missing=entry is None)
    return replace(covered, has_content=is_used, remaps_owners=remaps_owners, journal=journal)
