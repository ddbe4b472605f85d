"""A folder of certificates inside another one, both named by `crt`."""

import socket
import ssl

from tests.support.adopted import LOOP, Adopted
from tests.support.certificate import Certificate

TLS_PORT = 18443


def served(address, name):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    with (
        socket.create_connection((address, TLS_PORT), 10) as plain,
        context.wrap_socket(plain, server_hostname=name) as tls,
    ):
        return tls.getpeercert(binary_form=True)


def test_hook_that_writes_into_the_inner_folder_can_reload(tmp_path):
    outer = tmp_path / "tls"
    inner = outer / "customers"
    inner.mkdir(parents=True)
    with Adopted(tmp_path, LOOP) as site:
        balancer = site.balancer
        own, first, second = (Certificate.make(tmp_path, name, balancer.address) for name in ("own", "first", "second"))
        (outer / "own.pem").write_text(own.bundle)
        (inner / "first.pem").write_text(first.bundle)
        bind = f"frontend secure\n    bind {balancer.address}:{TLS_PORT} ssl crt {outer} crt {inner}\n"
        balancer.edit_template(balancer.template.read_text() + bind)
        balancer.settings["reload"] = {**balancer.settings.get("reload", {}), "watch_files": True}
        balancer.write_settings()
        site.start()
        site.settle()

        (inner / "second.pem").write_text(second.bundle)
        result = site.run("reload", "--timeout", "8")

        assert result.returncode == 0, result.stderr
        assert served(balancer.address, "second") == ssl.PEM_cert_to_DER_cert(second.certificate.read_text())
