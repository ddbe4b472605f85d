"""The lock files have the requirements of setup.cfg, all with hashes, and no data of the machine that made them."""

import configparser
import re
import tomllib
from importlib.metadata import distributions
from pathlib import Path

import pytest
from packaging.markers import Marker
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version

from compose import own_python
from compose.containers.images import PYTHON

TREE = Path(__file__).parents[2]
LOCKS = {path.stem: path.read_text() for path in sorted((TREE / "requirements").glob("*.lock"))}
PYTHON_LOCK = LOCKS.pop("python")
PIN = re.compile(
    r"^(?P<name>[a-z0-9-]+)(?P<extras>\[[a-z0-9,-]+\])?==(?P<version>\S+)(?P<rest>[^\\\n]*(?:\\\n[^\\\n]*)*)",
    re.MULTILINE,
)


MARKER = re.compile(r"^ ; (?P<marker>[^\\\n]+?) ?(?:\\|$)")


def applies_here(rest: str) -> bool:
    """True if a pin applies to this machine and this Python."""
    found = MARKER.match(rest)
    return found is None or Marker(found["marker"]).evaluate()


def pins(lock: str) -> dict[str, tuple[Version, frozenset[str]]]:
    """Return version and hashes of each package in a lock file, for this machine and this Python."""
    return {
        canonicalize_name(pin["name"]): (
            Version(pin["version"]),
            frozenset(re.findall(r"--hash=(sha256:[0-9a-f]{64})\b", pin["rest"])),
        )
        for pin in PIN.finditer(LOCKS[lock])
        if applies_here(pin["rest"])
    }


def direct() -> list[tuple[str, Requirement]]:
    """Return each direct requirement with the lock files that must have it."""
    setup = configparser.ConfigParser()
    setup.read(TREE / "setup.cfg", encoding="utf-8")
    extras = setup["options.extras_require"]
    build = tomllib.loads((TREE / "pyproject.toml").read_text(encoding="utf-8"))["build-system"]["requires"]
    asked = {
        ("balancer", "dev"): setup["options"]["install_requires"] + extras["dns"] + extras["notify"],
        ("balancer", "webapp", "dev"): extras["node"],
        ("webapp", "dev"): extras["webapp"],
        ("registrar", "dev"): extras["registrar"],
        ("dev",): extras["dev"],
        ("apps",): extras["apps"],
        ("bench",): extras["bench"],
        ("docs",): extras["docs"],
        ("audit",): extras["audit"],
        ("coverage",): extras["coverage"],
        ("conda",): extras["conda"],
        ("oldest",): extras["oldest"] + extras["registrar"],
        ("build",): "\n".join(build),
    }
    return [
        (lock, Requirement(line))
        for locks, text in asked.items()
        for line in text.splitlines()
        if line.strip() and not line.startswith("#")
        for lock in locks
    ]


@pytest.mark.parametrize(("lock", "requirement"), direct(), ids=str)
def test_each_direct_dependency_is_locked_within_its_range(lock: str, requirement: Requirement) -> None:
    """The requirements are in setup.cfg and pyproject.toml."""
    if requirement.marker is not None and not requirement.marker.evaluate():
        assert f"\n{canonicalize_name(requirement.name)}==" in LOCKS[lock]
        return
    version, _ = pins(lock)[canonicalize_name(requirement.name)]
    assert requirement.specifier.contains(version)


@pytest.mark.parametrize("lock", LOCKS)
def test_each_pin_has_hashes(lock: str) -> None:
    """A single pin without a hash makes pip refuse the whole file."""
    assert pins(lock)
    assert [name for name, (_, hashes) in pins(lock).items() if not hashes] == []


def test_package_that_is_required_with_extras_is_pinned_with_them() -> None:
    """Otherwise pip before 24.1 selects the newest release, and refuses it because it has no hash."""
    wanted = {
        (canonicalize_name(requirement.name), extra)
        for distribution in distributions()
        for requirement in map(Requirement, distribution.requires or ())
        if requirement.marker is None or requirement.marker.evaluate({"extra": ""})
        for extra in requirement.extras
    }
    pinned = {
        (canonicalize_name(pin["name"]), extra)
        for pin in PIN.finditer(LOCKS["dev"])
        for extra in (pin["extras"] or "").strip("[]").split(",")
    }
    assert ("urllib3", "socks") in wanted
    assert wanted <= pinned


@pytest.mark.parametrize("lock", LOCKS)
def test_every_line_is_a_pin_or_a_hash(lock: str) -> None:
    """Options, addresses, folders and comments are not allowed, so a lock is the same on every machine."""
    allowed = re.compile(r"[a-z0-9-]+(\[[a-z0-9,-]+\])?==[^\s/@]+( ; [^\\/]+)? \\|    --hash=sha256:[0-9a-f]{64}( \\)?")
    assert [line for line in LOCKS[lock].splitlines() if not allowed.fullmatch(line)] == []


@pytest.mark.parametrize("lock", ["balancer", "webapp", "registrar"])
def test_deployed_packages_have_the_tested_versions(lock: str) -> None:
    """Their hashes are the same too."""
    tested = pins("dev")
    assert {name: pin for name, pin in pins(lock).items() if tested.get(name) != pin} == {}


def test_each_kind_of_machine_gets_the_same_python() -> None:
    one, other = (
        {pin.name: pin.version for pin in own_python.pins_of(PYTHON_LOCK, each)} for each in own_python.SUBDIRS
    )
    assert one == other
    assert one["python"].startswith(f"{PYTHON}.")
