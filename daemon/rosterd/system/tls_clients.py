"""Makes Python's TLS clients accept the servers that curl and HAProxy accept."""

import ssl
from typing import Any


def use_defaults_of_openssl() -> None:
    """Give every later client of this process OpenSSL's ciphers and its rules for certificates.

    Python has fewer ciphers, and refuses an authority without `keyUsage`, as `openssl req -x509` makes it. Libraries
    create their own contexts, so this has to change the class.
    """
    create = ssl.SSLContext.__new__
    flags = vars(ssl.SSLContext)["verify_flags"]

    def with_all_ciphers(cls: type[ssl.SSLContext], *arguments: Any, **options: Any) -> ssl.SSLContext:  # noqa: ANN401
        context = create(cls, *arguments, **options)
        if context.protocol == ssl.PROTOCOL_TLS_CLIENT:
            context.set_ciphers("DEFAULT")
        return context

    def set_without_strictness(context: ssl.SSLContext, value: ssl.VerifyFlags) -> None:
        flags.fset(context, value & ~ssl.VERIFY_X509_STRICT)

    ssl.SSLContext.__new__ = staticmethod(with_all_ciphers)  # type: ignore[assignment,method-assign]
    ssl.SSLContext.verify_flags = flags.setter(set_without_strictness)
