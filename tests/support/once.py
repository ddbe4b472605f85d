"""Folders that are costly to fill, and that all workers of a run share."""

import fcntl
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.forks import is_fork


def filled_once(config: pytest.Config, name: str, fill: Callable[[Path], object]) -> Path:
    """Return the run's folder of this name. The first worker that asks fills it, while the others wait."""
    run_folder = _run_folder(config)
    folder, stamp = run_folder / name, run_folder / f"{name}.ready"
    with (run_folder / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not stamp.exists():
            shutil.rmtree(folder, ignore_errors=True)  # of an attempt that has failed
            folder.mkdir()
            fill(folder)
            stamp.touch()
    return folder


def _run_folder(config: pytest.Config) -> Path:
    own = config._tmp_path_factory.getbasetemp()
    is_worker = hasattr(config, "workerinput") or is_fork(config)
    return own.parent if is_worker else own
