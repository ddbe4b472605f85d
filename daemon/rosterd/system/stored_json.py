"""JSON files in the state directory. Each has a format version; one that is newer or damaged is never replaced."""

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from rosterd import compat
from rosterd.system.files import MAX_BYTES, read_regular, replace_file

OF_DAMAGE: Final = (ValueError, LookupError, TypeError, AttributeError, OverflowError, RecursionError)
"""What the decoding of unexpected JSON raises."""


@dataclass(frozen=True, slots=True)
class StoredJson[T]:
    """`decode` turns the file's object into a value."""

    path: Path
    decode: Callable[[Any], T]
    max_bytes: int = MAX_BYTES

    def read(self) -> T | None:
        """Return None without a file. Raises OSError, or ValueError if the file is newer or damaged."""
        try:
            found = json.loads(read_regular(self.path, self.max_bytes))
            if not (problem := compat.version_error(found["version"])):
                return self.decode(found)
        except FileNotFoundError:
            return None
        except OF_DAMAGE as error:
            problem = f"is damaged ({error!r:.200})"
        raise ValueError(f"the file {problem}; if you remove the file, rosterd writes a new one")

    def write(self, fields: Mapping[str, object]) -> None:
        """Raises what `read` does."""
        self.read()
        replace_file(self.path, f"{json.dumps({'version': 1, **fields}, indent=1)}\n".encode())
