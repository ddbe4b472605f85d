"""A command reaches a server with an older cipher and a home-made authority, as curl does."""

import ssl
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

MAKE = """
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=mine -keyout ca.key -out ca.pem
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=other -keyout other.key -out other.pem
openssl req -newkey rsa:2048 -nodes -subj /CN=site -addext subjectAltName=IP:127.0.0.1 -keyout site.key |
    openssl x509 -req -CA ca.pem -CAkey ca.key -copy_extensions copy -out site.pem
"""
PROGRAM = """
import contextlib, os, sys, urllib.request, requests
from rosterd.__main__ import main
url = sys.argv.pop()
with contextlib.suppress(SystemExit):
    main()
print(urllib.request.urlopen(url).status, requests.get(url, verify=os.environ["SSL_CERT_FILE"]).status_code)
"""


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(204)
        self.end_headers()


@pytest.mark.parametrize("authority", ["ca.pem", "other.pem"])
def test_only_the_named_authority_is_trusted(tmp_path, authority):
    subprocess.run(["sh", "-ec", MAKE], cwd=tmp_path, check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "site.pem", tmp_path / "site.key")
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers("AES256-GCM-SHA384")
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        command = [sys.executable, "-c", PROGRAM, "apply", "--help", f"https://127.0.0.1:{server.server_port}/"]
        environ = {"SSL_CERT_FILE": str(tmp_path / authority)}
        done = subprocess.run(command, env=environ, capture_output=True, text=True, check=False)
        server.shutdown()
    is_trusted = authority == "ca.pem"
    assert done.stdout.endswith("204 204\n") == is_trusted, done.stderr
    assert ("CERTIFICATE_VERIFY_FAILED" in done.stderr) != is_trusted
