"""`rosterd-node`: joins this machine to a cluster, takes it out of the traffic and back, and sets its tags.

Rules:

- A token is read from standard input or a file, never from the command line, which every user of the machine can read.
- A join that fails leaves the machine as it was. The next join repairs a join that was killed.
- The balancers decide whether the node is idle or back (verdicts.py).
- A leave that fails ends as a drain, which `ready` ends. If it was killed, the next `ready` or `leave` completes that.

Exit codes: 0 done, 1 not done, and why on standard error, 2 wrong usage.
"""

from __future__ import annotations

import argparse
import base64
import contextlib
import json
import math
import os
import re
import secrets
import shutil
import socket
import subprocess
import sys
import time
from dataclasses import asdict, replace
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

from haproxy.node.agent_settings import GOSSIP_PORT, AgentSettingsError, keys_of, read_settings
from haproxy.node.endpoints import join_endpoint, port_of, split_endpoint
from haproxy.node.join_token import Token, TokenError, encode, read
from haproxy.node.local_agent import AgentError, LocalAgent
from haproxy.node.membership import (
    BALANCER,
    KEYRING,
    LEAVING,
    ORDER,
    SETTINGS,
    STATE,
    TAGS,
    File,
    Node,
    SettingsFileError,
    files_of,
    is_described,
    leaving_tags,
    namesakes,
    parse_settings,
    seeds_of,
    variables_of,
)
from haproxy.node.own_address import is_found_by_serf, is_private, outer_addresses, own_address
from haproxy.node.state_handler import SERVICE
from haproxy.node.tags import TagError, parse_key, parse_tags, require_room
from haproxy.node.verdicts import NO_BALANCER, NO_SERVICE, OLDER, Verdict, has_no_service, not_back, not_idle, printable

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

UNIT = "rosterd-agent.service"
DEBIAN_UNIT = "serf.service"
DEBIAN_SETTINGS = Path("/etc/serf")
USER = "_serf"
STATS_PORT = 1936
KEY_BYTES = 32

CONNECT_S = 3.0
JOINED_WITHIN_S = 20.0
SERVED_WITHIN_S = 30.0
WAIT_S = 300.0
POLL_S = 0.2
SECONDS = {"s": 1, "m": 60, "h": 3600, "d": 86_400}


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
    """Drain this machine, wait until it is idle, and take it out of its cluster."""
    if not SETTINGS.exists():
        _say("this machine is in no cluster; nothing was changed")
        return
    if options.force or _agent().settings["SERF_ROLE"] == BALANCER:
        _tear_down()
        _say("the agent has left; requests may still be in progress")
        return
    try:
        _take_out(options)
    except (NotDoneError, AgentError, TagError) as error:
        raise NotDoneError(
            f"{error}\nthis node has not left: `rosterd-node ready` returns it to service, and "
            "`rosterd-node leave --force` does not wait"
        ) from None
    _tear_down()
    _say("the agent has left; the web server may be stopped")


def token(options: argparse.Namespace) -> None:
    """Print a token with which other machines join this machine's cluster."""
    if not _is_member():
        raise NotDoneError("this machine is in no cluster: run `rosterd init` on a balancer first")
    if not (seeds := seeds_of(_agent().members())):
        raise NotDoneError(NO_BALANCER)
    _say(encode(Token(seeds, _own_key(), int(time.time() + options.valid_s))))


def status(options: argparse.Namespace) -> int:
    """Print this node's tags and each balancer's verdict; return 1 unless it is in service on all of them."""
    agent = _agent()
    own = agent.own()
    verdicts = {} if own.is_balancer else agent.verdicts()
    problems = [] if own.is_balancer else not_back(verdicts, (), math.inf)
    if options.json:
        balancers = {name: asdict(verdict) for name, verdict in verdicts.items()}
        fields = {"node": own.node, "name": own.name, "tags": own.tags, "balancers": balancers, "problems": problems}
        _say(json.dumps(fields, indent=2))
    else:
        _say(f"{own.node} is a member of the cluster, as {own.name} at {own.endpoint}")
        _say(f"tags: {' '.join(_pairs(own.tags))}")
        for line in [f"{name}: {verdict}" for name, verdict in verdicts.items()] or problems:
            _say(line)
    return int(bool(problems))


def drain(options: argparse.Namespace) -> None:
    """Stop new requests, and with --wait or --timeout wait until the node is idle."""
    if options.service and has_no_service(_agent().verdicts(options.service)):
        raise NotDoneError(f"no balancer has this node in a service {options.service}: see `rosterd-node status`")
    agent, key = _agent(), _state_tag(options.service)
    _end_maintenance_of_leave()
    if agent.own().state(key) != "maint":  # which an operator has set, and `ready` must not end
        agent.change_tags({key: "drain"})
    if not (within_s := _wait_s(options, default=0.0)):
        _say("draining: requests may still arrive or be in progress; `rosterd-node drain --wait` waits for them")
        return
    _wait_idle(options, options.service, within_s)
    _say(f"idle: the {options.service or 'web'} server may be stopped")


def ready(options: argparse.Namespace) -> None:
    """Return to service once a new health check has passed, and wait until the node is back."""
    agent, began, key = _agent(), time.monotonic(), _state_tag(options.service)
    _end_maintenance_of_leave()
    own, within_s = agent.own(), _wait_s(options, default=WAIT_S)
    if options.service and own.state("state") != "ready":
        raise NotDoneError("the whole node is out of the traffic: run `rosterd-node ready` first")
    if own.state(key) == "maint":
        raise NotDoneError(f"an operator has set {key}=maint: if that is over, run `rosterd-node tag --delete {key}`")
    if within_s and own.state(key) != "ready":
        problems = _wait_back(options, options.service, within_s, began, drained=True)
        _require_none(problems, "this node stays drained; `rosterd-node ready --wait 0` does not wait for checks")
    agent.change_tags({key: None})
    if within_s:
        _require_none(_wait_back(options, options.service, within_s, began), "this node is ready, but not back yet")
    _say(f"{own.node} is {'back in service' if within_s else 'ready'}")


def tag(options: argparse.Namespace) -> None:
    """Set and delete tags, and print all of them."""
    agent, deleted = _agent(), [parse_key(key.strip()) for word in options.delete for key in word.split(",")]
    for key in deleted:
        if re.search(rf"(^|,)\s*{re.escape(key)}=", agent.settings.get("SERF_TAGS", "")):
            raise NotDoneError(f"the next start would set {key} again: remove it from SERF_TAGS in {SETTINGS} first")
    agent.change_tags({**dict.fromkeys(deleted), **parse_tags(options.tags)})
    _say("\n".join(_pairs(agent.own().tags)))


def add_service(options: argparse.Namespace) -> None:
    """Announce another service of this machine, and wait until it is served. A failure restores the tags."""
    agent, name = _agent(), options.service
    own, tags = agent.own(), {f"service.{name}": "yes", f"port.{name}": str(options.port)}
    _require_answer(split_endpoint(own.endpoint, GOSSIP_PORT)[0], options.port)
    is_drained = any(own.state(key) != "ready" for key in ("state", _state_tag(name)))
    agent.change_tags(tags)
    try:
        problems = _wait_back(options, name, options.timeout, time.monotonic(), drained=is_drained)
        if problems == [NO_SERVICE]:
            problems = [
                f'no balancer has a service {name} for this node: give it match = {{ "service.{name}" = "yes" }}'
            ]
        _require_none(problems, "the tags are as they were")
    except BaseException:
        agent.change_tags({key: own.tags.get(key) for key in tags})
        raise
    _say(f"{own.node} serves {name} on port {options.port}")


# --- 2: joining ---------------------------------------------------------------------------------------------------


def _node(options: argparse.Namespace, seeds: tuple[str, ...], key: str) -> Node:
    address = _address(options, seeds)
    if options.address is None and address and is_found_by_serf(address):
        address = None
    name = options.name or socket.gethostname()
    return Node(name, options.role, options.port, address, seeds, key, parse_tags(options.tag))


def _address(options: argparse.Namespace, seeds: tuple[str, ...]) -> str | None:
    return options.address or own_address(seeds, outer_addresses())


def _set_up(node: Node, options: argparse.Namespace) -> None:
    """Write the files, start the agent, and wait until the cluster has the node. A failure restores what was there."""
    _check(node)
    if options.dry_run:
        sys.stdout.writelines(file.shown for file in files_of(node))
        return
    if SETTINGS.exists():
        _agent()  # a damaged or newer file is not replaced
    if _is_member() and not _needs_other_key(node):
        _join_again(node)
        return
    if node.tags:
        node = replace(node, tags={**_saved_tags(), **node.tags})
        _check(node)
    _require_no_other_agent()
    runs_debian_unit = _systemctl("is-enabled", "--quiet", DEBIAN_UNIT) == 0
    before, starts = _present_files(), _systemctl("is-enabled", "--quiet", UNIT) == 0
    try:
        if before:
            _systemctl("stop", UNIT)
        _write(files_of(node, read_own(SETTINGS) if SETTINGS.exists() else ""))
        _start_agent()
        _wait_for_cluster(node)
        began = time.monotonic()
        is_accepted = node.port is not None and _wait_until_accepted(node, options)
    except BaseException:
        _tear_down()
        if runs_debian_unit:
            _systemctl("enable", "--now", "--quiet", DEBIAN_UNIT)
        _write(before)
        if before and starts:
            with contextlib.suppress(NotDoneError):  # it may be the agent that did not start before
                _start_agent()
        raise
    if is_accepted:  # requests may be flowing, so the join is not undone any more
        _wait_for_traffic(node, options, began)


def _join_again(node: Node) -> None:
    if not node.tags or node.tags.items() <= _agent().own().tags.items():
        _say(f"{node.name} is a member already; nothing was changed")
        return
    _agent().change_tags(node.tags)
    _say(f"{node.name} is a member already; its tags were changed")


def _needs_other_key(node: Node) -> bool:
    """Return True if this member was away while the gossip key was changed, and False if it has the right key.

    Raises:
        NotDoneError: the machine is in another cluster, is another node of this one, or is cut off.
    """
    if not is_described(node, _agent().settings):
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
        options = {"NODE": "--name", "SERF_ROLE": "--role", "NODE_ADDRESS": "--address"}
        problems = (problem.partition(": ") for problem in error.problems)
        raise NotDoneError("; ".join(f"{options.get(key, key)}: {text}" for key, _, text in problems)) from None
    fixed = {"node": node.name, "role": node.role, "port": str(node.port)}
    require_room({**node.tags, **fixed})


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
    members = _agent().members()
    if others := namesakes(members, _agent().own(members)):
        raise NotDoneError(f"there is a node {node.name} already, {others[0]}: choose another name with --name")
    _say(f"{node.name} is a member of the cluster")
    if node.address and not is_private(node.address):
        _say(_public_address(node))


def _public_address(node: Node) -> str:
    """Return what an operator has to do about a machine that the whole internet reaches."""
    ports = f"{GOSSIP_PORT} (TCP and UDP)" + (f" and {node.port}" if node.port else f" and {STATS_PORT} (statistics)")
    return (
        f"{node.address} is a public address: have the firewall open port {ports} for the machines of the cluster "
        "alone, or choose a private address with --address"
    )


def _wait_until_accepted(node: Node, options: argparse.Namespace) -> bool:
    """Wait until one balancer has the node as a working server; return False if none of them can tell."""
    last: dict[str, Verdict] = {}

    def is_accepted() -> bool:
        last.update(_agent().verdicts())
        return any(verdict.accepts for verdict in last.values())

    if _wait(is_accepted, options.timeout):
        return True
    known = {name: verdict for name, verdict in last.items() if not (verdict.unknown or verdict.is_older)}
    if not known:
        _say("\n".join([f"whether {node.name} is served is not known", *not_back(last, (), math.inf)]))
        return False
    problems = not_back(known, (), math.inf, drained=True)
    if problems == [NO_SERVICE]:
        raise NotDoneError(f"no service of the balancer takes the role {node.role}: see `match` in its settings")
    raise NotDoneError(f"{node.name} is not served, and has left again: {'; '.join(problems)}")


def _wait_for_traffic(node: Node, options: argparse.Namespace, began: float) -> None:
    if (state := _agent().own().state("state")) != "ready":
        _say(f"{node.name} has the tag state={state}, and gets no requests")
    elif problems := _wait_back(options, None, options.timeout, -math.inf):  # each check of a new member is new
        _say("\n".join([f"{node.name} has joined, but is not in service on every balancer", *problems]))
    else:
        _say(f"{node.name} gets requests, after {time.monotonic() - began:.1f} s")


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


# --- 3: idle and back ---------------------------------------------------------------------------------------------


def _state_tag(service: str | None) -> str:
    return f"state.{service}" if service else "state"


def _wait_s(options: argparse.Namespace, default: float) -> float:
    """Return the time of `--wait SECONDS`, or else of `--timeout`."""
    if options.wait not in (None, math.inf):
        return float(options.wait)
    if options.timeout is not None:
        return float(options.timeout)
    return default if options.wait is None else WAIT_S


def _take_out(options: argparse.Namespace) -> None:
    """Set the tags of a leaving node, and wait until it is idle."""
    _end_maintenance_of_leave()
    agent = _agent()
    members = agent.members()
    own = agent.own(members)
    changes = leaving_tags(members, own)
    ours = (key for key, state in changes.items() if state == "maint" != own.state(key))
    way_back = {key: "drain" if key == "state" else own.tags.get(key) for key in ours}
    try:
        if way_back:
            _write([File(LEAVING, json.dumps(way_back))])
        agent.change_tags(changes)
        _wait_idle(options, None, options.timeout)
    except BaseException:
        with contextlib.suppress(AgentError, TagError):  # the file stays for the next command
            _end_maintenance_of_leave()
        raise


def _end_maintenance_of_leave() -> None:
    """Take back the `maint` of a leave that has not ended. An operator's `maint` stays."""
    try:
        way_back = dict(json.loads(read_own(LEAVING)))
    except (FileNotFoundError, ValueError, TypeError):
        return
    agent = _agent()
    own = agent.own()
    agent.change_tags({key: state for key, state in way_back.items() if own.state(key) == "maint"})
    LEAVING.unlink()


@cache
def _warn_of_older(balancer: str) -> None:
    """Warn once for each balancer."""
    sys.stderr.write(f"warning: {balancer} {OLDER}\n")


def _wait_idle(options: argparse.Namespace, service: str | None, within_s: float) -> None:
    problems = _ask_until(lambda verdicts, _: not_idle(verdicts, options.skip_balancer), service, within_s)
    _require_none(problems, "this node is drained, but not idle: keep the web server running")


def _wait_back(
    options: argparse.Namespace, service: str | None, within_s: float, since: float, *, drained: bool = False
) -> list[str]:
    def judge(verdicts: Mapping[str, Verdict], asked_at: float) -> list[str]:
        return not_back(verdicts, options.skip_balancer, asked_at - since, drained=drained)

    return _ask_until(judge, service, within_s, adds_slow_start=not drained)


def _ask_until(
    judge: Callable[[Mapping[str, Verdict], float], list[str]],
    service: str | None,
    within_s: float,
    *,
    adds_slow_start: bool = False,
) -> list[str]:
    """Ask the balancers until `judge` finds no problem, and show each new one; return those left at the deadline."""
    agent, give_up_at, slow_start_s = _agent(), time.monotonic() + within_s, 0.0
    shown: list[str] = []
    while True:
        asked_at = time.monotonic()
        try:
            verdicts = agent.verdicts(service)
        except AgentError as error:  # it may be restarting
            verdicts, problems = {}, [str(error)]
        else:
            problems = judge(verdicts, asked_at)
        for name in (name for name, verdict in verdicts.items() if verdict.is_older):
            _warn_of_older(name)
        if adds_slow_start:
            slow_start_s = max([slow_start_s, *(one.slow_start_s for one in verdicts.values() if one.accepts)])
        if not problems or time.monotonic() >= give_up_at + slow_start_s:
            return problems
        sys.stderr.writelines(f"waiting: {line}\n" for line in problems if line not in shown)
        shown = problems
        time.sleep(POLL_S)


def _require_none(problems: Sequence[str], consequence: str) -> None:
    if problems:
        raise NotDoneError("\n".join([*problems, consequence]))


# --- 4: this machine ----------------------------------------------------------------------------------------------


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
    """Write each file whole; those in the agent's directory are for its user alone."""
    for file in files:
        file.path.parent.mkdir(parents=True, exist_ok=True)
        candidate = file.path.with_name(file.path.name + ".new")
        candidate.unlink(missing_ok=True)
        descriptor = os.open(candidate, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with os.fdopen(descriptor, "w", encoding="utf-8") as opened:
            opened.write(file.text)
            # By the descriptor: the agent's user could put a link to another file in the place of the name.
            if file.path.parent == STATE:
                shutil.chown(descriptor, USER, USER)
            else:
                os.fchmod(descriptor, 0o644)
        candidate.replace(file.path)


def _present_files() -> tuple[File, ...]:
    """Return the files of an earlier join, also if its agent is down: no other copy of the gossip key may exist."""
    present = [path for path in (KEYRING, TAGS, SETTINGS, ORDER) if path.exists()]
    return tuple(File(path, read_own(path)) for path in present)


def _saved_tags() -> dict[str, str]:
    """Return the tags of an earlier join. Like the agent, ignore a file that a crash has damaged."""
    try:
        return {str(key): str(value) for key, value in json.loads(read_own(TAGS)).items()}
    except (FileNotFoundError, ValueError, AttributeError):
        return {}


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


def _agent() -> LocalAgent:
    if not SETTINGS.exists():
        raise NotDoneError("this machine is in no cluster: run `rosterd-node join` first")
    return LocalAgent(parse_settings(read_own(SETTINGS)))


def _own_agent_answers() -> bool:
    try:
        _agent().own()
    except AgentError:
        return False
    return True


def _sees_balancer() -> bool:
    """Return True if this machine's agent knows an alive balancer other than this machine."""
    try:
        members = _agent().members()
        own = _agent().own(members)
    except AgentError:
        return False
    return any(member.is_balancer and member.is_alive and member != own for member in members)


def _pairs(tags: Mapping[str, str]) -> list[str]:
    return [printable(f"{key}={value}") for key, value in sorted(tags.items())]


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


# --- 5: the command line ------------------------------------------------------------------------------------------


def _duration(text: str, unit: str = "s") -> float:
    """Return the seconds in `90`, `90s`, `1.5 min`, `2h` or `7 days`; `unit` is that of a bare number."""
    units = "s|secs?|seconds?|m|mins?|minutes?|h|hours?|d|days?"
    if not (found := re.fullmatch(rf"([0-9]{{1,9}}(?:\.[0-9]*)?|\.[0-9]+) *({units})?", text.strip().lower())):
        raise argparse.ArgumentTypeError(f"{text!r} is not a duration such as 90, 90s, 5m, 2h or 7d")
    return float(found[1]) * SECONDS[(found[2] or unit)[0]]


def _port(text: str) -> int:
    if (port := port_of(text.strip().lower().removeprefix(":").removesuffix("/tcp"))) is None:
        raise argparse.ArgumentTypeError(f"{text!r} is not a port from 1 to 65535")
    return port


def _host_address(text: str) -> str:
    """Return an address without the prefix length that `ip address` prints, and without brackets."""
    return text.strip().partition("/")[0].strip("[]")


def _service_name(text: str) -> str:
    if not SERVICE.fullmatch(text.strip()):
        raise argparse.ArgumentTypeError(f"{text!r} is not a service name of letters, digits, '.', '_' and '-'")
    return text.strip()


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="rosterd-node", description="Manages this machine as a node of a cluster.")
    commands = parser.add_subparsers(required=True, metavar="COMMAND")

    def command(name: str, act: Callable[[argparse.Namespace], int | None], summary: str) -> argparse.ArgumentParser:
        added = commands.add_parser(name, help=summary, description=summary)
        added.set_defaults(act=act)
        return added

    joining = command("join", join, "join the cluster of a token")
    joining.add_argument("token", metavar="TOKEN", help="- for standard input, @FILE for a file")
    joining.add_argument("--role", required=True, type=str.strip, help="the tag that a service of the balancer matches")
    joining.add_argument("--port", type=_port, help="the port of the web server")
    creating = command("create", create, "begin a cluster; `rosterd init` does it on the first balancer")
    creating.set_defaults(role=BALANCER, port=None)
    for one in (joining, creating):
        one.add_argument("--name", type=str.strip, help="the node's name [default: the host name]")
        one.add_argument("--address", type=_host_address, help="its address in the cluster [default: detected]")
        one.add_argument("--tag", action="append", default=[], metavar="KEY=VALUE", help="another tag; repeatable")
        one.add_argument("--dry-run", action="store_true", help="print the files that would be written")
    showing = command("status", status, "show the tags, and whether each balancer serves this node")
    showing.add_argument("--json", action="store_true", help="print JSON")
    draining = command("drain", drain, "stop new requests, for example before an update")
    readying = command("ready", ready, "return to service after a new health check, and wait until it is back")
    for one, until in ((draining, "until the node is idle"), (readying, "for each step; 0 does not wait")):
        one.add_argument("--service", type=_service_name, metavar="NAME", help="only in this service")
        one.add_argument("--wait", type=_duration, nargs="?", const=math.inf, metavar="SECONDS", help=f"wait {until}")
    tagging = command("tag", tag, "set, delete and print tags")
    tagging.add_argument("tags", nargs="*", metavar="KEY=VALUE")
    tagging.add_argument("--delete", action="append", default=[], metavar="KEY", help="delete a tag; repeatable")
    adding = command("service", add_service, "serve another service, on its own port")
    adding.add_argument("service", type=_service_name, metavar="NAME", help="its name in the balancer's settings")
    adding.add_argument("--port", type=_port, required=True, help="its port on this machine")
    leaving = command("leave", leave, "drain, wait until the node is idle, and leave the cluster for good")
    leaving.add_argument("--force", action="store_true", help="leave at once; requests may fail")
    timeouts = {joining: SERVED_WITHIN_S, adding: SERVED_WITHIN_S, leaving: WAIT_S, draining: None, readying: None}
    for one, seconds in timeouts.items():
        longest = f"longest wait for the balancers [default: {seconds or WAIT_S:g}]"
        one.add_argument("--timeout", type=_duration, default=seconds, metavar="SECONDS", help=longest)
        skip = "go on without this balancer if it cannot tell; repeatable"
        one.add_argument("--skip-balancer", action="append", default=[], type=str.strip, metavar="NAME", help=skip)
    printing = command("token", token, "print a token for `rosterd-node join` and `rosterd init --join`")
    printing.add_argument(
        "--hours",
        dest="valid_s",
        metavar="HOURS",
        type=lambda text: _duration(text, "h"),
        default="24",
        help="how long it is valid [default: 24]",
    )
    return parser


def main(arguments: list[str]) -> int:
    """Run a command, and return its exit code."""
    options = _parser().parse_args(arguments)
    try:
        if os.geteuid() != 0 and not getattr(options, "dry_run", False):
            raise NotDoneError("this needs the agent's keys and files: run it as root")  # noqa: TRY301  one place prints
        return options.act(options) or 0
    except (NotDoneError, AgentError, SettingsFileError, TagError, TokenError, OSError) as error:
        sys.stderr.write(f"rosterd-node: {error}\n")
    except KeyboardInterrupt:
        sys.stderr.write("rosterd-node: interrupted; `rosterd-node status` shows the state of this machine\n")
    return 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
