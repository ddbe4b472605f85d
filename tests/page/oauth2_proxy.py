"""The login service of the browser tests."""

from pathlib import Path

from testbed.programs import conda

VERSION = "7.15.1"


def install() -> Path:
    """Return the path of the program. Raises `FetchFailedError`."""
    return conda.install("oauth2-proxy", VERSION, "oauth2-proxy")
