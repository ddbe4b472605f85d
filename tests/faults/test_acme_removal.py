"""The certificates of a site that was removed from its Docker host."""

import base64
import json
from asyncio import to_thread

from rosterd_node.hosts import listing
from rosterd_node.hosts.list_server import ListServer
from tests.faults.acme_site import A, B, C, Site
from tests.faults.pebble import Pebble

KEY = base64.b64encode(bytes(32)).decode()
LIST_PORT = 7948
HOST = {b"role": b"registrar", b"registrar.host": b"web2", b"registrar.list": b"%d" % LIST_PORT}
CONTAINERS = {
    "removed-1": {"role": "removed", "hosts": B, "port": str(listing.PORTS[0])},
    "crashed-1": {"role": "crashed", "hosts": C, "port": str(listing.PORTS[1])},
}


async def test_removed_site_is_not_ordered_and_finds_its_certificate_again(tmp_path):
    keyring, server = tmp_path / "keyring", ListServer()
    keyring.write_text(json.dumps([KEY]))
    with Pebble(tmp_path) as ca, Site(tmp_path / "site", ca, A) as site:
        site.settings["hosts"] = {"keyring_file": str(keyring), "lists_file": str(tmp_path / "hosts.json")}
        site.settings["declared"] = [{"hosts": ["*"]}]
        site.write_settings()
        await to_thread(site.start)
        host = await to_thread(site.add_agent, b"web2-agent", HOST)
        async with server.serving(host.address, LIST_PORT, lambda: [KEY]):
            server.publish(CONTAINERS, ["removed", "crashed"])
            await to_thread(site.wait_state, "valid", A, B, C)

            server.publish({}, ["crashed"])
            await to_thread(site.wait_for_order, lambda: not site.row(B), "the name to go")
            assert site.row(C)["state"] == "valid"

            server.publish(CONTAINERS, ["removed", "crashed"])
            await to_thread(site.wait_state, "valid", B)
            assert ca.orders == 3
