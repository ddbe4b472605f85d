"""`rosterctl setup`: makes hosts a cluster, adds new ones, and upgrades them one by one.

The script `rosterd-host` defines rosterd's own containers. It runs here, against each host's engine.
"""

from __future__ import annotations

import contextlib
import json
import subprocess
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Final, cast

from rosterd_ctl.cluster import open_projects, own_images, settings, succession
from rosterd_ctl.cluster.own_images import BALANCER_IMAGE, REGISTRAR_IMAGE
from rosterd_ctl.console import confirm, say
from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.project.checkout import Checkout, Targets
from rosterd_ctl.remote.engine import Engine, connect
from rosterd_ctl.remote.hosts import AGENT, BALANCER, Host, balancer_among, connect_all, member_at
from rosterd_node.hosts import config
from rosterd_node.tags import NAME

SCRIPT: Final = Path(__file__).parent.with_name("rosterd-host")
_SENT: Final = {BALANCER_IMAGE: "rosterd.invalid/setup:balancer", REGISTRAR_IMAGE: "rosterd.invalid/setup:registrar"}
"""The images get their usual names only on a host's turn, so that a refused setup leaves nothing for `up` to find."""


@dataclass(slots=True)
class _Machine:
    """A host as it should become. `member` is None until it is in the cluster."""

    url: str
    engine: Engine
    member: Host | None
    has_balancer: bool
    address: str
    is_successor: bool = False
    """It is a member, and takes the place of the cluster's lost balancer."""

    def __str__(self) -> str:
        return self.url or "this machine"

    @property
    def images(self) -> tuple[str, ...]:
        return (REGISTRAR_IMAGE, BALANCER_IMAGE) if self.has_balancer else (REGISTRAR_IMAGE,)

    @property
    def must_rejoin(self) -> bool:
        return self.member is not None and self.has_balancer and not self.member.settings and not self.is_successor


def setup(checkout: Checkout, *, yes: bool, opened: Sequence[str] = (), rebuild: bool = False) -> None:
    """`opened` are further projects to open after the loss of a balancer."""
    targets = checkout.targets()
    projects = _projects_to_open(targets, opened)
    with contextlib.ExitStack() as stack:
        engines = connect_all(targets.urls, stack)
        machines = _machines(targets, engines)
        local = stack.enter_context(connect(""))
        hosts = {str(machine): machine.engine for machine in machines}
        with_balancer = [str(machine) for machine in machines if machine.has_balancer]
        supply = own_images.survey(local, hosts, with_balancer, rebuild=rebuild)
        balancers = [each.member for each in machines if each.member and each.member.settings]
        files = settings.read_folder(checkout.folder / settings.LOCAL)
        successor = next((machine.member for machine in machines if machine.is_successor), None)
        if successor:
            edit = settings.Edit({**files, **open_projects.only(projects)}, ())
            openings = list(succession.questions(successor, projects, files))
        else:
            edit = settings.Edit(files, balancers)
            openings = list(_openings(balancers, edit, projects))
        if opened and not openings:
            say(f"note: no balancer on these hosts has closed {', '.join(opened)}")
        confirm([*edit.overwritten(), *openings, *_questions(machines), *supply.questions()], yes=yes)
        own_images.send(local, own_images.build(local, supply), hosts, _SENT)
        for machine in (each for each in machines if each.has_balancer):
            settings.check(machine.engine, _SENT[BALANCER_IMAGE], edit.result_on(machine.member))
        for machine in sorted(
            machines, key=lambda each: (each.member is None or each.must_rejoin, not each.has_balancer)
        ):
            _bring_up(machine, machines, edit)
        if successor:
            say(f"note: point the DNS records of your sites to {successor.name}, and open its ports 80 and 443")
        elif openings:
            _open(_members(machines), projects)
        _warn_of_other_balancers(_members(machines))
    say("done: the hosts are ready for `rosterctl deploy`")


def _machines(targets: Targets, engines: Mapping[str, Engine]) -> list[_Machine]:
    found = {url: member_at(url, engine) for url, engine in engines.items()}
    members = [each for each in found.values() if each]
    if len({each.engine.read(AGENT, str(config.KEY)) for each in members}) > 1:
        raise Refused("these hosts are in different clusters: take some out of theirs with `rosterctl leave --on HOST`")
    successor_url = None
    if members and not any(each.settings for each in members):
        succession.require_no_balancer(members)
        named = [member for member in members if member.url in targets.balancers]
        successor_url = (named or members)[0].url
    machines = []
    for url, member in found.items():
        is_founder = not members and url == targets.hosts[0]
        is_successor = url == successor_url
        has_balancer = is_founder or is_successor or url in targets.balancers or bool(member and member.settings)
        machines.append(_Machine(url, engines[url], member, has_balancer, targets.addresses.get(url, ""), is_successor))
    return machines


def _members(machines: Sequence[_Machine]) -> list[Host]:
    return [each.member for each in machines if each.member]


def _questions(machines: Sequence[_Machine]) -> Iterator[str]:
    for machine in machines:
        if machine.must_rejoin:
            yield f"{machine} leaves the cluster for a moment, to join it again with a balancer"


def _projects_to_open(targets: Targets, opened: Sequence[str]) -> set[str]:
    for name in opened:
        if name != open_projects.ALL and not NAME.fullmatch(name):
            raise Refused(f"--open {name!r} names no project: give one name from `rosterctl status`, or '*' for all")
    return {targets.name, *opened} - {""}


def _openings(balancers: Sequence[Host], edit: settings.Edit, projects: Collection[str]) -> Iterator[str]:
    for balancer in balancers:
        if closed := open_projects.closed_among(projects, edit.result_on(balancer)):
            yield (
                f"the sites of {open_projects.in_words(closed)} open on {balancer.name}, "
                "without any protection or maintenance that only the lost balancer had"
            )


def _open(hosts: Sequence[Host], projects: Collection[str]) -> None:
    """This is an edit of its own, so that a project's settings are applied before its first request."""
    for balancer in (host for host in hosts if host.settings):
        files = settings.read_balancer(balancer)
        if closed := open_projects.closed_among(projects, files):
            settings.Edit(open_projects.only(open_projects.listed_in(files) | closed), [balancer]).apply(balancer)


def _bring_up(machine: _Machine, machines: Sequence[_Machine], edit: settings.Edit) -> None:
    engine = machine.engine
    for name in machine.images:
        engine.tag(_SENT[name], name)
        engine.untag(_SENT[name])
    options = ["--address", machine.address] if machine.address else []
    if machine.member and not machine.must_rejoin:
        if machine.is_successor:
            succession.appoint(machine.member, edit.result_on(None))
        _update(machine.member, options, edit)
        machine.member = member_at(machine.url, engine)
        return
    if machine.has_balancer:
        settings.write(engine, REGISTRAR_IMAGE, settings.ON_HOST, edit.result_on(None))
        options += ["--settings", settings.ON_HOST]
    if members := _members(machines):
        token = _require(balancer_among(members).engine, "token", *(["--balancer"] if machine.has_balancer else []))
        if machine.must_rejoin:
            _require(engine, "leave")
        _require(engine, "join", "-", *options, text=token)
    else:
        _require(engine, "init", *options)
    machine.member = member_at(machine.url, engine)


def _update(host: Host, options: Sequence[str], edit: settings.Edit) -> None:
    """Upgrade first, since the new settings may need the new version. It may also be the other way round."""
    try:
        _require(host.engine, "up", *options)
    except CtlError:
        if not edit.changes_on(host):
            raise
        say(f"trying {host.name} again with the new settings")
        edit.apply(host)
        _require(host.engine, "up", *options)
    else:
        edit.apply(host)


def _warn_of_other_balancers(members: Sequence[Host]) -> None:
    """A balancer that the Compose file does not name has not got the settings."""
    _, output, _ = balancer_among(members).engine.execute(BALANCER, ["rosterd", "balancers", "--json"])
    with contextlib.suppress(ValueError):
        addresses = {each["address"] for each in json.loads(output)["balancers"]}
        for address in sorted(addresses - {each.address for each in members}):
            say(f"warning: the balancer at {address} was left as it is: name its host in x-rosterd.balancers")


def _require(engine: Engine, *arguments: str, text: str = "") -> str:
    """Run `rosterd-host` with the images that were sent, and return its output, which may be a token."""
    names = {"ROSTERD_BALANCER_IMAGE": BALANCER_IMAGE, "ROSTERD_REGISTRAR_IMAGE": REGISTRAR_IMAGE}
    command, environ = ["sh", str(SCRIPT), *arguments], _environ(engine) | names | {"ROSTERD_HIDE_TOKEN": "1"}
    pipe = subprocess.PIPE
    with subprocess.Popen(command, env=environ, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as script:
        with cast("IO[str]", script.stdin) as stdin:
            stdin.write(text)
        for line in script.stderr or ():
            say(line.rstrip().removeprefix("rosterd-host: "))
        output = "".join(script.stdout or ())
    if script.returncode:
        raise CtlError("the setup has stopped, and further hosts are as they were: mend the cause, and run it again")
    return output


def run_script(engine: Engine, arguments: Sequence[str], project: Path) -> int:
    """Run `rosterd-host` with the user's input and output. A new host first gets the images and the settings."""
    if arguments[0] in ("init", "join", "restore") and "--help" not in arguments and not engine.container(AGENT):
        with connect("") as local:
            own_images.equip(local, engine)
        if "--settings" not in arguments:
            settings.write(engine, REGISTRAR_IMAGE, settings.ON_HOST, settings.read_folder(project / settings.LOCAL))
            arguments = [*arguments, "--settings", settings.ON_HOST]
    return subprocess.call(["sh", str(SCRIPT), *arguments], env=_environ(engine))


def _environ(engine: Engine) -> dict[str, str]:
    of_this_machine = ("ROSTERD_BALANCER_IMAGE", "ROSTERD_REGISTRAR_IMAGE", "DOCKER_DEFAULT_PLATFORM")
    return {name: value for name, value in engine.environ.items() if name not in of_this_machine} | {
        "ROSTERD_REMOTE": "1"
    }
