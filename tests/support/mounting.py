"""Runs a program in a mount namespace of its own."""

import os
import subprocess

import pytest


def with_mounts(script, folder):
    """Return the prefix of a command that starts after this script has run in the folder. It may skip the test."""
    unshare = ("unshare", "--mount", *([] if os.geteuid() == 0 else ["--map-root-user"]))
    if subprocess.run([*unshare, "true"], check=False, capture_output=True).returncode != 0:
        pytest.skip("needs a mount namespace")
    return (*unshare, "sh", "-ec", f'(cd "$0"; {script}); exec "$@"', str(folder))
