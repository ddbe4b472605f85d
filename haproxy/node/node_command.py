"""`rosterd-node`: makes this machine a member of a cluster, and takes it out again.

    rosterd-node join - --role backend --port 3000 <<< TOKEN
    rosterd-node leave
    rosterd-node token

Rules:

- A token is read from standard input or a file, never from the command line, which every user of the machine can read.
- A join that fails leaves the machine as it was. The next join repairs a join that was killed.
- HAProxy's statistics page on the balancer says whether the node is served: that is what clients meet.

Exit codes: 0 done, 1 not done, and why on standard error, 2 wrong usage.
"""

from __future__ import annotations

import argparse
import base64
import contextlib
import json
import os
import secrets
import shutil
import socket
import subprocess
import sys
import time
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import TYPE_CHECKING

from haproxy.node.agent_settings import GOSSIP_PORT, AgentSettingsError, keys_of, read_settings
from haproxy.node.endpoints import join_endpoint, split_endpoint
from haproxy.node.join_token import Token, TokenError, encode, read
from haproxy.node.membership import (
    BALANCER,
    KEYRING,
    ORDER,
    RPC_KEY,
    SETTINGS,
    STATE,
    File,
    Node,
    Served,
    files_of,
    is_balancer,
    is_described,
    namesakes,
    seeds_of,
    served_in,
    variables_of,
)
from haproxy.node.own_address import is_found_by_serf, is_private, outer_addresses, own_address

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

UNIT = "rosterd-agent.service"
DEBIAN_UNIT = "serf.service"
DEBIAN_SETTINGS = Path("/etc/serf")
USER = "_serf"
STATS_PORT = 1936
KEY_BYTES = 32

CONNECT_S = 3.0
JOINED_WITHIN_S = 20.0
SERVED_WITHIN_S = 30.0
RELEASED_WITHIN_S = 40.0
POLL_S = 0.2


class NotDoneError(Exception):
    """The command has failed. The text has the reason and the remedy."""


# --- 1: the commands ----------------------------------------------------------------------------------------------


def create(options: argparse.Namespace) -> None:
    """Create a cluster with this machine. A key that an interrupted attempt has written is used again."""
    key = _own_key()
    if not key and os.access(KEYRING, os.R_OK):  # a dry run may have no access
        raise NotDoneError(
            f"{KEYRING} is damaged, and with a new key this machine would be alone: run `rosterd-node token` on "
            "another balancer, and `rosterd init --join` here; or remove the file to create another cluster"
        )
    _set_up(_node(options, (), key or _new_key()), options)


def join(options: argparse.Namespace) -> None:
    """Join a cluster, and wait until its balancers serve this machine."""
    token = _read_token(options.token)
    if options.port:
        _require_answer(_address(options, token.seeds) or "127.0.0.1", options.port)
    _require_seed(token.seeds)
    _set_up(_node(options, token.seeds, token.key), options)


def leave(options: argparse.Namespace) -> None:
    """Take this machine out of its cluster, and wait for the requests that it still serves."""
    del options
    if not SETTINGS.exists():
        _say("this machine is in no cluster; nothing was changed")
        return
    members = _members()
    own = _own_name(members)
    balancers = seeds_of(members)
    _tear_down()
    _say("the agent has left; no new request comes")
    if own and balancers and not _wait(lambda: all(_is_released(one, own) for one in balancers), RELEASED_WITHIN_S):
        _say("requests of before still run: let the web server go on until they are done")
        return
    _say("the web server may be stopped")


def token(options: argparse.Namespace) -> None:
    """Print a token with which other machines join this machine's cluster."""
    if not _is_member():
        raise NotDoneError("this machine is in no cluster: run `rosterd init` on a balancer first")
    seeds = seeds_of(_members())
    if not seeds:
        raise NotDoneError("the agent here knows no balancer: `journalctl -u rosterd-agent` says why")
    expires = int(time.time() + options.hours * 3600)
    _say(encode(Token(seeds, _own_key(), expires)))


# --- 2: joining ---------------------------------------------------------------------------------------------------


def _node(options: argparse.Namespace, seeds: tuple[str, ...], key: str) -> Node:
    address = _address(options, seeds)
    if options.address is None and address and is_found_by_serf(address):
        address = None
    return Node(options.name or socket.gethostname(), options.role, options.port, address, seeds, key)


def _address(options: argparse.Namespace, seeds: tuple[str, ...]) -> str | None:
    return options.address or own_address(seeds, outer_addresses())


def _set_up(node: Node, options: argparse.Namespace) -> None:
    """Write the files, start the agent, and wait until the cluster has the node. A failure restores what was there."""
    files = files_of(node)
    if options.dry_run:
        sys.stdout.writelines(file.shown for file in files)
        return
    if _is_member() and not _needs_other_key(node):
        _say(f"{node.name} is a member already; nothing was changed")
        return
    _check(node)
    _require_no_other_agent()
    runs_debian_unit = _systemctl("is-enabled", "--quiet", DEBIAN_UNIT) == 0
    before, starts = _present_files(), _systemctl("is-enabled", "--quiet", UNIT) == 0
    try:
        if before:
            _systemctl("stop", UNIT)
        _write(files)
        _start_agent()
        _wait_for_cluster(node)
    except BaseException:
        _tear_down()
        if runs_debian_unit:
            _systemctl("enable", "--now", "--quiet", DEBIAN_UNIT)
        _write(before)
        if before and starts:
            with contextlib.suppress(NotDoneError):  # it may be the agent that did not start before
                _start_agent()
        raise


def _needs_other_key(node: Node) -> bool:
    """Return True if this member was away while the gossip key was changed, and False if it has the right key.

    Raises:
        NotDoneError: the machine is in another cluster, is another node of this one, or is cut off.
    """
    if not is_described(node, SETTINGS.read_text(encoding="utf-8")):
        raise NotDoneError("this machine is in a cluster already, in another way: run `rosterd-node leave` first")
    if node.key == _own_key():
        if node.seeds and not _wait(_sees_balancer, JOINED_WITHIN_S):
            raise NotDoneError(
                "this machine has joined before and sees no balancer: if the gossip key was changed, a new token of "
                "`rosterd-node token` has it"
            )
        return False
    if _sees_balancer():
        raise NotDoneError(
            "this machine is in a cluster with another gossip key than the token has: if the key was changed, a new "
            "token of `rosterd-node token` has it; to join another cluster, run `rosterd-node leave` first"
        )
    _say("this machine has an old gossip key, and joins again with that of the token")
    return True


def _check(node: Node) -> None:
    """Check the settings with the agent's own reader, before anything is written."""
    try:
        read_settings({**variables_of(node), "NODE_RUN": "/"})
    except AgentSettingsError as error:
        options = {"NODE": "--name", "SERF_ROLE": "--role", "SERVICE_PORT": "--port", "NODE_ADDRESS": "--address"}
        problems = (problem.partition(": ") for problem in error.problems)
        raise NotDoneError("; ".join(f"{options.get(key, key)}: {text}" for key, _, text in problems)) from None


def _start_agent() -> None:
    _systemctl("daemon-reload")
    _systemctl("disable", "--now", "--quiet", DEBIAN_UNIT)
    if _systemctl("enable", "--now", "--quiet", UNIT) != 0:
        raise NotDoneError(f"the agent does not start: `journalctl -u {UNIT}` says why")


def _wait_for_cluster(node: Node) -> None:
    if not _wait(_sees_balancer if node.seeds else _own_agent_answers, JOINED_WITHIN_S):
        if not node.seeds:
            raise NotDoneError(f"the agent does not answer: `journalctl -u {UNIT}` says why")
        raise NotDoneError(
            f"{', '.join(node.seeds)} did not let this node in within {JOINED_WITHIN_S:g} s: the token may have the "
            f"key of another cluster or an old key, or port {GOSSIP_PORT} may be closed for UDP between the two"
        )
    members = _members()
    if others := namesakes(members, node.name, _own_name(members)):
        raise NotDoneError(f"there is a node {node.name} already, {others[0]}: choose another name with --name")
    _say(f"{node.name} is a member of the cluster")
    if node.address and not is_private(node.address):
        _say(_public_address(node))
    if node.port is not None:
        _wait_for_traffic(node, members)


def _public_address(node: Node) -> str:
    """Return what an operator has to do about a machine that the whole internet reaches."""
    ports = f"{GOSSIP_PORT} (TCP and UDP)" + (f" and {node.port}" if node.port else f" and {STATS_PORT} (statistics)")
    return (
        f"{node.address} is a public address: have the firewall open port {ports} for the machines of the cluster "
        "alone, or choose a private address with --address"
    )


def _wait_for_traffic(node: Node, members: list[dict[str, object]]) -> None:
    """Wait until a balancer serves the node."""
    balancers, own = seeds_of(members), _own_name(members)
    began = time.monotonic()
    if _wait(lambda: any(_is_served(one, own) for one in balancers), SERVED_WITHIN_S):
        _say(f"{node.name} gets requests, after {time.monotonic() - began:.1f} s")
        return
    try:
        server = _ask(balancers[0], own)
    except OSError as error:
        _say(f"whether {node.name} is served is not known: http://{join_endpoint(balancers[0], STATS_PORT)}/: {error}")
        return
    if server is None:
        raise NotDoneError(f"no service of the balancer takes the role {node.role}: see `match` in its settings")
    raise NotDoneError(f"HAProxy's health check of {node.name} fails ({server.check}): does / answer with status 200?")


def _require_answer(address: str, port: int) -> None:
    try:
        socket.create_connection((address, port), CONNECT_S).close()
    except OSError as error:
        raise NotDoneError(
            f"nothing answers at {join_endpoint(address, port)} ({error.strerror or error}): start the web "
            "server, and have it listen there"
        ) from None


def _require_seed(seeds: tuple[str, ...]) -> None:
    """Require that one seed takes a connection at its gossip port."""
    problems = []
    for seed in seeds:
        host, port = split_endpoint(seed, GOSSIP_PORT)
        try:
            socket.create_connection((host, port), CONNECT_S).close()
        except OSError as error:
            problems.append(f"{join_endpoint(host, port)} ({error.strerror or error})")
        else:
            return
    raise NotDoneError(
        f"no balancer answers: {', '.join(problems)}; is it up, and is port {GOSSIP_PORT} open between the two, "
        "TCP and UDP?"
    )


def _require_no_other_agent() -> None:
    """Require that Debian's own unit does not run an agent that an operator has configured."""
    if _systemctl("is-active", "--quiet", DEBIAN_UNIT) == 0 and any(DEBIAN_SETTINGS.glob("*.json")):
        raise NotDoneError(
            f"a Serf agent with settings in {DEBIAN_SETTINGS} runs here: end it with `systemctl disable --now serf`, "
            "then try again"
        )


# --- 3: this machine ----------------------------------------------------------------------------------------------


def _new_key() -> str:
    return base64.b64encode(secrets.token_bytes(KEY_BYTES)).decode()


def _own_key() -> str:
    """Return the gossip key that this machine uses; empty if it has none."""
    try:
        return keys_of(KEYRING.read_text(encoding="utf-8"))[0]
    except (OSError, ValueError):
        return ""


def _read_token(source: str) -> Token:
    """Read the token from standard input (`-`) or a file (`@FILE`)."""
    if source == "-":
        return read(sys.stdin.buffer, time.time())
    if source.startswith("@"):
        with Path(source[1:]).open("rb") as file:
            return read(file, time.time())
    raise NotDoneError(
        "every user of this machine can read a command line: give - or @FILE instead of the token, and the token "
        "on standard input or in the file"
    )


def _write(files: Iterable[File]) -> None:
    """Write each file whole; a secret is for the agent's user alone."""
    for file in files:
        file.path.parent.mkdir(parents=True, exist_ok=True)
        candidate = file.path.with_name(file.path.name + ".new")
        candidate.unlink(missing_ok=True)
        descriptor = os.open(candidate, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with os.fdopen(descriptor, "w", encoding="utf-8") as opened:
            opened.write(file.text)
            # By the descriptor: the agent's user could put a link to another file in the place of the name.
            if file.is_secret:
                shutil.chown(descriptor, USER, USER)
            else:
                os.fchmod(descriptor, 0o644)
        candidate.replace(file.path)


def _present_files() -> tuple[File, ...]:
    """Return the files of an earlier join, also if its agent is down: no other copy of the gossip key may exist."""
    present = [path for path in (KEYRING, SETTINGS, ORDER) if path.exists()]
    return tuple(File(path, read_own(path), is_secret=path == KEYRING) for path in present)


def read_own(path: Path) -> str:
    """Return the text of a file; OSError if it is a link.

    The agent's user owns the directory of its keys, and gets the text back: a link could name a file of root's.
    """
    descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
    with os.fdopen(descriptor, encoding="utf-8", errors="replace") as file:  # a damaged file is no reason to fail
        return file.read()


def _tear_down() -> None:
    """Stop the agent, which then leaves the cluster, and remove the files that a join wrote."""
    _systemctl("disable", "--now", "--quiet", UNIT)
    for path in (SETTINGS, ORDER, *STATE.glob("*")):
        path.unlink(missing_ok=True)
    with contextlib.suppress(OSError):  # an operator's drop-in is there, or none ever was
        ORDER.parent.rmdir()
    _systemctl("daemon-reload")


def _systemctl(*arguments: str) -> int:
    command = ["systemctl", *arguments]
    return subprocess.run(command, check=False, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL).returncode  # noqa: S603


def _is_member() -> bool:
    return SETTINGS.exists() and _systemctl("is-active", "--quiet", UNIT) == 0


def _members() -> list[dict[str, object]]:
    """Return the members that this machine's agent knows; none while the agent does not answer."""
    key = RPC_KEY.read_text(encoding="utf-8").strip()
    done = subprocess.run(
        ["serf", "members", "-format=json"],  # noqa: S607  the program of Debian's package, by PATH
        env={**os.environ, "SERF_RPC_AUTH": key},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    return list(json.loads(done.stdout)["members"]) if done.returncode == 0 else []


def _own_agent_answers() -> bool:
    return bool(_members())


def _sees_balancer() -> bool:
    """Return True if this machine's agent knows an alive balancer other than this machine."""
    members = _members()
    own = _own_name(members)
    return any(is_balancer(member) and member["name"] != own for member in members)


def _own_name(members: Iterable[Mapping[str, object]]) -> str:
    """Return the Serf name of this machine's agent, which is new at each start; empty if it is not a member."""
    try:
        name = str(json.loads((STATE / "serf.json").read_text(encoding="utf-8"))["node_name"])
    except (OSError, ValueError, KeyError):
        return ""
    return name if any(member["name"] == name for member in members) else ""


def _ask(balancer: str, name: str) -> Served | None:
    """Return the server that a balancer's HAProxy has for this node; None if it has none.

    Raises:
        OSError: the statistics page does not answer.
    """
    connection = HTTPConnection(balancer, STATS_PORT, timeout=CONNECT_S)
    try:
        connection.request("GET", "/;csv")
        return served_in(connection.getresponse().read().decode(), name)
    except HTTPException as error:
        raise OSError(f"no answer of HAProxy's: {error!r}") from error
    finally:
        connection.close()


def _is_served(balancer: str, name: str) -> bool:
    try:
        server = _ask(balancer, name)
    except OSError:
        return False
    return server is not None and server.gets_traffic


def _is_released(balancer: str, name: str) -> bool:
    """Return True if the balancer sends no requests to this node, or does not answer."""
    try:
        server = _ask(balancer, name)
    except OSError:
        return True
    return server is None or (not server.gets_traffic and not server.sessions)


def _wait(condition: Callable[[], bool], within_s: float) -> bool:
    """Wait until the condition holds; return False if it does not in time. Dots on a terminal show the progress."""
    until = time.monotonic() + within_s
    while not condition():
        if time.monotonic() > until:
            return False
        if sys.stderr.isatty():
            sys.stderr.write(".")
            sys.stderr.flush()
        time.sleep(POLL_S)
    return True


def _say(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


# --- 4: the command line ------------------------------------------------------------------------------------------


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="rosterd-node", description="Makes this machine a member of a cluster.")
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    joining = commands.add_parser("join", help="join the cluster of a token")
    joining.add_argument("token", metavar="TOKEN", help="- for standard input, @FILE for a file")
    joining.add_argument("--role", required=True, help="what the node does: a service of the balancer takes its role")
    joining.add_argument("--port", type=int, help="where the web server answers")
    joining.set_defaults(act=join)
    creating = commands.add_parser("create", help="begin a cluster; `rosterd init` does it on the first balancer")
    creating.set_defaults(act=create, role=BALANCER, port=None)
    for command in (joining, creating):
        command.add_argument("--name", help="the node's name [default: the host name]")
        command.add_argument("--address", help="this machine's address in the cluster [default: found by itself]")
        command.add_argument("--dry-run", action="store_true", help="print the files that would be written")
    commands.add_parser("leave", help="leave the cluster, without a lost request").set_defaults(act=leave)
    printing = commands.add_parser("token", help="print a token for `rosterd-node join` and `rosterd init --join`")
    printing.add_argument("--hours", type=float, default=24, help="how long it may be used [default: 24]")
    printing.set_defaults(act=token)
    return parser


def main(arguments: list[str]) -> int:
    """Run a command, and return its exit code."""
    options = _parser().parse_args(arguments)
    try:
        if os.geteuid() != 0 and not getattr(options, "dry_run", False):
            raise NotDoneError("this changes services and files of the machine: run it as root")  # noqa: TRY301  one place prints
        options.act(options)
    except (NotDoneError, TokenError, OSError) as error:
        sys.stderr.write(f"rosterd-node: {error}\n")
        return 1
    except KeyboardInterrupt:
        sys.stderr.write(
            "rosterd-node: interrupted: a join was undone; run `leave` again to see whether it is complete\n"
        )
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
