"""The short-lived process that talks to a receiver. It reads one request of `sender`.

It prints a line of JSON for each recipient that accepts a message, and one with the result for each URL.

Apprise, its libraries and the receivers quote URLs and tokens in their errors. So none of their text is passed on: an
error is made of this module's own words and of numeric codes.
"""

# ruff: noqa: PLC0415  a heartbeat needs no Apprise, which may not be installed

import contextlib
import hashlib
import json
import logging
import os
import re
import signal
import smtplib
import socket
import ssl
import sys
from collections.abc import Callable, Collection, Mapping
from importlib.util import find_spec
from typing import TYPE_CHECKING, Final

from rosterd.system.process import forbid_core_dumps
from rosterd.system.tls_clients import use_defaults_of_openssl

if TYPE_CHECKING:
    from apprise import NotifyBase

MAX_LIFE_S: Final = 60
"""Ends the process even if its parent was killed."""
HEARTBEAT_TIMEOUT_S: Final = 10.0
RESPONSE_TIMEOUT_S: Final = 20.0
"""Apprise waits 4 s. A receiver that accepts later would get a copy at each attempt."""

_UNENCODED_LOGIN: Final = re.compile(r"^\w+://[^/?]*[@#][^/?]*@")
_ENCODING: Final = "in the user and the password, write %40 for @, %23 for #, %2F for /, %3F for ? and %3A for a colon"

_CAUSES: Final = (
    (ssl.SSLCertVerificationError, "its TLS certificate is not trusted"),
    (ssl.SSLError, "the TLS handshake has failed"),
    (socket.gaierror, "its host name does not resolve"),
    (TimeoutError, "it does not respond in time"),
    (smtplib.SMTPAuthenticationError, "the mail server refuses the user or the password"),
    (smtplib.SMTPRecipientsRefused, "the mail server refuses the recipient"),
    (smtplib.SMTPNotSupportedError, "the mail server does not offer STARTTLS, or no login"),
)


class _Unusable(Exception):
    """Says what is wrong with a URL, without quoting it."""


class _Misread(_Unusable):
    """Apprise takes the URL, but would not send where it is meant to."""


def _service_of(url: str) -> NotifyBase:
    """Return Apprise's plug-in for a URL. Raises `_Unusable`."""
    if find_spec("apprise") is None:
        raise _Unusable("Apprise is not installed: install rosterd[notify]")
    from apprise import Apprise, AppriseAsset

    service = None
    with contextlib.suppress(Exception):  # each plug-in has its own parser
        service = Apprise.instantiate(url, AppriseAsset(app_id="rosterd", app_desc="rosterd", async_mode=False))
    if service is None and url.lower().startswith(("http:", "https:")):
        raise _Unusable("is no service that Apprise knows: for your own webhook, write json:// or, with TLS, jsons://")
    if service is None and _UNENCODED_LOGIN.match(url):
        raise _Unusable(f"has a special character before its host: {_ENCODING}")
    if service is None:
        raise _Unusable(
            "Apprise cannot use this URL: compare it with the form that Apprise's manual has for the service"
        )
    if service.port is not None and not 0 < service.port <= 65535:
        raise _Unusable("its port is not valid: write one from 1 to 65535")
    if getattr(service, "invalid_targets", None) or getattr(service, "_invalid_targets", None):
        raise _Unusable("has a recipient that is not valid: correct it")
    if service.optional:
        raise _Unusable("has the option `optional`, which would hide a failure: remove it")
    _require_destination(service, url)
    return service


def _require_destination(service: NotifyBase, url: str) -> None:
    """Raise `_Misread` if Apprise has found no server in the URL, or has taken another part for it."""
    from apprise.plugins.email import NotifyEmail
    from apprise.plugins.ntfy import NotifyNtfy, NtfyMode

    if isinstance(service, NotifyEmail):
        has_wrong_host = service.smtp_host == service.host and _UNENCODED_LOGIN.match(url)
        if not service.smtp_host or has_wrong_host:
            raise _Misread(f"is refused, since its mail host cannot be told from the rest: {_ENCODING}")
    if isinstance(service, NotifyNtfy):
        form = "for your own server, write ntfys://HOST:PORT/TOPIC, or ntfy:// without TLS"
        if not service.topics:
            raise _Misread(f"is refused, since it has no topic: {form}; {_ENCODING}")
        if service.mode == NtfyMode.CLOUD and service.port and "://ntfy.sh:" not in url.lower():
            raise _Misread(f"is refused, since it has a port, but would be sent to the public ntfy service: {form}")


def _check(url: str) -> str:
    _service_of(url)
    return ""


def _send(url: str, *, title: str, body: str, level: str, skipped: Collection[str]) -> str:
    service = _service_of(url)
    from apprise import LOGGER_NAME, Apprise, NotifyFormat, OverflowMode

    if service.overflow_mode == OverflowMode.UPSTREAM:  # a service would refuse a long message at every attempt
        service.overflow_mode = OverflowMode.TRUNCATE
    if not re.search(r"(?i)[?&;]rto=", url):
        service.socket_read_timeout = max(service.socket_read_timeout, RESPONSE_TIMEOUT_S)
    _address_copies_singly(service)
    _track_recipients(service, url, skipped)
    failure = _FailureLog()
    logger = logging.getLogger(LOGGER_NAME)
    logger.setLevel(logging.DEBUG)
    logger.addHandler(failure)
    if Apprise(service).notify(body, title, level, body_format=NotifyFormat.TEXT):
        return ""
    return failure.cause or "it does not accept the message"


def _address_copies_singly(service: NotifyBase) -> None:
    """Give each `cc` and `bcc` a mail of its own. Apprise takes a mail as failed if one of them is refused."""
    from apprise.plugins.email import NotifyEmail

    if isinstance(service, NotifyEmail):
        copies = (service.cc | service.bcc) - {address for _, address in service.targets}
        service.targets += [(False, address) for address in sorted(copies)]
        service.cc = set()
        service.bcc = set()


def _track_recipients(service: NotifyBase, url: str, skipped: Collection[str]) -> None:
    """Extend the two methods by which Apprise's own retries spare a recipient, so that they outlast this process."""
    was_delivered = service.is_delivered
    mark = service.mark_delivered

    def id_of(key: object) -> str:
        return hashlib.sha256(repr((url, key)).encode()).hexdigest()[:12]

    def is_delivered(key: object, per_message: bool = False) -> bool:  # noqa: FBT001, FBT002
        return id_of(key) in skipped or was_delivered(key, per_message)

    def mark_delivered(key: object, per_message: bool = False) -> None:  # noqa: FBT001, FBT002
        mark(key, per_message)
        if type(key) is not object:  # a bare object is Apprise's mark for a whole piece of the message
            _report(recipient=id_of(key))

    vars(service).update(is_delivered=is_delivered, mark_delivered=mark_delivered)


def _report(**fields: object) -> None:
    print(json.dumps(fields), file=sys.__stdout__, flush=True)


def _fetch(url: str) -> str:
    import requests

    try:
        with requests.get(url, timeout=HEARTBEAT_TIMEOUT_S, stream=True) as response:
            return "" if response.ok else f"it responds with status {response.status_code}"
    except requests.RequestException as error:
        return _cause_of(error) or "the request has failed"


class _FailureLog(logging.Handler):
    """Finds the cause of a failure. Apprise's plug-ins raise nothing, but log while they handle an exception."""

    cause = ""

    def emit(self, record: logging.LogRecord) -> None:
        if cause := _cause_of(sys.exception()):
            self.cause = self.cause or cause
        elif record.levelno >= logging.WARNING and (status := re.search(r"error=([345]\d\d)\b", record.getMessage())):
            self.cause = f"it responds with status {status[1]}"


def _cause_of(error: BaseException | None) -> str:
    """Describe an exception, or the one that has led to it; empty if none is of a known type."""
    while error is not None:
        for error_type, cause in _CAUSES:
            if isinstance(error, error_type):
                return cause
        if isinstance(error, smtplib.SMTPResponseException):
            return f"the mail server responds with code {error.smtp_code:d}"
        if isinstance(error, OSError) and isinstance(error.errno, int):
            return os.strerror(error.errno).lower()
        error = error.__context__
    return ""


_TASKS: Final[Mapping[str, Callable[..., str]]] = {"check": _check, "send": _send, "fetch": _fetch}


def main() -> None:
    """Carry out the request on standard input."""
    signal.alarm(MAX_LIFE_S)
    forbid_core_dumps()
    use_defaults_of_openssl()
    if system_cas := ssl.get_default_verify_paths().cafile:  # HTTPS then trusts the same CAs as mail
        os.environ.setdefault("REQUESTS_CA_BUNDLE", system_cas)
    request = json.load(sys.stdin)
    with contextlib.redirect_stdout(sys.stderr):
        for url in request["urls"]:
            try:
                _report(error=_TASKS[request["task"]](url, **request["arguments"]))
            except _Unusable as error:
                _report(error=str(error), is_misread=isinstance(error, _Misread))


if __name__ == "__main__":
    main()
