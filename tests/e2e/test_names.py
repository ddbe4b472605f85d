"""What only a real Docker host can tell about names: whether a service was removed, and why a container is refused."""

from __future__ import annotations

import json

from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.polling import until
from tests.e2e.readme import until_served, write_project

pytestmark = needs_lab

NAMES = [f"customer-{number}.shops.example.org" for number in range(20)]


def test_renamed_service_keeps_its_names_and_a_refusal_is_in_the_status(lab: Lab, web: Host) -> None:
    def status() -> dict:
        return json.loads(web.attempt("rosterctl status --json").stdout)

    labels = [f"rosterd.hosts={','.join(NAMES)}"]
    wrong = {"image": "my-app", "labels": ["rosterd.hosts=wrong", "rosterd.port=http"]}
    write_project(web, "shop", {"web": {"image": "my-app", "labels": labels}, "wrong": wrong})
    web.run("cd shop; docker compose up -d")
    until_served(lab, web, 1, NAMES[-1], "1")
    until(lambda: [row["container"] for row in status()["host_problems"]] == ["shop-wrong-1"], "the refusal")

    write_project(web, "shop", {"app": {"image": "other-app", "labels": labels}})
    web.run("cd shop; docker compose up -d --remove-orphans")
    until_served(lab, web, 1, NAMES[-1], "2")
    after = status()
    assert [(each["name"], each["images"]) for each in after["services"]] == [("shop-app", ["other-app"])]
    assert not after["host_problems"]
