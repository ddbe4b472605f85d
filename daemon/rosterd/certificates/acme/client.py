"""The requests to the CA, through certbot's `acme` library. Each method blocks, but none waits for the CA's work.

HAProxy answers http-01 challenges from the account key's thumbprint, so there is nothing to publish for those.
For dns-01, the order says which value to publish, and its challenge is answered once that is done.
"""

import ssl
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from datetime import datetime
from email.utils import parsedate_to_datetime
from http import HTTPStatus
from typing import Final

import requests
from acme import challenges, client, crypto_util, errors, messages
from cryptography import x509
from josepy import b64, json_util
from josepy.errors import Error as JoseError
from josepy.interfaces import JSONDeSerializable

from rosterd import __version__
from rosterd.certificates.acme.account import AccountKey, new_private_key
from rosterd.certificates.acme.ledger import DAY_S, HOUR_S, MAX_POLL_S, Failure, Order, Scope
from rosterd.certificates.acme.schedule import Advice
from rosterd.certificates.changes import BadCertificate, Certificate
from rosterd.certificates.pem import read_certificate
from rosterd.escaping import escaped
from rosterd.settings.acme import AcmeSettings

TIMEOUT_S: Final = 30
MAX_REASON: Final = 2000
MIN_POLL_S: Final = 0.25
MAX_ORDER_S: Final = HOUR_S
"""An order is given up if the CA takes longer for one of its steps."""

CA_RETRIES_S: Final = 60.0
"""For this long, a CA may go on with a challenge for which it shows an error (RFC 8555, 8.2)."""

_LIMITS_OF_A_NAME = ("exact set of", "already issued for", "failed authorizations")
"""Words by which Let's Encrypt tells such limits from those of the account. The first comes without the name."""

_NOT_YET_VALID_OR_EXPIRED = (9, 10)
"""OpenSSL's codes."""

_MALFORMED = (errors.Error, JoseError, ValueError, LookupError, TypeError, AttributeError, x509.ExtensionNotFound)
"""What the library raises for a response that is not ACME."""


@dataclass(frozen=True, slots=True)
class _Response:
    status: int = 0
    retry_after_s: float = 0.0


class _NewOrder(messages.NewOrder):
    """The library lacks this field of RFC 9773."""

    replaces: str | None = json_util.field("replaces", omitempty=True)


class Client:
    """One account at one CA. All methods raise `Failure`."""

    def __init__(self, settings: AcmeSettings, key: AccountKey) -> None:
        """Connect, and find or create the account."""
        self._key = key
        self._last = _Response()
        self.boot_time: float | None = None
        """When this machine was started, by the `Date` of the CA's last response."""
        self._net = client.ClientNetwork(
            key.jwk,
            alg=key.algorithm,
            verify_ssl=_authorities(settings),  # type: ignore[arg-type]  # it goes to requests, which takes a path
            user_agent=f"rosterd/{__version__}",
            timeout=TIMEOUT_S,
        )
        self._net.session.hooks["response"].append(self._note)
        with self._failures(name=None):
            self._acme = client.ClientV2(client.ClientV2.get_directory(settings.directory, self._net), self._net)
            self._log_in(settings)

    def place(self, name: str, replaced: Certificate | None) -> Order:
        """Place an order. Naming the certificate that it replaces exempts a renewal from Let's Encrypt's limits."""
        identifiers = [messages.Identifier(typ=messages.IDENTIFIER_FQDN, value=name)]
        with self._failures(name):
            response = None
            if replaced is not None and "renewalInfo" in self._acme.directory.to_partial_json():
                response = self._place_replacement(_NewOrder(identifiers=identifiers, replaces=_ari_id(replaced)))
            if response is None:
                response = self._post(self._acme.directory["newOrder"], _NewOrder(identifiers=identifiers))
            return Order(response.headers["Location"], new_private_key().decode(), time.time())

    def advance(self, name: str, order: Order, *, by_dns: bool) -> Order | Certificate | None:
        """Take the order's next step. Return the open order, its certificate, or None if another balancer has won."""
        with self._failures(name):
            body = messages.Order.from_json(self._post(order.url).json())
            if body.status == messages.STATUS_VALID:
                return _verified(self._post(body.certificate).content, name, order)
            if body.status == messages.STATUS_INVALID:
                raise Failure(self._why_invalid(body), Scope.NAME)
            if body.status == messages.STATUS_READY:
                self._finalize(name, order, body)
                order = replace(order, finalized_at=order.finalized_at or time.time())
            elif body.status == messages.STATUS_PENDING and not order.is_answered:
                order = self._answer(order, body, by_dns=by_dns)
            else:
                self._require_progress(order, body)
        now = time.time()
        delay_s = max(MIN_POLL_S, (now - order.waiting_since) / 4, self._last.retry_after_s)
        return replace(order, poll_at=now + min(delay_s, MAX_POLL_S))

    def advice(self, certificate: Certificate) -> Advice:
        """Return the CA's renewal information; never raises, since renewals do not depend on it."""
        now = time.time()
        renew_at = None
        self._last = _Response()
        with suppress(requests.RequestException, *_MALFORMED):
            renew_at, _ = self._acme.renewal_time(certificate.pem)
        delay_s = min(max(self._last.retry_after_s or 6 * HOUR_S, 60.0), DAY_S)  # the bounds of RFC 9773, 4.3.2
        return Advice(renew_at.timestamp() if renew_at else None, now + delay_s)

    def _log_in(self, settings: AcmeSettings) -> None:
        """Look for the account first: a CA may accept an external account's key only once."""
        wanted = messages.NewRegistration.from_data(email=settings.email, terms_of_service_agreed=True)
        try:
            found = self._acme.query_registration(messages.RegistrationResource(body=messages.NewRegistration()))
        except messages.Error as error:
            if error.code != "accountDoesNotExist":
                raise
            self._register(wanted, settings)
            return
        if settings.email and found.body.contact != wanted.contact:
            self._post(found.uri, messages.UpdateRegistration(contact=wanted.contact))

    def _register(self, wanted: messages.NewRegistration, settings: AcmeSettings) -> None:
        if settings.eab_key_id and settings.eab_hmac_key:
            binding = messages.ExternalAccountBinding.from_data(
                self._key.jwk.public_key(),
                settings.eab_key_id,
                settings.eab_hmac_key.get_secret_value(),
                self._acme.directory,
            )
            wanted = wanted.update(external_account_binding=binding)
        elif self._acme.external_account_required():
            raise Failure("the CA requires an external account: set acme.eab_key_id and acme.eab_hmac_key", Scope.CA)
        try:
            self._acme.new_account(wanted)
        except errors.ConflictError as exists:  # another balancer was faster
            self._net.account = messages.RegistrationResource(body=wanted, uri=exists.location)

    def _place_replacement(self, order: _NewOrder) -> requests.Response | None:
        """Return None if the CA refuses: the certificate may be another account's, or count as replaced already."""
        try:
            return self._post(self._acme.directory["newOrder"], order)
        except errors.ConflictError, messages.Error:
            if (
                self._last.status == HTTPStatus.TOO_MANY_REQUESTS
                or self._last.status >= HTTPStatus.INTERNAL_SERVER_ERROR
            ):
                raise
            return None

    def _answer(self, order: Order, body: messages.Order, *, by_dns: bool) -> Order:
        """Ask the CA to validate the name, unless a TXT record has to be published first."""
        kind = challenges.DNS01 if by_dns else challenges.HTTP01
        for authorization in self._authorizations(body):
            if authorization.status != messages.STATUS_PENDING:
                continue
            offered = next((each for each in authorization.challenges if isinstance(each.chall, kind)), None)
            if offered is None:
                raise Failure(f"the CA offers no {kind.typ} challenge for this name", Scope.NAME)
            if offered.status != messages.STATUS_PENDING:
                continue
            if by_dns and not order.is_published:
                return replace(order, dns_value=offered.chall.validation(self._key.jwk))
            with suppress(errors.ConflictError):  # another balancer has answered it, or we have before a crash
                self._acme.answer_challenge(offered, offered.chall.response(self._key.jwk))
        return replace(order, is_answered=True, answered_at=time.time())

    def _require_progress(self, order: Order, body: messages.Order) -> None:
        """Fail an order that the CA will not finish: step-ca leaves a failed challenge pending, with its error."""
        waited_s = time.time() - order.waiting_since
        if body.status == messages.STATUS_PENDING:
            for challenge in self._challenges(body):
                if challenge.error and (challenge.status == messages.STATUS_PENDING or waited_s > CA_RETRIES_S):
                    raise Failure(_reason(challenge.error), Scope.NAME)
        if waited_s > MAX_ORDER_S:
            raise Failure(f"the CA has left the order {body.status.name} for over an hour", Scope.NAME)

    def _finalize(self, name: str, order: Order, body: messages.Order) -> None:
        request = x509.load_pem_x509_csr(crypto_util.make_csr(order.key.encode(), [name]))
        try:
            self._post(body.finalize, messages.CertificateRequest(csr=request))
        except messages.Error as error:
            if error.code != "orderNotReady":  # another balancer has finalized it meanwhile
                raise

    def _why_invalid(self, order: messages.Order) -> str:
        problems = (each.error for each in self._challenges(order) if each.error)
        problem = next(problems, order.error)
        return _reason(problem) if problem else "the CA has given up the order without a reason"

    def _challenges(self, order: messages.Order) -> Iterator[messages.ChallengeBody]:
        return (each for authorization in self._authorizations(order) for each in authorization.challenges)

    def _authorizations(self, order: messages.Order) -> Iterator[messages.Authorization]:
        return (messages.Authorization.from_json(self._post(url).json()) for url in order.authorizations)

    def _post(self, url: str, payload: JSONDeSerializable | None = None) -> requests.Response:
        return self._net.post(url, payload, new_nonce_url=self._acme.directory["newNonce"])

    def _note(self, response: requests.Response, **_: object) -> None:
        """The library's errors have neither the status nor the headers."""
        ca_time = _time_in(response.headers.get("Date", ""))
        if ca_time is not None:
            self.boot_time = ca_time - time.clock_gettime(time.CLOCK_BOOTTIME)
        delay_s = retry_after_s(response.headers.get("Retry-After", ""), ca_time or time.time())
        self._last = _Response(response.status_code, delay_s)

    @contextmanager
    def _failures(self, name: str | None) -> Iterator[None]:
        """Turn the errors of a request about a name, or about the account, into `Failure`."""
        try:
            yield
        except OSError as error:  # also all errors of requests
            raise Failure(f"the CA is unreachable: {_short(_cause(error))}", Scope.CA) from None
        except _MALFORMED as error:
            status = self._last.status
            problem = error if isinstance(error, messages.Error) else None
            reason = _reason(problem) if problem else f"the CA's response (HTTP {status}) is not valid ACME"
            scope = Scope.CA if name is None else _scope(name, status, problem)
            raise Failure(reason, scope, self._last.retry_after_s) from None


def retry_after_s(header: str, now: float) -> float:
    """Return the delay of a `Retry-After` header, which is seconds or a date; 0 if it is neither."""
    if header.isascii() and header.strip().isdigit():
        return float(header.strip()[:12])
    return max(0.0, (_time_in(header) or now) - now)


def _time_in(header: str) -> float | None:
    try:
        date: datetime = parsedate_to_datetime(header)
        return date.timestamp()
    except ValueError, OverflowError:
        return None


def _scope(name: str, status: int, problem: messages.Error | None) -> Scope:
    if problem is not None and problem.code in {"accountDoesNotExist", "badNonce"}:
        return Scope.CA
    if status == HTTPStatus.TOO_MANY_REQUESTS:
        detail = str(problem.detail) if problem else ""
        is_of_name = any(words in detail for words in (f'"{name}"', f" {name}", *_LIMITS_OF_A_NAME))
        return Scope.NAME if is_of_name else Scope.UNKNOWN
    return Scope.NAME if HTTPStatus.BAD_REQUEST <= status < HTTPStatus.INTERNAL_SERVER_ERROR else Scope.UNKNOWN


def _ari_id(certificate: Certificate) -> str | None:
    """Return the identifier of RFC 9773, 4.1; None for a certificate that does not name its issuer's key."""
    parsed = x509.load_pem_x509_certificate(certificate.pem)
    try:
        issuer = parsed.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value.key_identifier
    except x509.ExtensionNotFound:
        return None
    serial = parsed.serial_number.to_bytes(parsed.serial_number.bit_length() // 8 + 1, signed=True)
    return f"{b64.b64encode(issuer).decode()}.{b64.b64encode(serial).decode()}" if issuer else None


def _verified(chain: bytes, name: str, order: Order) -> Certificate | None:
    """Return the certificate if HAProxy can serve it for the name; None if it is for another key.

    Its dates are not checked: the CA's clock is more likely to be right than ours, and clients have their own.
    """
    request = x509.load_pem_x509_csr(crypto_util.make_csr(order.key.encode(), [name]))
    if x509.load_pem_x509_certificate(chain).public_key() != request.public_key():
        return None
    try:
        certificate = read_certificate(chain, order.key.encode())
    except BadCertificate as error:
        raise Failure(f"the CA's certificate cannot be used: {error}", Scope.NAME) from None
    if [each.lower() for each in certificate.names] != [name]:
        raise Failure(f"the CA's certificate is for {_short(', '.join(certificate.names))}", Scope.NAME)
    return certificate


def _authorities(settings: AcmeSettings) -> str | bool:
    """The system's authorities get updates, which the library's own list does not."""
    system = ssl.get_default_verify_paths()
    return str(settings.ca_file or system.cafile or system.capath or "") or True


def _reason(problem: messages.Error) -> str:
    details = (each.detail for each in (problem, *(problem.subproblems or ())) if each.detail)
    return _short(f"{str(problem.typ).rpartition(':')[2]}: {'; '.join(map(str, details)) or problem.title}")


def _cause(error: BaseException) -> str:
    """Return the innermost error: the outer ones add the addresses of Python objects."""
    while inner := error.__cause__ or error.__context__:
        error = inner
    remedy = ""
    if isinstance(error, ssl.SSLCertVerificationError):
        is_of_date = error.verify_code in _NOT_YET_VALID_OR_EXPIRED
        remedy = "; check this machine's clock" if is_of_date else "; for a private CA, set acme.ca_file"
    return f"{getattr(error, 'strerror', None) or error}{remedy}"


def _short(text: str) -> str:
    """A reason may quote whichever server the name points to. Its end often has a link."""
    if len(text) > MAX_REASON:
        text = f"{text[: MAX_REASON // 2]} ... {text[-MAX_REASON // 2 :]}"
    return escaped(text)
