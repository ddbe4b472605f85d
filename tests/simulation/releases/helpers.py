"""The programs of rosterd's short-lived containers. They are the real ones, on the folder of a simulated host."""

import json
import re
import subprocess

from rosterd_ctl.remote.running import ROOT
from rosterd_ctl.remote.sockets import READ_TABLES
from rosterd_ctl.transfer.late_copy import FETCH
from rosterd_node.lock import copier

NO_LISTENER = "sl local_address rem_address st\n"


def run_helper(docker, container):
    """Run a container's entrypoint to its end, and return its exit code and its output."""
    sources = [bind.partition(":")[0] for bind in container.binds]
    for source in sources:  # the engine creates what a bind lacks
        if not source.startswith("/"):
            docker.create_volume(source)
        if not _real_path(docker, source).exists():
            _real_path(docker, source).mkdir(parents=True)
    if copier.MODULE in container.entrypoint:
        return _copy(docker, json.loads(container.entrypoint[-1]), sources[0])
    if container.entrypoint == READ_TABLES:
        return 0, NO_LISTENER
    return _run_on_projects(docker, container.entrypoint)


def run_copy_script(docker, command, archive):
    """Run the script of a `docker run` of `--copy-data`, and return its exit code and its output.

    For that time, its folder is moved to where the container would have it.
    """
    mount, *_socket = (word.removeprefix("--volume=") for word in command if word.startswith("--volume="))
    source, target, *_ = mount.split(":")
    assert target == "/store/data", "the copy of a single file is not simulated"
    folder, store = docker.path_of(source), docker.root / "store"
    script, *arguments = command[command.index("-c") + 1 :]
    if FETCH in script:
        _, container, _, path, *_ = arguments
        script, archive = script.replace(FETCH, "cat"), docker.pack(container, path)
    arguments = [argument.replace("/store", str(store)) for argument in arguments]
    script = re.sub(r"/store\b|/tmp\b", str(store), script).replace("sync -f", "true")
    store.mkdir(exist_ok=True)
    if not folder.exists():
        folder.mkdir(parents=True)
    folder.rename(store / "data")
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(["bash", "-c", script, *arguments], cwd=store, **pipes) as process:
        output, _ = process.communicate(archive)
    (store / "data").rename(folder)
    return process.returncode, output


def _real_path(docker, source):
    """The warden knows its folder by the real path already."""
    return docker.path_of(source.removeprefix(str(docker.root)))


def _copy(docker, request, folder):
    live = {source: docker.path_of(source) for source in request["sources"]}
    try:
        copier.carry_out(request, _real_path(docker, folder), live)
    except OSError as error:
        return 1, str(error)
    return 0, ""


def _run_on_projects(docker, command):
    paths = [word for word in command if word.startswith("/")]
    assert all(path.startswith(ROOT) and ".." not in path for path in paths), f"{command} leaves the projects' folder"
    words = [str(docker.path_of(word)) if word in paths else word for word in command]
    done = subprocess.run(words, capture_output=True, text=True, check=False, cwd=docker.root)
    return done.returncode, (done.stdout + done.stderr).replace(str(docker.root), "")
