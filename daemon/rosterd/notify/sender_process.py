"""The short-lived process that talks to a receiver. It reads one request of `sender`, and prints an error for each URL.

Apprise, its libraries and the receivers quote URLs and tokens in their errors. So none of their text is passed on: an
error is made of this module's own words and of numeric codes.
"""

# ruff: noqa: PLC0415  a heartbeat needs no Apprise, which may not be installed

from __future__ import annotations

import contextlib
import json
import logging
import os
import re
import signal
import smtplib
import socket
import ssl
import sys
from collections.abc import Callable, Mapping
from importlib.util import find_spec
from typing import TYPE_CHECKING, Final

from rosterd.system.process import forbid_core_dumps

if TYPE_CHECKING:
    from apprise import NotifyBase

MAX_LIFE_S: Final = 60
"""Ends the process even if its parent was killed."""
HEARTBEAT_TIMEOUT_S: Final = 10.0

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
    return service


def _check(url: str) -> str:
    _service_of(url)
    return ""


def _send(url: str, *, title: str, body: str, level: str) -> str:
    service = _service_of(url)
    from apprise import LOGGER_NAME, Apprise, NotifyFormat, OverflowMode

    if service.overflow_mode == OverflowMode.UPSTREAM:  # a service would refuse a long message at every attempt
        service.overflow_mode = OverflowMode.TRUNCATE
    failure = _FailureLog()
    logger = logging.getLogger(LOGGER_NAME)
    logger.setLevel(logging.DEBUG)
    logger.addHandler(failure)
    if Apprise(service).notify(body, title, level, body_format=NotifyFormat.TEXT):
        return ""
    return failure.cause or "it does not accept the message"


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
    if system_cas := ssl.get_default_verify_paths().cafile:  # HTTPS then trusts the same CAs as mail
        os.environ.setdefault("REQUESTS_CA_BUNDLE", system_cas)
    request = json.load(sys.stdin)
    errors = []
    with contextlib.redirect_stdout(sys.stderr):
        for url in request["urls"]:
            try:
                errors.append(_TASKS[request["task"]](url, **request["arguments"]))
            except _Unusable as error:
                errors.append(str(error))
    json.dump(errors, sys.stdout)


if __name__ == "__main__":
    main()
