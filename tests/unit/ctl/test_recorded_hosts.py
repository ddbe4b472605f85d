"""A host that the project has used is cleared only while it is in the same cluster."""

import base64
import json
from contextlib import closing

import pytest

from rosterd_node.hosts import config
from tests.simulation.releases.world import World

ONE, OTHER = (base64.b64encode(letter * 32).decode() for letter in (b"a", b"b"))


def give_keys(machine, keys):
    machine.docker.path_of(str(config.VOLUME)).mkdir(parents=True, exist_ok=True)
    machine.docker.path_of(str(config.KEY)).write_text(keys[0])
    machine.docker.path_of(str(config.KEYRING)).write_text(json.dumps(keys))


@pytest.mark.parametrize(
    ("keys_of_web2", "left_on_web2"),
    [([ONE], []), ([OTHER, ONE], []), ([OTHER], ["app1"])],
    ids=["one cluster", "during a rotation", "another cluster"],
)
def test_deploy_clears_a_former_host_only_in_its_own_cluster(tmp_path, keys_of_web2, left_on_web2):
    with closing(World(tmp_path)) as world:
        world.services["worker"]["x-rosterd"] = {"hosts": ["web2"]}
        world.services["web"]["x-rosterd"] = {"hosts": ["web1"]}
        assert world.deploy().exit_code == 0
        give_keys(world.web1, [ONE])
        give_keys(world.web2, keys_of_web2)

        world.hosts = ["web1"]
        del world.services["worker"]["x-rosterd"]
        done = world.deploy()

        assert done.exit_code == 0, done.output
        assert [container.version for container in world.web2.docker.running("worker")] == left_on_web2
        assert ("another cluster" in done.output) == bool(left_on_web2)
        assert len(world.web1.docker.running("worker")) == 1
