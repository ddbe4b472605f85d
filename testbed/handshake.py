"""The certificate that a server shows to a client."""

import socket
import ssl

ANSWER_S = 30.0

ANY_CERTIFICATE = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
"""For clients that look at a certificate and do not check it."""

ANY_CERTIFICATE.check_hostname, ANY_CERTIFICATE.verify_mode = False, ssl.CERT_NONE
# With its default groups, OpenSSL 3.0 needs three times as long for a handshake. Debian 12's Python knows no X25519.
ANY_CERTIFICATE.set_ecdh_curve("prime256v1")


def certificate_shown(address: tuple[str, int], name: str) -> bytes:
    """Return the certificate, in DER, that a client receives when it requests this name."""
    raw = socket.create_connection(address, timeout=ANSWER_S)
    with ANY_CERTIFICATE.wrap_socket(raw, server_hostname=name) as connection:
        found = connection.getpeercert(binary_form=True)
        assert found is not None
        return found
