"""Predicts on which lines HAProxy will fail here, also before HAProxy has ever run.

Without a running HAProxy, its rights are taken to be those that the image and the systemd unit give it. That is an
assumption, so the results are only warnings. What `start_check` finds for a running HAProxy refuses a configuration.
"""

import grp
import os
import pwd
import re
import resource
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from ipaddress import ip_address
from itertools import pairwise
from pathlib import Path

from rosterd.paths import PACKAGED_DROP_IN, UNIT_DROP_IN
from rosterd.proxy.config_text.lines import config_lines
from rosterd.proxy.config_text.start_requirements import Line, NeededFiles, Needs
from rosterd.proxy.other_listeners import OtherListener, other_listeners
from rosterd.proxy.process import Capability, ProcessContext
from rosterd.proxy.referenced_files.references import references_in
from rosterd.proxy.runtime_api.master import Version
from rosterd.proxy.start_check import USER_OF_UNIT, listener_problems, needs_of, number_of, path_and_right_problems
from rosterd.settings import ProxySettings
from rosterd.system.network import read_addresses
from rosterd_node.shared.setups import Setup, in_use

_ROOT = Path("/")
_DAEMON_OF_UNIT = "rosterd"
_GROUP_OF_UNIT = "rosterd"
_FUTURE_GID = -1
"""Stands for that group until `rosterd init` creates it, as it does for a wheel."""
_PROTECTED_LINKS = Path("/proc/sys/fs/protected_hardlinks")
_QUIET = re.compile(r"""(?m)^Environment=.*[= ]-q\b""")
_GRANTS_NET_RAW = re.compile(r"(?m)^(AmbientCapabilities|CapabilityBoundingSet) *=[\w ]*\bCAP_NET_(?:RAW|ADMIN)\b")
_WITH_SOURCE = frozenset({"source", "server", "default-server", "server-template"})

_SPARE_FILES = 10
"""HAProxy needs at least so many files besides those of `maxconn`, for its listeners and pipes."""


class _Expected(ProcessContext):
    """The context of a HAProxy that has yet to start."""

    def cannot_write(self, folder: str) -> bool:
        """Judge by the folder's mode if HAProxy will be another user than this one."""
        if self.uid in (None, os.geteuid()):
            return super().cannot_write(folder)
        return _is_denied(self, Path(folder), os.W_OK)


def start_problems(
    text: str, proxy: ProxySettings, running: ProcessContext | None, version: Version, *, removes_sockets: bool = False
) -> list[tuple[Line, str]]:
    """Return each line for which HAProxy lacks a path or a right, and why. A mount that hangs blocks the caller."""
    context = running or _expected_context(proxy)
    needs = needs_of(text)
    # The unit or the container makes the folders of rosterd's own sockets when it starts.
    made_later = {proxy.runtime_socket.parent, proxy.state_dir}
    needs = replace(
        needs, socket_files=[each for each in needs.socket_files if Path(each.path).parent not in made_later]
    )
    needs.open_files = list(map(_with_spare_files, needs.open_files))
    found = [*path_and_right_problems(needs, context, version), *_owner_problems(needs, context)]
    found += _unreadable_files(text, proxy, context)
    if not (removes_sockets or _awaits_init()):
        found += foreign_sockets(needs, context)
    return sorted(found)


def missing_addresses(text: str, running: ProcessContext | None) -> list[tuple[Line, str]]:
    """Return each line that listens on an address which this machine lacks, and why."""
    if running and running.is_in_other_network:
        return []
    return list(listener_problems(needs_of(text), held=None))


def competitors(
    text: str, proxy: ProxySettings, running: ProcessContext | None, version: Version
) -> list[OtherListener]:
    """Return the other programs that listen where HAProxy does, or will."""
    context = running or _expected_context(proxy)
    if context.is_in_other_network:
        return []
    starts_as_root = proxy.user or proxy.group or proxy.chroot
    uid = os.geteuid() if context.uid is None else context.uid
    return list(other_listeners(text, proxy, 0 if starts_as_root else uid, version))


def foreign_sockets(
    needs: Needs, context: ProcessContext, protected_links: Path = _PROTECTED_LINKS
) -> Iterator[tuple[Line, str]]:
    """Yield each socket that another user has left, as a HAProxy does that has started as root.

    HAProxy keeps a hard link to the socket that it replaces. Under systemd, Linux allows that only to the owner.
    """
    if context.uid is None or not context.lacks(Capability.FOWNER):
        return
    with suppress(OSError):  # on older kernels only root can read it
        if protected_links.read_bytes().strip() == b"0":
            return
    remedy = "delete it once your old HAProxy has stopped"
    for needed in needs.socket_files:
        path = context.path(needed.path)
        with suppress(OSError):
            if path and path.is_socket() and path.lstat().st_uid != context.uid:
                yield needed.line, f"{needed.path} belongs to another user, so HAProxy cannot replace it: {remedy}"


def lost_logs(text: str, proxy: ProxySettings, root: Path = Path("/")) -> Iterator[tuple[Line, str]]:
    """Yield each `log` line that reaches nobody. HAProxy starts with it.

    A container lacks /dev/log, and the unit of systemd silences HAProxy's own output.
    """
    for line in config_lines(text):
        place = (line.number, " ".join(line.written))
        match line.words:
            case ["log", path, *_] if path.startswith("/") and Path(path) != proxy.syslog_socket and "$" not in path:
                if not os.path.exists(path):  # noqa: PTH110  it does not raise for a closed folder
                    target = "{{ proxy.syslog_socket }}" if proxy.syslog_socket else "stdout"
                    yield place, f"{path} does not exist, so this log is lost: write `{target}` in its place"
            case ["log", "stdout" | "stderr" | "fd@1" | "fd@2", *_] if _is_unit_quiet(root):
                yield place, "the unit starts HAProxy with -q, so this log is lost: write `log /dev/log local0` instead"


def failing_sources(
    text: str, proxy: ProxySettings, running: ProcessContext | None, root: Path = Path("/")
) -> Iterator[tuple[Line, str]]:
    """Yield each line with `usesrc` if HAProxy may not use a foreign address. It starts, and its checks pass."""
    context = running or _expected_context(proxy)
    may_be_transparent = not (context.lacks(Capability.NET_RAW) and context.lacks(Capability.NET_ADMIN))
    if "usesrc" not in text or may_be_transparent or (running is None and _has_unit_net_raw(root)):
        return
    cause = "`usesrc` needs CAP_NET_RAW, which HAProxy lacks, so each connection to a server fails while checks pass"
    why = f"{cause}: {_how_to_give_net_raw(in_use())}"
    for line in config_lines(text):
        sources = (value for keyword, value in pairwise(line.words) if keyword == "usesrc")
        if line.words[0] in _WITH_SOURCE and any(map(_is_foreign, sources)):
            yield (line.number, " ".join(line.written)), why


def _how_to_give_net_raw(setup: Setup) -> str:
    under_supervisord = "add `+net_raw` to each list of the `setpriv` that starts HAProxy"
    if setup is Setup.MACHINE:
        return (
            "write the lines `[Service]`, `AmbientCapabilities=CAP_NET_RAW` and `CapabilityBoundingSet=CAP_NET_RAW` "
            f"into {Path('/', UNIT_DROP_IN).with_name('usesrc.conf')}, have systemd reload its units, and restart "
            f"HAProxy. Under supervisord, {under_supervisord}"
        )
    if setup is Setup.OWN_IMAGE:
        return f"{under_supervisord}, and let the container keep NET_RAW"
    return (
        "this image does not pass that capability on, so run the balancer from the packages, or give the servers the "
        "client's address by `send-proxy` or `option forwardfor`"
    )


def _is_foreign(source: str) -> bool:
    """Return whether `usesrc` names a client, or an address that this machine lacks. Its own need no capability."""
    for host in (source, source.rpartition(":")[0]):
        with suppress(ValueError):
            return ip_address(host.strip("[]")) not in read_addresses()
    return source in ("client", "clientip") or source.startswith("hdr_ip(")


def _has_unit_net_raw(root: Path) -> bool:
    """Return whether a drop-in gives HAProxy that capability at its next start."""
    keys: set[str] = set()
    for file in (root / UNIT_DROP_IN).parent.glob("*.conf"):
        with suppress(OSError):
            keys.update(_GRANTS_NET_RAW.findall(file.read_text(encoding="utf-8", errors="replace")))
    return keys == {"AmbientCapabilities", "CapabilityBoundingSet"}


def _is_unit_quiet(root: Path) -> bool:
    """Return whether systemd starts HAProxy with -q, or will after `rosterd init`."""
    for name in (UNIT_DROP_IN, PACKAGED_DROP_IN):
        with suppress(OSError):
            return bool(_QUIET.search((root / name).read_text(encoding="utf-8", errors="replace")))
    return False


def _awaits_init() -> bool:
    """Return whether this machine has the package, and `rosterd init` has yet to remove the old HAProxy's sockets."""
    return (_ROOT / PACKAGED_DROP_IN).exists() and not (_ROOT / UNIT_DROP_IN).exists()


def _is_daemon_of_unit(uid: int) -> bool:
    """Return whether this is the daemon's user on a machine on which systemd starts HAProxy as another one."""
    has_unit = any((_ROOT / name).exists() for name in (UNIT_DROP_IN, PACKAGED_DROP_IN))
    return has_unit and uid == number_of("user", _DAEMON_OF_UNIT)


def _with_spare_files(needed: NeededFiles) -> NeededFiles:
    _, words = needed.line
    return replace(needed, count=needed.count + _SPARE_FILES) if words.startswith("maxconn") else needed


def _expected_context(proxy: ProxySettings) -> ProcessContext:
    uid: int | None = os.geteuid()
    gid: int | None = os.getegid()
    capabilities: int | None = 1 << Capability.NET_BIND_SERVICE
    max_open_files = None
    if proxy.user or proxy.group or proxy.chroot:  # these keys are for a HAProxy that starts as root
        uid = gid = capabilities = None
    elif uid == 0 or _is_daemon_of_unit(os.geteuid()):
        uid = number_of("user", USER_OF_UNIT)
        gid = number_of("group", _GROUP_OF_UNIT) or _FUTURE_GID
    else:
        _, max_open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    return _Expected(
        root=Path("/"),
        directory=None,
        program_path=None,
        uid=uid,
        gid=gid,
        capabilities=capabilities,
        max_open_files=max_open_files,
        is_in_other_network=False,
    )


def _is_denied(context: ProcessContext, path: Path, access: int) -> bool:
    """Return whether the mode of a path denies this access to HAProxy's user. An ACL may allow more, so it passes."""
    try:
        found = path.stat()
        if "system.posix_acl_access" in os.listxattr(path):
            return False
    except OSError:
        return False
    of_owner, of_group, of_others = (found.st_mode >> bits for bits in (6, 3, 0))
    if found.st_uid == context.uid:
        return not of_owner & access
    return not (of_group if found.st_gid in _groups_of(context) else of_others) & access


def _unreadable_files(text: str, proxy: ProxySettings, context: ProcessContext) -> Iterator[tuple[Line, str]]:
    """Yield the lines with a file that `haproxy -c` could read only because it runs as another user."""
    if context.uid in (None, 0, os.geteuid()):
        return
    own = proxy.hosts_file, proxy.wait_script, proxy.auth_script
    for name, reference in references_in(text, proxy.config_file, Path("/"), os.environ).items():
        if reference.path.is_relative_to(proxy.state_dir) or reference.path in own:
            continue
        path = Path(os.path.realpath(reference.path))
        files = [path, reference.companion(reference.path, ".key")]
        with suppress(OSError):
            files += path.iterdir()
        closed = [folder for folder in reversed(path.parents) if _is_denied(context, folder, os.X_OK)]
        closed += (file for file in files if _is_denied(context, file, os.R_OK))
        line = next((line for line in config_lines(text) if name in line.text), None) if closed else None
        if line:
            why = f"HAProxy's user may not read {closed[0]}: let the group {_GROUP_OF_UNIT} read it"
            yield (line.number, " ".join(line.written)), why


def _groups_of(context: ProcessContext) -> set[int | None]:
    groups = {context.gid}
    if context.uid is not None:
        with suppress(KeyError):
            name = pwd.getpwuid(context.uid).pw_name
            groups.update(each.gr_gid for each in grp.getgrall() if name in each.gr_mem)
    return groups


def _owner_problems(needs: Needs, context: ProcessContext) -> Iterator[tuple[Line, str]]:
    if not context.lacks(Capability.CHOWN) or context.uid is None:
        return
    for line, keyword, value in needs.socket_owners:
        allowed = {context.uid} if keyword in ("user", "uid") else _groups_of(context)
        if number_of(keyword, value) not in {None, *allowed}:
            yield line, f"HAProxy does not run as root, and may not give its socket away: leave out `{keyword} {value}`"
