"""HAProxy with the shipped template and real web servers, without a daemon: for tests of rules."""

import base64
import http.client
import socket
import subprocess
import time
from dataclasses import dataclass
from email.message import Message

from rosterd.config.editing.rule_files import with_rule_files
from rosterd.proxy.config_text.host_map import map_of
from rosterd.settings import Settings
from testbed.haproxy_process import HAProxyProcess
from testbed.loopback import free_port
from tests.support.rendering import EXTENDS, blueprint_of, compile_template, desired_of

BCRYPT = "$2y$04$QMQ3ijAHQeRjzdWdWZR22.K8UwnQuc0l2MU9.0bS/8FW4GuvfApnm"
SHA_512 = "$6$EtWEIghs3oIMeyA2$SFeP/IG4qf.dKnOjO1nyt8fncfwTUYPcvZChmFvib2fCeWds8FEJ/N1KMZdLxrD0Sds9P1pIl7TMIsA.g8K6K0"
"""Hashes of the password `secret`, by `htpasswd -B -C 4` and `htpasswd -5`."""


def credentials(user="ada", password="secret"):  # noqa: S107
    return f"Authorization: Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}"


@dataclass
class Response:
    status: int
    headers: Message
    body: bytes

    @property
    def server(self):
        """The address of the web server that responded; None if HAProxy did."""
        return self.headers["x-backend-ip"]


def response_on(client):
    response = http.client.HTTPResponse(client)
    response.begin()
    return Response(response.status, response.headers, response.read())


def served_by(web, **keys):
    return {"static_servers": [f"{web.address}:{web.port}"], **keys}


class Edge:
    def __init__(self, directory):
        self.haproxy = HAProxyProcess(directory)
        self.users = directory / "users"
        self.users.write_text(f"ada:{BCRYPT}\nbob:{SHA_512}\n", encoding="utf-8")

    def start(self, *services, template=EXTENDS, sections=None, **proxy):
        haproxy = self.haproxy
        proxy = {
            "http_bind": f"{haproxy.address}:{haproxy.port}",
            "stats_bind": f"{haproxy.address}:{free_port(haproxy.address)}",
            "config_file": haproxy.config,
            "runtime_socket": haproxy.runtime_socket,
            "syslog_socket": "",
            **proxy,
        }
        given = {"proxy": proxy, "services": services, **(sections or {})}
        self.settings = with_rule_files(Settings.model_validate(given))
        text = desired_of(blueprint_of(self.settings, compile_template(template, "t.j2")), ()).text
        self.settings.proxy.hosts_file.write_text(map_of(text) or "", encoding="utf-8")
        self.settings.proxy.server_state_file.write_text("1\n", encoding="utf-8")
        haproxy.config.write_text(text, encoding="utf-8")
        haproxy.start()

    def connect(self, source="127.0.0.1"):
        return socket.create_connection((self.haproxy.address, self.haproxy.port), 30, (source, 0))

    def send(self, client, target="/", host="a.test", *headers, method="GET"):
        head = "\r\n".join((f"{method} {target} HTTP/1.1", f"Host: {host}", *headers, "", ""))
        client.sendall(head.encode("latin-1"))

    def get(self, target="/", host="a.test", *headers, source="127.0.0.1", method="GET"):
        with self.connect(source) as client:
            self.send(client, target, host, *headers, method=method)
            return response_on(client)

    def get_by_http2(self, target, host, *headers, source="127.0.0.1", options=()):
        command = ["curl", "-si", "--http2-prior-knowledge", "--path-as-is", "--interface", source, *options]
        command += (word for header in (f"Host: {host}", *headers) for word in ("-H", header))
        url = f"http://{self.haproxy.address}:{self.haproxy.port}{target}"
        head = subprocess.run([*command, url], capture_output=True, check=True, timeout=30).stdout
        status, *lines = head.partition(b"\r\n\r\n")[0].decode().split("\r\n")
        message = Message()
        for line in lines:
            message.add_header(*line.split(": ", 1))
        assert status.startswith("HTTP/2 ")
        return Response(int(status.split()[1]), message, b"")


SLOWEST_RATE = 0.01


def avoid_refill(for_s=15.0):
    """Wait until no bucket of `SLOWEST_RATE` gains a request for so long. All do at each full 100 s of the clock."""
    interval_s = 1 / SLOWEST_RATE
    if (left_s := interval_s - time.time() % interval_s) < for_s:
        time.sleep(left_s + 0.1)
