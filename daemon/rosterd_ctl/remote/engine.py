"""A Docker engine, through its API and through the command `docker`."""

import contextlib
import errno
import io
import os
import subprocess
import tarfile
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import IO, Any, Final, LiteralString

import docker
from docker.errors import APIError, DockerException, NotFound
from docker.transport.unixconn import UnixHTTPAdapter, UnixHTTPConnectionPool
from docker.utils import kwargs_from_env, parse_repository_tag
from requests import PreparedRequest, RequestException, Response
from requests.adapters import BaseAdapter
from urllib3.exceptions import HTTPError

from rosterd_ctl import log
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import CtlError, LocalFault, Refused
from rosterd_ctl.hints import docker_on
from rosterd_ctl.jobs import run_process
from rosterd_ctl.project import client, compose
from rosterd_ctl.project.model import Document
from rosterd_ctl.remote.conversation import Conversation, Program
from rosterd_ctl.remote.execs import STDOUT, Exec, Settings
from rosterd_ctl.remote.logins import Logins
from rosterd_ctl.remote.ssh import JOIN_DOCKER_GROUP
from rosterd_node.hosts.containers import PROXY_VARIABLES

_CONNECTION_ERRORS: Final = (RequestException, HTTPError, ConnectionError, TimeoutError)
FAILURES: Final = (CtlError, DockerException, *_CONNECTION_ERRORS)
"""What any call to an engine may raise. Any other OSError is a fault of this machine, or of our code."""
ALL_FAILURES: Final = (*FAILURES, OSError)
"""For where the cause makes no difference: an undo has to begin, or to go on."""
_OUT_OF_RESOURCES: Final = (errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOSPC)
"""The libraries report these as a lost connection too."""

TIMEOUT_S: Final = 120
LOAD_TIMEOUT_S: Final = 3600
"""An engine is silent while it unpacks an image."""
IDLE_CONNECTIONS: Final = 2
"""Each may take one of sshd's sessions."""
WITHOUT_PROXY: Final = tuple(f"--env={spelled}=" for name in PROXY_VARIABLES for spelled in (name, name.lower()))
"""For `docker run`, which would add the proxy of this machine's client."""
_WHERE: Final = "Rosterctl-Host"


class _OnePool(UnixHTTPAdapter):
    """Shares connections among all URLs, unlike the SDK's. A new one costs a round trip, or even a session of ssh."""

    def get_connection(self, url: str | bytes, proxies: object = None) -> UnixHTTPConnectionPool:  # noqa: ARG002
        return super().get_connection("")


class _Client(docker.APIClient):
    """Logs every call, and names its host in every error, since most calls go to several hosts at once."""

    def __init__(self, url: str, environ: Mapping[str, str]) -> None:
        self._user_url = url
        super().__init__(timeout=TIMEOUT_S, **kwargs_from_env(environ))

    def create_container(self, *arguments: Any, **options: Any) -> Any:  # noqa: ANN401
        """Create a container without the proxy of this machine's client, which the SDK adds with its password."""
        options["use_config_proxy"] = False
        return super().create_container(*arguments, **options)

    def mount(self, prefix: str, adapter: BaseAdapter) -> None:
        if isinstance(adapter, UnixHTTPAdapter):
            adapter = _OnePool(adapter.socket_path, TIMEOUT_S, max_pool_size=IDLE_CONNECTIONS)
        super().mount(prefix, adapter)

    def send(self, request: PreparedRequest, **options: Any) -> Response:  # noqa: ANN401
        if "/images/load" in request.path_url:
            options["timeout"] = LOAD_TIMEOUT_S
        with log.engine_call(self._user_url, request.method, request.path_url) as outcome:
            try:
                response = super().send(request, **options)
            except OSError as error:
                error.add_note(_title(self._user_url))
                raise
            outcome.code = response.status_code
        response.headers[_WHERE] = _title(self._user_url)
        return response


@dataclass(frozen=True, slots=True)
class Engine:
    """A connected engine. `environ` makes the command `docker` use it, and `url` is the user's name for it."""

    api: docker.APIClient
    environ: Mapping[str, str]
    url: str = ""

    @property
    def platform(self) -> str:
        return f"linux/{self.api.version()['Arch']}"

    @property
    def title(self) -> str:
        return _title(self.url)

    @property
    def build_variables(self) -> dict[str, str]:
        """What a build adds to the user's variables, so that it uses our login rather than several of its own.

        A user with builders of their own keeps the engine's URL, by which buildx remembers the chosen one.
        """
        if not self.url.startswith("ssh://") or client.has_own_builder(self.environ):
            return {}
        return {"DOCKER_HOST": self.environ["DOCKER_HOST"], "DOCKER_CONTEXT": "", "DOCKER_TLS_VERIFY": ""}

    def now(self) -> float:
        """Return the time by the host's own clock."""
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
        with reporting_local_faults():
            compose.create(self.environ, document, service, total)

    def validation_error(self, document: Document) -> str:
        """Return why Compose cannot read a document; empty if it can."""
        return compose.validation_error(self.environ, document)

    def tag(self, image: str, name: str) -> None:
        repository, tag = parse_repository_tag(name)
        self.api.tag(image, repository, tag, force=True)

    def untag(self, name: str) -> None:
        """Remove a name, and with its last name the image, unless a container has that."""
        with ignore_failure("a container may have the image", APIError):
            self.api.remove_image(name)

    def archive(self, container: str, path: str) -> bytes | None:
        """Return a file or a folder of a container as a tar archive, or None if it is missing."""
        try:
            chunks, _ = self.api.get_archive(container, path)
            return b"".join(chunks)
        except NotFound:
            return None

    def start_of_archive(self, container: str, path: str, max_bytes: int) -> bytes:
        """Return about `max_bytes` of what `archive` does, or nothing if the path is missing."""
        # The SDK's call cannot be closed early, and until then the container cannot be removed.
        url = f"{self.api.base_url}/v{self.api.api_version}/containers/{container}/archive"
        archive = bytearray()
        params = {"path": path}
        headers = {"Accept-Encoding": "identity"}
        with self.api.get(url, params=params, headers=headers, stream=True, timeout=self.api.timeout) as response:
            for chunk in response.iter_content(2**20) if response.ok else ():
                archive += chunk
                if len(archive) >= max_bytes:
                    break
        return bytes(archive)

    def read(self, container: str, path: str) -> bytes | None:
        """Return a file of a container, which need not run."""
        archive = self.archive(container, path)
        if archive is None:
            return None
        return next(iter(files_in(archive).values()), None)

    def execute(self, container: str, command: Sequence[str], settings: Settings | None = None) -> tuple[int, str, str]:
        """Run a command in a container, and return its exit code, output and errors."""
        exit_code, output, errors = self.execute_binary(container, command, settings=settings)
        return exit_code, output.decode(errors="replace"), errors.decode(errors="replace")

    def execute_binary(
        self, container: str, command: Sequence[str], *, settings: Settings | None = None, sent: bytes | None = None
    ) -> tuple[int, bytes, bytes]:
        """Do as `execute` does, without decoding. The command has to read all that is `sent` before it prints much."""
        output = bytearray()
        errors = bytearray()
        with log.engine_exec(self.url, container, command) as outcome:
            process = self.new_exec(container, command, settings or Settings(), has_input=sent is not None)
            with process.started() as stream:
                if sent is not None:
                    with contextlib.suppress(OSError):  # the exit code will tell why it reads no more
                        stream.send(sent)
                    stream.end_input()
                for descriptor, data in process.output_in(stream.chunks()):
                    (output if descriptor == STDOUT else errors).extend(data)
            exit_code = outcome.code = process.exit_code()
        return exit_code, bytes(output), bytes(errors)

    def new_exec(self, container: str, command: Sequence[str], settings: Settings, *, has_input: bool) -> Exec:
        return Exec(self.api, self.title, container, command, settings, has_input=has_input)

    def converse(self, container: str, command: Sequence[str]) -> Conversation:
        """Start a command in a container, to exchange lines with it."""
        return Program(["docker", "exec", "--interactive", container, *command], self.environ)

    def run_attached(self, arguments: Sequence[str], end_within_s: float) -> Conversation:
        """Start a container with these arguments of `docker run`, to exchange lines with it."""
        return Program(["docker", "run", "--interactive", *WITHOUT_PROXY, *arguments], self.environ, end_within_s)

    def save(self, image: str, file: IO[bytes]) -> None:
        """Write an image to a file, as `docker save` does. Raises CtlError."""
        found = self.inspect_image(image)
        platform = "/".join(found[key] for key in ("Os", "Architecture", "Variant") if found.get(key))
        attempts: list[list[str]] = [[]]
        is_in_containerd_store = "Descriptor" in found
        if is_in_containerd_store:  # it needs the platform of a pulled image, but a client before 28 lacks that option
            attempts.insert(0, [f"--platform={platform}"])
        cause = ""
        for options in attempts:
            os.lseek(file.fileno(), 0, os.SEEK_SET)
            file.truncate(0)
            command = ["docker", "save", *options, image]
            done = run_process(command, self.environ, stdout=file, stderr=subprocess.PIPE)
            if done.returncode == 0:
                return
            cause = done.stderr.decode(errors="replace").strip()
        raise CtlError(
            f"`docker save` has failed: {cause}\nIt needs room in "
            f"{tempfile.gettempdir()}, and with the containerd store Docker 28 for another processor's image"
        )

    @contextlib.contextmanager
    def mounted(self, image: str, source: str, target: str = "") -> Iterator[str]:
        """Yield a container that never runs, and has a volume or a path of the host at `target`, or at that path."""
        binds = [f"{source}:{target or source}"]
        config = self.api.create_host_config(binds=binds, network_mode="none", userns_mode="host")
        container = self.api.create_container(image, host_config=config)["Id"]
        try:
            yield container
        finally:
            # A window that was pruned meanwhile has made files look missing, so this error must not be hidden.
            self.api.remove_container(container, force=True)


@contextlib.contextmanager
def connect(url: str) -> Iterator[Engine]:
    """Connect to a URL, to a context by its name, or without either to the engine that `docker` uses."""
    with contextlib.ExitStack() as stack, connect_with(url, Logins(stack).take(url)) as engine:
        yield engine


def connect_local(stack: contextlib.ExitStack, logins: Logins) -> Engine:
    """Connect to the engine that builds, which is the one that `docker` uses. Raises Refused."""
    url, environ = logins.take_local()
    try:
        return stack.enter_context(connect_with(url, environ))
    except Refused as error:
        if url:
            raise
        raise Refused(f"{error}\nTo build on a host instead, set DOCKER_HOST=ssh://HOST") from None


@contextlib.contextmanager
def connect_with(url: str, environ: Mapping[str, str]) -> Iterator[Engine]:
    """Connect to the engine to which the variables of a login lead. Raises Refused."""
    is_socket = environ["DOCKER_HOST"].startswith("unix://")
    if is_socket:
        environ = {**environ, "DOCKER_TLS_VERIFY": "", "DOCKER_CERT_PATH": ""}
    log.register_engine(environ["DOCKER_HOST"], url)
    try:
        api = _Client(url, environ)
    except DockerException as error:
        if is_socket and any(isinstance(cause, PermissionError) for cause in log.causes(error)):
            raise Refused(f"your user may not use Docker at {environ['DOCKER_HOST']}\n{JOIN_DOCKER_GROUP}") from None
        remedy = f"see that {docker_on(url, 'ps')} works"
        raise Refused(f"Docker does not respond at {_title(url)}: {remedy} ({error})") from None
    if not is_socket:  # a firewall may forget an idle connection
        api.headers["Connection"] = "close"
    with api:
        yield Engine(api, environ, url)


def _title(url: str) -> str:
    return url or "this machine"


def files_in(archive: bytes) -> dict[str, bytes]:
    """Return the content of each regular file of a tar archive, by name."""
    files = {}
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        for entry in tar:
            if entry.isfile() and (file := tar.extractfile(entry)):
                files[entry.name] = file.read()
    return files


# --- failures ----------------------------------------------------------------------------------------------------


@contextlib.contextmanager
def reporting_local_faults() -> Iterator[None]:
    """Make a LocalFault of an OSError of this machine, in a block that uses its disk beside an engine.

    That is one of `FAILURES`, so a release is undone, but its text blames no host.
    """
    try:
        yield
    except FAILURES:
        raise
    except OSError as error:
        raise LocalFault(error) from error


class ignore_failure:  # noqa: N801  it is used like `contextlib.suppress`
    """Goes on after a failure of the block, and logs it with the reason why that is safe.

    Without `kinds`, this passes over `ALL_FAILURES`. A fault of this machine gets a warning, since what follows may
    otherwise look like a host's failure.
    """

    def __init__(self, reason: LiteralString, *kinds: type[Exception]) -> None:
        self._reason = reason
        self._kinds = kinds or ALL_FAILURES

    def __enter__(self) -> None:
        pass

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> bool:
        if error is None or not isinstance(error, self._kinds):
            return False
        log.ignored_error(self._reason, error)
        if fault := _local_fault(error):
            print_message(f"warning: {fault}")
        return True


def describe_error(error: BaseException) -> str:
    """Return the text for the user of Ctrl-C or of one of `ALL_FAILURES`, and log where it arose."""
    log.reported_error(error)
    if isinstance(error, CtlError):
        return str(error)
    if isinstance(error, APIError):
        headers = {} if error.response is None else dict(error.response.headers)
        return f"Docker on {headers.get(_WHERE, 'a host')} says: {error.explanation}"
    if isinstance(error, KeyboardInterrupt):
        return "interrupted"
    if fault := _local_fault(error):
        return str(fault)
    where, *_ = getattr(error, "__notes__", ["a host"])
    return f"the connection to {where} is lost ({error})"


def is_lost_connection(error: BaseException) -> bool:
    return isinstance(error, _CONNECTION_ERRORS) and not isinstance(error, DockerException)


def _local_fault(error: BaseException) -> LocalFault | None:
    """Return the fault of this machine that an error stands for, or None if it is a host's."""
    if isinstance(error, LocalFault):
        return error
    if isinstance(error, OSError) and not isinstance(error, FAILURES):
        return LocalFault(error)
    if isinstance(error, _CONNECTION_ERRORS):
        for cause in log.causes(error):
            if isinstance(cause, OSError) and cause.errno in _OUT_OF_RESOURCES:
                return LocalFault(cause)
    return None
