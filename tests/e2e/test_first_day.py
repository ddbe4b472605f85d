"""What a new host or a new project meets: a taken port, an ssh user without rights, few networks, an empty volume."""

import json
import shlex

import pytest

from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.containers.quick_start import build, build_app
from testbed.containers.workstation import Workstation
from testbed.polling import until
from tests.e2e.readme import PYTHON, add_host
from tests.e2e.uploads import Uploads

pytestmark = needs_lab


@pytest.mark.release
def test_setup_works_once_the_settings_avoid_a_taken_port(lab: Lab) -> None:
    host = add_host(lab, "taken")
    host.run("python3 -m http.server 80 </dev/null >/dev/null 2>&1 &")
    until(lambda: lab.stranger.get(host.address).status == 200, "the other web server")
    failure = host.attempt("cd shop; TMPDIR=$PWD rosterctl setup")
    assert (failure.returncode, ":80" in failure.stderr) == (1, True), failure.stderr

    (host.home / "shop/rosterd").mkdir()
    (host.home / "shop/rosterd/rosterd.toml").write_text('[proxy]\nhttp_bind = ":8080"\n')
    host.run("cd shop; TMPDIR=$PWD rosterctl setup; rosterctl deploy --watch 0")
    assert lab.stranger.get(host.address, port=8080).status == 200
    assert "cannot bind" not in host.run("docker logs rosterd-balancer 2>&1")


def test_user_outside_the_group_docker_is_told_to_join_it(lab: Lab) -> None:
    laptop, host = Workstation(lab, {}), lab.add("closed")
    as_nobody = "setpriv --reuid=65534 --regid=65534 --clear-groups docker system dial-stdio"
    laptop.start_sshd(host, "closed", 22, f"-oDisableForwarding=yes -oForceCommand='{as_nobody}'")
    over_ssh = "rosterctl setup --on ssh://closed"
    # Without this capability root is a user like any other, and can still read the tree.
    local = "chown 1:1 /run/docker.sock; setpriv --bounding-set=-dac_override rosterctl setup"
    for command in (over_ssh, local):
        refusal = laptop.host.attempt(command)
        assert (refusal.returncode, "usermod -aG docker" in refusal.stderr) == (2, True), refusal.stderr


@pytest.mark.parametrize("docker", [pytest.param("installed", marks=pytest.mark.release), "newest"])
def test_deploy_without_a_free_network_names_the_remedy(lab: Lab, docker: str) -> None:
    host = add_host(lab, "full", newest=docker == "newest")
    one_network = {"bip": "172.17.0.1/16", "default-address-pools": [{"base": "172.30.0.0/24", "size": 24}]}
    (host.folder / "etc/daemon.json").write_text(json.dumps(one_network))
    host.restart_engine()
    host.run("docker network create last; rosterctl setup")
    site = Uploads(host, "late")
    site.define()
    assert "default-address-pools" in site.deploy(exit_code=1)
    host.docker("network", "rm", "last")
    site.deploy()


@pytest.mark.release
def test_app_can_write_its_empty_volume_whichever_container_has_mounted_it(web: Host) -> None:
    dockerfile = f"FROM {build_app('no-shell')}:1\nWORKDIR /uploads\nWORKDIR /app\n"
    image = build("rosterd-test-uploads-of-root", "-", dockerfile=dockerfile)
    web.load(image)
    write = "import os; open('/uploads/a', 'w'); os.remove('/uploads/a')"
    site = Uploads(web, "empty")
    site.define(image=image, user="1234", volumes=["files:/uploads"])
    site.deploy()

    site.run(f"rosterctl run app {shlex.join([*PYTHON, write])}")
    site.python(write)

    reader = Uploads(web, "reader")
    reader.define(volume={"external": True, "name": "empty_files"}, image=image, volumes=["files:/uploads:ro"])
    reader.deploy()
    site.python(write)

    site.define(image=image, user="99", volumes=["files:/uploads"], command=[*PYTHON, "1 / 0"])
    assert "is undone" in site.deploy(exit_code=1)
    site.python(write)
