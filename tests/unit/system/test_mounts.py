"""Real mounts: the folder `host` stands for the host, and `in` for the container."""

import json
import subprocess
import sys

import pytest

from tests.support.mounting import with_mounts

LOOK_EDIT_LOOK = """
import json, os, pathlib, subprocess, sys
from rosterd.system.mounts import TABLE, MountedFiles

folder, first_path, path, edit = sys.argv[1:]
os.chdir(folder)
files = MountedFiles()
files.stale_among([pathlib.Path(first_path)], TABLE.read_bytes())
subprocess.run(["sh", "-ec", edit], check=True)
stale = files.stale_among([pathlib.Path(path)], TABLE.read_bytes())
print(json.dumps({os.path.relpath(each.file): each.renamed_to for each in stale}))
"""

ALONE = "mount --bind host/f in/f"
SED = "sed -i s/a/b/ host/f"
OVERLAY = "mkdir up work; mount -t overlay -o lowerdir=host,upperdir=up,workdir=work overlay in"
LINKED = "mkdir host/..1; mv host/f host/..1; ln -s ..1 host/..data; ln -s ..data/f host/f"
RELINK = "mkdir host/..2; echo b >host/..2/f; ln -sfn ..2 host/..data; rm -r host/..1"
"""How Kubernetes lays out a ConfigMap, and updates it."""


def stale_after(folder, mounts, edit, path="in/f", first_path=None):
    # In memory, since an overlay cannot have its upper layer on another one.
    setup = f'mount -t tmpfs tmpfs .; cd "$0"; mkdir host in; echo a >host/f; touch in/f; {mounts}'
    command = [
        *with_mounts(setup, folder),
        sys.executable,
        "-c",
        LOOK_EDIT_LOOK,
        folder,
        first_path or path,
        path,
        edit,
    ]
    return json.loads(subprocess.check_output(command))


@pytest.mark.parametrize(
    ("mounts", "edit", "path", "expected"),
    [
        pytest.param(ALONE, SED, "in/f", {"in/f": ""}, id="sed"),
        pytest.param(f"{ALONE}; {SED}", ":", "in/f", {"in/f": ""}, id="before the start"),
        pytest.param(ALONE, f"ln host/f host/kept; {SED}", "in/f", {"in/f": ""}, id="hard link as a backup"),
        pytest.param(ALONE, "sed -i.bak s/a/b/ host/f", "in/f", {"in/f": "f.bak"}, id="renamed to a backup"),
        pytest.param(f"{ALONE}; mv host/f host/f~", ":", "in/f", {"in/f": "f~"}, id="backup before the start"),
        pytest.param(f"{ALONE}; ln -s in/f link", SED, "link", {"in/f": ""}, id="behind a link"),
        pytest.param(ALONE, SED, "in", {"in/f": ""}, id="in a folder of certificates"),
        pytest.param(f"{LINKED}; {ALONE}", RELINK, "in/f", {"in/f": ""}, id="subPath of a ConfigMap"),
        pytest.param("touch 'in/ä b'; mount --bind host/f 'in/ä b'", SED, "in/ä b", {"in/ä b": ""}, id="odd name"),
    ],
)
def test_replaced_source_is_found(tmp_path, mounts, edit, path, expected):
    assert stale_after(tmp_path, mounts, edit, path) == expected


@pytest.mark.parametrize(
    ("mounts", "edit"),
    [
        pytest.param(ALONE, "echo b >host/f; chmod 600 host/f", id="edit in place"),
        pytest.param(ALONE, "mv host/f host/f~; mv host/f~ host/f", id="renamed back"),
        pytest.param(ALONE, "mv host elsewhere", id="moved with its folder"),
        pytest.param(ALONE, "echo b >host/g; umount in/f; mount --bind host/g in/f", id="mounted anew"),
        pytest.param(ALONE, f"{SED}; mount --bind host in", id="hidden by its folder"),
        pytest.param("mv host/f host/f.prod; mount -o bind,ro host/f.prod in/f", ":", id="secret with another name"),
        pytest.param("touch in/other; mount --bind host/f in/other", SED, id="file of another program"),
        pytest.param("mount --bind host in", SED, id="mounted folder"),
        pytest.param(f"{LINKED}; mount --bind host in", RELINK, id="ConfigMap"),
        pytest.param(OVERLAY, "echo b >>in/f; sed -i s/a/c/ in/f", id="overlay"),
    ],
)
def test_no_false_alarm(tmp_path, mounts, edit):
    assert stale_after(tmp_path, mounts, edit) == {}


@pytest.mark.parametrize(("edit", "expected"), [("sed -i.bak s/a/b/ host/f", {"in/f": "f.bak"}), (":", {})])
def test_file_that_comes_into_use_is_compared_with_its_earlier_name(tmp_path, edit, expected):
    assert stale_after(tmp_path, ALONE, edit, first_path="in/other") == expected
