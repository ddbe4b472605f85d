"""Asks this balancer for the URLs of `--expect`. A name is never resolved: it may lead to another balancer."""

import http.client
import socket
import ssl
import time
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from http import HTTPStatus
from ipaddress import ip_address
from string import punctuation
from typing import Final, NamedTuple
from urllib.parse import quote, urlsplit

import click

from rosterd import __version__
from rosterd.cli.apply.mistakes import Routes
from rosterd.escaping import escaped
from rosterd.system.network import read_addresses

TRIES: Final = 3
PAUSE_S: Final = 0.3
WITHIN_S: Final = 5.0
_AT_ONCE: Final = 8
_PORTS: Final = {"http": 80, "https": 443}
_LOOPBACK: Final = {"0.0.0.0": ("127.0.0.1",), "::": ("::1", "127.0.0.1")}  # noqa: S104  these are looked up, not bound


class Url(NamedTuple):
    text: str
    has_tls: bool
    host: str
    port: int
    target: str

    @classmethod
    def of(cls, text: str) -> Url:
        """Raises a usage error."""
        try:
            parts = urlsplit(text)
            port = parts.port or _PORTS.get(parts.scheme, 0)
            host = (parts.hostname or "").encode("idna").decode()
        except ValueError as error:
            raise click.UsageError(f"--expect: {text!r} is no URL ({error})") from None
        if parts.username is not None:
            raise click.UsageError("--expect: a URL cannot have a user or a password: name a page that needs none")
        if parts.scheme not in _PORTS or not host or not host.isprintable() or " " in host:
            raise click.UsageError(f"--expect: {text!r} is no URL: write one such as https://example.com/health")
        target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
        return cls(text, parts.scheme == "https", host, port, quote(target, punctuation, errors="surrogateescape"))


def failures(urls: Sequence[Url], routes: Routes) -> dict[str, str]:
    """Return the URLs that fail in each try, with the cause."""
    with ThreadPoolExecutor(_AT_ONCE) as pool:
        causes = pool.map(partial(_lasting_failure, routes=routes), urls)
        return {url.text: cause for url, cause in zip(urls, causes, strict=True) if cause}


def _lasting_failure(url: Url, routes: Routes) -> str:
    if not (addresses := _addresses_for(url, routes)):
        return f"HAProxy does not listen on port {url.port} of this machine"
    cause = ""
    for _ in range(TRIES):
        time.sleep(PAUSE_S)  # also at first: just after a reload, the old worker may still take a connection
        if not (cause := _failure_at_all(url, addresses)):
            break
    return cause


def _addresses_for(url: Url, routes: Routes) -> list[str]:
    """Return where HAProxy may serve the URL. It may also bind a shared address that another balancer has now."""
    bound = [address for endpoints in routes.endpoints.values() for address, port in endpoints if port == url.port]
    if not bound and routes.has_unknown_binds:
        bound = ["::"]
    own = read_addresses()
    found = (each for address in bound for each in _LOOPBACK.get(address, (address,)))
    local = [each for each in dict.fromkeys(found) if ip_address(each).is_loopback or ip_address(each) in own]
    return [url.host] if url.host in local else local


def _failure_at_all(url: Url, addresses: Iterable[str]) -> str:
    causes = []
    for address in addresses:
        if not (cause := _failure(url, address)):
            return ""
        causes.append(cause)
    return causes[-1]


def _failure(url: Url, address: str) -> str:
    kind = http.client.HTTPSConnection if url.has_tls else http.client.HTTPConnection
    try:
        with closing(kind(url.host, url.port)) as client:
            client.sock = socket.create_connection((address, url.port), WITHIN_S)
            if url.has_tls:
                client.sock = ssl.create_default_context().wrap_socket(client.sock, server_hostname=url.host)
            client.request("GET", url.target, headers={"User-Agent": f"rosterd/{__version__}"})
            with client.getresponse() as response:
                return f"status {response.status}" if response.status >= HTTPStatus.BAD_REQUEST else ""
    except ssl.SSLCertVerificationError as error:
        return f"its certificate is not valid ({error.verify_message})"
    except (OSError, http.client.HTTPException) as error:
        return escaped(getattr(error, "strerror", None) or str(error) or type(error).__name__)
