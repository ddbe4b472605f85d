"""Files whose calls block, as on a mount whose server does not respond, for a daemon in a test.

    daemon.environ = ENVIRON                   # before it is started
    with hanging(path):                        # calls that open it or look at it block
        ...

Python imports `sitecustomize` when it starts. The module in `fixtures/hanging` wraps the calls: each blocks in the
kernel while it opens a FIFO without a writer, which stands beside the file. This needs no root privileges.
"""

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

ENVIRON: Mapping[str, str] = {"PYTHONPATH": str(Path(__file__).parents[1] / "fixtures" / "hanging")}
SUFFIX = ".hangs"


@contextmanager
def hanging(path: Path) -> Iterator[None]:
    """Make calls for this file block meanwhile; blocked calls continue afterwards."""
    fifo = path.with_name(path.name + SUFFIX)
    os.mkfifo(fifo)
    try:
        yield
    finally:
        waiting = os.open(fifo, os.O_RDWR)  # a writer releases all callers that are blocked in `open`
        fifo.unlink()
        os.close(waiting)
        with suppress(FileNotFoundError):
            fifo.unlink()
