"""The build of the images.

- `engine`       the container engine, and the two forms of its command
- `images`       makes the images, also where no registry answers
- `apt_sources`  the mirror of Debian that this machine's apt uses
"""

import sys

# `make images` runs with the machine's own Python, which could not even parse these modules if it is older.
if sys.version_info < (3, 9):  # noqa: UP036
    sys.exit(f"images: this needs Python 3.9 or newer, and {sys.executable} is {sys.version.split()[0]}")
