"""The precompiled fragments, in a copy of the package."""

import os
import runpy
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import rosterd
from rosterd.config.editing.files import with_current_shipped
from rosterd.config.templates.template import Template
from rosterd.config.templates.template_engine import rendered
from rosterd.config.templates.template_types import pickled
from rosterd.config.templates.template_variables import variables
from rosterd.settings import ProxySettings, ServiceSettings
from tests.support.rendering import extending

PACKAGE = Path(rosterd.__file__).parent

RENDER_AS_OTHER_USER = """
import os, pickle, sys
from rosterd.config.templates.server_loops import whole

def name_compiled(event, arguments):
    if event == "compile" and str(arguments[1]).endswith(".j2"):
        print(arguments[1], file=sys.stderr)

os.geteuid, os.access = lambda: -1, lambda *_: False
sys.addaudithook(name_compiled)
print(whole(*pickle.load(sys.stdin.buffer), 10**6, {}), end="")
"""


def test_only_the_users_file_is_compiled(tmp_path):
    shutil.copytree(PACKAGE, tmp_path / "rosterd")
    subprocess.run([sys.executable, "-m", "rosterd.config.precompile"], cwd=tmp_path, check=True)
    template = with_current_shipped(Template("own.j2", extending(frontend="# own")))
    given = variables("s", ProxySettings(), [ServiceSettings(name="shop")], ())
    command = [sys.executable, "-c", RENDER_AS_OTHER_USER]
    done = subprocess.run(command, input=pickled((template, given)), cwd=tmp_path, capture_output=True, check=True)
    assert done.stderr.split() == [b"own.j2"]
    assert done.stdout.decode() == rendered(template, given)


@pytest.mark.parametrize("flaw", ["owned", "writable file", "writable folder", "cut", "new source", "new compiler"])
def test_entry_is_ignored(tmp_path, monkeypatch, flaw):
    module, writable, source = shutil.copy(PACKAGE / "config" / "templates" / "precompiled.py", tmp_path), [], "source"
    monkeypatch.setattr(os, "geteuid", lambda: -1)
    monkeypatch.setattr(os, "access", lambda path, _mode: path in writable)
    runpy.run_path(module)["store"]("name", source, "code")
    assert runpy.run_path(module)["load"]("name", source) == "code"
    (entry,) = tmp_path.glob("*/*.fragment")
    match flaw:
        case "owned":
            monkeypatch.setattr(os, "geteuid", os.getuid)
        case "writable file":
            writable.append(entry)
        case "writable folder":
            writable.append(entry.parent)
        case "cut":
            os.truncate(entry, 12)
        case "new source":
            source = "another"
        case "new compiler":
            (tmp_path / "template_engine.py").write_text("# upgraded")
    assert runpy.run_path(module)["load"]("name", source) is None
