"""The wheel and the source distribution: their files, and their installation into an empty environment."""

import email
import os
import re
import shutil
import subprocess
import sys
import textwrap
import tomllib
import zipfile
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import msgpack
import pytest

from rosterd import __version__
from rosterd.cli.setup.balancer_setup import DROP_IN
from rosterd.cli.setup.wheel_install import is_usable_by_services
from rosterd.errors import SetupRefused
from rosterd_ctl.cluster import image_sources
from tests.support.packages import TREE, built_sdist, built_wheel, copied_tree, unpacked
from tools.dist import build_rosterd, build_sdist, build_serf_rpc

DAEMON: Final = TREE / "daemon"
SHARE: Final = f"rosterd-{__version__}.data/data/share"
MANUAL: Final = [str(page.relative_to(TREE)) for page in TREE.glob("docs/**/*.md")]
SHARED: Final = {
    "man/man1/rosterctl.1": "docs/man/rosterctl.1",
    "man/man1/rosterd.1": "docs/man/rosterd.1",
    "doc/rosterd/CHANGELOG.md": "CHANGELOG.md",
    **{f"doc/rosterd/{page}": page for page in MANUAL},
    "rosterd/errors/503.http": "haproxy/errors/503.http",
    "rosterd/haproxy.cfg.j2": "haproxy/haproxy.cfg.j2",
    "rosterd/deploy-certificate": "haproxy/standalone/deploy-certificate",
    "rosterd/haproxy.service.conf": "haproxy/standalone/haproxy.service.conf",
    "rosterd/keepalived-check": "haproxy/standalone/keepalived-check",
    "rosterd/keepalived.conf": "haproxy/standalone/keepalived.conf",
    "rosterd/log_relay.py": "haproxy/node/log_relay.py",
    "rosterd/rosterd-agent.service": "haproxy/standalone/rosterd-agent.service",
    "rosterd/rosterd.service": "haproxy/standalone/rosterd.service",
    "rosterd/rosterd.toml": "haproxy/rosterd.toml",
    "rosterd/serf.json": "haproxy/standalone/serf.json",
    "rosterd/serf.service": "haproxy/standalone/serf.service",
    "rosterd/state_handler.py": "haproxy/node/state_handler.py",
    "rosterd/supervisord.conf": "haproxy/standalone/supervisord.conf",
    "rosterd/tmpfiles.conf": "haproxy/standalone/tmpfiles.conf",
    "rosterd/node/haproxy/__init__.py": "haproxy/__init__.py",
    **{f"rosterd/node/haproxy/node/{one.name}": f"haproxy/node/{one.name}" for one in TREE.glob("haproxy/node/*.py")},
}
"""The files besides the packages, with their places in the tree."""

NOT_INSTALLED: Final = frozenset({"README.md", "pyproject.toml"})
"""Files in the folder of a package that are only for readers and for its own wheel."""

IMAGE_SOURCES: Final = "rosterd_ctl/cluster/image-sources.zip"

INSTALL_S: Final = 300.0
RUN_S: Final = 30.0


@pytest.fixture(scope="module")
def tree(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A copy of the sources of the distributions."""
    copy = copied_tree(tmp_path_factory.mktemp("tree"))
    (copy / ".git").symlink_to(TREE / ".git")
    return copy


@pytest.fixture(scope="module")
def wheel(tree: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The wheel of this tree."""
    return built_wheel(tree, tmp_path_factory.mktemp("wheel"))


def content(wheel: Path) -> dict[str, bytes]:
    """Return all files of a wheel."""
    with zipfile.ZipFile(wheel) as archive:
        return {name: archive.read(name) for name in archive.namelist()}


def differences(found: dict[str, bytes], wanted: dict[str, bytes]) -> list[str]:
    """Return the names of the files that differ. In CI, pytest would take hours to show how their contents do."""
    return sorted(name for name in found.keys() | wanted.keys() if found.get(name) != wanted.get(name))


def test_wheel_has_exactly_the_files_of_the_daemon_and_of_its_installation(wheel: Path) -> None:
    """They are the packages, the manual page, template, settings and units."""
    files = [
        Path(folder, name)
        for package in ("rosterd", "rosterd_ctl", "rosterd_node", "serf_rpc")
        for folder, _, names in os.walk(DAEMON / package, followlinks=True)  # the template's fragments are linked
        for name in names
    ]
    package = {str(path.relative_to(DAEMON)): path for path in files if path.name not in NOT_INSTALLED}
    shared = {f"{SHARE}/{name}": TREE / source for name, source in SHARED.items()}
    wanted = {name: path.read_bytes() for name, path in (package | shared).items() if "__pycache__" not in name}
    found = {name: data for name, data in content(wheel).items() if ".dist-info/" not in name}
    del found[IMAGE_SOURCES]
    assert differences(found, wanted) == []


def test_wheel_has_the_sources_of_the_images_and_the_time_of_their_commit(wheel: Path, tmp_path: Path) -> None:
    carried = content(unpacked(wheel, tmp_path / "site") / IMAGE_SOURCES)
    assert differences(carried, image_sources.of_tree(TREE)) == []
    assert carried[image_sources.COMMIT_TIME].isdigit()


def test_wheel_of_the_serf_client_needs_only_msgpack(tmp_path: Path) -> None:
    """It has every module of the package, and the licence."""
    files = content(build_serf_rpc(tmp_path))
    folder = DAEMON / "serf_rpc"
    modules = {f"serf_rpc/{path.name}": path.read_bytes() for path in folder.iterdir() if path.suffix == ".py"}
    metadata = {name: data for name, data in files.items() if ".dist-info/" in name}
    found = {name: data for name, data in files.items() if name not in metadata}
    assert differences(found, modules | {"serf_rpc/py.typed": b""}) == []
    assert any(name.endswith("/LICENSE") for name in metadata)
    (tmp_path / "wheel").mkdir()
    with zipfile.ZipFile(next(tmp_path.glob("*.whl"))) as archive:
        archive.extractall(tmp_path / "wheel")
    libraries = str(Path(msgpack.__file__).parents[1])
    program = (
        f"import sys; sys.path[:0] = {[str(tmp_path / 'wheel'), libraries]}; import serf_rpc; print(serf_rpc.__file__)"
    )
    # Without the site module, no .pth file adds this tree to the path.
    done = subprocess.run(
        [sys.executable, "-I", "-S", "-c", program], capture_output=True, text=True, timeout=RUN_S, check=True
    )
    assert done.stdout == f"{tmp_path / 'wheel' / 'serf_rpc' / '__init__.py'}\n"


def test_version_is_defined_only_in_the_package(wheel: Path) -> None:
    """The metadata are made from it."""
    metadata = email.message_from_bytes(content(wheel)[f"rosterd-{__version__}.dist-info/METADATA"])
    assert metadata["Version"] == __version__
    for name in ("setup.cfg", "pyproject.toml", "README.md", "compose/Dockerfile", "compose/compose.yaml"):
        assert __version__ not in (TREE / name).read_text(encoding="utf-8"), name


def test_wheel_installs_on_later_pythons(wheel: Path) -> None:
    metadata = email.message_from_bytes(content(wheel)[f"rosterd-{__version__}.dist-info/METADATA"])
    assert "<" not in metadata["Requires-Python"]


def test_source_distribution_builds_the_same_wheel(tree: Path, wheel: Path, tmp_path: Path) -> None:
    sources = unpacked(built_sdist(tree, tmp_path / "sdist"), tmp_path / "unpacked")
    assert differences(content(built_wheel(sources, tmp_path / "wheel")), content(wheel)) == []


def test_two_builds_have_the_same_bytes(tmp_path: Path) -> None:
    """They do not depend on the umask and the time."""
    for build in (build_rosterd, build_serf_rpc, build_sdist):
        one = build(tmp_path / "one")
        previous = os.umask(0o077)
        try:
            other = build(tmp_path / "other")
        finally:
            os.umask(previous)
        assert one.read_bytes() == other.read_bytes()


@dataclass(frozen=True)
class Environment:
    """A virtual environment with only the packages that a balancer needs."""

    path: Path

    @property
    def share(self) -> Path:
        """The folder with template, settings and units."""
        return self.path / "share" / "rosterd"

    def runs(self, program: str, *arguments: str, **environ: str) -> str:
        """Run a program of this environment outside of the tree, and return its output."""
        done = subprocess.run(
            [self.path / "bin" / program, *arguments],
            cwd=self.path,
            env={key: value for key, value in os.environ.items() if key != "PYTHONPATH"} | environ,
            capture_output=True,
            text=True,
            timeout=INSTALL_S,
            check=False,
        )
        assert done.returncode == 0, done.stderr
        assert done.stderr == "" or program == "pip", done.stderr
        return done.stdout


@pytest.fixture(scope="module")
def environment(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Environment:
    """A new environment with the packages that docs/setups/by-hand.md installs."""
    made = Environment(tmp_path_factory.mktemp("environment"))
    subprocess.run([sys.executable, "-m", "venv", made.path], check=True, timeout=INSTALL_S)
    locked = TREE / "requirements" / "balancer.lock"
    wheels = ("--only-binary", ":all:")
    made.runs("pip", "install", "--quiet", "--no-compile", "--require-hashes", *wheels, "--requirement", str(locked))
    made.runs("pip", "install", "--quiet", "--no-deps", "--no-index", str(wheel))
    return made


def test_installation_with_locked_packages_is_complete(environment: Environment) -> None:
    """Every requirement in the metadata is locked, and `rosterd` runs."""
    environment.runs("pip", "check")
    assert environment.runs("rosterd", "--version") == f"rosterd {__version__}\n"
    assert "  run " in environment.runs("rosterd", "--help")
    assert "--dry-run" in environment.runs("rosterctl", "keys", "rotate", "--help")
    assert "--purge" in environment.runs("rosterctl", "leave", "--help")


def test_installed_settings_and_template_pass_the_check(environment: Environment) -> None:
    """The check uses a real HAProxy."""
    output = environment.runs(
        "rosterd",
        "check",
        "--settings",
        str(environment.share / "rosterd.toml"),
        ROSTERD_PROXY__TEMPLATE_FILE=str(environment.share / "haproxy.cfg.j2"),
        ROSTERD_PROXY__ERROR_503_FILE=str(environment.share / "errors" / "503.http"),
    )
    assert output.endswith("are valid\n")


def test_man_finds_the_manual_page(environment: Environment) -> None:
    """It searches in `share` beside each `bin` of the path."""
    page = environment.path / "share" / "man" / "man1" / "rosterd.1"
    assert page.read_bytes() == (TREE / "docs" / "man" / "rosterd.1").read_bytes()
    if shutil.which("man"):
        found = subprocess.run(
            ["man", "-w", "rosterd"],
            env=os.environ | {"PATH": f"{environment.path / 'bin'}:{os.environ['PATH']}", "MANPATH": ""},
            capture_output=True,
            text=True,
            timeout=RUN_S,
            check=False,
        )
        assert found.stdout.strip() == str(page)


@pytest.fixture(scope="module")
def with_pipx(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder in which pipx has installed the wheel, with the versions of the lock file."""
    folder = tmp_path_factory.mktemp("pipx")
    constraint = f"--constraint {TREE / 'requirements' / 'balancer.lock'}"
    places = {"PIPX_HOME": folder / "home", "PIPX_BIN_DIR": folder / "bin", "PIPX_MAN_DIR": folder / "man"}
    subprocess.run(
        [sys.executable, "-m", "pipx", "install", "--python", sys.executable, "--pip-args", constraint, wheel],
        env=os.environ | {name: str(place) for name, place in places.items()},
        check=True,
        capture_output=True,
        timeout=INSTALL_S,
    )
    return folder


def test_pipx_installs_command_and_manual_page(with_pipx: Path) -> None:
    done = subprocess.run([with_pipx / "bin" / "rosterd", "--version"], capture_output=True, text=True, check=True)
    assert done.stdout == f"rosterd {__version__}\n"
    page = with_pipx / "man" / "man1" / "rosterd.1"
    assert page.read_bytes() == (TREE / "docs" / "man" / "rosterd.1").read_bytes()


def test_init_from_a_wheel_writes_settings_and_an_agent_unit_that_works(with_pipx: Path, tmp_path: Path) -> None:
    """tests/machines/test_wheel.py starts them under systemd, and sends requests."""
    command = [with_pipx / "bin" / "rosterd", "init", "--dry-run", "--http-port=8080", "--address=10.0.0.1"]
    shown = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=RUN_S, check=True).stdout
    files = {path: textwrap.dedent(text) for path, text in re.findall(r"(?m)^(/\S+):\n((?:    .*\n)+)", shown)}
    assert files["/etc/rosterd/haproxy.cfg.j2"] == (TREE / "haproxy/haproxy.cfg.j2").read_text(encoding="utf-8")
    assert "NODE_ADDRESS=10.0.0.1\n" in files["/etc/rosterd-node/agent.env"]
    assert {"/usr/local/lib/systemd/system/rosterd.service", f"/{DROP_IN}"} <= files.keys()
    settings = tomllib.loads(files["/etc/rosterd/rosterd.toml"])
    assert settings["proxy"]["http_bind"] == ":8080"
    unit = files["/usr/local/lib/systemd/system/rosterd-agent.service"]
    assert f"SERF_RPC_AUTH_FILE={settings['serf']['auth_key_file']}\n" in unit
    keys = dict(re.findall(r"(?m)^(\w+)=(.*)$", unit))
    assert keys["WorkingDirectory"].startswith(str(with_pipx))
    # Without its environment file, the agent's launcher gets as far as checking its settings.
    agent = subprocess.run(
        keys["ExecStart"].split(), cwd=keys["WorkingDirectory"], env={}, capture_output=True, text=True, check=False
    )
    assert "NODE: missing" in agent.stderr


def test_init_refuses_an_installation_that_services_cannot_read(with_pipx: Path) -> None:
    """Pipx's default, the home directory, is as private as this temporary one."""
    assert not is_usable_by_services(with_pipx)
    assert is_usable_by_services(Path("/usr/bin"))
    done = subprocess.run([with_pipx / "bin" / "rosterd", "init"], capture_output=True, text=True, check=False)
    assert done.returncode == SetupRefused.exit_code
    assert ("PIPX_HOME=/opt/pipx" if os.geteuid() == 0 else "run it as root") in done.stderr
