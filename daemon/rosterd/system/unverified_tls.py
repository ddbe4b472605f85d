"""TLS for a client that accepts every certificate, where another program verifies it."""

from __future__ import annotations

import ssl
from functools import cache


@cache
def unverified_tls() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context
