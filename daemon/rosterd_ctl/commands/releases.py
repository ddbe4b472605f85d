"""`rosterctl deploy`, `rollback` and `restart`: from a checkout to the request for a release."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Sequence
from dataclasses import replace

from rosterd_ctl.commands.releaser import Options, Releaser
from rosterd_ctl.errors import Refused
from rosterd_ctl.planning.plan import Request
from rosterd_ctl.project.checkout import OWN_ENGINE, Checkout, Targets
from rosterd_ctl.project.sources import Sources
from rosterd_ctl.remote import local_images
from rosterd_ctl.remote.engine import Engine, connect
from rosterd_ctl.remote.hosts import members, platform_of
from rosterd_ctl.state.history import History
from rosterd_ctl.transfer.resolve import resolve_project


def deploy(checkout: Checkout, named: Sequence[str], options: Options) -> None:
    targets, config, written = checkout.read()
    if unknown := sorted(set(named) - config["services"].keys()):
        known = ", ".join(config["services"])
        raise Refused(f"the project has no service {unknown[0]}: name one of {known}, or give its --profile")
    sources = Sources(config, written, checkout.variable)
    with contextlib.ExitStack() as stack:
        releaser = _releaser(checkout, targets, options, stack)
        artifacts = releaser.artifacts
        engines = [host.engine for host in releaser.hosts if host.url in (*targets.hosts, *targets.others)]
        with releaser.reading_ahead():
            built, artifacts.built = local_images.prepare(artifacts.local(), checkout, config, platform_of(engines))
        releaser.open()
        request = Request(
            resolve_project(artifacts, releaser.seen, built, sources, checkout.folder), targets.hosts, named
        )
        request = replace(request, doubts=_doubts(checkout, releaser.seen.history))
        containers = [container for state in releaser.seen.states for container in state.containers]
        if any(container.service not in config["services"] for container in containers):
            request = replace(request, inactive=checkout.inactive_services())
        if any(container.release is None for container in containers):
            request = replace(request, config_hashes=checkout.config_hashes())
        releaser.release(request, checkout.commit())


def rollback(checkout: Checkout, number: int | None, options: Options) -> None:
    with contextlib.ExitStack() as stack:
        _releaser(checkout, checkout.targets(), options, stack).roll_back(number)


def restart(checkout: Checkout, named: Sequence[str], options: Options, *, with_dependents: bool) -> None:
    targets = checkout.kept_targets()
    with contextlib.ExitStack() as stack:
        _releaser(checkout, targets, options, stack).restart(named, with_dependents=with_dependents)


def _doubts(checkout: Checkout, history: History) -> list[str]:
    if not history.live_releases or not checkout.lacks(history.live_releases[-1].commit):
        return []
    running = history.live_releases[-1]
    doubt = (
        f"this checkout lacks the commit {running.commit} of release {running.number}, by {running.person}, "
        "so this deploy may take its changes back: pull or merge that commit"
    )
    return [doubt]


def _releaser(checkout: Checkout, targets: Targets, options: Options, stack: contextlib.ExitStack) -> Releaser:
    @functools.cache
    def local() -> Engine:
        return stack.enter_context(connect(OWN_ENGINE))

    return Releaser(targets, checkout.person(), options, lambda urls: members(urls, stack), local)
