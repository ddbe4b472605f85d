"""Reads a project's snapshots on a host without its lock, so also during a release."""

import contextlib
import json
from typing import Final

from rosterd_ctl.errors import CtlError
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import ROOT, project_folder
from rosterd_node.lock.protocol import parse_copy
from rosterd_node.lock.snapshots import ABOUT, FOLDER, Copy

_END_WITHIN_S: Final = 30.0
LISTING_PROGRAM: Final = f"""
import json, pathlib, sys
for about in pathlib.Path(sys.argv[1]).glob("[0-9]*/{ABOUT}"):
    try:
        print(json.dumps(dict(json.loads(about.read_bytes()), number=int(about.parent.name))))
    except FileNotFoundError:  # a release has just deleted it
        pass
"""
"""It is sent as text, since the image has no such program. The engine itself cannot list a folder."""


def list_snapshots(host: Host, project: str) -> list[Copy]:
    """Return a project's snapshots on a host, the newest last. A snapshot appears only once it is whole."""
    arguments = [
        "--rm",
        "--network=none",
        "--userns=host",
        "--cap-drop=ALL",
        "--cap-add=DAC_OVERRIDE",
        "--log-driver=none",
        "--security-opt=label=disable",
        f"--volume={ROOT}:{ROOT}:ro",
        "--entrypoint=python",
        host.image,
        "-c",
        LISTING_PROGRAM,
        f"{project_folder(project)}/{FOLDER}",
    ]
    with contextlib.closing(host.engine.run_attached(arguments, _END_WITHIN_S)) as program:
        lines = list(iter(program.receive, b""))
        exit_code, error = program.close()
    if exit_code:
        cause = error or f"exit code {exit_code}"
        raise CtlError(f"cannot list the snapshots on {host.name} ({cause}): check that host, and try again")
    copies = [parse_copy(json.loads(line)) for line in lines]
    return sorted(copies, key=lambda copy: copy.number)
