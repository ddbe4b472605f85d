"""A real CA in a lab, and a site that gets its certificate."""

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from testbed.containers.hosts import Host
from testbed.containers.lab import Lab
from testbed.polling import until
from tests.support.certificate import Certificate

needs_pebble = pytest.mark.skipif(not shutil.which("pebble"), reason="needs pebble")

SITE = "shop.example.org"


@contextmanager
def certificate_authority(lab: Lab, folder: Path) -> Iterator[str]:
    """Run pebble on the stranger, and yield the settings for it. Its own certificate is ca.crt in the folder."""
    own = Certificate.make(folder, "ca", lab.stranger.address)
    options = {"listenAddress": ":14000", "certificate": str(own.certificate), "privateKey": str(own.key)}
    (folder / "pebble.json").write_text(json.dumps({"pebble": options}))
    environ = os.environ | {"PEBBLE_VA_ALWAYS_VALID": "1", "PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0"}
    command = (*lab.stranger.inside, "pebble", f"-config={folder}/pebble.json")
    with subprocess.Popen(command, env=environ) as pebble:  # pytest shows its log if the test fails
        try:
            directory = f"https://{lab.stranger.address}:14000/dir"
            yield f'[acme]\nenabled = true\ndirectory = "{directory}"\nca_file = "/etc/rosterd/local/ca.crt"\n'
        finally:
            pebble.kill()


def until_certified(lab: Lab, host: Host) -> str:
    """Wait for the application's response over HTTPS with a certificate of the CA, and return its serial number."""
    curl = f"curl -fsk -m 5 --noproxy '*' --resolve {SITE}:443:{host.address} -w '%{{certs}}' https://{SITE}/ || true"

    def serial_number() -> str:
        response = lab.stranger.run(curl)
        if not response.startswith("1 ") or "Pebble" not in response:
            return ""
        return next(line for line in response.splitlines() if line.startswith("Serial Number"))

    return until(serial_number, f"HTTPS on {host.name}", details=host.container_logs, every_s=0.5)
