"""Installs an earlier release from the git history, for the tests and the benchmark."""

import importlib.metadata
import os
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

TREE = Path(__file__).resolve().parents[1]
WITHIN_S = 300


def output_of(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, timeout=WITHIN_S, check=False, **options)
    assert done.returncode == 0, done.stderr
    return done.stdout


@dataclass(frozen=True)
class Release:
    """A source tree and its command; without `program` it is the present one."""

    tree: Path
    program: tuple[str, ...] = ()
    site: Path | None = None

    @property
    def version(self) -> str:
        return re.search('__version__ = "(.*)"', (self.tree / "daemon" / "rosterd" / "__init__.py").read_text())[1]

    @property
    def handler(self):
        """The program that sets the state of a web node."""
        (found,) = (*self.tree.glob("haproxy/node/state_handler.py"), *self.tree.glob("compose/node/state_handler.py"))
        return found

    @property
    def environ(self) -> dict[str, str]:
        """With these variables, Python finds the release's packages."""
        path = os.pathsep.join(str(each) for each in (self.tree / "daemon", self.tree, self.site) if each)
        return os.environ | {"PYTHONPATH": path}

    def python(self, *arguments):
        """Run Python with the release's packages, and return its output."""
        return output_of(sys.executable, *arguments, cwd=self.tree, env=self.environ)


PRESENT = Release(TREE)


def install(commit: str, directory: Path) -> Release:
    """Install a release with its locked dependencies; those that this environment has in that version are shared."""
    tree, site, program = directory / "tree", directory / "site", directory / "bin" / "rosterd"
    for each in (tree, site, program.parent, directory / "share"):
        each.mkdir(parents=True)
    # With the modes of a checkout, its images share the build cache of today's.
    output_of("git", "-C", TREE, "-c", "tar.umask=user", "archive", "--output", directory / "tree.tar", commit)
    output_of("tar", "-xf", directory / "tree.tar", "-C", tree, "--exclude=tests")
    _port_to_python_3_14(tree)
    (directory / "share" / "rosterd").symlink_to(tree / "haproxy")
    lock = (tree / "requirements" / "balancer.lock").read_text(encoding="utf-8")
    present = {(re.sub("[-_.]+", "-", each.name.lower()), each.version) for each in importlib.metadata.distributions()}
    pins = re.finditer(r"^([a-z0-9-]+)\S*==(\S+)(?:.*\\\n)*.*\n", lock, re.MULTILINE)
    if missing := "".join(pin[0] for pin in pins if pin.groups() not in present):
        (directory / "missing.lock").write_text(missing, encoding="utf-8")
        output_of(
            *(sys.executable, "-m", "pip", "install", "--require-hashes", "--only-binary", ":all:", "--no-deps"),
            *("--no-compile", "--target", site, "-r", directory / "missing.lock"),
        )
    path = [str(tree / "daemon"), str(site)]
    program.write_text(
        f"#!{sys.executable}\nimport sys\nsys.path[:0] = {path}\nfrom rosterd.__main__ import main\nmain()\n"
    )
    program.chmod(0o755)
    return installed_in(directory)


def _port_to_python_3_14(tree):
    """Rename an attribute of a thread in rosterctl 0.7.0 and 0.8.0, since `Thread` now has one of that name."""
    for file in tree.glob("daemon/rosterd_ctl/apply/switch.py"):
        source = file.read_text(encoding="utf-8")
        file.write_text(re.sub(r"self\._context\b", "self._apply_context", source), encoding="utf-8")


def installed_in(directory: Path) -> Release:
    """Return the release that `install` has put into a directory."""
    return Release(directory / "tree", (str(directory / "bin" / "rosterd"),), directory / "site")
