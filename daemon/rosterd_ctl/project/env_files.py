"""The files of `--env-file`. One may be a pipe, as in `--env-file <(decrypt ...)`, which can be read only once."""

import contextlib
import os
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

_IN_MEMORY: Final = "/dev/shm"  # noqa: S108  tempfile chooses the name


class EnvFiles:
    def __init__(self, paths: Sequence[Path]) -> None:
        self.paths = [path.absolute() for path in paths]
        self._piped = {path: path.read_bytes() for path in dict.fromkeys(self.paths) if _is_stream(path)}

    @contextlib.contextmanager
    def options(self) -> Iterator[list[str]]:
        """Yield them for one run of Compose. It reads each file more than once, so it gets a private copy of a pipe."""
        with contextlib.ExitStack() as stack:
            copies = {
                path: stack.enter_context(private_file("piped-env-file-", content))
                for path, content in self._piped.items()
            }
            yield [f"--env-file={copies.get(path, path)}" for path in self.paths]

    def text_of(self, path: Path) -> str:
        """Return the text of any file, and none if it cannot be read."""
        try:
            content = self._piped[path] if path in self._piped else path.read_bytes()
        except OSError:
            return ""
        return content.decode("utf-8-sig", "replace")


@contextlib.contextmanager
def private_file(prefix: str, content: bytes) -> Iterator[str]:
    """Yield the path of a file for secrets, which lies in memory where the system allows."""
    folder = _IN_MEMORY if os.access(_IN_MEMORY, os.W_OK) else None
    with tempfile.NamedTemporaryFile(prefix=prefix, dir=folder) as file:
        file.write(content)
        file.flush()
        yield file.name


def _is_stream(path: Path) -> bool:
    return path.is_fifo() or str(path).startswith(("/dev/fd/", "/dev/stdin", "/proc/self/"))
