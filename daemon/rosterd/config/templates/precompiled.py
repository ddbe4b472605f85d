"""Stores the compiled shipped fragments beside Python's compiled modules. Only an installer writes them.

They are code, so a process loads none that it could have written. An entry is named by a digest of all that it was made
from, so a stale one is never found.
"""

import marshal
import os
import pickle
from contextlib import suppress
from functools import cache
from hashlib import blake2b
from importlib.util import MAGIC_NUMBER
from pathlib import Path
from types import CodeType

import jinja2

_PACKAGE = Path(__file__).parent
_FOLDER = _PACKAGE / "__pycache__"


def load(name: str, source: str) -> object:
    """Return what was stored for this version of a file; None without a sound entry that is read-only."""
    with suppress(OSError, EOFError, pickle.UnpicklingError):
        if _is_read_only(_FOLDER) and _is_read_only(path := _path_of(name, source)):
            return pickle.loads(path.read_bytes())  # noqa: S301  as trusted as the modules beside it
    return None


def store(name: str, source: str, compiled: object) -> None:
    _FOLDER.mkdir(exist_ok=True)
    with _path_of(name, source).open("wb") as file:
        pickler = pickle.Pickler(file)
        pickler.dispatch_table = {CodeType: lambda code: (marshal.loads, (marshal.dumps(code),))}
        pickler.dump(compiled)


def _is_read_only(path: Path) -> bool:
    """An owner could change the mode."""
    return path.stat().st_uid != os.geteuid() and not os.access(path, os.W_OK)


def _path_of(name: str, source: str) -> Path:
    digest = blake2b(_compiler_digest() + ascii((name, source)).encode(), digest_size=16)
    return _FOLDER / f"{digest.hexdigest()}.fragment"


@cache
def _compiler_digest() -> bytes:
    digest = blake2b(MAGIC_NUMBER + jinja2.__version__.encode())
    for module in sorted(_PACKAGE.glob("*.py")):
        digest.update(module.read_bytes())
    return digest.digest()
