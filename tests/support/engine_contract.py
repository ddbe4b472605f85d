"""What a release relies on in an engine. The simulated one and a real one both run these tests."""

from collections.abc import Callable
from dataclasses import dataclass, replace

import pytest
from docker.errors import APIError, NotFound

from rosterd_ctl.errors import CtlError
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import PROJECT
from rosterd_node.lock.swap import Swap, remove, stop
from tests.simulation.releases.docker import archive_of


@dataclass
class Subject:
    """`host.image` is the only name of an image with `sleep`, `true` and `false`. `folder` is a path on the host.

    `count_answers` takes a container's id and a name, and returns how many addresses that name has there.
    """

    host: Host
    project: str
    folder: str
    until: Callable[[Callable[[], object]], object]
    count_answers: Callable[[str, str], int]

    @property
    def neighbour(self):
        return replace(self, project=f"{self.project}-neighbour")

    def create(self, count=1, named_volumes=(), network="", **keys):
        service = {"image": self.host.image, "pull_policy": "never", "command": ["sleep", "300"]}
        service |= {"network_mode": "none", "stop_signal": "SIGKILL", **keys}
        document = {"name": self.project, "services": {"app": service}, "volumes": dict(named_volumes)}
        if network:
            del service["network_mode"]
            service["networks"], document["networks"] = {"default": None}, {"default": {"name": network}}
        return self.host.create(document, "app", count)

    def containers(self):
        return self.host.containers(self.project, "app")

    def prune(self):
        own = {"label": [f"{PROJECT}={self.project}"]}
        self.host.engine.api.prune_containers(own)


class EngineContract:
    """A subclass needs the fixture `subject`."""

    def test_new_containers_are_created_beside_the_old_and_swapped(self, subject):
        api = subject.host.engine.api
        (old,) = subject.create(restart="always", labels={"org.rosterd.release": "1"})
        api.start(old.id)
        (new,) = subject.create(labels={"org.rosterd.release": "2"})
        assert (new.name, new.status, new.release) == (f"{subject.project}-app-2", "created", 2)
        with pytest.raises(APIError):
            api.remove_container(old.id)
        swap = Swap.of(api, [old.id], [new.id])
        swap.stop_old(api)
        swap.start_new(api)
        states = [(container.status, container.restart_policy["Name"] or "no") for container in subject.containers()]
        assert states == [("running", "no"), ("exited", "no")]
        swap.revert(api)
        swap.revert(api)
        (back,) = subject.containers()
        assert (back.id, back.status, back.restart_policy["Name"]) == (old.id, "running", "always")

    def test_a_crash_is_repeated_until_the_container_is_stopped(self, subject):
        (container,) = subject.create(command=["false"], restart="unless-stopped")
        subject.host.engine.api.start(container.id)
        subject.until(lambda: subject.containers()[0].restarts)
        assert subject.containers()[0].is_running
        stop(subject.host.engine.api, container.id)
        subject.until(lambda: subject.containers()[0].status == "exited")

    def test_a_prune_takes_completed_and_created_containers(self, subject):
        api = subject.host.engine.api
        (job,) = subject.create(command=["true"])
        api.start(job.id)
        subject.until(lambda: subject.containers()[0].has_completed)
        running, created = subject.create(2)
        api.start(running.id)
        subject.prune()
        assert [container.id for container in subject.containers()] == [running.id]
        with pytest.raises(NotFound):
            api.start(created.id)

    def test_a_volume_outlasts_its_container_and_an_external_one_is_never_created(self, subject):
        api, name = subject.host.engine.api, f"{subject.project}_data"
        mounts = [{"type": "volume", "source": "data", "target": "/data"}]
        with pytest.raises(CtlError, match=name):
            subject.create(volumes=mounts, named_volumes={"data": {"name": name, "external": True}})
        (container,) = subject.create(volumes=mounts, named_volumes={"data": {"name": name}})
        assert container.mounts["/data"].source == name
        remove(api, container.id)
        assert name in {volume["Name"] for volume in api.volumes()["Volumes"]}

    def test_a_volume_keeps_the_label_of_its_creator_and_goes_only_without_containers(self, subject):
        api, name = subject.host.engine.api, f"{subject.project}_data"
        mounts = [{"type": "volume", "source": "data", "target": "/data"}]
        (first,) = subject.create(volumes=mounts, named_volumes={"data": {"name": name}})
        (second,) = subject.neighbour.create(volumes=mounts, named_volumes={"data": {"name": name, "external": True}})
        (volume,) = (volume for volume in api.volumes()["Volumes"] if volume["Name"] == name)
        assert volume["Labels"][PROJECT] == subject.project
        remove(api, first.id)
        with pytest.raises(APIError, match="in use"):
            api.remove_volume(name)
        remove(api, second.id)
        api.remove_volume(name)
        with pytest.raises(NotFound):
            api.remove_volume(name)

    def test_an_anonymous_volume_goes_with_its_own_container_and_not_with_an_heir(self, subject):
        api, mount = subject.host.engine.api, {"type": "volume", "target": "/data"}
        first, second = subject.create(2, volumes=[mount])
        inherited, own = first.mounts["/data"].source, second.mounts["/data"].source
        api.remove_container(first.id)
        external = {"data": {"name": inherited, "external": True}}
        (heir,) = subject.create(volumes=[mount | {"source": "data"}], named_volumes=external)
        api.remove_container(heir.id, v=True)
        api.remove_container(second.id, v=True)
        assert {inherited, own} & {volume["Name"] for volume in api.volumes()["Volumes"]} == {inherited}
        api.remove_volume(inherited)

    def test_a_name_leads_to_the_running_containers_of_all_projects_on_a_network(self, subject):
        api, network = subject.host.engine.api, f"{subject.project}-lan"
        (own,) = subject.create(network=network)
        (other,) = subject.neighbour.create(network=network)
        assert "app" in api.inspect_container(other.id)["NetworkSettings"]["Networks"][network]["Aliases"]
        api.start(own.id)
        assert subject.count_answers(own.id, "app") == 1
        api.start(other.id)
        assert subject.count_answers(own.id, "app") == 2
        with pytest.raises(APIError, match="active endpoints"):
            api.remove_network(network)
        stop(api, own.id)
        stop(api, other.id)
        api.remove_network(network)
        with pytest.raises(NotFound):
            api.start(own.id)

    def test_a_missing_folder_is_created_by_a_start_and_not_by_a_probe(self, subject):
        host, path = subject.host, f"{subject.folder}/data"
        mount = {"type": "bind", "source": path, "target": "/data", "bind": {"create_host_path": True}}
        assert host.missing_among([path]) == host.missing_among([path]) == {path}
        (container,) = subject.create(volumes=[mount])
        host.engine.api.start(container.id)
        assert not host.missing_among([path])

    def test_a_window_that_is_gone_shows_no_file_and_fails_at_its_end(self, subject):
        engine, path = subject.host.engine, f"{subject.folder}/content"
        subject.host.ship(path, archive_of({"content": b"text"}))

        def lose_window():
            with engine.mounted(subject.host.image, subject.folder) as window:
                assert engine.read(window, path) == b"text"
                engine.api.remove_container(window)
                assert engine.read(window, path) is None

        with pytest.raises(NotFound):
            lose_window()

    def test_an_image_goes_with_its_last_name_unless_a_container_has_it(self, subject):
        engine, name = subject.host.engine, subject.host.image
        (container,) = subject.create()
        engine.untag(name)
        assert engine.image(name)
        remove(engine.api, container.id)
        engine.untag(name)
        assert not engine.image(container.image_id)
        with pytest.raises(CtlError):
            subject.create()
