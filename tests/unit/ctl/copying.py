"""A simulated host that takes snapshots. Each version of `web` writes its name into the data at its start."""

import json
import socket
import subprocess
from contextlib import closing

import pytest

from rosterd_ctl.remote.running import lock_name, project_folder
from rosterd_node.lock import copier
from rosterd_node.lock.snapshots import FOLDER, RESTORING
from tests.simulation.releases.balancer import Balancer
from tests.simulation.releases.docker import Docker
from tests.simulation.releases.world import PROJECT, World

LABELS = {"rosterd.hosts": "shop.example.org"}
SNAPSHOTS = f"{project_folder(PROJECT)}/{FOLDER}"


class CopyingDocker(Docker):
    """Runs the copier in this process."""

    def containers(self, *, filters=None, **options):
        return [] if "name" in (filters or {}) else super().containers(filters=filters, **options)

    def create_container(self, image, host_config=None, entrypoint=(), **_options):
        self.entrypoint = entrypoint
        return super().create_container(image, host_config)

    def wait(self, _container, **_options):
        order = json.loads(self.entrypoint[-1])
        live = {source: self.path_of(source) for source in order["sources"]}
        for folder in live.values():
            folder.mkdir(parents=True, exist_ok=True)
        try:
            copier.carry_out(order, self.path_of(SNAPSHOTS), live)
        except OSError:
            return {"StatusCode": 1}
        return {"StatusCode": 0}


class VouchingBalancer(Balancer):
    vouches = True

    def status(self):
        return super().status() | {"deploys": [{"name": f"{PROJECT}/web", "unvisited": self.vouches}]}


@pytest.fixture
def copying_world(tmp_path, monkeypatch):
    def run(command, **options):
        if command[0] == "cp" and world.is_disk_full():
            return subprocess.CompletedProcess(command, 1, "", "No space left on device")
        return subprocess.CompletedProcess(command, 0) if command[0] == "sync" else real_run(command, **options)

    def on_start(container):
        assert not (container.service and is_restoring(world))
        if container.service == "web":
            (world.web1.docker.path_of("shop_uploads") / container.version).touch()

    real_run = subprocess.run
    monkeypatch.setattr(subprocess, "run", run)
    monkeypatch.setattr(socket, "gethostname", lambda: lock_name(PROJECT))
    monkeypatch.setattr("tests.simulation.releases.connection.Docker", CopyingDocker)
    monkeypatch.setattr("tests.simulation.releases.world.Balancer", VouchingBalancer)
    with closing(World(tmp_path)) as world:
        world.hosts, world.is_disk_full, world.web1.docker.on_start = ["web1"], lambda: False, on_start
        yield world


def is_restoring(world):
    return world.web1.docker.path_of(f"{SNAPSHOTS}/{RESTORING}").exists()
