"""Files in memory, also with a Python that lacks `os.memfd_create`."""

import os
from pathlib import Path

import pytest

from rosterd_node import memory_file


@pytest.fixture(autouse=True, params=["this Python", "without the function"])
def python(request, monkeypatch):
    if request.param == "without the function":
        monkeypatch.delattr(os, "memfd_create", raising=False)


@pytest.mark.parametrize("is_inherited", [False, True])
def test_file_is_on_no_disk_and_inherited_only_on_request(is_inherited):
    with os.fdopen(memory_file.create("key", is_inherited=is_inherited), "wb", buffering=0) as file:
        file.write(b"secret")
        path = Path(f"/proc/self/fd/{file.fileno()}")
        assert path.read_bytes() == b"secret"
        assert str(path.readlink()) == "/memfd:key (deleted)"
        assert os.get_inheritable(file.fileno()) == is_inherited


def test_refusal_is_an_error():
    with pytest.raises(OSError, match="Invalid argument"):
        memory_file.create("x" * 300)
