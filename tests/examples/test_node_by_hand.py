"""docs/setups/by-hand.md: a web node with the agent's files of the page is a member, and can be drained."""

import json
import subprocess
import sys
from pathlib import Path

from testbed.loopback import free_address
from testbed.markdown import Page
from testbed.polling import until
from testbed.serf_agent import SerfAgent
from tests.support.documented import TREE

PAGE = Page(TREE / "docs" / "setups" / "by-hand.md")
AGENT_PAGE = Page(TREE / "docs" / "setups" / "from-haproxy.md")
HANDLER = TREE / "haproxy" / "node" / "state_handler.py"
KEY = "c2l4dGVlbiBieXRlcyBvZiBrZXkgLSB0aGlydHkgdHc="
WITHIN_S = 30.0


def tags_of(agent: SerfAgent, name: str) -> dict[str, str]:
    """Return the tags of a member in another agent's table; none if the agent does not know the member."""
    members = json.loads(agent.command("members", "-format=json"))["members"]
    return next((member["tags"] for member in members if member["name"] == name), {})


def wait_for_tags(agent: SerfAgent, name: str, tags: dict[str, str]) -> None:
    """Wait until another agent has the member with these tags."""
    until(lambda: tags_of(agent, name) == tags, f"the tags {tags}", WITHIN_S, details=lambda: str(tags_of(agent, name)))


def test_files_of_the_pages_make_a_node_that_can_be_drained(tmp_path: Path) -> None:
    """The drain outlives a restart of the agent."""
    texts = [block.text for page in (AGENT_PAGE, PAGE) for block in page.blocks if block.language == "json"]
    (commands,) = (block.text for block in AGENT_PAGE.blocks if block.language == "sh" and "keyring" in block.text)
    commands = commands.replace("systemctl restart serf", "").replace("/var/lib/serf", str(tmp_path))
    subprocess.run(["sh", "-ec", commands.replace("KEY", KEY)], check=True)
    address = free_address()
    with SerfAgent(free_address(), tmp_path / "balancer", encrypt_key=KEY) as balancer:
        places = {
            "10.0.0.10": balancer.address,
            "10.0.0.20": free_address(),
            "/var/lib/serf": str(tmp_path),
            "/usr/local/bin/rosterd-state": f"{sys.executable} {HANDLER} --rpc-addr={address}:7373",
        }
        text = json.dumps({key: value for each in texts for key, value in json.loads(each).items()})
        for place, instead in places.items():
            assert place in text
            text = text.replace(place, instead)
        with SerfAgent(address, tmp_path / "web", name="web1", settings=json.loads(text)):
            wait_for_tags(balancer, "web1", {"role": "web"})
            balancer.command("query", "-node=web1", "rosterd-state", "drain web1")
            wait_for_tags(balancer, "web1", {"role": "web", "state": "drain"})
        with SerfAgent(address, tmp_path / "again", name="web1-again", settings=json.loads(text)):
            wait_for_tags(balancer, "web1-again", {"role": "web", "state": "drain"})
