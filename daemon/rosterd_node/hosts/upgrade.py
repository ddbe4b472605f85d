"""`python -m rosterd_node.hosts.upgrade`: replaces the host's balancer while its ports stay open.

`runner` creates the container `rosterd-balancer-next`, and runs this program in the container `rosterd-upgrade`.
That name is the lock. The upgrade outlives the script's connection, and Docker restarts it after a power cut.

1. Pause: the old daemon and Serf agent stop. The old HAProxy goes on serving, and offers its sockets.
2. Try: the new container starts. Its HAProxy reads the old one's configuration and server states, and shares its
   sockets. Its daemon has to become ready.
3. Commit: the old container loses the name `rosterd-balancer`.
4. Settle: if that name is free, the new container gets it, and otherwise the old one resumes. The other one retires.

The last step reads only the names and can be repeated, so it is also the recovery from an interruption at any point.
"""

from __future__ import annotations

import contextlib
import inspect
import sys
from typing import TYPE_CHECKING, cast

import docker
from docker.errors import APIError, DockerException, NotFound

from rosterd_node import handover
from rosterd_node.handover import StepError
from rosterd_node.hosts.containers import BALANCER
from rosterd_node.lock.restart_policy import set_restart_policy
from rosterd_node.shared import advice

if TYPE_CHECKING:
    from collections.abc import Callable

    from docker.models.containers import Container

NEXT = "rosterd-balancer-next"
RETIRED = "rosterd-balancer-retired-"
UPGRADE = "rosterd-upgrade"
TAKES_SOCKETS = "org.rosterd.handover"
"""A label of the images after 0.4.0."""

ENGINE_WITHIN_S = 300


def upgrade(engine: docker.DockerClient) -> None:
    own = engine.containers.get(UPGRADE)
    was_interrupted = own.attrs["HostConfig"]["RestartPolicy"]["Name"] == "unless-stopped"
    _set_restart(engine, own, "unless-stopped")
    old = _find(engine, BALANCER)
    new = _find(engine, NEXT)
    if old and new and new.status == "created" and not was_interrupted:
        try:
            _try(old, new)
        except (StepError, APIError) as error:
            say(f"the new balancer has failed: {error}")
        else:
            old.rename(RETIRED + old.short_id)
    _settle(engine)
    _set_restart(engine, own, "no")


def _try(old: Container, new: Container) -> None:
    """Start the new balancer, and raise StepError unless it is as good as the old one."""
    had_good_settings = _passes(old, handover.accepts_settings)
    if not _passes(old, handover.is_serving):
        old.stop()
    elif TAKES_SOCKETS not in new.labels:
        say("this image cannot take over the ports, so they are closed until it has started")
        old.stop()
    else:
        _run(old, handover.pause)
        _run(old, handover.offer)
    new.start()
    _run(new, handover.await_ready)
    if had_good_settings:
        _run(new, handover.accepts_settings)


def _settle(engine: docker.DockerClient) -> None:
    old = _find(engine, BALANCER)
    new = _find(engine, NEXT)
    if new is None:
        return
    if old is None:
        _complete(engine, new)
    else:
        _undo(old, new)


def _complete(engine: docker.DockerClient, new: Container) -> None:
    for old in engine.containers.list(all=True, filters={"name": f"^{RETIRED}"}, ignore_removed=True):
        _set_restart(engine, old, "no")
        if new.status == "running":
            _retire(old)
        else:  # after a reboot, the old one may have the ports
            old.stop()
    _set_restart(engine, new, "unless-stopped")
    new.start()
    new.rename(BALANCER)


def _undo(old: Container, new: Container) -> None:
    if old.status == "running":
        _passes(new, handover.pause)
        _retire(new)
        _passes(old, handover.resume)
    else:
        new.stop()
        old.start()
    new.rename(RETIRED + new.short_id)
    if not _passes(old, handover.await_ready):
        say(f"the old balancer is not ready either: see `{advice.BALANCER_LOG}`")


def _retire(container: Container) -> None:
    if not _passes(container, handover.retire):
        container.stop()


def _run(container: Container, step: Callable[[], None]) -> None:
    """Run a step inside a container. Raises StepError."""
    try:
        exit_code, output = container.exec_run(["python3", "-c", inspect.getsource(handover), step.__name__])
    except APIError as error:
        exit_code = 1
        output = str(error.explanation).encode()
    if exit_code == 0:
        return
    container.reload()
    if container.status != "running" or not output:
        output = b"its container has ended"
        with contextlib.suppress(APIError):  # not every log driver can be read
            output += b":\n" + container.logs(tail=8)
    raise StepError(cast("bytes", output).decode(errors="replace").strip())


def _passes(container: Container, step: Callable[[], None]) -> bool:
    try:
        _run(container, step)
    except StepError:
        return False
    return True


def _find(engine: docker.DockerClient, name: str) -> Container | None:
    try:
        return engine.containers.get(name)
    except NotFound:
        return None


def _set_restart(engine: docker.DockerClient, container: Container, policy: str) -> None:
    set_restart_policy(engine.api, container.short_id, {"Name": policy})


def say(text: str) -> None:
    sys.stderr.write(f"rosterd-host: {text}\n")


if __name__ == "__main__":
    try:
        upgrade(docker.from_env(timeout=ENGINE_WITHIN_S))
    except (DockerException, OSError) as failure:
        sys.exit(f"rosterd-host: Docker has failed during the upgrade: {failure}")
