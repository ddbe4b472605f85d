"""The commands of docs/setups/sidecars.md, on hosts of their own, with a certificate from a real CA."""

import shutil
from pathlib import Path

import pytest

from compose import HOME
from testbed.containers.lab import Lab, needs_lab
from testbed.containers.quick_start import COMPOSE_FILE, build_app, documented_with
from tests.e2e.https import SITE, certificate_authority, needs_pebble, until_certified

pytestmark = [needs_lab, needs_pebble, pytest.mark.stored_data]

RELEASE = "d485f113"  # 0.3.0

# The release's code on today's packages: building its images would take minutes.
# Today's code goes first, since a package of it would hide the release's module of the same name.
AS_RELEASED = f"""
mkdir release && git -C {HOME} archive {RELEASE} daemon haproxy | tar -x -C release
cat >release/Dockerfile <<END
ARG IMAGE
FROM \\$IMAGE
USER root
RUN rm -r daemon haproxy
COPY daemon daemon/
COPY haproxy haproxy/
COPY haproxy/haproxy.cfg.j2 haproxy/*.toml /etc/rosterd/
ARG RUN_AS
USER \\$RUN_AS
END
docker build --quiet --build-arg IMAGE=new-balancer --build-arg RUN_AS=rosterd --tag rosterd-balancer release
docker build --quiet --build-arg IMAGE=new-registrar --build-arg RUN_AS=root --tag rosterd-registrar release
"""


def test_backup_of_the_release_is_restored_and_the_release_is_upgraded(lab: Lab, tmp_path: Path) -> None:
    back_up = documented_with("docs/setups/sidecars.md", "balancer tar -cz")
    restore = documented_with("docs/setups/sidecars.md", "docker compose run")
    upgrade = documented_with("docs/setups/sidecars.md", "up -d balancer registrar")
    app = {"my-app": f"{build_app('no-shell')}:1"}
    old = lab.add("old", {"new-balancer": "rosterd-balancer", "new-registrar": "rosterd-registrar", **app})
    old.run(AS_RELEASED)
    project = old.home / "shop"
    (project / "rosterd").mkdir(parents=True)
    released_file = old.run(f"git -C {HOME} show {RELEASE}:{COMPOSE_FILE.relative_to(HOME)}")
    (project / "compose.yaml").write_text(released_file.replace("=localhost", f"={SITE}"))
    with certificate_authority(lab, tmp_path) as settings:
        (project / "rosterd" / "rosterd.toml").write_text(settings)
        shutil.copy(tmp_path / "ca.crt", project / "rosterd")
        old.run("cd shop; docker compose up -d")
        certificate = until_certified(lab, old)
    old.run(f"cd shop; {back_up}")
    assert (project / "rosterd.tar.gz").stat().st_mode & 0o077 == 0

    started = "docker inspect --format={{.State.StartedAt}} shop-app-1"
    app_started_at = old.run(started)
    old.run("docker tag new-balancer rosterd-balancer; docker tag new-registrar rosterd-registrar")
    old.run(f"cd shop; {upgrade}")
    assert old.docker("ps", "--filter=ancestor=new-balancer", "--format={{.Image}}") == "rosterd-balancer\n"
    assert until_certified(lab, old) == certificate
    assert old.run(started) == app_started_at

    files = "docker exec -w /var/lib shop-balancer-1 find cluster rosterd/acme -printf '%p %u %m\\n' | sort"
    key = "docker exec shop-balancer-1 cat /var/lib/cluster/encrypt_key"
    before = old.run(files), old.run(key)
    old.remove()
    new = lab.add("new", {"rosterd-balancer": "rosterd-balancer", "rosterd-registrar": "rosterd-registrar", **app})
    shutil.copytree(project, new.home / "shop")
    new.run(f"cd shop; {restore}")
    assert until_certified(lab, new) == certificate
    assert (new.run(files), new.run(key)) == before
