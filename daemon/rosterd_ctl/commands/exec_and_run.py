"""`rosterctl exec` and `rosterctl run`: a command of the user's, with the user's input and output."""

from __future__ import annotations

import contextlib
import functools
import secrets
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from docker.errors import APIError

from rosterd_ctl.commands.kept import find_project
from rosterd_ctl.console import ignore_interrupts, print_message
from rosterd_ctl.errors import Refused
from rosterd_ctl.output import relay
from rosterd_ctl.planning import one_off
from rosterd_ctl.project import compose
from rosterd_ctl.project.checkout import OWN_ENGINE, Targets
from rosterd_ctl.remote.balancer import serving
from rosterd_ctl.remote.engine import Engine, connect, ignore_failure
from rosterd_ctl.transfer.artifacts import Artifacts


@dataclass(frozen=True, slots=True)
class Call:
    """`options` are spelled as Docker and Compose both take them, and `urls` are the hosts of `--on`."""

    service: str
    command: Sequence[str]
    options: Sequence[str]
    has_terminal: bool
    urls: Collection[str]


def execute(targets: Targets, call: Call, index: int | None) -> int:
    """Run a command in a container that runs, and return its exit code."""
    with contextlib.ExitStack() as stack:
        hosts, seen = find_project(targets, stack)
        candidates = one_off.enterable(call.service, seen.states, seen.history, call.urls)
        if index and index > len(candidates):
            raise Refused(f"{call.service} has no running container {index}: give --index {len(candidates)} at most")
        if index or len(candidates) == 1:
            state, container = candidates[(index or 1) - 1]
        else:
            state, container = one_off.best_container(candidates, seen.history, serving(hosts, targets.project))
        for target, recorded in state.misplaced(container).items():
            print_message(f"warning: {target} in {container.name} is not the project's data, which is in {recorded}")
        engine = next(host.engine for host in hosts if host.name == state.name)
        terminal = ["--tty"] if call.has_terminal else []
        command = ["docker", "exec", "--interactive", *terminal, *call.options, container.id, *call.command]
        return relay(command, {**engine.environ, "DOCKER_CLI_HINTS": "false"})


def run(targets: Targets, call: Call, entrypoint: str | None) -> int:
    """Run a command in a new container, and return its exit code. The engine removes the container at its end."""
    with contextlib.ExitStack() as stack:
        hosts, seen = find_project(targets, stack)
        has_command = bool(call.command or entrypoint)
        wanted = one_off.one_off(call.service, seen.states, seen.history, call.urls, has_command=has_command)
        document = wanted.document()
        engine = next(host.engine for host in hosts if host.name == wanted.host.name)
        if not (wanted.has_twin and engine.image(wanted.service.image.release_tag(targets.project))):
            local = functools.cache(lambda: stack.enter_context(connect(OWN_ENGINE)))
            Artifacts(targets.project, hosts, local).send(wanted.definitions, [wanted.service])

        name = f"{targets.project}-{call.service}-run-{secrets.token_hex(6)}"
        options = ["--rm", "--no-deps", f"--name={name}", *call.options]
        if entrypoint is not None:
            options.append(f"--entrypoint={entrypoint}")
        if not call.has_terminal:
            options.append("-T")
        program, environ = stack.enter_context(compose.with_free_input(engine.environ, document, call.service))
        try:
            return relay([*program, "--progress=quiet", "run", *options, call.service, *call.command], environ)
        except BaseException:
            _end(engine, name)
            raise


def _end(engine: Engine, container: str) -> None:
    """Ctrl-C and a cancelled job end only the client, and the command would go on unseen."""
    ignore_interrupts()
    with ignore_failure("the container is gone, or about to be", APIError):
        engine.api.stop(container)
        engine.api.remove_container(container, v=True)
