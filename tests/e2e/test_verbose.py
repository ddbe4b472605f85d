"""The log of --verbose with this machine's engine. Every secret has the word `planted`."""

from uuid import uuid4

import pytest
from docker.errors import APIError

from rosterd_ctl import log
from rosterd_ctl.errors import CtlError
from rosterd_ctl.output import relay
from rosterd_ctl.project.checkout import OWN_ENGINE
from rosterd_ctl.remote.engine import connect, describe_error, ignore_failure
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import PROJECT

pytestmark = pytest.mark.usefixtures("images")


@pytest.fixture
def host():
    with connect(OWN_ENGINE) as engine:
        log.enable()
        yield Host("", engine, "here", "", "", "rosterd-base")
        log.disable()


@pytest.fixture
def project(host):
    name = f"rosterd-test-planted-{uuid4().hex[:8]}"
    yield name
    for container in host.engine.api.containers(all=True, filters={"label": [f"{PROJECT}={name}"]}):
        host.engine.api.remove_container(container["Id"], force=True)


def test_calls_programs_and_errors_are_logged_without_their_secrets(host, project, capfd):
    engine = host.engine
    service = {
        "image": host.image,
        "entrypoint": ["sh", "-c", "exec sleep 600", "planted-command"],
        "environment": {"DATABASE_URL": "postgres://app:planted-password@db/app"},
        "network_mode": "none",
    }
    (container,) = host.create({"name": project, "services": {"web": service}}, "web", 1)
    engine.api.start(container.id)
    assert "planted-password" in engine.execute(container.name, ["env", "TOKEN=planted-argument", "env"])[1]
    assert engine.read(container.id, "/planted-path") is None
    command = ["docker", "exec", "--env=TOKEN=planted-variable", container.name, "true", "planted-argument"]
    assert relay(command, {**engine.environ, "KEY": "planted-key"}) == 0

    with ignore_failure("a test"):
        engine.api.start("planted-container")
    with pytest.raises(APIError) as of_engine:
        engine.tag("planted-image", "registry.invalid/planted:1")
    with pytest.raises(CtlError) as of_compose:
        engine.create({"name": project, "services": {"web": service | {"ports": ["planted-port"]}}}, "web", 2)
    assert "planted" in describe_error(of_engine.value)
    assert "planted" in describe_error(of_compose.value)

    written = capfd.readouterr().err
    assert "planted" not in written
    for step in (
        'program.ended host=local command="docker compose up" exit_code=0 duration_s=',
        'program.ended host=local command="docker exec" exit_code=0 duration_s=',
        f'engine.call host=local call="POST /containers/{container.short_id}/start" status=204 duration_s=',
        "engine.exec host=local container=* command=* exit_code=0 duration_s=",
        'error.ignored reason="a test" error=NotFound(404)',
        "error.reported error=CtlError at=project/compose.py:",
    ):
        assert f"event={step}" in written
