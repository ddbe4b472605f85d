"""`rosterctl exec` and `rosterctl run`: a command of the user's, with the user's input and output."""

import contextlib
import os
import secrets
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from docker.errors import APIError

from rosterd_ctl.commands.session import Session
from rosterd_ctl.commands.shared_names import shared_name_warnings
from rosterd_ctl.commands.stored_files import naming_losses
from rosterd_ctl.console import ignore_interrupts, print_message
from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.feeder import STDIN, Feeder
from rosterd_ctl.hints import rosterctl, stop_job
from rosterd_ctl.jobs import open_process
from rosterd_ctl.output import copy_output, relay
from rosterd_ctl.planning import one_off
from rosterd_ctl.project import compose
from rosterd_ctl.remote.attach import attach, stream_closed
from rosterd_ctl.remote.engine import Engine, ignore_failure
from rosterd_ctl.remote.execs import Settings
from rosterd_ctl.remote.running import ONE_OFF, lock_name


@dataclass(frozen=True, slots=True)
class Call:
    """The user's command, with its options."""

    service: str
    command: Sequence[str]
    settings: Settings = field(default_factory=Settings)
    is_detached: bool = False


def execute(session: Session, call: Call, index: int | None) -> int:
    """Run a command in a container that runs, and return its exit code.

    It takes no lock: a shell is needed most while a release goes wrong.
    """
    state, container = _container_to_enter(session, call.service, index)
    for target, recorded in state.misplaced(container).items():
        print_message(f"warning: {target} in {container.name} is not the project's data, which is in {recorded}")
    host = session.host_named(state.name)
    settings = replace(call.settings, variables=[_with_value(variable) for variable in call.settings.variables])
    if not call.is_detached:
        return attach(host, container.id, call.command, settings)
    process = host.engine.new_exec(container.id, call.command, settings, has_input=False)
    host.engine.api.exec_start(process.id, detach=True, tty=settings.has_terminal)
    return 0


def _with_value(variable: str) -> str:
    """Return NAME=VALUE for a bare name that is set on this machine, as Docker's client does."""
    return f"{variable}={os.environ[variable]}" if variable in os.environ else variable


def _container_to_enter(session: Session, service: str, index: int | None) -> one_off.Located:
    seen = session.survey()
    candidates = one_off.enterable(service, seen.states, seen.history, session.chosen.selection.hosts)
    if index and index > len(candidates):
        raise Refused(f"{service} has no running container {index}: give --index {len(candidates)} at most")
    if index:
        return candidates[index - 1]
    if len(candidates) == 1:
        return candidates[0]
    return one_off.best_container(candidates, seen.history, session.found.served())


def run(session: Session, call: Call, entrypoint: str | None) -> int:
    """Run a command in a new container, and return its exit code. The engine removes the container at its end."""
    seen = session.survey()
    urls = session.chosen.selection.hosts
    has_command = bool(call.command or entrypoint)
    lock = lock_name(session.project)
    is_locked = bool(seen.history.unfinished) and any(host.engine.container(lock) for host in session.hosts)
    with naming_losses(session):
        job = one_off.one_off(
            call.service, seen.states, seen.history, urls, has_command=has_command, is_locked=is_locked
        )
    document = job.document()
    for warning in shared_name_warnings(session):
        print_message(f"warning: {warning}")
    host = session.host_named(job.host.name)
    engine = host.engine
    has_artifacts = job.has_twin and engine.image(job.service.image.release_tag(session.project))
    if not has_artifacts:
        session.artifacts.send(job.definitions, [job.service])

    name = f"{session.project}-{call.service}-run-{secrets.token_hex(6)}"
    options = ["--rm", "--no-deps", f"--name={name}", *_compose_options(call)]
    if entrypoint is not None:
        options.append(f"--entrypoint={entrypoint}")
    with compose.with_free_input(engine.environ, document, call.service) as (program, environ):
        command = [*program, "--progress=quiet", "run", *options, call.service, *call.command]
        try:
            if call.is_detached or call.settings.has_terminal:
                exit_code = relay(command, environ)
            else:
                exit_code = _run_with_pipes(command, environ, lambda: _end(engine, name))
        except BaseException:
            ignore_interrupts()
            _end(engine, name)
            raise
    has_left_it = call.is_detached or (call.settings.has_terminal and exit_code == 0)  # by Docker's keys to detach
    if not has_left_it and _is_running(engine, name):
        raise stream_closed(host, f"The command is still running: {stop_job(host.url, name)} ends it.")
    return exit_code


def stop(session: Session, name: str) -> None:
    """End a container of `run`, such as a shell whose client was killed."""
    session.survey()  # it finds the project's further hosts
    urls = session.chosen.selection.hosts
    for host in session.hosts:
        if urls and host.url not in urls:
            continue
        for container in host.all_containers(session.project):
            if container.name != name or container.labels.get(ONE_OFF) != "True":
                continue
            _end(host.engine, container.id)
            if _is_running(host.engine, container.id):
                raise CtlError(f"{name} on {host.name} does not stop: see the log of that host's Docker")
            print_message(f"done: stopped {name} on {host.name}")
            return
    raise Refused(f"{session.project} has no container {name} of `run`: {rosterctl('ps')} lists those as one-off")


def _run_with_pipes(command: Sequence[str], environ: Mapping[str, str], end_container: Callable[[], None]) -> int:
    """Run Compose with the user's input and output, and return its exit code.

    When Compose ends, so does the container's input. So it has a session of its own, which Ctrl-C does not reach, and
    after an interruption the container ends first.
    """
    reader, writer = os.pipe()

    def send(data: bytes) -> None:
        while data:
            data = data[os.write(writer, data) :]

    feeder = Feeder(STDIN, send, end=lambda: os.close(writer), abort=end_container)
    with open_process(command, environ, stdin=reader, stdout=subprocess.PIPE, start_new_session=True) as process:
        try:
            os.close(reader)
            feeder.start()
            copy_output(process)
            exit_code = process.wait()
        except BaseException:
            ignore_interrupts()
            feeder.stop()
            try:
                end_container()
            finally:
                with contextlib.suppress(ProcessLookupError, PermissionError):  # it has ended with the container
                    os.killpg(process.pid, signal.SIGKILL)
            raise
    feeder.require_readable_source()
    return exit_code


def _compose_options(call: Call) -> list[str]:
    settings = call.settings
    options = [f"--env={variable}" for variable in settings.variables]
    if settings.user:
        options.append(f"--user={settings.user}")
    if settings.workdir:
        options.append(f"--workdir={settings.workdir}")
    if call.is_detached:
        options.append("--detach")
    if not settings.has_terminal:
        options.append("-T")
    return options


def _is_running(engine: Engine, container: str) -> bool:
    found = engine.container(container)
    return bool(found and found["State"]["Running"])


def _end(engine: Engine, container: str) -> None:
    """Stop and remove the container. Ctrl-C ends only the client, and the command would go on unseen."""
    with ignore_failure("the container is gone, or about to be", APIError):
        engine.api.stop(container)
        engine.api.remove_container(container, v=True)
