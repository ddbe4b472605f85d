"""Which files of a real clone count as private."""

import subprocess

import pytest

from rosterd_ctl.project.sources import Sources
from rosterd_ctl.project.umask import Umask
from tests.unit.ctl.world import bind

MARKER = "-----BEGIN OPENSSH " + "PRIVATE KEY-----"
TRACKED = {
    "compose.yaml": "",
    ".gitattributes": "sealed filter=crypt\n*.png filter=lfs\n",
    "site/index.php": "",
    "site/deep/er/caf\udce9 menu.html": "",
    "site/logo.png": "",
    "site/parser.php": f"if ($line == '{MARKER}') return 1;",
    "site/sealed": "",
    "site/read-only": "",
    "site/tls.pem": f"{MARKER}\r\n{'A' * 64}\r\n",
    "site/account.json": f'{{"key": "{MARKER}\\n{"A" * 64}\\n"}}',
    "site/old.pem": f"{MARKER}\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,0A\n\n{'A' * 64}\n",
    "site/store.p12": "",
}
ALWAYS_CLOSED = {".env", "uploads/", "sealed", "read-only", "tls.pem", "account.json", "old.pem", "store.p12"}


def shell(folder, script, umask=0o022):
    environ = {"PATH": "/usr/bin:/bin:/usr/local/bin", "GIT_CONFIG_NOSYSTEM": "1"}
    script = 'git() { command git -c user.name=a -c user.email=a@b -c protocol.file.allow=always "$@"; }; ' + script
    subprocess.run(["sh", "-ec", script], cwd=folder, env=environ, umask=umask, check=True, capture_output=True)


@pytest.fixture
def clone(tmp_path):
    for name, text in TRACKED.items():
        (tmp_path / "origin" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "origin" / name).write_text(text)
    shell(tmp_path, "git init theme; cd theme; touch style.css; git add .; git commit -m first")
    shell(tmp_path / "origin", "git init; git submodule add ../theme site/theme; ln -s site/.env link")
    shell(tmp_path / "origin", "git add .; git commit -m first")

    def under(umask):
        shell(tmp_path, "git clone --recurse-submodules origin clone", umask)
        shell(tmp_path / "clone/site", "touch .env; mkdir uploads; chmod 400 read-only", umask)
        return tmp_path / "clone"

    return under


def closed(folder, source="site"):
    def document(path):
        return {"services": {"web": {"volumes": [bind(path, "/srv", read_only=True)]}}}

    umask = Umask(folder / "compose.yaml")
    (mount,) = Sources(document(str(folder / source)), document(source), str, umask=umask).mounts["web"]
    return {name.removeprefix("content/") for name, mode in mount.modes.items() if not mode & 0o004}


@pytest.mark.parametrize(
    ("umask", "expected"), [(0o022, {"read-only"}), (0o027, ALWAYS_CLOSED), (0o077, ALWAYS_CLOSED)]
)
def test_umask_closes_only_what_may_be_secret(clone, umask, expected):
    assert closed(clone(umask)) == expected


@pytest.mark.parametrize("umask", [0o022, 0o027])
def test_file_or_folder_that_somebody_has_closed_further_stays_closed(clone, umask):
    folder = clone(umask)
    shell(folder, "chmod go= site/index.php site/deep")
    assert closed(folder) - ALWAYS_CLOSED == {"index.php", "deep/"}


def test_compose_file_that_somebody_has_closed_is_no_umask(clone):
    folder = clone(0o022)
    shell(folder, "chmod go= compose.yaml site/index.php site/deep")
    assert closed(folder) == {"read-only", "index.php", "deep/"}


def test_link_counts_as_its_target(clone, tmp_path):
    folder = clone(0o027)
    assert closed(folder, "link") == {"content"}
    (tmp_path / "current").symlink_to(folder)
    assert closed(tmp_path / "current") == ALWAYS_CLOSED


def test_nothing_is_opened_outside_a_repository(clone):
    folder = clone(0o027)
    shell(folder, "rm -rf .git")
    assert {"deep/", "index.php"} <= closed(folder)
