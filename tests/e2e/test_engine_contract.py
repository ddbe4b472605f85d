"""This machine's engine, under the tests of the simulated one. They touch only what they have made."""

from uuid import uuid4

import pytest

from rosterd_ctl.project.checkout import OWN_ENGINE
from rosterd_ctl.remote.engine import connect
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import PROJECT
from rosterd_node.lock.restart_policy import set_restart_policy
from testbed.polling import until
from tests.support.engine_contract import EngineContract, Subject

pytestmark = pytest.mark.usefixtures("images")


def wait_until(condition):
    until(condition, "the container's state")


def remove_project(api, project):
    own = {"label": [f"{PROJECT}={project}"]}
    for container in api.containers(all=True, filters=own):
        api.remove_container(container["Id"], force=True)
    for volume in api.volumes(own)["Volumes"] or ():
        api.remove_volume(volume["Name"])
    for network in api.networks(filters=own):
        api.remove_network(network["Id"])


@pytest.fixture
def subject(tmp_path):
    def count_answers(container_id, name):
        _, output, _ = engine.execute(container_id, ["getent", "ahostsv4", name])
        return len({line.split()[0] for line in output.splitlines()})

    project = f"rosterd-test-{uuid4().hex[:8]}"
    with connect(OWN_ENGINE) as engine:
        api = engine.api
        template = api.create_container("rosterd-base", ["true"], entrypoint=["env"])["Id"]
        api.commit(template, project, "1")
        api.remove_container(template)
        host = Host("", engine, "here", "", "", f"{project}:1")
        subject = Subject(host, project, str(tmp_path), wait_until, count_answers)
        yield subject
        remove_project(api, subject.neighbour.project)
        remove_project(api, project)
        engine.untag(host.image)


class TestRealEngine(EngineContract):
    pass


def test_restart_policy_is_set_at_any_moment_of_a_crash(subject):
    """Calls without a pause meet most crashes before the engine has noticed them."""
    api = subject.host.engine.api

    def set_policy_through_crashes(container):
        def has_crashed_twice():
            for _ in range(20):
                set_restart_policy(api, container, {"Name": "always"})
            return api.inspect_container(container)["RestartCount"] >= 2

        until(has_crashed_twice, "two crashes", every_s=0)

    for container in subject.create(4, command=["sh", "-c", "sleep 0.2; exit 1"], restart="unless-stopped"):
        api.start(container.id)
        set_policy_through_crashes(container.id)
    assert [container.restart_policy["Name"] for container in subject.containers()] == ["always"] * 4
