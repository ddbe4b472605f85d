"""The events of one change have the same trace in the log, over HTTP and in the stream, on a real cluster."""

import asyncio
import json
from collections.abc import Iterator
from typing import Any

import aiohttp
import pytest

from testbed.balancer import Balancer


@pytest.fixture(scope="module")
def balancer(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Balancer]:
    """A running balancer with one web node that stays."""
    with Balancer(tmp_path_factory.mktemp("b")) as made:
        made.start()
        made.wait_served(made.add_web())
        yield made


def events_of(balancer: Balancer) -> list[dict[str, Any]]:
    """Return the events over HTTP."""
    events: list[dict[str, Any]] = balancer.daemon.get("/v1/events")["events"]
    return events


def test_all_events_of_a_change_have_one_trace(balancer: Balancer) -> None:
    """Another change has another trace."""
    mark = balancer.daemon.mark()
    node = balancer.add_web()
    balancer.wait_served(node)
    node.agent.set_tags(weight="50")
    balancer.daemon.wait_event("servers.changed", mark, changes=[f"nodes/{node.name} weight 50"])
    joined = balancer.daemon.wait_event("member.joined", mark, member=node.name)
    changes = [
        line
        for line in balancer.daemon.events("servers.changed", mark)
        if any(node.name in command for command in line["commands"])
    ]
    added, weighted = changes[0], changes[-1]
    assert added["trace"] == joined["trace"] != weighted["trace"]
    assert all(0 <= line["wake_to_plan_s"] <= line["wake_to_applied_s"] for line in changes)


def test_events_over_http_have_the_fields_of_the_log_and_an_id(balancer: Balancer) -> None:
    node = balancer.add_web()
    balancer.wait_served(node)
    mine = [event for event in events_of(balancer) if event.get("member") == node.name]
    logged = balancer.daemon.events("member.joined", 0, member=node.name)
    assert len(logged) == 1
    assert [{key: value for key, value in event.items() if key != "id"} for event in mine] == logged
    assert all(event["id"].rpartition("-")[0] == event["trace"].rpartition(".")[0] for event in mine)


def test_event_stream_has_the_member_and_the_server_of_a_join(balancer: Balancer) -> None:
    url = f"http://{balancer.settings['admin']['listen']}/v1/events"

    async def follow_a_join() -> list[dict[str, Any]]:
        seen: list[dict[str, Any]] = []
        headers = {"Accept": "text/event-stream"}
        async with asyncio.timeout(90), aiohttp.ClientSession() as session, session.get(url, headers=headers) as stream:
            assert (await stream.content.readline()).startswith(b"retry: ")
            adding = asyncio.create_task(asyncio.to_thread(balancer.add_web))
            while not any(event["event"] == "servers.changed" for event in seen):
                line = await stream.content.readline()
                if line.startswith(b"data: "):
                    seen.append(json.loads(line.removeprefix(b"data: ")))
            await adding
        return seen

    seen = asyncio.run(follow_a_join())
    names = [event["event"] for event in seen]
    assert names.index("member.joined") < names.index("servers.changed")
    assert seen[names.index("servers.changed")]["wake_to_applied_s"] > 0


def test_desired_state_file_and_haproxy_have_the_same_digests_after_a_change(balancer: Balancer) -> None:
    """This holds for a drained server too."""
    node, stays = balancer.add_web(), balancer.add_web()
    balancer.wait_served(node, stays)
    node.agent.set_tags(state="drain")

    def generations() -> list[tuple[str, str]]:
        found = balancer.daemon.status()["generations"]
        return [(each["structure"], each["servers_digest"]) for each in found.values() if each]

    balancer.until(lambda: (balancer.daemon.server(node.name) or {}).get("weight") == 0, "the drain")
    balancer.until(lambda: len(generations()) == 3 and len(set(generations())) == 1, "the generations to be equal")
    before = balancer.daemon.status()["generations"]["running"]["age_s"]
    balancer.until(lambda: balancer.daemon.status()["generations"]["running"]["age_s"] > before + 1, "them to age")
