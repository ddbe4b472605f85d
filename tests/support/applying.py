"""A balancer whose settings have a folder of their own, like /etc/rosterd, and an operator's copy of that folder."""

import json
import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from rosterd_node.files import Rights, replace_file
from testbed.balancer import Balancer, Json
from tests.support.own_file import HEAD, backend

REFUSED = 16
TEMPLATE = "haproxy.cfg.j2"
GOOD_CHECK, WRONG_CHECK = "http-check expect status 200", "http-check expect status 204"
BACKEND = backend("nodes", "option httpchk GET /check", GOOD_CHECK, options="check inter 1s")


@dataclass(frozen=True)
class Edited:
    """`etc` is the balancer's folder. `public` and `private` are the operator's."""

    balancer: Balancer
    etc: Path
    public: Path
    private: Path

    @property
    def store(self) -> Path:
        return self.etc.with_name(".etc.apply")

    def load_directly(self) -> None:
        """Have HAProxy run the operator's files in a new worker, without `apply`."""
        shutil.copytree(self.public, self.etc, dirs_exist_ok=True, copy_function=_replace_if_other)
        done = self.balancer.daemon.command("reload")
        assert done.returncode == 0, done.stderr
        self.balancer.until(lambda: not self.balancer.daemon.status()["changed_files"], "HAProxy to have all files")
        self.balancer.wait_converged()

    def installed(self) -> dict[str, tuple[bytes, int]]:
        """Return the content and the mode of each file."""
        files = (each for each in self.etc.rglob("*") if each.is_file() and each.suffix != ".log")
        return {str(each.relative_to(self.etc)): (each.read_bytes(), each.stat().st_mode) for each in files}

    def replace(self, name: str, old: str, new: str) -> None:
        text = (self.public / name).read_text()
        assert old in text
        (self.public / name).write_text(text.replace(old, new))

    def add_rule(self, name: str) -> None:
        """Refuse the clients in a list of the balancer's folder."""
        rule = f"    http-request deny if {{ src -f {self.etc / name} }}\n"
        self.replace(TEMPLATE, "    default_backend", f"{rule}    default_backend")


def _replace_if_other(source: str, target: str) -> None:
    """For a file that has just been rewritten in place, a reload may take the last complete copy."""
    content = Path(source).read_bytes()
    if not Path(target).exists() or Path(target).read_bytes() != content:
        replace_file(Path(target), content, Rights(0o644))


def apply(site: Edited, *options: str) -> Json:
    """Apply both folders, and return the JSON."""
    done = site.balancer.daemon.command("apply", str(site.public), "--private", str(site.private), "--json", *options)
    assert done.stdout, done.stderr
    outcome: Json = json.loads(done.stdout)
    assert done.returncode == (REFUSED if outcome["error"] else 0), done.stderr
    return outcome


@contextmanager
def edited(directory: Path, webs: int = 2) -> Iterator[Edited]:
    """Run such a balancer with this many web nodes."""
    if os.geteuid() != 0:
        pytest.skip("`rosterd apply` needs root")
    etc, public, private = (directory / name for name in ("etc", "public", "private"))
    for folder in (etc, public, private):
        folder.mkdir()
    settings = {"proxy": {"template_file": str(etc / TEMPLATE)}, "reload": {"watch_files": True}}
    with Balancer(directory, settings | {"services": [{"name": "nodes", "match": {"role": "backend"}}]}) as balancer:
        balancer.daemon.directory = etc
        balancer.write_settings()
        (etc / TEMPLATE).write_text(
            HEAD.replace("defaults\n", "defaults\n    option idle-close-on-response\n") + BACKEND
        )
        shutil.copytree(etc, public, dirs_exist_ok=True)
        balancer.start()
        balancer.wait_served(*(balancer.add_web() for _ in range(webs)))
        yield Edited(balancer, etc, public, private)
