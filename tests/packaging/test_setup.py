"""The handling of .venv by compose/setup, tested on a small tree that needs no package index."""

import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
import zipfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

SETUP = Path(__file__).parents[2] / "compose" / "setup"
LOCKS = ("balancer", "webapp", "dev", "build")
PYPROJECT = '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]\n'
BACKEND = '''
"""Builds an empty editable wheel."""
import pathlib, zipfile

METADATA = "Metadata-Version: 2.1\\nName: small\\nVersion: 1.0\\n"
WHEEL = "Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\nTag: py3-none-any\\n"

def build_editable(folder, config_settings=None, metadata_directory=None):
    name = "small-1.0-py3-none-any.whl"
    with zipfile.ZipFile(pathlib.Path(folder, name), "w") as wheel:
        wheel.writestr("small-1.0.dist-info/METADATA", METADATA)
        wheel.writestr("small-1.0.dist-info/WHEEL", WHEEL)
        wheel.writestr("small-1.0.dist-info/RECORD", "")
    return name
'''


def run(tree: Path, *arguments: str, **environment: str) -> subprocess.CompletedProcess[str]:
    """Run the tree's own compose/setup, with the Python of these tests and without an index."""
    return subprocess.run(
        [tree / "compose" / "setup", *arguments],
        env=os.environ | {"PYTHON": sys.executable, "PIP_NO_INDEX": "1"} | environment,
        capture_output=True,
        text=True,
        check=False,
        timeout=120,
    )


def make_tree(tree: Path) -> Path:
    """Make a project with empty lock files and its own build backend."""
    (tree / "compose").mkdir(parents=True)
    shutil.copy(SETUP, tree / "compose" / "setup")
    (tree / "requirements").mkdir()
    for lock in LOCKS:
        (tree / "requirements" / f"{lock}.lock").write_text("")
    (tree / "setup.cfg").write_text("")
    (tree / "pyproject.toml").write_text(PYPROJECT)
    (tree / "backend.py").write_text(BACKEND)
    return tree


@pytest.fixture(scope="module")
def tree(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A small tree after the set-up for the demo."""
    tree = make_tree(tmp_path_factory.mktemp("setup") / "tree")
    result = run(tree, "demo")
    assert result.returncode == 0, result.stderr
    return tree


def change_lock(tree: Path) -> None:
    """Change the required packages."""
    with (tree / "requirements" / "webapp.lock").open("a") as lock:
        lock.write("# changed\n")


def lose_interpreter(tree: Path) -> None:
    """Leave a .venv whose Python was removed from the machine."""
    python = tree / ".venv" / "bin" / "python"
    python.unlink()
    python.symlink_to(tree / "gone")


def test_second_run_changes_and_prints_nothing(tree: Path) -> None:
    (tree / ".venv" / "mine").touch()
    result = run(tree, "demo")
    assert (result.returncode, result.stdout, result.stderr) == (0, "", "")
    assert (tree / ".venv" / "mine").exists()


@pytest.mark.parametrize("damage", [change_lock, lose_interpreter])
def test_stale_or_broken_venv_is_replaced(tree: Path, damage: Callable[[Path], None]) -> None:
    """The set-up prints a line about it."""
    (tree / ".venv" / "surplus").touch()
    damage(tree)
    result = run(tree, "demo")
    assert result.returncode == 0, result.stderr
    assert "making it anew" in result.stdout
    assert not (tree / ".venv" / "surplus").exists()
    assert run(tree, "demo").stdout == ""


def test_set_up_for_tests_adds_its_packages_to_those_of_the_demo(tree: Path) -> None:
    """The .venv serves both afterwards."""
    (tree / ".venv" / "mine").touch()
    result = run(tree, "test")
    assert result.returncode == 0, result.stderr
    assert "adding what the tests and checks need" in result.stdout
    assert (tree / ".venv" / "mine").exists()
    assert run(tree, "demo").stdout == run(tree, "test").stdout == ""


def test_failed_set_up_leaves_no_stamp_and_shows_pips_error(tmp_path: Path) -> None:
    """Without a stamp, the next run does not take the .venv as complete."""
    tree = make_tree(tmp_path / "tree")
    (tree / "requirements" / "balancer.lock").write_text(f"jinja2==3.1.6 --hash=sha256:{'0' * 64}\n")
    result = run(tree, "demo")
    assert result.returncode == 1
    assert "jinja2==3.1.6" in result.stderr
    assert "pip could not install the locked packages" in result.stderr
    assert list((tree / ".venv").glob(".ready-*")) == []


def test_set_up_works_in_a_path_with_blanks_and_other_characters(tmp_path: Path) -> None:
    """The programs in .venv start there too."""
    tree = make_tree(tmp_path / "a clöne")
    result = run(tree, "demo")
    assert (result.returncode, result.stderr) == (0, "")
    assert run(tree, "demo").stdout == ""
    assert subprocess.run([tree / ".venv" / "bin" / "pip", "--version"], check=False, timeout=60).returncode == 0


def test_unknown_level_is_wrong_usage(tmp_path: Path) -> None:
    """The error lists the levels, and nothing is changed."""
    tree = make_tree(tmp_path / "tree")
    result = run(tree, "everything")
    levels = "demo|test|lint|bench|coverage|e2e|faults|apps|examples|browser|monitoring|matrix|deb|machines|fresh"
    assert (result.returncode, result.stderr) == (
        2,
        f"usage: compose/setup [{levels}]\n",
    )
    assert not (tree / ".venv").exists()


def test_unsupported_python_is_an_error_before_any_change(tmp_path: Path) -> None:
    tree = make_tree(tmp_path / "tree")
    result = run(tree, "demo", PYTHON="/bin/true")
    assert result.returncode == 1
    assert "PYTHON=/bin/true" in result.stderr
    assert not (tree / ".venv").exists()


def test_missing_packages_are_named_on_a_system_without_apt(tmp_path: Path) -> None:
    """They must be installed by hand there."""
    tree = make_tree(tmp_path / "tree")
    result = run(tree, "demo", PATH=str(tools_without_apt(tmp_path)))
    assert result.returncode == 1
    assert "serf" in result.stderr
    assert "apt-get" in result.stderr
    assert not (tree / ".venv").exists()


def tools_without_apt(tmp_path: Path) -> Path:
    """Return a folder with the few programs that the set-up itself needs."""
    tools = tmp_path / "tools"
    tools.mkdir()
    for name in ("sh", "dirname", "readlink", "cat", "sha256sum", "flock", "id", "mktemp", "rm"):
        (tools / name).symlink_to(shutil.which(name) or name)
    return tools


def test_error_for_a_python_without_venv_names_only_the_package_for_venv(tmp_path: Path) -> None:
    """Debian has a separate package for venv."""
    tree = make_tree(tmp_path / "tree")
    python = tmp_path / "python3"
    python.write_text(f'#!/bin/sh\ncase "$*" in *ensurepip*) exit 1 ;; esac\nexec {sys.executable} "$@"\n')
    python.chmod(0o755)
    result = run(tree, "demo", PATH=str(tools_without_apt(tmp_path)), PYTHON=str(python))
    assert result.returncode == 1
    assert f"python{sys.version_info[0]}.{sys.version_info[1]}-venv" in result.stderr
    assert "python3-venv" not in result.stderr


def test_output_of_pip_is_printed_only_if_the_set_up_fails(tmp_path: Path) -> None:
    tree = make_tree(tmp_path / "tree")
    wheel = make_wheel(tmp_path / "wheels")
    links = f"/no/such/folder {wheel.parent}"
    lock = tree / "requirements" / "balancer.lock"
    lock.write_text(f"tiny==1.0 --hash=sha256:{'0' * 64}\n")
    refused = run(tree, "demo", PIP_FIND_LINKS=links)
    assert refused.returncode == 1
    assert "/no/such/folder" in refused.stderr
    lock.write_text(f"tiny==1.0 --hash=sha256:{hashlib.sha256(wheel.read_bytes()).hexdigest()}\n")
    accepted = run(tree, "demo", PIP_FIND_LINKS=links)
    assert (accepted.returncode, accepted.stderr) == (0, "")
    assert all(line.startswith("setup: ") for line in accepted.stdout.splitlines())


def make_wheel(folder: Path) -> Path:
    """Make a wheel with only its metadata."""
    folder.mkdir()
    wheel = folder / "tiny-1.0-py3-none-any.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        archive.writestr("tiny-1.0.dist-info/METADATA", "Metadata-Version: 2.1\nName: tiny\nVersion: 1.0\n")
        archive.writestr("tiny-1.0.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        archive.writestr("tiny-1.0.dist-info/RECORD", "")
    return wheel


@pytest.fixture
def other_users_venv() -> Iterator[tuple[Path, list[str]]]:
    """A tree with a .venv that a user cannot replace, and the prefix that runs a command as this user."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder).chmod(0o755)
        tree = make_tree(Path(folder) / "tree")
        locked = tree / ".venv" / "lib"
        locked.mkdir(parents=True)
        (locked / "a file").touch()
        locked.chmod(0o555)
        as_user: list[str] = []
        if os.geteuid() == 0:
            for path in (tree, *tree.rglob("*")):
                if locked not in (path, path.parent):
                    os.chown(path, 65534, 65534)
            as_user = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
        yield tree, as_user
        locked.chmod(0o755)


def test_venv_of_another_user_is_an_error_with_a_remedy(other_users_venv: tuple[Path, list[str]]) -> None:
    """The error is one line, and nothing is removed."""
    tree, as_user = other_users_venv
    result = subprocess.run(
        [*as_user, str(tree / "compose" / "setup"), "demo"], capture_output=True, text=True, check=False, timeout=60
    )
    assert result.returncode == 1
    assert len(result.stderr.splitlines()) == 1
    assert f"remove it first: sudo rm -rf '{tree}/.venv'" in result.stderr
    assert (tree / ".venv" / "lib" / "a file").exists()


def test_error_for_a_tree_that_cannot_be_written_names_it(other_users_venv: tuple[Path, list[str]]) -> None:
    """The user may not change the folder itself here."""
    tree, as_user = other_users_venv
    if as_user:
        os.chown(tree, 0, 0)
    tree.chmod(0o555)
    result = subprocess.run(
        [*as_user, str(tree / "compose" / "setup"), "demo"], capture_output=True, text=True, check=False, timeout=60
    )
    tree.chmod(0o755)
    assert result.returncode == 1
    assert len(result.stderr.splitlines()) == 1
    assert f"{tree}: " in result.stderr
    assert "cannot write there" in result.stderr
