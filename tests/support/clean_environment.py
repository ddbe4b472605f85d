"""The environment of tests and of the processes that they start.

- No setting comes from a person's shell: each test sets what it needs.
- The list of the machine's certificate authorities is empty: aiohttp reads them all when it is imported, which is a
  tenth of the processor time of a daemon's start. No test that uses this connects to a server with their certificates.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager

import pytest


@contextmanager
def clean_environment() -> Iterator[None]:
    """Set the environment, here and for child processes."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SSL_CERT_FILE", os.devnull)
        patch.setenv("SSL_CERT_DIR", os.devnull)
        for variable in [name for name in os.environ if name.startswith("ROSTERD_")]:
            patch.delenv(variable)
        yield
