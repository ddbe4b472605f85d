"""Pebble with the ways of Boulder, Let's Encrypt's server, which its relay adds.

It gives an account's open order out again, reuses valid authorizations, validates after a delay, answers a repeated
challenge with 409, has the rate limits, and gives renewal information.
"""

import base64
import json
import threading
import time
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from cryptography import x509

from tests.faults.pebble import ACME_PORT, Forward, Pebble, Response, problem
from tests.support.boulder import Limits, RateLimited


class Boulder(Pebble):
    reuses_authorizations = True

    def __init__(self, directory: Path, validation_s: float = 1.0, **options: object) -> None:
        super().__init__(directory, **options)
        self.limits = Limits()
        self.renewal_window = (0.66, 0.68)
        """As shares of a certificate's lifetime."""
        self.reused = 0
        self.replaced: list[str] = []
        """The name of each certificate that an order has named in `replaces`."""
        self.may_validate = threading.Event()
        """While a test has cleared it, all orders stay open."""
        self.may_validate.set()
        self._validation_s = validation_s
        self._lock = threading.Lock()
        self._open: dict[str, Response] = {}
        self._name_of: dict[str, str] = {}
        self._answered: set[str] = set()
        self._certificates: dict[str, x509.Certificate] = {}
        self._has_replacement: set[str] = set()

    def respond(self, path: str, body: bytes, forward: Forward) -> Response:
        kind, _, key = path.strip("/").partition("/")
        handlers = {
            "dir": self._directory_with_advice,
            "order-plz": self._new_order,
            "chalZ": self._challenge,
            "my-order": self._order,
            "finalize-order": self._finalize,
            "certZ": self._certificate,
            "advice": self._advice,
        }
        if kind not in handlers:
            return forward()
        with self._lock:
            return handlers[kind](key, body, forward)

    def _directory_with_advice(self, _key: str, _body: bytes, forward: Forward) -> Response:
        status, headers, content = forward()
        advice = self.settings["directory"].removesuffix("dir") + "advice"
        return status, headers, json.dumps(json.loads(content) | {"renewalInfo": advice}).encode()

    def _new_order(self, _key: str, body: bytes, forward: Forward) -> Response:
        payload = json.loads(base64.urlsafe_b64decode(json.loads(body)["payload"] + "=="))
        name, replaces = payload["identifiers"][0]["value"], payload.get("replaces")
        if replaces in self._has_replacement:
            return problem(409, "alreadyReplaced", "the certificate already has a replacement order")
        if replaces is not None and replaces not in self._certificates:
            return problem(404, "malformed", "the request included an ARI certID that is unknown")
        try:
            self.limits.new_order(name, time.time(), is_advised=replaces is not None)
        except RateLimited as error:
            return problem(429, "rateLimited", str(error), Retry_After=str(error.retry_after_s))
        if name in self._open:
            self.reused += 1
            status, headers, content = self._open[name]
            return status, headers | self._nonce(), content
        response = forward()
        if response[0] == 201:
            self._open[name] = response
            self._name_of[response[1]["Location"].rpartition("/")[2]] = name
            if replaces is not None:
                self._has_replacement.add(replaces)
                self.replaced.append(name)
        return response

    def _challenge(self, key: str, _body: bytes, forward: Forward) -> Response:
        if key in self._answered:
            return problem(409, "conflict", "Authorization is already being validated")
        self._answered.add(key)

        def validate() -> None:
            self.may_validate.wait()
            with suppress(OSError):  # the test has ended
                forward()

        timer = threading.Timer(self._validation_s, validate)
        timer.daemon = True
        timer.start()
        url = self.settings["directory"].removesuffix("dir")
        challenge = {"type": "http-01", "url": f"{url}chalZ/{key}", "token": "A" * 43, "status": "pending"}
        headers = {"Content-Type": "application/json", "Link": f'<{url}authZ>;rel="up"', **self._nonce()}
        return 200, headers, json.dumps(challenge).encode()

    def _order(self, key: str, _body: bytes, forward: Forward) -> Response:
        response = forward()
        if json.loads(response[2]).get("status") == "invalid" and key in self._name_of:
            self.limits.validation_failed(self._close(key), time.time())
        return response

    def _finalize(self, key: str, _body: bytes, forward: Forward) -> Response:
        if key not in self._name_of:
            return problem(403, "orderNotReady", "Order was already processing")
        response = forward()
        if response[0] == 200:
            self.limits.issued(self._close(key), time.time())
        return response

    def _certificate(self, _key: str, _body: bytes, forward: Forward) -> Response:
        response = forward()
        certificate = x509.load_pem_x509_certificate(response[2])
        issuer = certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value.key_identifier
        digits = f"{certificate.serial_number:x}".zfill(2 * (certificate.serial_number.bit_length() // 8 + 1))
        parts = (base64.urlsafe_b64encode(each).decode().rstrip("=") for each in (issuer, bytes.fromhex(digits)))
        self._certificates[".".join(parts)] = certificate
        return response

    def _advice(self, key: str, _body: bytes, _forward: Forward) -> Response:
        certificate = self._certificates[key]
        start, end = certificate.not_valid_before_utc.timestamp(), certificate.not_valid_after_utc.timestamp()
        times = (
            datetime.fromtimestamp(start + share * (end - start), UTC).isoformat() for share in self.renewal_window
        )
        window = dict(zip(("start", "end"), times, strict=True))
        return 200, {"Content-Type": "application/json"}, json.dumps({"suggestedWindow": window}).encode()

    def _close(self, order: str) -> str:
        name = self._name_of.pop(order)
        del self._open[name]
        return name

    def _nonce(self) -> dict[str, str]:
        return {"Replay-Nonce": self.ask(ACME_PORT, "HEAD", "/nonce-plz")[1]["Replay-Nonce"]}
