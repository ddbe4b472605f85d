"""Starts a node in a container: creates its folders and keys, and then runs supervisord in this process.

    python -m rosterd_node.container DEFINITION [COMMAND...]     such as webapp/supervisord.conf
    python -m rosterd_node.container PROGRAM [ARGUMENT...]       such as `rosterd check`, in place of the node

A definition that runs any app, `app.conf`, takes the app's command from NODE_COMMAND: that is COMMAND, quoted.
Places and keys are named by the environment, as compose/Dockerfile sets it. Rules:

- The file system of a container is read-only but for what is mounted: what a mount begins without is made here.
- The cluster's keys lie on a volume that nodes can only read; `rosterd_node.keys` makes them in a container of its own,
  and a node waits for them. A container that is alone, without that volume, makes its own: of two at once one wins, and
  both use its keys. The RPC key never leaves the container.
- The agent gets a keyring of its own with the shared gossip key, and keeps it up to date while the key is replaced.
  With SERF_STORED_KEYRING_FILE, that keyring outlives the container: stored_keyring.py.
- What a node has not yet handed to the log collector lies in a directory of its own on a volume that outlives it. What
  nodes that are long gone left there is removed: a volume may have had another node before.
- The kernel drops each signal for which the first process of a container has no handler. So SIGTERM has one from the
  beginning until supervisord sets its own, which it does in the same process: a program that is executed has none.
- NODE, the name that people know the node by, is the container's host name unless it is given.
- A container on several networks is a member on the one that leads to SERF_JOIN, or on which it has the name NODE_HOST.
- The engine hands out addresses anew, so the members' stored servers are disabled before HAProxy reads them.
- A Docker host's balancer has NODE_ADDRESS_NOTE, and follows its host to another address: hosts/balancer_address.py.
"""

from __future__ import annotations

import base64
import contextlib
import errno
import json
import os
import re
import runpy
import secrets
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping
    from types import FrameType

KEY_BYTES = 32
GONE_S = 14 * 86_400.0
"""A node with an older spool is considered removed."""

SHARED_KEYS = ("SERF_ENCRYPT_KEY_FILE", "WEBAPP_SECRET_FILE")
OWN_KEYS = ("SERF_RPC_AUTH_FILE",)
SUPERVISORD = "/usr/bin/supervisord"
"""Debian's; NODE_SUPERVISORD names another one."""

COLLECTOR = "logs"
LOGS_FORMATS = ("text", "json")

STABLE_ADDRESSES = "ROSTERD_POLICY__STABLE_ADDRESSES"
FALSE = ("false", "f", "no", "n", "off", "0")
STORED_CONFIGS = ("haproxy.cfg", "haproxy.cfg.good", ".haproxy.cfg.pending")
"""The file that HAProxy starts from, and the copies that rosterd may put in its place."""

EXIT_CANNOT = 2
KEY_WITHIN_S = 60.0
POLL_S = 0.1


def prepare(environ: Mapping[str, str]) -> dict[str, str]:
    """Create missing directories and keys, and return the environment of the node's programs.

    Raises:
        OSError: the path in the error cannot be written, or NODE_HOST does not resolve.
        ValueError: LOGS_FORMAT is not known, or an upgrade has retired this container.
    """
    if (Path(environ["NODE_RUN"]) / "retired").exists():
        raise ValueError("another container has taken the place of this balancer: remove this one with `docker rm`")
    if (logs_format := environ.get("LOGS_FORMAT") or "text") not in LOGS_FORMATS:
        raise ValueError(f"LOGS_FORMAT is {logs_format!r}: write {' or '.join(LOGS_FORMATS)}")
    node = environ.get("NODE") or socket.gethostname()
    spool = Path(environ["NODE_SPOOL"]) / node
    for place in (Path(environ["NODE_LOGS"]), spool):
        place.mkdir(parents=True, exist_ok=True)
    forget_gone(spool)
    (Path(environ["NODE_RUN"]) / "collector-found").unlink(missing_ok=True)  # by rsyslog.sh, in an earlier start
    (Path(environ["NODE_RUN"]) / "supervisor.sock").unlink(missing_ok=True)  # supervisord would say so, and not in JSON
    if not has_stable_addresses(environ):
        disable_stored_servers(Path(environ["NODE_STATE"]))
    for variable in (*SHARED_KEYS, *OWN_KEYS):
        if environ.get(variable):
            make_or_await_key(Path(environ[variable]), KEY_WITHIN_S)
    environ = {**environ, **_follow_host(environ)}
    collector = log_collector(environ)
    own = {"NODE": node, "NODE_SPOOL": str(spool), "LOGS_HOST": collector or ""}
    own["LOGS_FORWARD"] = "on" if collector else "off"
    own["LOGS_HOST_IF_FOUND"] = COLLECTOR if collector is None else ""
    own |= _prepare_gossip(environ)
    if environ.get("NODE_HOST"):
        own["NODE_ADDRESS"] = address_of(environ["NODE_HOST"])
    elif not environ.get("SERF_ADVERTISE"):
        own["SERF_ADVERTISE"] = address_towards(re.findall(r"[^\s,;]+", environ.get("SERF_JOIN", "")))
    return {**environ, **own}


def has_stable_addresses(environ: Mapping[str, str]) -> bool:
    """Return the daemon's `policy.stable_addresses`. Asking its code delays HAProxy, so that is done only if needed."""
    value = environ.get(STABLE_ADDRESSES)
    if value is None and ("ROSTERD_POLICY" in environ or any(map(_names_stable_addresses, _settings_files(environ)))):
        without_key = {name: each for name, each in environ.items() if name != "ROSTERD_SERF__AUTH_KEY_FILE"}
        command = sys.executable, "-m", "rosterd.cli.stable_addresses"  # that file may not exist yet
        value = subprocess.run(command, env=without_key, capture_output=True, text=True, check=False).stdout  # noqa: S603
    return (value or environ.get(f"DEFAULT_{STABLE_ADDRESSES}", "true")).lower() not in FALSE


def _settings_files(environ: Mapping[str, str]) -> Iterator[Path]:
    yield Path(environ.get("ROSTERD_SETTINGS") or "/etc/rosterd/rosterd.toml")
    yield from (Path(name.strip()) for name in environ.get("ROSTERD_OVERRIDES", "").split(":"))
    yield Path(environ.get("NODE_STATE", ""), "last-good.overrides.json")


def _names_stable_addresses(file: Path) -> bool:
    try:
        return file.is_file() and b"stable_addresses" in file.read_bytes()
    except OSError:
        return False


def _prepare_gossip(environ: Mapping[str, str]) -> dict[str, str]:
    """Write the agent's keyring if there is a gossip key, and return the variables that depend on that."""
    if environ.get("SERF_ENCRYPT_KEY_FILE"):
        keyring = Path(environ["NODE_RUN"]) / "keyring"
        if environ.get("SERF_STORED_KEYRING_FILE"):
            from rosterd_node import stored_keyring  # noqa: PLC0415  the image `node` runs this file without its package

            keyring.unlink(missing_ok=True)
            keyring.symlink_to(stored_keyring.prepare(environ))
        else:
            write_keyring(keyring, Path(environ["SERF_ENCRYPT_KEY_FILE"]).read_text(encoding="utf-8-sig"))
        return {"SERF_KEYRING_FILE": str(keyring)}
    is_keyless_balancer = environ.get("SERF_ROLE") == "balancer" and not environ.get("SERF_KEYRING_FILE")
    if is_keyless_balancer and "NODE_PARTS" in environ:
        return {"NODE_PARTS": f"{environ['NODE_PARTS']} {environ['NODE_HOME']}/haproxy/keyless.conf"}
    return {}


def _follow_host(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the variables with the address of this balancer's host. Another machine may have the old one by now."""
    if not environ.get("NODE_ADDRESS_NOTE"):
        return {}
    # The image `node` runs this file without its package.
    from rosterd_node.hosts.balancer_address import follow_agent  # noqa: PLC0415
    from rosterd_node.hosts.listing import PORTS  # noqa: PLC0415
    from rosterd_node.serf_agent import is_own  # noqa: PLC0415

    if not is_own(environ["NODE_HOST"]):
        disable_stored_servers(Path(environ["NODE_STATE"]), PORTS)
    return follow_agent(environ["NODE_HOST"], Path(environ["NODE_ADDRESS_NOTE"]))


def log_collector(environ: Mapping[str, str]) -> str | None:
    """Return the host of the log collector: empty if there is none, and None if a lookup of `logs` has to tell.

    That lookup can take long, and is left to haproxy/node/rsyslog.sh. A node with a volume for unsent lines expects a
    collector, which may start later.
    """
    if "LOGS_HOST" in environ:
        return environ["LOGS_HOST"]
    if Path(environ["NODE_SPOOL"]).is_mount():
        return COLLECTOR
    return None


def address_of(host: str) -> str:
    """Return the address of a host, with IPv4 preferred; OSError if it does not resolve."""
    found = [str(answer[4][0]) for answer in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)]
    return min(found, key=lambda address: ":" in address)


def address_towards(seeds: Iterable[str]) -> str:
    """Return this container's IPv4 address on the way to the first seed that has one; empty if none has.

    Serf would take the address of the default route, and the engine chooses that among all networks.
    """
    for seed in seeds:
        with contextlib.suppress(OSError, UnicodeError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as trial:
            trial.connect((seed.partition(":")[0], 1))  # sends nothing
            if not (address := str(trial.getsockname()[0])).startswith("127."):
                return address
    return ""


def forget_gone(spool: Path) -> None:
    """Remove the spools beside `spool` that have not been written for long. Errors are ignored."""
    os.utime(spool)
    latest = spool.stat().st_mtime
    for place in spool.parent.iterdir():
        # Another node may remove it at the same time.
        with contextlib.suppress(OSError):
            if latest - max(each.stat().st_mtime for each in (place, *place.iterdir())) > GONE_S:
                shutil.rmtree(place)


def disable_stored_servers(state: Path, ports: range | None = None) -> None:
    """Rewrite the stored configurations, so that HAProxy listens at once and sends nothing to a member's address."""
    for path in (state / name for name in STORED_CONFIGS):
        if not path.is_file():
            continue
        # The image `node` runs this file without its package, and has no stored configuration.
        from rosterd_node.shared.stored_servers import with_servers_disabled  # noqa: PLC0415

        stored = path.read_text(encoding="utf-8", errors="surrogateescape")
        if (text := with_servers_disabled(stored, ports)) == stored:
            continue
        with _candidate(path, text) as candidate:
            shutil.copymode(path, candidate)
            try:
                candidate.replace(path)
            except OSError as error:
                if error.errno != errno.EBUSY:  # the file is a mount of its own
                    raise
                shutil.copyfile(candidate, path)


def make_or_await_key(path: Path, within_s: float) -> None:
    """Create the key, or wait for it if this container can only read.

    Raises:
        OSError: the key cannot be written; or it is still missing after `within_s` seconds.
    """
    try:
        make_key(path)
    except OSError as error:
        if error.errno != errno.EROFS:
            raise
        await_key(path, within_s)


def await_key(path: Path, within_s: float) -> None:
    """Wait for the key; FileNotFoundError if it is missing after `within_s` seconds."""
    give_up_at = time.monotonic() + within_s
    while not path.exists():
        if time.monotonic() > give_up_at:
            reason = f"no key after {within_s:g} s; the service `keys` makes it"
            raise FileNotFoundError(errno.ENOENT, reason, str(path))
        time.sleep(POLL_S)


def make_key(path: Path) -> None:
    """Create a key if it is missing. The file is written completely or not at all, and only its owner can read it."""
    if path.exists():
        return
    key = base64.b64encode(secrets.token_bytes(KEY_BYTES)).decode()
    # If another node is faster, its key is that of the cluster.
    with _candidate(path, key) as candidate, contextlib.suppress(FileExistsError):
        path.hardlink_to(candidate)


def replace_key(path: Path, key: str) -> None:
    """Replace the present key. The file is written completely or not at all, and only its owner can read it."""
    with _candidate(path, key) as candidate:
        candidate.replace(path)


@contextlib.contextmanager
def _candidate(path: Path, text: str) -> Iterator[Path]:
    """Write a text to a temporary file beside its path, and remove that file afterwards."""
    descriptor, name = tempfile.mkstemp(dir=path.parent, prefix=f".{path.name}.")
    candidate = Path(name)
    try:
        with os.fdopen(descriptor, "w", encoding="utf-8", errors="surrogateescape") as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        candidate.chmod(0o400)
        yield candidate
    finally:
        candidate.unlink(missing_ok=True)


def write_keyring(path: Path, key: str) -> None:
    """Write the keyring for the start of Serf. The one of an earlier start may have an old key."""
    path.unlink(missing_ok=True)
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(descriptor, "w", encoding="ascii") as file:
        json.dump([key.strip()], file)


def main() -> None:
    """Prepare the node, and replace this process by supervisord."""
    signal.signal(signal.SIGTERM, _end)
    _, definition, *command = sys.argv
    if not Path(definition).is_file() and shutil.which(definition):
        # Nothing is prepared, since a one-off container may share the volume of a running balancer.
        os.execvp(definition, [definition, *command])  # noqa: S606  the container's own command
    try:
        os.environ.update(prepare(os.environ))
    except (OSError, ValueError) as error:
        sys.stderr.write(f"container: {error}\n")
        sys.exit(EXIT_CANNOT)
    program = os.environ.get("NODE_SUPERVISORD", SUPERVISORD)
    if command:
        os.environ["NODE_COMMAND"] = shlex.join(command)
    sys.argv = [program, "-c", definition]
    runpy.run_path(program, run_name="__main__")


def _end(_number: int, _frame: FrameType | None) -> None:
    """End at once, because no program of the node has started."""
    os._exit(0)


if __name__ == "__main__":
    main()
