"""A site that keeps its data in a volume, and has each release take a snapshot of it."""

import shutil
from pathlib import Path

from testbed.containers.hosts import Host
from testbed.containers.lab import Lab
from testbed.polling import until


def journal_site(folder: Path, image: str) -> dict[str, object]:
    """Copy the app into a project's folder, and return its service, which needs a volume `journal`.

    The version `broken` migrates the data, passes its health check, and fails the rehearsal.
    """
    folder.mkdir(exist_ok=True)
    shutil.copy(Path(__file__).with_name("journal_app.py"), folder)
    return {
        "image": image,
        "labels": ["rosterd.hosts=journal", "rosterd.try=/page"],
        "volumes": ["journal:/data", "./journal_app.py:/app/plain.py:ro"],
        "restart": "unless-stopped",
        "x-rosterd": {"snapshot": True},
    }


def read_journal(lab: Lab, balancer: Host) -> list[str]:
    """Return the version that serves, and then the lines of its data."""

    def served() -> list[str]:
        response = lab.stranger.get(balancer.address, "journal/")
        return response.body.split() if response.status == 200 else []

    return until(served, "the journal", every_s=0.3)


def write_journal(balancer: Host) -> None:
    balancer.run("curl -fsS -m 40 --noproxy '*' -X POST -H 'Host: journal' http://127.0.0.1/")


def listed_snapshots(output: str) -> list[list[str]]:
    """Return the number, the host and the site of each row that `rosterctl snapshots` has printed."""
    return [line.split()[:3] for line in output.splitlines() if line[:1].isdigit()]
