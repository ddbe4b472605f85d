"""The Python that we ship, fetched from conda-forge by Debian's own."""

import re
import shutil
import subprocess

import pytest

from compose import own_python
from compose.containers.images import PYTHON
from tests.support.packages import TREE


def fetch(tree, folder):
    command = ["/usr/bin/python3", tree / "compose" / "own_python.py", folder]
    return subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)


@pytest.fixture(scope="module")
def python(tmp_path_factory):
    folder = tmp_path_factory.mktemp("own") / "python"
    done = fetch(TREE, folder)
    assert done.returncode == 0, done.stderr
    return folder.rename(folder.with_name("moved")) / "bin" / "python3"


def test_it_can_be_moved_and_trusts_the_systems_authorities(python):
    code = "import ctypes, decimal, pyexpat, sqlite3, ssl, sys\n"
    code += "print(sys.version, ssl.create_default_context().get_ca_certs())"
    output = subprocess.check_output([python, "-I", "-c", code], env={}, text=True)
    assert output.startswith(f"{PYTHON}.")
    assert "ISRG Root X1" in output


def test_file_with_another_hash_leaves_nothing(tmp_path):
    for name in ("compose/own_python.py", "requirements/conda.lock"):
        (tmp_path / name).parent.mkdir()
        shutil.copy(TREE / name, tmp_path / name)
    wrong = re.sub("[0-9a-f]{64}", "0" * 64, own_python.LOCK.read_text(encoding="ascii"))
    (tmp_path / "requirements/python.lock").write_text(wrong)
    done = fetch(tmp_path, tmp_path / "opt/python")
    assert (done.returncode, "another hash" in done.stderr) == (1, True)
    assert list((tmp_path / "opt").iterdir()) == []
