"""Runs `rosterd check` on the settings' folder as it would be after an edit.

A child process mounts an edited copy over the folder, in a mount namespace of its own. So each path means what it will
mean, also one in a list of certificates or in a Lua script. The child then becomes the daemon's user, since root can
read files that the daemon cannot.
"""

from __future__ import annotations

import ctypes
import json
import multiprocessing
import os
import pwd
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import closing, redirect_stdout, suppress
from dataclasses import asdict, dataclass
from multiprocessing.connection import Connection
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from rosterd.cli import check
from rosterd.cli.apply import edit
from rosterd.cli.check_report import Options, Report
from rosterd.cli.setup import shared_address
from rosterd.cli.setup.swap import needing_servers
from rosterd.config.editing.files import load_within
from rosterd.config.rendering.render_child import RenderChild
from rosterd.config.rendering.renderer import Renderer
from rosterd.config.review.kinds import Kind
from rosterd.errors import EditRefused, RosterdError, SettingsError
from rosterd.proxy.process import listening_process
from rosterd.settings import Settings, load
from rosterd.system.network import read_addresses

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


@dataclass(frozen=True, slots=True)
class Trial:
    """`keepalived` is the text of its configuration."""

    settings_file: Path
    changes: Sequence[edit.Change]
    user: pwd.struct_passwd
    keepalived: str
    accepted: tuple[str, ...] = ()

    def run(self) -> Tried:
        """Print the warnings of the check. Raises `EditRefused` with its error."""
        with TemporaryDirectory(prefix="rosterd-apply-") as place:
            copy = Path(place, "folder")
            self._make_edited_copy(copy)
            answer = json.loads(self._answer_of_child(copy))
        if "error" in answer:
            raise EditRefused(f"{answer['error']}\nno file was installed")
        return Tried(**answer)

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
        needed = needing_servers(loaded.services)
        return Tried(
            runtime_socket=str(loaded.proxy.runtime_socket),
            optional_services=[each.name for each in loaded.services if each.name not in needed],
            moved_check=shared_address.moved_check(self.keepalived, checked.revision.listeners, read_addresses()),
            matches={each.name: dict(each.match) for each in loaded.services if each.match},
        )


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
