"""`rosterd-node`: joins this machine to a cluster, takes it out of the traffic and back, and sets its tags.

Exit codes: 0 done, 1 not done, and why on standard error, 2 wrong usage.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import math
import os
import re
import sys
import time
from dataclasses import asdict
from typing import TYPE_CHECKING

from rosterd_node.member import joining, machine, own_state, port_range, renaming, retagging
from rosterd_node.member.console import NotDoneError, say
from rosterd_node.member.join_token import Token, TokenError, encode
from rosterd_node.member.local_agent import AgentError
from rosterd_node.member.membership import (
    SETTINGS,
    SettingsFileError,
    seeds_of,
)
from rosterd_node.shared.tags import BALANCER, PORT_COUNT, TagError, parse_tags
from rosterd_node.shared.verdicts import NO_BALANCER, NO_SERVICE, not_back, printable
from rosterd_node.state_handler import MARK, SERVICE

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

SERVED_WITHIN_S = 30.0
SECONDS = {"s": 1, "m": 60, "h": 3600, "d": 86_400}
FAILURES = (NotDoneError, AgentError, SettingsFileError, TagError, TokenError, OSError)


def set_up(options: argparse.Namespace) -> None:
    """Run `join` or `create`. With --json, print what has changed, also after a failure; all prose goes to stderr."""
    if not options.json:
        options.set_up(options)
        return
    before = machine.present_files()
    try:
        with contextlib.redirect_stdout(sys.stderr):
            changes = options.set_up(options)
    except FAILURES as error:
        is_undone = machine.present_files() == before
        conflicts = error.options if isinstance(error, joining.ConflictError) else []
        _print_outcome([] if is_undone else ["agent"], conflicts, str(error))
        raise
    _print_outcome(changes, [], None)


def _print_outcome(changes: list[str], conflicts: list[str], error: str | None) -> None:
    say(json.dumps({"changed": bool(changes), "changes": changes, "conflicts": conflicts, "error": error}))


def leave(options: argparse.Namespace) -> None:
    """Drain this machine, wait until it is idle, and take it out of its cluster."""
    if not SETTINGS.exists():
        say("this machine is in no cluster; nothing was changed")
        return
    if options.force or machine.local_agent().settings["SERF_ROLE"] == BALANCER:
        machine.tear_down()
        say("the agent has left; requests may still be in progress")
        return
    try:
        own_state.take_out(options)
    except (NotDoneError, AgentError, TagError) as error:
        raise NotDoneError(
            f"{error}\nthis node has not left: `rosterd-node ready` returns it to service, and "
            "`rosterd-node leave --force` does not wait"
        ) from None
    machine.tear_down()
    say("the agent has left; the web server may be stopped")


def token(options: argparse.Namespace) -> None:
    """Print a token with which other machines join this machine's cluster."""
    if not machine.is_member():
        raise NotDoneError("this machine is in no cluster: run `rosterd init` on a balancer first")
    if not (seeds := seeds_of(machine.local_agent().members())):
        raise NotDoneError(NO_BALANCER)
    expires = int(time.time() + options.valid_s)
    word = encode(Token(seeds, machine.own_key(), expires))
    say(json.dumps({"changed": False, "token": word, "expires": expires}) if options.json else word)


def status(options: argparse.Namespace) -> int:
    """Print this node's tags and each balancer's verdict; return 1 unless it is in service on all of them."""
    agent = machine.local_agent()
    own = agent.own()
    verdicts = {} if own.is_balancer else agent.verdicts()
    problems = [] if own.is_balancer else not_back(verdicts, options.skip_balancer, math.inf)
    name_note = renaming.name_note(own, agent.settings)
    if options.json:
        balancers = {name: asdict(verdict) for name, verdict in verdicts.items()}
        fields = {"node": own.node, "name": own.name, "tags": own.tags, "balancers": balancers, "problems": problems}
        unknown = [name for name, each in verdicts.items() if each.unknown and name not in options.skip_balancer]
        notes = {"name_note": name_note, "taken_out": own_state.why_taken_out(own, verdicts), "unknown": unknown}
        say(json.dumps({**fields, **notes}, indent=2))
    else:
        say(f"{own.node} is a member of the cluster, as {own.name} at {own.endpoint}")
        if name_note:
            say(name_note)
        say(f"tags: {' '.join(_pairs(own.tags))}")
        for line in [f"{name}: {verdict}" for name, verdict in verdicts.items()] or problems:
            say(line)
    return int(bool(problems))


def tag(options: argparse.Namespace) -> None:
    """Set and delete tags, and print all of them."""
    agent = machine.local_agent()
    deleted = joining.tags_in(options.delete)
    joining.require_deletable(deleted, agent.settings)
    retagging.change_tags(agent, {**dict.fromkeys(deleted), **parse_tags(options.tags)}, options)
    tags = agent.own().tags
    joining.warn_of_declaration(tags)
    say("\n".join(_pairs(tags)))


def add_service(options: argparse.Namespace) -> None:
    """Announce another service of this machine, and wait until it is served. A failure restores the tags."""
    agent = machine.local_agent()
    name = options.service
    own = agent.own()
    ports = options.port
    tags = {
        f"service.{name}": "yes",
        f"port.{name}": str(ports[0]),
        f"{PORT_COUNT}.{name}": port_range.count_tag(ports),
    }
    for port in ports:
        joining.require_answer(own.address, port)
    is_drained = any(own.state(key) != "ready" for key in ("state", own_state.state_tag(name)))
    agent.change_tags(tags)
    try:
        problems = own_state.wait_back(options, name, options.timeout, time.monotonic(), drained=is_drained)
        if problems == [NO_SERVICE]:
            problems = [
                f'no balancer has a service {name} for this node: give it match = {{ "service.{name}" = "yes" }}'
            ]
        own_state.require_none(problems, "the tags are as they were")
    except BaseException:
        agent.change_tags({key: own.tags.get(key) for key in tags})
        raise
    say(f"{own.node} serves {name} on port {port_range.shown(ports)}")


def _pairs(tags: Mapping[str, str]) -> list[str]:
    return [printable(f"{key}={value}") for key, value in sorted(tags.items())]


def _duration(text: str, unit: str = "s") -> float:
    """Return the seconds in `90`, `90s`, `1.5 min`, `2h` or `7 days`; `unit` is that of a bare number."""
    units = "s|secs?|seconds?|m|mins?|minutes?|h|hours?|d|days?"
    if not (found := re.fullmatch(rf"([0-9]{{1,9}}(?:\.[0-9]*)?|\.[0-9]+) *({units})?", text.strip().lower())):
        raise argparse.ArgumentTypeError(f"{text!r} is not a duration such as 90, 90s, 5m, 2h or 7d")
    return float(found[1]) * SECONDS[(found[2] or unit)[0]]


def _host_address(text: str) -> str:
    """Return an address without the prefix length that `ip address` prints, and without brackets."""
    return text.strip().partition("/")[0].strip("[]")


def _service_name(text: str) -> str:
    if not SERVICE.fullmatch(text.strip()):
        raise argparse.ArgumentTypeError(f"{text!r} is not a service name of letters, digits, '.', '_' and '-'")
    return text.strip()


def _script_name(text: str) -> str:
    if not SERVICE.fullmatch(text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a name of letters, digits, '.', '_' and '-'")
    return text


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="rosterd-node", description="Manages this machine as a node of a cluster.")
    commands = parser.add_subparsers(required=True, metavar="COMMAND")

    def command(name: str, act: Callable[[argparse.Namespace], int | None], summary: str) -> argparse.ArgumentParser:
        added = commands.add_parser(name, help=summary, description=summary)
        added.set_defaults(act=act)
        return added

    entering = command("join", set_up, "join the cluster of a token")
    entering.set_defaults(set_up=joining.join)
    entering.add_argument("token", metavar="TOKEN", help="- for standard input, @FILE for a file")
    entering.add_argument(
        "--role", required=True, type=str.strip, help="the tag that a service of the balancer matches"
    )
    entering.add_argument(
        "--port", type=port_range.parse, help="the port of the web server, or a range such as 3001-3004"
    )
    for key, what in (("hosts", "host names"), ("paths", "path prefixes")):
        declares = f"declare the service ROLE with these {what}, separated by commas; repeatable"
        entering.add_argument(f"--{key}", action="append", metavar="LIST", help=declares)
    entering.add_argument(
        "--allow-no-service", action="store_true", help="stay joined if no service takes the node yet"
    )
    naming = entering.add_mutually_exclusive_group()
    naming.add_argument(
        "--exact-name", action="store_true", help="fail if the node cannot have its name without a suffix"
    )
    naming.add_argument("--random-suffix", action="store_true", help="add a new suffix to the name at each start")
    creating = command("create", set_up, "begin a cluster; `rosterd init` does it on the first balancer")
    creating.set_defaults(set_up=joining.create, role=BALANCER, port=None, hosts=None, paths=None)
    creating.set_defaults(exact_name=False, random_suffix=False, verify=False)
    for one in (entering, creating):
        one.add_argument("--name", type=str.strip, help="the node's name [default: the host name]")
        one.add_argument("--address", type=_host_address, help="its address in the cluster [default: detected]")
        one.add_argument("--tag", action="append", default=[], metavar="KEY=VALUE", help="another tag; repeatable")
        one.add_argument(
            "--delete-tag", action="append", default=[], metavar="KEY", help="delete a member's tag; repeatable"
        )
        one.add_argument("--dry-run", action="store_true", help="print the files that would be written")
        one.add_argument("--json", action="store_true", help="print what has changed; with --dry-run, what would")
    showing = command("status", status, "show the tags, and whether each balancer serves this node")
    showing.add_argument("--json", action="store_true", help="print JSON")
    draining = command("drain", own_state.drain, "stop new requests, for example before an update")
    readying = command("ready", own_state.ready, "return to service after a new health check; wait until it is back")
    scope = draining.add_mutually_exclusive_group()
    scope.add_argument("--by", type=_script_name, metavar="NAME", help=f"set the tag {MARK}, which ends with the drain")
    for holder in (scope, readying):
        holder.add_argument("--service", type=_service_name, metavar="NAME", help="only in this service")
    for one, until in ((draining, "until the node is idle"), (readying, "for each step; 0 does not wait")):
        one.add_argument("--wait", type=_duration, nargs="?", const=math.inf, metavar="SECONDS", help=f"wait {until}")
    tagging = command("tag", tag, "set, delete and print tags")
    tagging.add_argument("tags", nargs="*", metavar="KEY=VALUE")
    tagging.add_argument("--delete", action="append", default=[], metavar="KEY", help="delete a tag; repeatable")
    for one in (entering, tagging):
        _add_verification(one)
    adding = command("service", add_service, "serve another service, on its own port")
    adding.add_argument("service", type=_service_name, metavar="NAME", help="its name in the balancer's settings")
    adding.add_argument("--port", type=port_range.parse, required=True, help="its port on this machine, or a range")
    leaving = command("leave", leave, "drain, wait until the node is idle, and leave the cluster for good")
    leaving.add_argument("--force", action="store_true", help="leave at once; requests may fail")
    timeouts = {
        entering: SERVED_WITHIN_S,
        tagging: SERVED_WITHIN_S,
        adding: SERVED_WITHIN_S,
        leaving: own_state.WAIT_S,
        draining: None,
        readying: None,
    }
    for one, seconds in timeouts.items():
        longest = f"longest wait for the balancers [default: {seconds or own_state.WAIT_S:g}]"
        one.add_argument("--timeout", type=_duration, default=seconds, metavar="SECONDS", help=longest)
    for one in (*timeouts, showing):
        skip = "go on without this balancer if it does not respond; repeatable"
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
    printing.add_argument("--json", action="store_true", help="print JSON")
    return parser


def _add_verification(parser: argparse.ArgumentParser) -> None:
    verify = "take back a member's new tags if it then fails a health check, or a service loses its last server"
    parser.add_argument("--verify", action="store_true", help=verify)
    allow = "with --verify: do not judge this service; repeatable"
    parser.add_argument("--allow-down", action="append", default=[], type=str.strip, metavar="NAME", help=allow)


def _lacks_verify(options: argparse.Namespace) -> bool:
    """Return True if an option would have no effect without --verify."""
    if options.act is tag and (options.skip_balancer or options.timeout != SERVED_WITHIN_S):
        return not options.verify
    return bool(getattr(options, "allow_down", ())) and not options.verify


def main(arguments: list[str]) -> int:
    """Run a command, and return its exit code."""
    parser = _parser()
    options = parser.parse_args(arguments)
    if _lacks_verify(options):
        parser.error("without --verify, tags change without asking the balancers: add it")
    try:
        if os.geteuid() != 0 and not joining.only_prints_files(options):
            raise NotDoneError("this needs the agent's keys and files: run it as root")
        return options.act(options) or 0
    except FAILURES as error:
        sys.stderr.write(f"rosterd-node: {error}\n")
    except KeyboardInterrupt:
        sys.stderr.write("rosterd-node: interrupted; `rosterd-node status` shows the state of this machine\n")
    return 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
