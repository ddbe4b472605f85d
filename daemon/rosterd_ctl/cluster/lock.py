"""The lock of `rosterctl setup` on one host: a container's name. The container ends with its input, or in silence."""

import contextlib
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from http import HTTPStatus
from typing import Final

from docker.errors import APIError
from docker.types import LogConfig

from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.remote.conversation import Program
from rosterd_ctl.remote.engine import Engine, ignore_failure
from rosterd_ctl.remote.lock import OWNER, SIGN_OF_LIFE_S

NAME: Final = "rosterd-setup"
SILENCE_S: Final = 60
_HOLD: Final = f"echo held; while read -r -t {SILENCE_S}; do :; done"
"""The image may be of any release."""


@dataclass(frozen=True, slots=True)
class Lock:
    host: str
    engine: Engine
    container: str

    def require_held(self) -> None:
        if not self.engine.container(self.container):
            raise CtlError(f"the lock on {self.host} is lost, so the setup has stopped: run it again")


def require_free(host: str, engine: Engine) -> None:
    """Raises Refused."""
    container = engine.container(NAME)
    if container is None:
        return
    age_s = engine.now() - datetime.fromisoformat(container["Created"]).timestamp()
    if container["State"]["Running"] or age_s < SILENCE_S:
        raise Refused(
            f"{host} is being set up by {container['Config']['Labels'].get(OWNER)}: wait for the end. "
            f"A run that has died loses its lock within {SILENCE_S} s"
        )


@contextlib.contextmanager
def locked(host: str, engine: Engine, image: str, person: str) -> Iterator[Lock]:
    """Raises Refused."""
    if abandoned := engine.container(NAME):
        require_free(host, engine)
        _remove(engine, abandoned["Id"])  # its run has died between creating and starting it
    container = _create(host, engine, image, person)
    with contextlib.ExitStack() as stack:
        stack.callback(_remove, engine, container)
        holder = Program(["docker", "start", "--interactive", container], engine.environ)
        stack.callback(holder.close)
        if not holder.receive():
            _, error = holder.close()
            raise Refused(f"cannot take the lock on {host}: {error}")
        is_over = threading.Event()
        stack.callback(is_over.set)
        threading.Thread(target=_show_life, args=(holder, is_over), daemon=True).start()
        yield Lock(host, engine, container)


def _create(host: str, engine: Engine, image: str, person: str) -> str:
    api = engine.api
    config = api.create_host_config(
        auto_remove=True, network_mode="none", cap_drop=["ALL"], log_config=LogConfig(type="none")
    )
    try:
        created = api.create_container(
            image,
            name=NAME,
            entrypoint=["bash", "-c", _HOLD],
            stdin_open=True,
            stop_signal="KILL",
            labels={OWNER: person},
            host_config=config,
        )
    except APIError as error:
        if error.status_code == HTTPStatus.CONFLICT:
            raise Refused(f"another setup of {host} has just begun: wait for its end") from None
        raise
    return str(created["Id"])


def _remove(engine: Engine, container: str) -> None:
    with ignore_failure("a lock that has started removes itself"):
        engine.api.remove_container(container, force=True)


def _show_life(holder: Program, until: threading.Event) -> None:
    while not until.wait(SIGN_OF_LIFE_S):
        holder.send(b"\n")
