"""On a Docker host, the state directory and HAProxy's socket are on one disk."""

import contextlib
import os
import subprocess

import pytest

from rosterd.notify.store import Store, Stored


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to mount a small disk")
@pytest.mark.stored_data
def test_state_is_kept_although_both_folders_are_full(tmp_path):
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=256k", "tmpfs", tmp_path], check=True)
    try:
        store = Store(tmp_path, tmp_path)
        store.write(Stored("before"))
        with contextlib.suppress(OSError):
            (tmp_path / "filler").write_bytes(bytes(256 * 1024))
        with pytest.raises(OSError, match="No space"):
            store.write(Stored("meanwhile"))
        assert Store(tmp_path, tmp_path).read() == Stored("meanwhile")
    finally:
        subprocess.run(["umount", tmp_path], check=True)
