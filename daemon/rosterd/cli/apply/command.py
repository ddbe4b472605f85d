"""The sequence of `rosterd apply`, and its output."""

from __future__ import annotations

import json
import os
import pwd
import signal
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click
import psutil

from rosterd.cli.apply import checked_port, edit
from rosterd.cli.apply.live import Daemon, HAProxy, Worker
from rosterd.cli.apply.trial import Trial, Tried
from rosterd.errors import DaemonUnreachable, EditRefused, RosterdError
from rosterd.system.files import directory_locked
from rosterd_node.shared import advice

if TYPE_CHECKING:
    from rosterd.api import schema

USER_OF_UNIT: Final = "rosterd"
_STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)

RECOVERS_WITHIN_S: Final = 30.0


@dataclass(frozen=True, slots=True)
class Request:
    """The options of the command; `may_go_down` are names of backends."""

    settings_file: Path
    public: Path
    private: Path | None
    may_go_down: Collection[str]
    within_s: float
    is_dry_run: bool
    shows_diff: bool
    as_json: bool
    accepted: tuple[str, ...] = ()

    @property
    def folder(self) -> Path:
        return self.settings_file.parent


def apply(request: Request) -> int:
    """Validate the edit, install it, and print what has changed. An error is raised, also after its JSON."""
    changes: list[edit.Change] = []
    try:
        if os.geteuid() != 0:
            raise EditRefused("this changes files of the machine: run it as root")
        with directory_locked(request.folder):
            daemon = Daemon(request.settings_file)
            user = _user_of(daemon)
            changes = edit.changes_of(edit.read_edit(request.public, request.private, user.pw_gid), request.folder)
            tried = _validate_and_install(request, changes, daemon, user)
    except (RosterdError, OSError) as error:
        message = _in_words(error)
        _print_outcome(request, changes, None, message)
        raise EditRefused(message) from None
    _print_outcome(request, changes, tried, None)
    return 0


def _user_of(daemon: Daemon) -> pwd.struct_passwd:
    """Return the user as which the daemon runs, or will."""
    with suppress(DaemonUnreachable, psutil.Error, KeyError):
        return pwd.getpwuid(psutil.Process(daemon.status()["pid"]).uids().real)
    with suppress(KeyError):
        return pwd.getpwnam(USER_OF_UNIT)
    return pwd.getpwuid(os.geteuid())


def _validate_and_install(
    request: Request, changes: Sequence[edit.Change], daemon: Daemon, user: pwd.struct_passwd
) -> Tried:
    keepalived = checked_port.configuration()
    tried = Trial(request.settings_file, changes, user, keepalived, request.accepted).run()
    if request.is_dry_run or not changes:
        return tried
    _on_stop_signals(signal.default_int_handler)
    with checked_port.moving_to(tried.moved_check, keepalived):
        if (haproxy := HAProxy(Path(tried.runtime_socket))).runs():
            _LiveEdit(request, changes, daemon, haproxy, haproxy.worker()).make(tried)
        else:
            edit.install(changes, request.folder)
    return tried


def _on_stop_signals(handler: signal._HANDLER) -> None:
    for number in _STOP_SIGNALS:
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, handler)


@dataclass(frozen=True, slots=True)
class _LiveEdit:
    """An edit of a balancer whose HAProxy runs; `before` is that without the edit."""

    request: Request
    changes: Sequence[edit.Change]
    daemon: Daemon
    haproxy: HAProxy
    before: Worker

    def make(self, tried: Tried) -> None:
        """Install the files, and restore the previous ones unless all that served still does."""
        exempt = set(tried.optional_services)
        try:
            edit.install(self.changes, self.request.folder)
            status = self.daemon.load_files(self.request.within_s)
            exempt.update(_needing_no_server(status))
            self._require_service(status, {*exempt, *self.request.may_go_down})
        except (RosterdError, OSError, KeyboardInterrupt) as error:
            _on_stop_signals(signal.SIG_IGN)
            raise EditRefused(f"{_in_words(error)}\n{self._undo(exempt)}") from None
        if keys := status["awaits_restart"]:
            _warn(f"the edit of {', '.join(keys)} applies only when the daemon restarts")

    def _require_service(self, status: schema.Status, exempt: Collection[str]) -> None:
        verdict = self.haproxy.verdict(self.before, status["haproxy"]["pid"], exempt, self.request.within_s)
        if verdict.down:
            self.haproxy.revive(self.before, verdict)
            lines = [f"{name} served before the edit, and now {why}" for name, why in verdict.down.items()]
            options = " ".join(f"--allow-down {name}" for name in verdict.down)
            raise EditRefused("\n".join([*lines, f"correct the edit, or add {options} if you mean it"]))
        for name in sorted(verdict.unproven):
            _warn(f"no health check of {name} has had a result within {self.request.within_s:g} s: raise --timeout")

    def _undo(self, exempt: Collection[str]) -> str:
        """Restore the previous files, and return a sentence on how that went."""
        within_s = min(self.request.within_s, RECOVERS_WITHIN_S)
        try:
            self._restore_files(within_s)
        except OSError as error:
            return f"the previous files could NOT be restored ({_in_words(error)}): correct them by hand"
        try:
            status = self.daemon.load_files(within_s)
            # The same edit would pass if it came again while the servers are still down.
            down = self.haproxy.verdict(self.before, status["haproxy"]["pid"], exempt, within_s).down
        except RosterdError as error:
            return f"the previous files are restored, but not loaded: {error}"
        if down:
            return f"the previous files are restored, but {', '.join(down)} does not serve: see `{advice.STATUS}`"
        return "the previous files are restored, and HAProxy serves with them"

    def _restore_files(self, within_s: float) -> None:
        edit.put_back(self.changes, self.request.folder)
        if any(change.old is None for change in self.changes):
            # Until this reload, HAProxy's configuration may name the added files, and a restart would need them.
            with suppress(RosterdError):
                self.daemon.load_files(within_s)
            edit.remove_added(self.changes, self.request.folder)


def _needing_no_server(status: schema.Status) -> list[str]:
    """Return the services that the settings alone do not show to be so: declared ones, and those closed by command."""
    return [each["name"] for each in status["services"] if each["maintenance"] or not each["min_servers"]]


def _in_words(error: BaseException) -> str:
    match error:
        case KeyboardInterrupt():
            return "interrupted"
        case BlockingIOError():
            return "another `rosterd apply` is running: wait for its end"
        case OSError(filename=str(file)):
            return f"{file}: {error.strerror}"
    return str(error)


def _warn(text: str) -> None:
    click.echo(f"rosterd: warning: {text}", err=True)


def _print_outcome(request: Request, changes: Sequence[edit.Change], tried: Tried | None, error: str | None) -> None:
    diff = [line for change in changes for line in edit.diff_of(change, request.folder)] if request.shows_diff else []
    names = [] if error else sorted(str(change.name) for change in changes)
    if request.as_json:
        outcome = {"changed": bool(names), "changes": names, "diff": diff, "error": error}
        click.echo(json.dumps({**outcome, "matches": tried.matches if tried else {}}, indent=2))
        return
    for line in diff:
        click.echo(line)
    if not error:
        verb = "valid, and not installed" if request.is_dry_run else "installed"
        click.echo(f"{verb}: {', '.join(names)}" if names else f"{request.folder} has these files already")
