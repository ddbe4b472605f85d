"""The daemon brings a Docker host's containers into HAProxy before it has loaded what only the features need."""

import asyncio
import base64
import json
import socket
import sys
from contextlib import AsyncExitStack

from rosterd_node.hosts import listing
from rosterd_node.hosts.list_server import ListServer
from testbed.balancer import ANSWER_S, Balancer
from testbed.web_server import WebServer

KEY = base64.b64encode(bytes(32)).decode()
PORT = 7948

LATE = ("aiohttp", "jinja2", "cryptography", "acme", "dns", "docker", "rosterd.admin.server", "rosterd.admin.page")

WITH_IMPORTS_HELD = """
import os, runpy, sys, time

class Hold:
    def find_spec(self, name, path, target=None):
        while name in {late!r} and not os.path.exists({gate!r}):
            time.sleep(0.02)

sys.meta_path.insert(0, Hold())
runpy.run_module("rosterd", run_name="__main__")
"""


async def test_containers_serve_while_the_admin_interface_still_loads(tmp_path):
    keyring, gate = tmp_path / "keyring", tmp_path / "gate"
    keyring.write_text(json.dumps([KEY]))
    settings = {"hosts": {"keyring_file": str(keyring), "lists_file": str(tmp_path / "hosts.json")}}
    server, wait = ListServer(), asyncio.to_thread
    async with AsyncExitStack() as stack:
        balancer = stack.enter_context(Balancer(tmp_path, settings))
        stack.callback(gate.touch)
        balancer.daemon.program = (sys.executable, "-c", WITH_IMPORTS_HELD.format(late=LATE, gate=str(gate)))
        await wait(balancer.agent.start)
        tags = {b"role": b"registrar", b"registrar.host": b"web2", b"registrar.list": b"%d" % PORT}
        address = (await wait(balancer.add_agent, b"web2-agent", tags)).address
        web = await wait(WebServer.start, address, listing.PORTS[0])
        stack.callback(web.kill)
        server.publish({"shop-1-r": {"node": "shop-1", "role": "backend", "port": str(listing.PORTS[0])}})
        await stack.enter_async_context(server.serving(address, PORT, lambda: [KEY]))

        balancer.daemon.spawn()
        await wait(balancer.until, balancer.haproxy.config.exists, "the configuration file")
        await wait(balancer.haproxy.start)
        await wait(balancer.daemon.wait_event, "daemon.ready")
        await wait(balancer.until, lambda: balancer.running_names() == {"shop-1-r.web2"}, "the container")

        early_client = stack.enter_context(socket.create_connection(balancer.daemon.admin, ANSWER_S))
        early_client.sendall(b"GET /readyz HTTP/1.0\r\n\r\n")
        gate.touch()
        assert (await wait(early_client.recv, 100)).split()[1] == b"200"
