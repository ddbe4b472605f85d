"""Processes of the cluster, and the resources used by those of the balancer.

Every process of a node has the node's `NODE_RUN` in its environment and is found by it. Commands such as
`supervisorctl` have it too, but run in the soak's own session and are ignored.

An orphan is a process that no supervisord of the cluster supervises: either its parent is not in the cluster and it is
no supervisord itself, or its supervisord has ended.
"""

import os
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING

import psutil

from tools.bench.accounting import rss_mb

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

DAEMON, AGENT, MASTER, WORKER, APP, SUPERVISOR = "rosterd", "serf", "haproxy", "worker", "webapp", "supervisord"


@dataclass(frozen=True, slots=True)
class Process:
    """A running process. `program` is one of the names above or the file name. `run` is the node's directory."""

    pid: int
    parent: int
    session: int
    program: str
    run: str


@dataclass(frozen=True, slots=True)
class Usage:
    """Resources that a process uses."""

    pid: int
    rss_mb: float
    descriptors: int


@dataclass(frozen=True, slots=True)
class Sample:
    """The balancer at one moment. A program that was not running has no usage."""

    at: float
    daemon: Usage | None
    worker: Usage | None
    agent: Usage | None
    old_workers: int
    processes: int
    orphans: int


def processes_below(directory: Path) -> tuple[Process, ...]:
    """Return the running processes of the nodes whose directories are below this one, ordered by pid."""
    found = (_process(pid, directory) for pid in psutil.pids())
    return tuple(_named([process for process in found if process is not None]))


def orphans_among(processes: Sequence[Process]) -> tuple[Process, ...]:
    """Return the processes that nothing supervises."""
    pids = {process.pid for process in processes}
    return tuple(
        process
        for process in processes
        if process.session not in pids or (process.pid != process.session and process.parent not in pids)
    )


def sample(at: float, processes: Sequence[Process], balancer: Path) -> Sample:
    """Return the resources that the balancer's programs use."""
    own = [process for process in processes if process.run == str(balancer)]
    workers = [process.pid for process in own if process.program == WORKER]
    return Sample(
        at,
        daemon=_usage(pids_of(own, DAEMON)),
        worker=_usage(workers[-1:]),
        agent=_usage(pids_of(own, AGENT)),
        old_workers=max(0, len(workers) - 1),
        processes=len(processes),
        orphans=len(orphans_among(processes)),
    )


def pids_of(processes: Sequence[Process], program: str) -> list[int]:
    """Return the pids of a program in ascending order, which usually means the oldest first."""
    return [process.pid for process in processes if process.program == program]


def _process(pid: int, directory: Path) -> Process | None:
    try:
        process = psutil.Process(pid)
        run = process.environ().get("NODE_RUN", "")
        session = os.getsid(pid)
        if not run.startswith(f"{directory}/") or session == os.getsid(0):
            return None
        return Process(pid, process.ppid(), session, program_of(process.cmdline()), run)
    except OSError, psutil.Error:  # the process has ended or belongs to another user
        return None


def program_of(words: Sequence[str]) -> str:
    """Return the program of a command line."""
    name = words[0].rpartition("/")[2] if words else ""
    modules = set(pairwise(words))
    if ("-m", "rosterd") in modules:
        return DAEMON
    if ("-m", "webapp") in modules:
        return APP
    if any(word.rpartition("/")[2] == SUPERVISOR for word in words[:2]):
        return SUPERVISOR
    if name == "haproxy":
        return "haproxy -c" if "-c" in words else MASTER
    return name


def _named(processes: Collection[Process]) -> Iterator[Process]:
    """Yield the processes, with HAProxy's workers marked.

    They have the command line of their master and are its children.
    """
    masters = {process.pid for process in processes if process.program == MASTER}
    for process in processes:
        is_worker = process.program == MASTER and process.parent in masters
        yield Process(process.pid, process.parent, process.session, WORKER, process.run) if is_worker else process


def _usage(pids: Sequence[int]) -> Usage | None:
    try:
        return Usage(pids[0], round(rss_mb(pids[0]), 2), psutil.Process(pids[0]).num_fds()) if pids else None
    except psutil.Error:
        return None
