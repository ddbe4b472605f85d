"""Checks the folder `rosterd/`, and sends it to the balancers.

Several projects share a balancer, so a file that only the balancer has stays there.
"""

import io
import json
import tarfile
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from docker.types import LogConfig

from rosterd_ctl.cluster import open_projects, reloads
from rosterd_ctl.cluster.own_images import REGISTRAR_IMAGE
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.hints import rosterctl_on
from rosterd_ctl.project.model import Document
from rosterd_ctl.remote.engine import Engine, files_in
from rosterd_ctl.remote.hosts import BALANCER, Host
from rosterd_ctl.remote.running import ROOT
from rosterd_ctl.waiting import wait_until
from rosterd_node.shared.setups import BY_ROSTERCTL

LOCAL: Final = "rosterd"
ON_HOST: Final = f"{ROOT}/settings"
IN_BALANCER: Final = "/etc/rosterd/local"
MAIN: Final = "rosterd.toml"
GROUP: Final = 900
"""That of the balancer's user."""
NOTICED_WITHIN_S: Final = 1.0
"""Until the daemon has read the new files, its status has the error of the earlier ones."""
APPLIED_WITHIN_S: Final = 60.0
RESTARTED_WITHIN_S: Final = 30.0
"""After about a minute of failed starts, supervisord would end the container."""
_NO_SETTINGS: Final = b"# The balancer has its shipped settings.\n"
"""It would reject an empty file."""

Files = Mapping[str, bytes]


class Edit:
    """The local files, beside those that each running balancer has."""

    def __init__(self, local: Files, balancers: Sequence[Host]) -> None:
        self._local = local
        self._present = {each: read_balancer(each) for each in balancers}

    def overwritten(self) -> Iterator[str]:
        for balancer, files in self._present.items():
            for name in sorted(self._local.keys() & files.keys()):
                if self._local[name] != files[name]:
                    yield f"{LOCAL}/{name} differs on {balancer.name}, and replaces the file there"

    def is_outdated(self) -> bool:
        return any(read_balancer(balancer) != files for balancer, files in self._present.items())

    def result_on(self, balancer: Host | None) -> Files:
        """A new balancer begins with the files of another one, since it serves the other projects too."""
        if balancer is not None and balancer in self._present:
            return {**self._present[balancer], **self._local}
        return {**next(iter(self._present.values()), {}), **self._local}

    def changes_on(self, host: Host) -> Files:
        """A host without a balancer has none."""
        if host not in self._present:
            return {}
        return {name: content for name, content in self._local.items() if self._present[host].get(name) != content}

    def apply(self, balancer: Host, allowed_down: Sequence[str] = ()) -> None:
        """Write what differs, and wait until HAProxy runs it. A rejected or held edit is taken back. Raises CtlError.

        The backends in `allowed_down` may fail their changed health checks.
        """
        changed = self.changes_on(balancer)
        if not changed:
            _release_held_edit(balancer, allowed_down)
            return
        before = self._present[balancer]
        had_error = bool(_edit_error(balancer))
        write(balancer.engine, REGISTRAR_IMAGE, balancer.settings, changed)
        error = _await_applied(balancer, allowed_down, had_error=had_error)
        must_restart = not error and _needs_restart(balancer)
        if must_restart:
            error = _restart_daemon(balancer, allowed_down)
        error = error or reloads.load_files(balancer, changed.keys() - {MAIN, open_projects.FILE})
        if error:
            earlier = {name: before.get(name, _NO_SETTINGS) for name in changed if name in before or name == MAIN}
            write(balancer.engine, REGISTRAR_IMAGE, balancer.settings, earlier)
            if must_restart:
                _restart_daemon(balancer)
            reloads.load_files(balancer, earlier.keys() - {MAIN, open_projects.FILE})  # HAProxy may have some of them
            raise CtlError(f"{balancer.name} keeps its earlier settings: {localized(error)}")
        print_message(f"{balancer.name} has applied {', '.join(sorted(changed))}")


def read_folder(folder: Path) -> Files:
    if (folder / "setup.cfg").exists():
        raise Refused(f"{folder} is for the balancer's settings, but has a clone: move the clone out of the project")
    paths = (each.relative_to(folder) for each in sorted(folder.rglob("*")) if each.is_file())
    shown = (each for each in paths if not {".git", ".gitignore", ".DS_Store"} & set(each.parts))
    return {each.as_posix(): (folder / each).read_bytes() for each in shown}


def read_balancer(balancer: Host) -> Files:
    return read(balancer.engine, balancer.image, balancer.settings)


def read(engine: Engine, image: str, folder: str) -> Files:
    """Return the files in a folder of a host."""
    with engine.mounted(image, folder) as window:
        archive = engine.archive(window, folder)
    return {name.partition("/")[2]: content for name, content in files_in(archive).items()} if archive else {}


def write(engine: Engine, image: str, folder: str, files: Files) -> None:
    """The files get the folder's owner, who may go on editing them on the host."""
    with engine.mounted(image, folder) as window:
        with tarfile.open(fileobj=io.BytesIO(engine.archive(window, folder) or b"")) as present:
            owner = present.getmembers()[0].uid
        engine.api.put_archive(window, folder, _archive_of(files, owner))


def check(engine: Engine, image: str, files: Files) -> None:
    """Run `rosterd check` in a container of its own. Raises Refused."""
    if not files:
        return
    api = engine.api
    overrides = f"/etc/rosterd/compose.toml:/etc/rosterd/docker-host.toml:{IN_BALANCER}/{MAIN}"
    overrides += f":{IN_BALANCER}/{open_projects.FILE}"  # an older image has to refuse what it would not keep closed
    container = api.create_container(
        image,
        entrypoint=["rosterd", "check"],
        environment=[
            f"ROSTERD_OVERRIDES={overrides}",
            "ROSTERD_SERF__AUTH_KEY_FILE",  # it has no agent
            "ROSTERD_POLICY__STABLE_ADDRESSES=true",  # as on a host, and unlike the image
            f"{BY_ROSTERCTL}=1",
        ],
        host_config=api.create_host_config(network_mode="none", log_config=LogConfig(type="json-file")),
    )["Id"]
    try:
        api.put_archive(
            container, "/", _archive_of({f"{IN_BALANCER[1:]}/{name}": each for name, each in files.items()})
        )
        api.start(container)
        exit_code = api.wait(container)["StatusCode"]
        complaints = localized(api.logs(container, stdout=bool(exit_code)).decode(errors="replace").strip())
    finally:
        api.remove_container(container, force=True)
    if exit_code:
        raise Refused(f"the settings are not valid, and nothing was changed:\n{complaints}")
    if complaints:
        print_message(complaints)


def with_password(balancer: Host, content: bytes, user: str, password: bytes) -> bytes:
    """Return a password file with this user. The balancer hashes as HAProxy does, which macOS cannot."""
    script = """file=$(mktemp) && trap 'rm -f "$file"' EXIT && dd bs=1 count="$1" of="$file" 2>/dev/null &&
        rosterd passwd -- "$file" "$2" >/dev/null && cat "$file" """
    command = ["sh", "-c", script, "sh", str(len(content)), user]
    exit_code, output, errors = balancer.engine.execute_binary(BALANCER, command, sent=content + password)
    if exit_code:
        raise Refused(errors.decode(errors="replace").strip())
    return output


def _archive_of(files: Files, owner: int = 0) -> bytes:
    """The main file comes last, since it names the others."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for name in sorted(files, key=lambda name: name == MAIN):
            entry = tarfile.TarInfo(name)
            entry.size = len(files[name])
            entry.mtime = int(time.time())
            entry.uid = owner
            entry.gid = GROUP
            entry.mode = 0o750 if files[name].startswith((b"#!", b"\x7fELF")) else 0o640
            tar.addfile(entry, io.BytesIO(files[name]))
    return archive.getvalue()


def _release_held_edit(balancer: Host, allowed_down: Sequence[str]) -> None:
    """Let in an edit that was saved on the host, since the status advises `setup` for it too. Raises CtlError."""
    if allowed_down and _edit_error(balancer):
        if error := reloads.await_verdict(balancer, allowed_down):
            raise CtlError(f"{balancer.name} keeps its earlier settings: {localized(error)}")
        print_message(f"{balancer.name} has applied its held edit")


def _await_applied(balancer: Host, allowed_down: Sequence[str], *, had_error: bool = False) -> str:
    """Wait until the running daemon has done what it can, and return its error; empty if it has none.

    It judges by its members too, unlike `rosterd check`. If its status `had_error` before the edit, that error stays
    there for as long as the daemon tries the edit's health checks.
    """
    error = ""

    def has_settled() -> bool:
        nonlocal error
        is_pending, _, _ = balancer.engine.execute(BALANCER, ["rosterd", "plan"])
        error = _edit_error(balancer)
        return bool(error) or not is_pending or _needs_restart(balancer)

    if allowed_down or had_error:
        reloads.await_verdict(balancer, allowed_down)  # the status then has the verdict
    time.sleep(NOTICED_WITHIN_S)
    if not wait_until(has_settled, limit_s=APPLIED_WITHIN_S, poll_s=1.0):
        status = rosterctl_on(balancer.url, "status")
        return f"the new ones were not applied within {APPLIED_WITHIN_S:g} s: see {status}"
    return error


def _edit_error(balancer: Host) -> str:
    return str(_status(balancer).get("blueprint", {}).get("error", ""))


def _status(balancer: Host) -> Document:
    """Empty if the daemon does not respond."""
    _, output, _ = balancer.engine.execute(BALANCER, ["rosterd", "status", "--json"])
    return dict(json.loads(output or "{}"))


def _needs_restart(balancer: Host) -> bool:
    """The daemon reads some keys only at its start. If its own address is among them, no command reaches it."""
    is_unreachable, output, _ = balancer.engine.execute(BALANCER, ["rosterd", "events", "--json", "--limit=1000"])
    if is_unreachable:
        return True
    return any(json.loads(line)["event"] == "settings.restart_needed" for line in output.splitlines())


def _restart_daemon(balancer: Host, allowed_down: Sequence[str] = ()) -> str:
    """Return why the daemon is not ready again; empty if it is."""
    print_message(f"restarting rosterd on {balancer.name}; HAProxy goes on serving")
    supervisorctl = ["supervisorctl", "-c", "haproxy/node/supervisord.conf"]
    has_failed, output, errors = balancer.engine.execute(BALANCER, [*supervisorctl, "restart", "rosterd"])
    if has_failed:
        return f"rosterd did not restart: {output}{errors}".strip()
    if wait_until(lambda: bool(_status(balancer).get("ready")), limit_s=RESTARTED_WITHIN_S, poll_s=1.0):
        return _await_applied(balancer, allowed_down)
    return f"rosterd is not ready with the new ones: see {rosterctl_on(balancer.url, 'logs', BALANCER)}"


def localized(message: str) -> str:
    """Name the files as the user has them."""
    return message.replace(f"{IN_BALANCER}/", f"{LOCAL}/")
