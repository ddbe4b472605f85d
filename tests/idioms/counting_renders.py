"""The `sitecustomize` of a daemon under test. Its rendering process may write no file, so each render goes to a pipe.

Jinja is what all releases have in common. The review of an applied edit does not count: no change waits for it.
"""

import os
import sys
from pathlib import Path


def count_renders():
    import jinja2  # noqa: PLC0415  the daemon itself starts without it

    pipe = os.open(Path(__file__).with_name("renders"), os.O_RDWR)  # which waits for no reader
    generate = jinja2.Template.generate

    def counted(*arguments):
        os.write(pipe, b".")
        return generate(*arguments)

    jinja2.Template.generate = counted


def is_for_review():
    return b".harm_process" in Path(f"/proc/{os.getppid()}/cmdline").read_bytes()


if sys.orig_argv[-1].endswith(".render_process") and not is_for_review():
    count_renders()
