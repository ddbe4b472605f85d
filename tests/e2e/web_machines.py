"""Web machines of a lab with the stock agent of docs/setups/from-haproxy.md, and clients that keep using them."""

import sys
import threading
from contextlib import closing, contextmanager
from http.client import HTTPConnection

from compose import HOME
from testbed.containers.quick_start import documented, documented_with

PAGE = "docs/setups/from-haproxy.md"
APP = HOME / "testbed" / "containers" / "apps" / "lasting.py"
APP_PORT = 8000
UPGRADE = {"Connection": "upgrade", "Upgrade": "websocket", "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ=="}
PING = b"\x89\x80mask"
PINGS_PER_S = 5
MAX_PINGS = 5000


class WebMachine:
    """A host that runs an app and an agent, without containers. The agent's files are in the host's home."""

    def __init__(self, lab, name, key, balancers):
        self.name, self.host = name, lab.add(name)
        (settings,) = documented(PAGE, "json")
        seeds = ", ".join(f'"{balancer.address}"' for balancer in balancers)
        (self.host.home / "serf.json").write_text(self._in_home(settings).replace('"10.0.0.10", "10.0.0.20"', seeds))
        files, _, _ = self._in_home(documented_with(PAGE, "/var/lib/serf/keyring")).partition("systemctl")
        self.host.run(files.replace("KEY", key))
        self._start()

    def _in_home(self, text):
        return text.replace("/var/lib/serf", f"{self.host.home}/serf")

    def _start(self):
        """Both programs end with the host."""
        self.host.run(f"{sys.executable} -S {APP} >app.log 2>&1 &")
        self.host.run(f"serf agent -config-file=serf.json -bind={self.host.address} >serf.log 2>&1 & echo $! >serf.pid")

    def shut_down(self):
        self.host.run("pid=$(cat serf.pid); kill $pid; while [ -e /proc/$pid ]; do sleep 0.05; done")
        self.host.shut_down()

    def boot(self):
        self.host.boot()
        self._start()


@contextmanager
def download(client, address, machine):
    """Keep a response of the only serving machine running meanwhile, and fail if it is cut."""
    with closing(HTTPConnection(address, timeout=30)) as connection, client.thread() as thread:
        thread.submit(connection.request, "GET", "/slow").result()
        response = connection.getresponse()
        yield
        client.get(machine.host.address, "app/release", APP_PORT)
        assert response.status == 200
        response.read()


@contextmanager
def websocket(client, address):
    """Send pings over one WebSocket meanwhile. The list gets True for each echo, and False if it is cut."""
    echoes, stop = [], threading.Event()

    def connect():
        connection.request("GET", "/echo", headers=UPGRADE)
        assert connection.getresponse().status == 101

    def keep_pinging():
        while len(echoes) < MAX_PINGS and all(echoes[-1:]) and not stop.wait(1 / PINGS_PER_S):
            try:
                connection.sock.sendall(PING)
                echoes.append(connection.sock.recv(len(PING)) == PING)
            except OSError:
                echoes.append(False)

    with closing(HTTPConnection(address, timeout=30)) as connection, client.thread() as thread:
        thread.submit(connect).result()
        pings = thread.submit(keep_pinging)
        try:
            yield echoes
        finally:
            stop.set()
        pings.result()
    assert echoes
