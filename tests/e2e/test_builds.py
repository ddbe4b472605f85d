"""How `rosterctl` builds, with the real Compose and the machine's engine. No host is needed."""

import secrets
from contextlib import ExitStack
from pathlib import Path

import pytest

from rosterd_ctl.errors import Refused
from rosterd_ctl.project.builds import BUILDS
from rosterd_ctl.project.checkout import OWN_ENGINE, Checkout, Selection
from rosterd_ctl.remote import local_images
from rosterd_ctl.remote.build_names import borrowed, own_suffix
from rosterd_ctl.remote.engine import connect
from rosterd_ctl.remote.images import is_for, opened
from rosterd_ctl.remote.local_images import prepare
from testbed.containers.hosts import run
from testbed.containers.lab import needs_lab
from testbed.containers.programs import compose_of_debian_13

pytestmark = [needs_lab, pytest.mark.usefixtures("engine")]

NAME = f"build-{secrets.token_hex(4)}"


@pytest.fixture
def local(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with connect(OWN_ENGINE) as engine:
        yield engine
        for tag in [tag for image in engine.api.images() for tag in image["RepoTags"] or () if NAME in tag]:
            engine.untag(tag)


def built_file(local, path, kind=Checkout):
    checkout = kind(Selection(name=NAME))
    _, config, _ = checkout.read()
    with own_suffix(local, NAME) as suffix:
        images, ids = prepare(local, checkout, config, local.platform, suffix)
    with opened(local, ids[images["app"].fingerprint]) as container:
        return local.read(container, path)


def test_base_is_built_first_and_the_users_names_stay(local, capfd):
    Path("compose.yaml").write_text(f"""services:
      app: {{build: {{context: ., tags: [{NAME}-extra]}}}}
      base: {{build: {{context: ., dockerfile: base}}, scale: 0}}
    """)
    Path("base").write_text("FROM scratch\nCOPY version /\n")
    Path("Dockerfile").write_text(f"FROM {NAME}-base\nCMD app\n")
    Path("version").write_text("old")
    run("docker", "compose", "-p", NAME, "build", "base")
    stale = local.image(f"{NAME}-base")["Id"]
    Path("version").write_text("new")
    Path(".env").write_text("PASSWORD=top$hush\n")
    assert built_file(local, "/version") == b"new"
    assert local.image(f"{NAME}-base")["Id"] == stale
    assert not local.image(f"{NAME}-app")
    assert not local.image(f"{NAME}-extra")
    assert "hush" not in capfd.readouterr().err


class Overtaken(Checkout):
    """A colleague builds another version on the same engine, just as this build of `app` ends."""

    def build(self, due, *arguments):
        has_worked = super().build(due, *arguments)
        if due[0].service == "app":
            Path("version").write_text("theirs")
            with connect(OWN_ENGINE) as engine:
                assert built_file(engine, "/version") == b"theirs"
        return has_worked


@pytest.mark.parametrize(("flag", "gets_advice"), [("", False), ("--mount=type=tmpfs,target=/tmp", True)])
def test_failed_build_is_sent_to_buildx_only_if_it_needs_that(local, monkeypatch, flag, gets_advice):
    monkeypatch.setattr(local_images, "_has_buildx", lambda: False)
    Path("compose.yaml").write_text("services: {app: {build: .}}")
    Path("Dockerfile").write_text(f"FROM scratch\nRUN {flag} false\n")
    with pytest.raises(Refused, match="the build has failed") as refusal:
        built_file(local, "/file")
    assert ("buildx" in str(refusal.value)) == gets_advice


def test_each_of_two_runs_gets_its_own_build(local):
    Path("compose.yaml").write_text("services: {app: {build: .}}")
    Path("Dockerfile").write_text("FROM scratch\nCOPY version /\n")
    Path("version").write_text("ours")
    assert built_file(local, "/version", Overtaken) == b"ours"


def test_build_is_refused_if_another_run_has_replaced_its_base(local):
    Path("compose.yaml").write_text("services: {app: {build: .}, base: {build: {context: ., dockerfile: base}}}")
    Path("base").write_text("FROM scratch\nCOPY version /\n")
    Path("Dockerfile").write_text(f"FROM {NAME}-base\nCMD app\n")
    Path("version").write_text("released")
    run("docker", "compose", "-p", NAME, "build", "base")
    Path("version").write_text("ours")
    with pytest.raises(Refused, match="another run"):
        built_file(local, "/version", Overtaken)


@pytest.mark.parametrize("order_of_ends", [(0, 1), (1, 0)])
def test_image_gets_its_name_back_from_two_runs_that_overlap(local, order_of_ends):
    name, builds = f"{NAME}-base", [f"{BUILDS}:{NAME}.base.{number}" for number in range(2)]
    for tag in (name, *builds):
        Path("Dockerfile").write_text(f"FROM scratch\nLABEL name={tag}\n")
        run("docker", "build", "--tag", tag, ".")
    original, runs = local.image(name)["Id"], [ExitStack(), ExitStack()]
    for stack, build in zip(runs, builds, strict=True):
        stack.enter_context(borrowed(local, name, build))
        local.tag(build, name)
    for number in order_of_ends:
        runs[number].close()
    assert local.image(original)["RepoTags"] == [f"{name}:latest"]


def test_default_platform_reaches_neither_a_build_nor_a_host(local, monkeypatch):
    monkeypatch.setenv("DOCKER_DEFAULT_PLATFORM", "linux/s390x")
    Path("compose.yaml").write_text("services: {app: {build: .}}")
    Path("Dockerfile").write_text("FROM scratch\nCOPY Dockerfile /\n")
    assert built_file(local, "/Dockerfile")
    (built,) = local.api.images(f"{BUILDS}:{NAME}.app.*")
    assert is_for(local.image(built["Id"]), local.platform)
    with connect(OWN_ENGINE) as host:
        assert "DOCKER_DEFAULT_PLATFORM" not in host.environ


@pytest.mark.usefixtures("images")
def test_build_gets_a_secret_from_the_env_file_and_an_ssh_key(local, tmp_path, monkeypatch):
    """Debian 13's Compose has BuildKit's client built in, so the machine needs no buildx."""
    Path("cli-plugins").mkdir()
    Path("cli-plugins/docker-compose").symlink_to(compose_of_debian_13())
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setenv("DOCKER_BUILDKIT", "1")
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "key")
    Path(".env").write_text("TOKEN='a$b'\n")
    Path("compose.yaml").write_text("""
      secrets: {token: {environment: TOKEN}}
      services: {app: {build: {context: ., no_cache: true, secrets: [token], ssh: [git=./key]}}}
    """)
    mounts = "--mount=type=secret,id=token --mount=type=ssh,id=git,required=true"
    Path("Dockerfile").write_text(f"FROM debian:trixie-slim\nRUN {mounts} cp /run/secrets/token /token\n")
    assert built_file(local, "/token") == b"a$b"
