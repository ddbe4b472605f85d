"""lists: a list of addresses is saved by a rename, until HAProxy denies a request from the new address.

The edit is one line among 100, among 100,000 and among a million, or all lines of 100,000. A saved list waits on
purpose, so `rosterd reload --if-changed` follows the save, and the time includes the start of that command. The floor
is a plain HAProxy with the same rule, for which a script saves the file, runs `haproxy -c`, and reloads.
All take turns for every edit. Each edit finds a new daemon, so the peak of memory is that of one edit.
"""

import http.client
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, nullcontext, suppress
from functools import partial
from ipaddress import IPv4Address
from pathlib import Path
from typing import NamedTuple

from testbed.haproxy_process import HAProxyProcess
from testbed.releases import Release
from tools.bench.contenders.contender import replace
from tools.bench.contenders.shipped import master_reloads
from tools.bench.figures import Figures, rounded, spread
from tools.bench.place import LONG_S, Place
from tools.bench.played_cluster import played_cluster
from tools.bench.scenarios.scenario import Bench, Results, Scenario
from tools.bench.versions import in_turn, versions_for
from tools.bench.waiting import until

RESULT = "lists"
_FLOOR = "floor"
_FIRST = IPv4Address("10.0.0.0")
RULE = "http-request deny if {{ hdr_ip(x-client) -f {} }}"
TEMPLATE = '{{% extends "rosterd:shipped" %}}\n{{% block frontend %}}\n    {}\n{{% endblock %}}\n'


class _Case(NamedTuple):
    name: str
    size: int
    is_whole: bool = False
    trials: int = 7


_CASES = (
    _Case("line_100", 100),
    _Case("line_100000", 100_000),
    _Case("whole_100000", 100_000, is_whole=True),
    _Case("line_1000000", 1_000_000, trials=3),
)


class _Subject(NamedTuple):
    """`prepare` comes before each edit. `after_save` is part of it, and may return a command that still runs."""

    haproxy: HAProxyProcess
    file: Path
    prepare: Callable[[], object]
    after_save: Callable[[], subprocess.Popen[bytes] | None]
    peak_mb: Callable[[], float] | None = None


def _content(case: _Case, size: int, edits: int) -> tuple[str, str]:
    """Return the list after so many edits, and an address that the last one has added in its middle."""
    start = _FIRST + (edits * size if case.is_whole else 0)
    lines = [str(start + number) for number in range(size)]
    lines[size // 2] = f"192.0.2.{edits}"
    return "\n".join(lines) + "\n", lines[size // 2]


def _denies(haproxy: HAProxyProcess, client: str) -> bool:
    with suppress(OSError), closing(http.client.HTTPConnection(haproxy.address, haproxy.port, LONG_S)) as connection:
        connection.request("GET", "/", headers={"x-client": client})
        return connection.getresponse().status == http.HTTPStatus.FORBIDDEN
    return False


@contextmanager
def _balancer(bench: Bench, release: Release, content: str) -> Iterator[_Subject]:
    with played_cluster(bench.folder(), 1, release=release) as cluster:
        daemon = cluster.daemon
        file = daemon.template.with_name("blocked.lst")
        replace(file, content)
        replace(daemon.template, TEMPLATE.format(RULE.format(file)))
        daemon.start_both()

        def restart() -> None:
            Place(bench, cluster).settle()
            daemon.end()
            daemon.spawn()
            until(daemon.is_ready, "rosterd to be ready", LONG_S)
            Place(bench, cluster).settle()

        def peak_mb() -> float:
            (kib,) = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{daemon.pid}/status").read_text(encoding="ascii"))
            return int(kib) * 1024 / 1e6

        yield _Subject(cluster.haproxy, file, restart, partial(daemon.command, "reload", "--if-changed"), peak_mb)


@contextmanager
def _plain(bench: Bench, content: str) -> Iterator[_Subject]:
    folder = bench.folder()
    folder.mkdir()
    haproxy = HAProxyProcess(folder)
    file = folder / "blocked.lst"
    replace(file, content)
    replace(haproxy.config, haproxy.text("first", RULE.format(file)))

    def check_and_reload() -> None:
        subprocess.run([haproxy.binary, "-c", "-q", "-f", haproxy.config], check=True)
        with suppress(ConnectionResetError):
            haproxy.ask("reload", haproxy.master_socket)

    try:
        haproxy.start()
        yield _Subject(haproxy, file, partial(master_reloads, haproxy), check_and_reload)
    finally:
        haproxy.stop()


def _edit(subject: _Subject, content: str, client: str) -> float:
    subject.prepare()
    beside = subject.file.with_suffix(".new")
    beside.write_text(content, encoding="ascii")
    began_at = time.monotonic()
    beside.replace(subject.file)
    with subject.after_save() or nullcontext() as command:
        until(partial(_denies, subject.haproxy, client), f"{client} to be denied", LONG_S)
        took_s = time.monotonic() - began_at
    if command and command.returncode:
        raise subprocess.CalledProcessError(command.returncode, command.args)
    return took_s


def _measure(bench: Bench, case: _Case, versions: dict[str, Release]) -> dict[str, Figures]:
    size = bench.of(case.size, min(case.size, 3000))
    first, _ = _content(case, size, edits=0)
    with ExitStack() as stack:
        subjects = {name: stack.enter_context(_balancer(bench, each, first)) for name, each in versions.items()}
        subjects[_FLOOR] = stack.enter_context(_plain(bench, first))
        took: dict[str, list[float]] = {name: [] for name in subjects}
        for trial in range(bench.of(case.trials, 1)):
            edited = _content(case, size, edits=trial + 1)
            for name in in_turn(subjects, trial):
                took[name].append(_edit(subjects[name], *edited))
        peaks = {name: rounded(each.peak_mb()) for name, each in subjects.items() if each.peak_mb}
    floor = spread(took[_FLOOR], 0.5, prefix=f"{_FLOOR}_{case.name}_")
    return {
        name: {**spread(took[name], 0.5, prefix=f"{case.name}_"), f"{case.name}_peak_mb": peaks[name], **floor}
        for name in versions
    }


def _of_rosterd(bench: Bench) -> Results:
    versions = versions_for(bench, "lists")
    results: Results = {f"{RESULT}/{version}": {} for version in versions}
    for case in _CASES:
        for version, figures in _measure(bench, case, versions).items():
            results[f"{RESULT}/{version}"] |= figures
    return results


SCENARIO = Scenario(
    words=("lists",), results=(RESULT,), runs={"rosterd": _of_rosterd}, limit_s=600, takes_releases=True
)
