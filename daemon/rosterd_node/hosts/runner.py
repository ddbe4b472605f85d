"""Makes a host's engine run the definitions of `containers`, and removes them again."""

from __future__ import annotations

import contextlib
import io
import sys
import tarfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from docker.errors import APIError, NotFound

from rosterd_node.hosts import containers
from rosterd_node.hosts.config import HostConfig, HostError
from rosterd_node.hosts.containers import BALANCER, DEFINITION, Definition
from rosterd_node.hosts.upgrade import NEXT, RETIRED, UPGRADE, say
from rosterd_node.shared import advice, setups

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    import docker

INPUT = "/input"
"""The file in which a container of `run_once` finds what it is given."""


class Runner:
    def __init__(self, api: docker.APIClient, registrar_image: str) -> None:
        self.api = api
        self.registrar_image = registrar_image

    def find(self, name: str) -> dict[str, Any] | None:
        try:
            return dict(self.api.inspect_container(name))
        except NotFound:
            return None

    def image(self, name: str) -> dict[str, Any]:
        try:
            return dict(self.api.inspect_image(name))  # type: ignore[no-untyped-call]
        except NotFound:
            remedy = "run `make images` in a clone, or copy it with `docker save` and `docker load`"
            raise HostError(f"this host has no image {name}: {remedy}") from None

    def start(self, host: HostConfig, definitions: Mapping[str, Definition]) -> None:
        """Start the containers side by side, and replace those that differ. A serving balancer is replaced last."""
        log = self._bounded_log()
        wanted = {}
        for name, definition in definitions.items():
            logged = replace(definition, log=log)
            digest = logged.digest(self.image(logged.image)["Id"], host)
            wanted[name] = replace(logged, labels={DEFINITION: digest})
        successor = None
        if BALANCER in wanted and self._digest_of(BALANCER) not in ("", wanted[BALANCER].labels[DEFINITION]):
            successor = wanted.pop(BALANCER)
        with ThreadPoolExecutor() as pool:
            list(pool.map(self._start_one, wanted, wanted.values()))
        if successor:
            self._upgrade_balancer(successor, host)

    def _start_one(self, name: str, wanted: Definition) -> None:
        present = self._digest_of(name)
        if present != wanted.labels[DEFINITION]:
            if present:
                say(f"replacing {name}, with the image {wanted.image}")
            self.remove(name)
            self._create(wanted, name, restart="unless-stopped")
        self.api.start(name)

    def _digest_of(self, name: str) -> str:
        container = self.find(name)
        return str(container["Config"]["Labels"].get(DEFINITION, "")) if container else ""

    def _bounded_log(self) -> dict[str, Any]:
        """Only a container shows the engine's default limit."""
        with self._created(Definition(self.registrar_image, ("true",), network="none")) as probe:
            return containers.bounded_log(self.api.inspect_container(probe)["HostConfig"]["LogConfig"])

    def _create(self, definition: Definition, name: str | None = None, restart: str = "no") -> str:
        body = definition.for_engine(restart)
        return str(self.api.create_container_from_config(body, name)["Id"])  # type: ignore[no-untyped-call]

    @contextlib.contextmanager
    def _created(self, definition: Definition) -> Iterator[str]:
        container = self._create(definition)
        try:
            yield container
        finally:
            self.api.remove_container(container, force=True)

    def remove(self, *names: str) -> None:
        for name in names:
            with contextlib.suppress(NotFound):
                self.api.stop(name)
                self.api.remove_container(name)

    def run_once(self, definition: Definition, given: bytes = b"") -> str:
        """Run a container to its end, and return its output. Raises HostError with its errors."""
        with self._created(definition) as container:
            if given:
                self.api.put_archive(container, "/", _archive_with_input(given))
            self.api.start(container)
            if exit_code := self.api.wait(container)["StatusCode"]:
                errors = self.api.logs(container, stdout=False).decode(errors="replace").strip()
                raise HostError(errors.removeprefix("rosterd-host: ") or f"a step has ended with code {exit_code}")
            return self.api.logs(container, stderr=False).decode(errors="replace")

    def in_balancer(self, *command: str) -> tuple[int, str, str]:
        """Return the command's exit code, output and errors."""
        try:
            process = self.api.exec_create(BALANCER, list(command))["Id"]
            output, errors = (stream or b"" for stream in self.api.exec_start(process, demux=True))
            exit_code = self.api.exec_inspect(process)["ExitCode"]
        except APIError as error:
            return 1, "", str(error.explanation)
        return exit_code, output.decode(errors="replace"), errors.decode(errors="replace")

    def log_of(self, name: str, since: float | None = None) -> list[str]:
        try:
            return self.api.logs(name, tail=1000, since=since).decode(errors="replace").splitlines()
        except APIError:  # it is gone, or its log driver cannot be read
            return []

    # --- an upgrade of the balancer, whose steps are in upgrade.py ----------------------------------------------

    def _upgrade_balancer(self, wanted: Definition, host: HostConfig) -> None:
        say(f"replacing {BALANCER}, with the image {wanted.image}")
        upgrade = self._create_upgrade(restart="no")
        self._create(wanted, NEXT)
        self.api.start(upgrade)
        self._follow(upgrade)
        if self.find(NEXT):
            raise HostError(f"the upgrade is not complete: run `{advice.UPDATE_HOST}` again")
        if self._digest_of(BALANCER) != wanted.labels[DEFINITION]:
            raise HostError(f"the old balancer stays; the settings are in {host.settings}/rosterd.toml")
        self.remove_retired("exited")

    def _create_upgrade(self, restart: str) -> str:
        upgrade = containers.upgrade(self.registrar_image)
        if setups.in_use() is setups.Setup.ROSTERCTL:  # it mounts no volume with a mark
            upgrade = replace(upgrade, variables=(f"{setups.BY_ROSTERCTL}=1",))
        try:
            return self._create(upgrade, UPGRADE, restart)
        except APIError as error:
            remedy = f"if another `{advice.UPDATE_HOST}` is running, wait for its end"
            raise HostError(f"the upgrade cannot begin ({error.explanation}): {remedy}") from None

    def _follow(self, upgrade: str) -> None:
        """The script of an earlier release may wait for the same upgrade, and remove it first."""
        with contextlib.suppress(APIError):
            for output in self.api.logs(upgrade, stream=True, follow=True):
                sys.stderr.write(output.decode(errors="replace"))
        with contextlib.suppress(APIError):
            self.api.wait(upgrade)
            self.api.remove_container(upgrade, force=True)

    def await_upgrade(self) -> None:
        if upgrade := self.find(UPGRADE):
            say("waiting for the end of an earlier upgrade")
            self._follow(upgrade["Id"])

    def settle_earlier_upgrade(self) -> None:
        self.await_upgrade()
        if self.find(NEXT):
            upgrade = self._create_upgrade(restart="unless-stopped")  # the mark of an interrupted one
            self.api.start(upgrade)
            self._follow(upgrade)
        self.remove_retired("exited", "created")

    def remove_retired(self, *states: str) -> None:
        """A retired balancer runs until its last connection has ended. Without states, this removes all."""
        for retired in self.api.containers(all=True, filters={"name": f"^{RETIRED}"}):
            if not states or retired["State"] in states:
                self.remove(retired["Id"])


def _archive_with_input(content: bytes) -> bytes:
    archive = io.BytesIO()
    entry = tarfile.TarInfo(INPUT.lstrip("/"))
    entry.size = len(content)
    with tarfile.open(fileobj=archive, mode="w") as tar:
        tar.addfile(entry, io.BytesIO(content))
    return archive.getvalue()
