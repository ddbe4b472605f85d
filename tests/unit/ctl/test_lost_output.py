"""Output onto a full disk, and the archive that such a disk leaves."""

import os
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from rosterd_ctl.cluster.script import SCRIPT, run_script
from rosterd_ctl.errors import CtlError
from rosterd_node.hosts.lifecycle import is_whole_backup

# Like the real one, it ignores a failed write. A container's shell runs in the test's folder.
DOCKER = r"""#!/bin/sh
for last; do :; done
case $* in
    *rosterd-upgrade) exit 1 ;;
    run*"tar -cz"*)
        [ ! -e broken ] || exit 1
        sh -ec "$(echo "$last" | sed 's,/var/lib,lib,')" >output || exit
        head -c "${RECEIVED:-1G}" output ;;
    run*) echo word ;;
esac
exit 0
"""


@pytest.fixture
def host(tmp_path):
    files = {"docker": DOCKER, "lib/cluster/host.json": "{}", "lib/cluster/keyring": "[]", "lib/rosterd/key": "old"}
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    (tmp_path / "docker").chmod(0o755)

    def run(words):
        environ = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "TMPDIR": str(tmp_path)}
        command = ["sh", "-c", f'sh "$0" {words}', SCRIPT]
        return subprocess.run(command, cwd=tmp_path, env=environ, input=b"", capture_output=True, check=False)

    return run


@pytest.mark.parametrize("command", ["backup", "token", "token --balancer", "firewall", "init"])
def test_script_fails_if_its_output_is_lost(host, command):
    written = host(command)
    assert (written.returncode, bool(written.stdout)) == (0, True)
    assert host(f"{command} >/dev/full").returncode == 1


def test_failure_of_docker_is_not_taken_for_a_changed_file(host, tmp_path):
    (tmp_path / "broken").touch()
    assert host("backup").returncode == 1


def test_only_a_whole_archive_counts_as_a_backup(host, tmp_path):
    archive = host("backup").stdout
    assert is_whole_backup(archive)
    assert not any(is_whole_backup(archive[:length]) for length in range(len(archive)))
    (tmp_path / "lib/cluster/keyring").unlink()
    assert not is_whole_backup(host("backup").stdout)


@pytest.mark.usefixtures("host")
def test_rosterctl_writes_no_archive_that_a_closed_stream_has_cut(tmp_path, monkeypatch, capfdbinary):
    def back_up(**variables):
        engine = SimpleNamespace(url="", environ={"PATH": f"{tmp_path}:{os.environ['PATH']}", **variables})
        return run_script(engine, ["backup"], tmp_path)

    monkeypatch.chdir(tmp_path)
    for length in ("0", "100", "-1"):
        with pytest.raises(CtlError):
            back_up(RECEIVED=length)
    assert back_up() == 0
    assert is_whole_backup(capfdbinary.readouterr().out)


@pytest.mark.parametrize("statement", ["print('own')", "relay(['sh', '-c', 'echo relayed; exit 0'], os.environ)"])
def test_rosterctl_fails_if_its_output_is_lost(statement):
    imports = "import os; from rosterd_ctl.cli.stdout import check_writes; from rosterd_ctl.output import relay"
    program = f"{imports}; check_writes(); {statement}"
    with Path("/dev/full").open("wb") as full:
        done = subprocess.run([sys.executable, "-c", program], stdout=full, stderr=subprocess.PIPE, check=False)
    assert done.returncode == 1
    assert b"CtlError" in done.stderr.splitlines()[-1]
