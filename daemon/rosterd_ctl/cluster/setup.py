"""`rosterctl setup`: makes hosts a cluster, adds new ones, and upgrades them one by one.

Like a deploy, it surveys, plans, locks and applies. Questions and builds take long, so they come before the lock.
"""

import contextlib
import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from rosterd_ctl.cluster import lock, open_projects, own_images, plan, script, settings, succession
from rosterd_ctl.cluster.addresses import address_after_setup
from rosterd_ctl.cluster.own_images import BALANCER_IMAGE, REGISTRAR_IMAGE, Need, Supply
from rosterd_ctl.cluster.plan import Action, Member, SetupStep
from rosterd_ctl.console import confirm, print_message
from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.project.checkout import Checkout, Targets
from rosterd_ctl.remote import images
from rosterd_ctl.remote.engine import Engine, connect_local
from rosterd_ctl.remote.hosts import AGENT, BALANCER, Host, connect_all, find_balancer, member_at
from rosterd_ctl.remote.logins import Logins
from rosterd_node.hosts import config
from rosterd_node.shared.tags import NAME

_SENT: Final = {BALANCER_IMAGE: "rosterd.invalid/setup:balancer", REGISTRAR_IMAGE: "rosterd.invalid/setup:registrar"}
"""The images get their usual names only on a host's turn, so that a refused setup leaves nothing for `up` to find."""
_FOR_LOCK: Final = "rosterd.invalid/setup:lock"
"""A new host needs an image for its lock. The names above belong to the lock's holder."""


def setup(  # noqa: PLR0913  the command's options
    checkout: Checkout,
    targets: Targets,
    *,
    yes: bool,
    opened: Sequence[str] = (),
    allowed_down: Sequence[str] = (),
    rebuild: bool = False,
    dry_run: bool = False,
) -> None:
    """`opened` are further projects to open after the loss of a balancer."""
    projects = _projects_to_open(targets, opened)
    files = settings.read_folder(checkout.folder / settings.LOCAL)
    with contextlib.ExitStack() as stack:
        logins = Logins(stack)
        engines = connect_all(targets.urls, stack, logins)
        local = connect_local(stack, logins)
        for url, engine in engines.items():
            lock.require_free(plan.title_of(url), engine)
        run = _Setup(local, engines, targets, files, projects)
        supply = run.survey_images(rebuild=rebuild)
        for line in run.format_plan(supply):
            print_message(line)
        if opened and not run.openings:
            print_message(f"note: no balancer on these hosts has closed {', '.join(opened)}")
        confirm([*run.questions(), *supply.questions()], yes=yes or dry_run)
        if dry_run:
            run.try_settings(supply)
            print_message("done: the settings are valid, and nothing was changed on the hosts")
            return
        supply = own_images.build(local, supply)
        with run.locked(supply, checkout.person()) as locks:
            run.apply(supply, locks, allowed_down)
    print_message(f"done: the hosts are ready for {rosterctl('deploy')}")


def _survey(engines: Mapping[str, Engine]) -> tuple[dict[str, Host], dict[str, Member | None]]:
    """Return the members, and what the plan needs to know of each host. Both are keyed by URLs."""
    hosts = in_parallel(lambda url: member_at(url, engines[url]), engines)
    found = dict(zip(engines, in_parallel(_facts_of, hosts), strict=True))
    return {host.url: host for host in hosts if host}, found


def _facts_of(host: Host | None) -> Member | None:
    if host is None:
        return None
    balancer = host.engine.container(BALANCER)
    image_ids = (host.image, balancer["Image"] if balancer else "")
    return Member(bool(host.settings), host.address, host.engine.read(AGENT, str(config.KEY)), image_ids)


def _moves_among(hosts: Sequence[Host], declared: Mapping[str, str]) -> dict[str, str]:
    """Return, by URL, the new addresses that hosts report. Raises Refused for a host that cannot be admitted."""
    addresses = in_parallel(lambda host: address_after_setup(host, declared.get(host.url, "")), hosts)
    return {host.url: new for host, new in zip(hosts, addresses, strict=True) if new and new != host.address}


class _Setup:
    """The survey and the plan of one run. Only `locked` and `apply` change a host."""

    def __init__(
        self, local: Engine, engines: Mapping[str, Engine], targets: Targets, files: settings.Files, projects: set[str]
    ) -> None:
        self._local = local
        self._engines = engines
        self._projects = projects
        self._members, self._found = _survey(engines)
        self._declared = targets.addresses
        self._moves = _moves_among(self._hosts, targets.addresses)
        self._steps = plan.steps_for(self._found, targets.balancers, {**targets.addresses, **self._moves})
        self._with_balancer = [step for step in self._steps if step.has_balancer]
        self._by_title = {step.host: engines[step.url] for step in self._steps}
        self._successor = next((self._members[step.url] for step in self._steps if step.action is Action.SUCCEED), None)
        if self._successor:
            succession.require_no_balancer(self._hosts)
            self._edit = settings.Edit({**files, **open_projects.only(projects)}, ())
            self.openings = list(succession.questions(self._successor, projects, files))
        else:
            balancers = [host for host in self._hosts if host.settings]
            self._edit = settings.Edit(files, balancers)
            self.openings = list(_openings(balancers, self._edit, projects))

    @property
    def _hosts(self) -> list[Host]:
        return list(self._members.values())

    def _settings_of(self, step: SetupStep) -> settings.Files:
        return self._edit.result_on(self._members.get(step.url))

    def survey_images(self, *, rebuild: bool) -> Supply:
        balancers = [step.host for step in self._with_balancer]
        return own_images.survey(self._local, self._by_title, balancers, rebuild=rebuild)

    def format_plan(self, supply: Supply) -> Iterator[str]:
        for step in self._steps:
            yield str(step)
            for need in supply.changes:
                if need.host == step.host:
                    yield f"  run {need.name} {need.offered}"
            if step.has_balancer:
                is_new = step.action is not Action.KEEP
                written = self._settings_of(step) if is_new else self._edit.changes_on(self._members[step.url])
                yield from (f"  write {settings.LOCAL}/{name}" for name in sorted(written))

    def questions(self) -> list[str]:
        return [*self._edit.overwritten(), *self.openings, *plan.questions(self._steps)]

    def try_settings(self, supply: Supply) -> None:
        """Check them with the image that each balancer would run, where that image is. Raises Refused."""
        for step in self._with_balancer:
            files = self._settings_of(step)
            need = _need_of(supply, step, BALANCER_IMAGE)
            if need.running and need.is_met:
                settings.check(self._engines[step.url], need.running.id, files)
            elif files:
                supply = own_images.build(self._local, supply)
                settings.check(self._local, _need_of(supply, step, BALANCER_IMAGE).offered.id, files)

    @contextlib.contextmanager
    def locked(self, supply: Supply, person: str) -> Iterator[list[lock.Lock]]:
        """Raises Refused, also if the plan is out of date."""
        needs = {step.host: _need_of(supply, step, REGISTRAR_IMAGE) for step in self._steps}
        bare = {host: self._by_title[host] for host, need in needs.items() if not need.running}
        with contextlib.ExitStack() as stack:
            if bare:
                images.send(self._local, needs[min(bare)].offered.id, bare, _FOR_LOCK, REGISTRAR_IMAGE)
            locks = []
            for host, need in sorted(needs.items()):  # of two runs, one gets all
                image = need.running.id if need.running else _FOR_LOCK
                locks.append(stack.enter_context(lock.locked(host, self._by_title[host], image, person)))
            _, found = _survey(self._engines)
            if found != self._found or self._edit.is_outdated():
                raise Refused("the hosts have changed since the plan was made, so nothing was done: run this again")
            yield locks

    def apply(self, supply: Supply, locks: Sequence[lock.Lock], allowed_down: Sequence[str]) -> None:
        own_images.send(self._local, supply, self._by_title, _SENT)
        for step in self._with_balancer:
            settings.check(self._engines[step.url], _SENT[BALANCER_IMAGE], self._settings_of(step))
        for step in self._steps:
            in_parallel(lock.Lock.require_held, locks)
            self._take(step, allowed_down)
        if self._successor:
            print_message(
                f"note: point the DNS records of your sites to {self._successor.name}, and open its ports 80 and 443"
            )
        elif self.openings:
            _open(self._hosts, self._projects)
        is_new_cluster = any(step.action is Action.FOUND for step in self._steps)
        if not is_new_cluster:
            _warn_of_other_balancers(self._hosts)

    def _take(self, step: SetupStep, allowed_down: Sequence[str]) -> None:
        engine = self._engines[step.url]
        for name in (REGISTRAR_IMAGE, BALANCER_IMAGE) if step.has_balancer else (REGISTRAR_IMAGE,):
            engine.tag(_SENT[name], name)
            engine.untag(_SENT[name])
        engine.untag(_FOR_LOCK)
        address = step.address or self._declared.get(step.url)
        options = ["--address", address] if address else []
        if step.action is Action.SUCCEED:
            succession.appoint(self._members[step.url], self._settings_of(step))
        if step.action in (Action.KEEP, Action.SUCCEED):
            _update(self._members[step.url], [*options, *self._seed_options(step)], self._edit, allowed_down)
        else:
            self._enter(step, options)
        member = member_at(step.url, engine)
        if member is None:
            raise CtlError(f"{step.host} has left the cluster during the setup: run it again")
        self._members[step.url] = member

    def _seed_options(self, step: SetupStep) -> list[str]:
        """Tell a host that moves where the others are. They may move too, or it may have forgotten them."""
        moving = [each for each in self._steps if each.old_address]
        if step.url not in self._moves and not (step in moving and len(moving) > 1):
            return []
        addresses = {url: host.address for url, host in self._members.items()}
        addresses |= {each.url: each.address for each in moving}
        options = []
        for url, address in addresses.items():
            if url != step.url:
                options += ["--seed", address]
        return options

    def _enter(self, step: SetupStep, options: Sequence[str]) -> None:
        engine = self._engines[step.url]
        if step.has_balancer:
            settings.write(engine, REGISTRAR_IMAGE, settings.ON_HOST, self._settings_of(step))
            options = [*options, "--settings", settings.ON_HOST]
        if step.action is Action.FOUND:
            script.require(engine, "init", *options)
            return
        kind = ["--balancer"] if step.has_balancer else []
        token = script.require(find_balancer(self._hosts).engine, "token", *kind)
        if step.action is Action.REJOIN:
            script.require(engine, "leave")
        script.require(engine, "join", "-", *options, text=token)


def _need_of(supply: Supply, step: SetupStep, image: str) -> Need:
    return next(need for need in supply.needs if (need.host, need.name) == (step.host, image))


def _projects_to_open(targets: Targets, opened: Sequence[str]) -> set[str]:
    for name in opened:
        if name != open_projects.ALL and not NAME.fullmatch(name):
            raise Refused(f"--open {name!r} names no project: give one name from {rosterctl('status')}, or '*' for all")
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


def _update(host: Host, options: Sequence[str], edit: settings.Edit, allowed_down: Sequence[str]) -> None:
    """Upgrade first, since the new settings may need the new version. It may also be the other way round."""
    try:
        script.require(host.engine, "up", *options)
    except CtlError:
        if not edit.changes_on(host):
            raise
        print_message(f"trying {host.name} again with the new settings")
        edit.apply(host, allowed_down)
        script.require(host.engine, "up", *options)
    else:
        edit.apply(host, allowed_down)


def _warn_of_other_balancers(members: Sequence[Host]) -> None:
    """A balancer that the Compose file does not name has not got the settings."""
    _, output, _ = find_balancer(members).engine.execute(BALANCER, ["rosterd", "balancers", "--json"])
    with contextlib.suppress(ValueError):
        addresses = {each["address"] for each in json.loads(output)["balancers"]}
        for address in sorted(addresses - {each.address for each in members}):
            print_message(f"warning: the balancer at {address} was left as it is: name its host in x-rosterd.balancers")
