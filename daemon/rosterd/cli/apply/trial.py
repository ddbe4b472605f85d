"""Runs `rosterd check` on the settings' folder as it would be after an edit.

A child process mounts an edited copy over the folder, in a mount namespace of its own. So each path means what it will
mean, also one in a list of certificates or in a Lua script. The child then becomes the daemon's user, since root can
read files that the daemon cannot.
"""

import asyncio
import ctypes
import json
import multiprocessing
import os
import pwd
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, redirect_stdout, suppress
from dataclasses import asdict, dataclass
from multiprocessing.connection import Connection
from pathlib import Path
from typing import TYPE_CHECKING, Final, cast

from rosterd.cli import check, dry_run
from rosterd.cli.apply import edit
from rosterd.cli.apply.mistakes import Routes, routes_in
from rosterd.cli.check_report import Options, Report
from rosterd.cli.queries import ask_daemon
from rosterd.cli.setup import shared_address
from rosterd.cli.setup.swap import needing_servers
from rosterd.config.editing.files import load_within
from rosterd.config.rendering.render_child import RenderChild
from rosterd.config.rendering.renderer import Renderer
from rosterd.config.review.kinds import Kind
from rosterd.errors import DaemonUnreachable, EditRefused, RosterdError, SettingsError
from rosterd.model import Backend
from rosterd.model.running import WAIT_SERVER
from rosterd.model.server import member_of
from rosterd.policy.away import with_away
from rosterd.proxy.config_text.health_rules import witness_backends
from rosterd.proxy.config_text.proxies import proxies_in
from rosterd.proxy.process import listening_process
from rosterd.settings import Settings, load
from rosterd.system.network import read_addresses

if TYPE_CHECKING:
    from rosterd.api import schema

_CLONE_NEWNS: Final = 0x20000
_MS_BIND: Final = 0x1000
_MS_REC: Final = 0x4000
_MS_PRIVATE: Final = 0x40000


@dataclass(frozen=True, slots=True)
class Tried:
    """What the edited settings and template say."""

    runtime_socket: str
    optional_services: Sequence[str]
    """The services that need no server."""
    moved_check: str
    """Where keepalived has to check HAProxy; empty if it can stay."""
    matches: Mapping[str, Mapping[str, str]]
    """The tags by which each service takes members."""
    config_file: str
    routes: Routes
    witnesses: Sequence[str]
    servers: Mapping[str, Sequence[str]] | None
    """Those that would `come` and `go`. None unless a dry run has an edit, and the daemon responds."""


@dataclass(frozen=True, slots=True)
class Trial:
    """`keepalived` is the text of its configuration."""

    settings_file: Path
    changes: Sequence[edit.Change]
    user: pwd.struct_passwd
    keepalived: str
    accepted: tuple[str, ...]
    lists_servers: bool

    def run(self, copy: Path) -> Tried:
        """Print the warnings of the check, for which `copy` is made. Raises `EditRefused` with its error."""
        self._make_edited_copy(copy)
        answer = json.loads(self._answer_of_child(copy))
        if "error" in answer:
            raise EditRefused(f"{answer['error']}\nno file was installed")
        return Tried(**answer | {"routes": Routes(*answer["routes"])})

    def _make_edited_copy(self, copy: Path) -> None:
        folder = self.settings_file.parent
        command = ["cp", "--archive", "--", f"{folder}/.", str(copy)]
        done = subprocess.run(command, capture_output=True, text=True, check=False)  # noqa: S603  a program, by name
        if done.returncode != 0:
            raise EditRefused(f"{folder} cannot be copied for the check: {done.stderr.strip()}")
        edit.install(self.changes, copy)

    def _answer_of_child(self, copy: Path) -> bytes:
        """Return JSON: root must not unpickle what another user's process sends."""
        context = multiprocessing.get_context("fork")
        reader, writer = context.Pipe(duplex=False)
        child = context.Process(target=self._answer, args=(copy, writer))
        child.start()
        writer.close()
        with closing(reader), suppress(EOFError):
            answer = reader.recv_bytes()
            child.join()
            return answer
        raise EditRefused("the check has ended without a result, so no file was installed: see its output above")

    def _answer(self, copy: Path, writer: Connection) -> None:
        try:
            before = self._present_settings()
            _mount_privately(copy, self.settings_file.parent)
            _become(self.user)
            with redirect_stdout(sys.stderr):
                answer = asdict(self._checked(before))
        except RosterdError as error:
            answer = {"error": str(error)}
        writer.send_bytes(json.dumps(answer).encode())

    def _present_settings(self) -> Settings | None:
        """Read them without a thread, which would stay outside the mount namespace."""
        with suppress(SettingsError):
            return load(self.settings_file)
        return None

    def _checked(self, before: Settings | None) -> Tried:
        loaded = load_within(self.settings_file)
        # `init` deals with an old HAProxy, and replaces Debian's agent.
        is_for_init = not listening_process(loaded.proxy.master_socket)
        needless = Kind.OPEN_GOSSIP if is_for_init else Kind.CLOSED_CHECK_PORT
        report = Report(Options(is_for_init=is_for_init, accepted=(needless.id, *self.accepted), good_settings=before))
        with closing(RenderChild()) as child:
            checked = check.collect(loaded, self.settings_file, Renderer(child), report)
            if report.refusal:
                raise EditRefused(report.refusal)
            lists_servers = self.lists_servers and self.changes
            servers = asyncio.run(self._servers(loaded.proxy.config_file, Renderer(child))) if lists_servers else None
        needed = needing_servers(loaded.services)
        return Tried(
            runtime_socket=str(loaded.proxy.runtime_socket),
            optional_services=[each.name for each in loaded.services if each.name not in needed],
            moved_check=shared_address.moved_check(self.keepalived, checked.revision.listeners, read_addresses()),
            matches={each.name: dict(each.match) for each in loaded.services if each.match},
            config_file=str(loaded.proxy.config_file),
            routes=routes_in(checked.text if self.changes else "", loaded.proxy.config_file),
            witnesses=sorted(witness_backends(checked.text)),
            servers=servers,
        )

    async def _servers(self, config_file: Path, renderer: Renderer) -> Mapping[str, Sequence[str]] | None:
        """Compare the installed configuration with that of the edit, for the daemon's members."""
        try:
            now = await dry_run.present(self.settings_file, None, renderer)
            members = cast("schema.Members", ask_daemon(self.settings_file, "/v1/members"))
        except DaemonUnreachable:
            return None
        desired = await renderer.desired(now.revision, tuple(_only_matching(now, members)))
        old, new = _servers_in(installed_text(config_file)), _servers_in(desired.text)
        return {"come": sorted(new - old), "go": sorted(old - new)}


def _only_matching(now: dry_run.Present, members: schema.Members) -> Iterator[Backend]:
    """Leave out the servers that the edit no longer matches: they stay as a last resort, only until others serve."""
    tags = {each["name"]: each["tags"] for each in members["members"] if each["status"] == "alive"}
    kept = {(each["name"], row["name"]) for each in now.status["services"] for row in each["servers"] if row["kept"]}
    for backend in with_away(now.backends, now.away):
        service = now.revision.table.by_name[backend.service]
        names = (name for name in backend.by_name if member_of(name) in tags and (service.name, name) not in kept)
        unmatched = [name for name in names if service.match and not service.matches(tags[member_of(name)])]
        yield backend.with_servers({}, unmatched)


def installed_text(config_file: Path) -> str:
    with suppress(FileNotFoundError):
        return config_file.read_text(encoding="utf-8", errors="surrogateescape")
    return ""


def _servers_in(text: str) -> set[str]:
    lines = ((each, line) for each in proxies_in(text) for line in (*each.all("server"), *each.all("server-template")))
    named = ((each.name, "".join(line.words[1:2]), each.address_of(line)) for each, line in lines)
    return {f"{backend}/{name} {address}" for backend, name, address in named if name != WAIT_SERVER}


def _mount_privately(source: Path, target: Path) -> None:
    """Mount a folder over another, for this process and its children alone."""
    libc = ctypes.CDLL(None, use_errno=True)
    has_failed = (
        libc.unshare(_CLONE_NEWNS)
        or libc.mount(None, b"/", None, ctypes.c_ulong(_MS_REC | _MS_PRIVATE), None)
        or libc.mount(bytes(source), bytes(target), None, ctypes.c_ulong(_MS_BIND), None)
    )
    if has_failed:
        cause = os.strerror(ctypes.get_errno())
        raise EditRefused(f"the check cannot mount a copy over {target} ({cause}): give this process CAP_SYS_ADMIN")


def _become(user: pwd.struct_passwd) -> None:
    """Take the daemon's ids and working directory."""
    os.chdir("/")
    os.initgroups(user.pw_name, user.pw_gid)
    os.setgid(user.pw_gid)
    os.setuid(user.pw_uid)
