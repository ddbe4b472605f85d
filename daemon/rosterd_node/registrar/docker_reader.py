"""Reads from Docker's socket. A host's registrar only sends GET, and Docker's SDK would add 8 MiB to every host.

Methods and errors have the shape of the SDK's, which the registrar with sidecars uses, so `engine` works with both.
"""

from __future__ import annotations

import json
import socket
from contextlib import contextmanager, suppress
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

DEFAULT_HOST = "unix:///var/run/docker.sock"
RESPONSE_WITHIN_S = 60.0


class StatusError(OSError):
    """The engine has responded with an error."""

    def __init__(self, path: str, status_code: int, body: bytes) -> None:
        super().__init__(f"GET {path} returned {status_code}: {body.decode(errors='replace').strip()}")
        self.status_code = status_code


def status_of(error: OSError) -> int | None:
    """Return the HTTP status in an error of this reader or of the SDK; None if the engine has not responded."""
    return getattr(error, "status_code", None)


class DockerReader:
    """Each request has its own connection, so threads can share a reader. Every failure is an OSError."""

    def __init__(self, host: str) -> None:
        if not host.startswith("unix://"):
            raise OSError(f"DOCKER_HOST is {host!r}, which is no unix:// socket")
        self._socket_path = host.removeprefix("unix://")
        self._base = "/v" + self._get("/version")["ApiVersion"]

    def all_containers(self) -> list[dict[str, Any]]:
        return list(self._get(f"{self._base}/containers/json?all=1"))

    def inspect_container(self, container: str) -> dict[str, Any]:
        return dict(self._get(f"{self._base}/containers/{container}/json"))

    def inspect_image(self, image: str) -> dict[str, Any]:
        return dict(self._get(f"{self._base}/images/{image}/json"))

    def inspect_network(self, network: str) -> dict[str, Any]:
        return dict(self._get(f"{self._base}/networks/{network}"))

    def events(self, filters: Mapping[str, list[str]]) -> Iterator[dict[str, Any]]:
        """Subscribe at once, and return the events from now until the connection ends."""
        query = urlencode({"filters": json.dumps(filters)})
        return _json_lines(self._open(f"{self._base}/events?{query}", timeout_s=None))

    def past_events(self, filters: Mapping[str, list[str]], since: float, until: float) -> list[dict[str, Any]]:
        """Return the events between two Unix times of the past. The engine remembers only its last 256."""
        query = urlencode({"filters": json.dumps(filters), "since": f"{since:.9f}", "until": f"{until:.9f}"})
        return list(_json_lines(self._open(f"{self._base}/events?{query}", RESPONSE_WITHIN_S)))

    def _get(self, path: str) -> Any:  # noqa: ANN401  JSON
        with _as_os_error(), self._open(path, RESPONSE_WITHIN_S) as response:
            return json.load(response)

    def _open(self, path: str, timeout_s: float | None) -> HTTPResponse:
        """Return a successful response, which keeps the connection until it is closed."""
        connection = HTTPConnection("docker")
        with _as_os_error(), socket.socket(socket.AF_UNIX) as engine:
            engine.settimeout(timeout_s)
            engine.connect(self._socket_path)
            connection.sock = engine
            connection.request("GET", path, headers={"Connection": "close"})
            response = connection.getresponse()
            if response.status != HTTPStatus.OK:
                with response:
                    raise StatusError(path, response.status, response.read())
            return response


def _json_lines(response: HTTPResponse) -> Iterator[dict[str, Any]]:
    with response, suppress(HTTPException, OSError):  # an engine that is killed does not finish its response
        for line in response:
            yield json.loads(line)


@contextmanager
def _as_os_error() -> Iterator[None]:
    try:
        yield
    except (HTTPException, ValueError) as error:
        raise OSError(f"the engine's response is incomplete or invalid: {error!r}") from error
