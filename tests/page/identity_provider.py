"""The least of an OpenID Connect provider: a form that asks for a name, and signs a token for that name."""

import json
import threading
import time
from base64 import urlsafe_b64encode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlencode, urlsplit

from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.hashes import SHA256

from testbed.loopback import free_address

CLIENT_ID = "rosterd"


def _encoded(data):
    return urlsafe_b64encode(data).rstrip(b"=").decode()


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        url = self.server.url
        if self.path == "/.well-known/openid-configuration":
            endpoints = {"authorization_endpoint": "/login", "token_endpoint": "/token", "jwks_uri": "/keys"}
            self._send(json.dumps({"issuer": url, **{name: url + path for name, path in endpoints.items()}}))
        elif self.path == "/keys":
            modulus = self.server.key.public_key().public_numbers().n.to_bytes(256)
            self._send(json.dumps({"keys": [{"kty": "RSA", "n": _encoded(modulus), "e": "AQAB"}]}))
        else:
            self._send('<title>Log in</title><form method="post"><input name="user"></form>', "text/html")

    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        if self.path == "/token":
            token = self.server.token_of(form["code"])
            self._send(json.dumps({"access_token": "unused", "token_type": "Bearer", "id_token": token}))
            return
        query = dict(parse_qsl(urlsplit(self.path).query))
        result = urlencode({"code": form["user"], "state": query["state"]})
        self.send_response(303)
        self.send_header("Location", f"{query['redirect_uri']}?{result}")
        self.end_headers()

    def _send(self, text, kind="application/json"):
        self.send_response(200)
        self.send_header("Content-Type", kind)
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_):
        pass


class IdentityProvider(ThreadingHTTPServer):
    def __init__(self):
        super().__init__((free_address(), 0), _Handler)
        self.url = "http://{}:{}".format(*self.server_address)
        self.key = rsa.generate_private_key(65537, 2048)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def token_of(self, user):
        claims = {"iss": self.url, "aud": CLIENT_ID, "sub": user, "exp": int(time.time()) + 3600}
        claims["email"] = f"{user}@example.org"
        signed = ".".join(_encoded(json.dumps(part).encode()) for part in ({"alg": "RS256"}, claims))
        return f"{signed}.{_encoded(self.key.sign(signed.encode(), padding.PKCS1v15(), SHA256()))}"

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
