"""A Docker engine, through its API and through the command `docker`."""

from __future__ import annotations

import contextlib
import errno
import io
import json
import os
import subprocess
import tarfile
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import IO, Any, Final, LiteralString

import docker
from docker.errors import APIError, DockerException, NotFound
from docker.transport.unixconn import UnixHTTPAdapter, UnixHTTPConnectionPool
from docker.utils import kwargs_from_env, parse_repository_tag
from requests import PreparedRequest, Response
from requests.adapters import BaseAdapter
from urllib3.exceptions import HTTPError

from rosterd_ctl import log
from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.hints import docker_on
from rosterd_ctl.jobs import run
from rosterd_ctl.project import compose
from rosterd_ctl.project.model import Document
from rosterd_ctl.remote import ssh
from rosterd_ctl.remote.conversation import Conversation, Program
from rosterd_node.hosts.containers import PROXY_VARIABLES

FAILURES: Final = (CtlError, DockerException, HTTPError, OSError)
"""What any call to an engine may raise."""

TIMEOUT_S: Final = 120
LOAD_TIMEOUT_S: Final = 3600
"""An engine is silent while it unpacks an image."""
IDLE_CONNECTIONS: Final = 2
"""Each may take one of sshd's sessions."""
WITHOUT_PROXY: Final = tuple(f"--env={spelled}=" for name in PROXY_VARIABLES for spelled in (name, name.lower()))
"""For `docker run`, which would add the proxy of this machine's client."""
_WHERE: Final = "Rosterctl-Host"


class _OnePool(UnixHTTPAdapter):
    """The SDK's adapter keeps connections for each URL. A new one costs a round trip, or even a session of ssh."""

    def get_connection(self, url: str | bytes, proxies: object = None) -> UnixHTTPConnectionPool:  # noqa: ARG002
        return super().get_connection("")


class _Client(docker.APIClient):
    """Names its host in every error, since most calls go to several hosts at once."""

    where = ""

    def create_container(self, *arguments: Any, **options: Any) -> Any:  # noqa: ANN401
        """The SDK would add the proxy of this machine's client, with its password."""
        options["use_config_proxy"] = False
        return super().create_container(*arguments, **options)

    def mount(self, prefix: str, adapter: BaseAdapter) -> None:
        if isinstance(adapter, UnixHTTPAdapter):
            adapter = _OnePool(adapter.socket_path, TIMEOUT_S, max_pool_size=IDLE_CONNECTIONS)
        super().mount(prefix, adapter)

    def send(self, request: PreparedRequest, **options: Any) -> Response:  # noqa: ANN401
        if "/images/load" in request.path_url:
            options["timeout"] = LOAD_TIMEOUT_S
        try:
            response = super().send(request, **options)
        except OSError as error:
            error.add_note(self.where)
            raise
        response.headers[_WHERE] = self.where
        return response


@dataclass(frozen=True, slots=True)
class Engine:
    """`environ` makes the command `docker` use it."""

    api: docker.APIClient
    environ: Mapping[str, str]
    url: str = ""

    @property
    def platform(self) -> str:
        return f"linux/{self.api.version()['Arch']}"

    def now(self) -> float:
        return datetime.fromisoformat(self.api.info()["SystemTime"]).timestamp()

    def inspect_image(self, name: str) -> Document:
        return dict(self.api.inspect_image(name))  # type: ignore[no-untyped-call]

    def image(self, name: str) -> Document | None:
        try:
            return self.inspect_image(name)
        except NotFound:
            return None

    def container(self, name: str) -> Document | None:
        try:
            return dict(self.api.inspect_container(name))
        except NotFound:
            return None

    def create(self, document: Document, service: str, total: int) -> None:
        """Have Compose create containers until a service has `total`."""
        compose.create(self.environ, document, service, total)

    def validation_error(self, document: Document) -> str:
        return compose.validation_error(self.environ, document)

    def tag(self, image: str, name: str) -> None:
        repository, tag = parse_repository_tag(name)
        self.api.tag(image, repository, tag, force=True)

    def untag(self, name: str) -> None:
        """Remove a name, and with its last name the image, unless a container has that."""
        with ignore_failure("a container may have the image", APIError):
            self.api.remove_image(name)

    def archive(self, container: str, path: str) -> bytes | None:
        try:
            return b"".join(self.api.get_archive(container, path)[0])
        except NotFound:
            return None

    def read(self, container: str, path: str) -> bytes | None:
        """Return a file of a container, which need not run."""
        archive = self.archive(container, path)
        return None if archive is None else next(iter(files_in(archive).values()), None)

    def execute(self, container: str, command: Sequence[str]) -> tuple[int, str, str]:
        """Run a command in a container, and return its exit code, output and errors."""
        process = self.api.exec_create(container, list(command))["Id"]
        output, errors = (each or b"" for each in self.api.exec_start(process, demux=True))
        exit_code = self.api.exec_inspect(process)["ExitCode"]
        return exit_code, output.decode(errors="replace"), errors.decode(errors="replace")

    def converse(self, container: str, command: Sequence[str]) -> Conversation:
        """Start a command in a container, to exchange lines with it."""
        return Program(["docker", "exec", "--interactive", container, *command], self.environ)

    def run_attached(self, arguments: Sequence[str], end_within_s: float) -> Conversation:
        """Start a container with these arguments of `docker run`, to exchange lines with it."""
        return Program(["docker", "run", "--interactive", *WITHOUT_PROXY, *arguments], self.environ, end_within_s)

    def save(self, image: str, file: IO[bytes]) -> None:
        """The containerd store has to be told the platform of a pulled image. A client before 28 lacks that option."""
        found = self.inspect_image(image)
        platform = "/".join(found[key] for key in ("Os", "Architecture", "Variant") if found.get(key))
        attempts = [[f"--platform={platform}"], []] if "Descriptor" in found else [[]]
        cause = ""
        for options in attempts:
            os.lseek(file.fileno(), 0, os.SEEK_SET)
            file.truncate(0)
            command = ["docker", "save", *options, image]
            done = subprocess.run(command, env=self.environ, stdout=file, stderr=subprocess.PIPE, check=False)
            if done.returncode == 0:
                return
            cause = done.stderr.decode(errors="replace").strip()
        raise CtlError(
            f"`docker save` has failed: {cause}\nIt needs room in "
            f"{tempfile.gettempdir()}, and with the containerd store Docker 28 for another processor's image"
        )

    @contextlib.contextmanager
    def mounted(self, image: str, folder: str) -> Iterator[str]:
        """Yield a container that never runs, and has a folder of the host at the same path."""
        config = self.api.create_host_config(binds=[f"{folder}:{folder}"], network_mode="none", userns_mode="host")
        container = self.api.create_container(image, host_config=config)["Id"]
        try:
            yield container
        finally:
            # A window that was pruned meanwhile has made files look missing, so this error must not be hidden.
            self.api.remove_container(container, force=True)


@contextlib.contextmanager
def connect(url: str) -> Iterator[Engine]:
    """Connect to a URL, to a context by its name, or without either to the engine that `docker` uses."""
    with contextlib.ExitStack() as stack:
        environ = {name: value for name, value in os.environ.items() if name != "DOCKER_CONTEXT"}
        environ.pop("DOCKER_DEFAULT_PLATFORM", None)  # a host runs images for its own processor
        environ |= {"DOCKER_HOST": url} if "://" in url else _variables_of_context(url)
        if environ["DOCKER_HOST"].startswith("ssh://"):
            environ["DOCKER_HOST"] = f"unix://{stack.enter_context(ssh.engine_socket(environ['DOCKER_HOST']))}"
        if environ["DOCKER_HOST"].startswith("unix://"):
            environ |= {"DOCKER_TLS_VERIFY": "", "DOCKER_CERT_PATH": ""}
        where = url or "this machine"
        try:
            api = _Client(timeout=TIMEOUT_S, **kwargs_from_env(environ))
        except DockerException as error:
            remedy = f"see that {docker_on(url, 'ps')} works"
            raise Refused(f"Docker does not respond at {where}: {remedy} ({error})") from None
        api.where = where
        if not environ["DOCKER_HOST"].startswith("unix://"):  # a firewall may forget an idle connection
            api.headers["Connection"] = "close"
        yield Engine(stack.enter_context(api), environ, url)


def _variables_of_context(name: str) -> dict[str, str]:
    found = run(["docker", "context", "inspect", "--", *filter(None, [name])])
    if found.returncode:
        raise Refused(f"{name} is no host: write ssh://{name}, or the name of a Docker context")
    (context,) = json.loads(found.stdout)
    variables = {"DOCKER_HOST": context["Endpoints"]["docker"]["Host"]}
    certificates = Path(context["Storage"]["TLSPath"], "docker")
    if certificates.is_dir():
        variables |= {"DOCKER_CERT_PATH": str(certificates), "DOCKER_TLS_VERIFY": "1"}
    return variables


def files_in(archive: bytes) -> dict[str, bytes]:
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        return {each.name: file.read() for each in tar if each.isfile() and (file := tar.extractfile(each))}


@contextlib.contextmanager
def ignore_failure(reason: LiteralString, *kinds: type[Exception]) -> Iterator[None]:
    """Go on after a failure of the block, and log it with the reason why that is safe.

    Without `kinds`, this passes over all of `FAILURES`.
    """
    ignored = kinds or FAILURES
    try:
        yield
    except ignored as error:
        log.ignored_error(reason, error)


def describe_error(error: BaseException) -> str:
    if isinstance(error, CtlError):
        return str(error)
    if isinstance(error, APIError):
        headers = {} if error.response is None else dict(error.response.headers)
        return f"Docker on {headers.get(_WHERE, 'a host')} says: {error.explanation}"
    if isinstance(error, KeyboardInterrupt):
        return "interrupted"
    if isinstance(error, OSError) and error.filename:
        return f"{error.filename}: {error.strerror}"
    if isinstance(error, OSError) and error.errno == errno.ENOSPC:
        return f"this machine's disk is full: make room, also in {tempfile.gettempdir()}"
    where, *_ = getattr(error, "__notes__", ["a host"])
    return f"the connection to {where} is lost ({error})"
