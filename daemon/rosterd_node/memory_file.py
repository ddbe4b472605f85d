"""Creates files that exist only in memory, for secrets and for a full disk."""

from __future__ import annotations

import errno
import os

_MFD_CLOEXEC = 1


def create(name: str, *, is_inherited: bool = False) -> int:
    """Return the descriptor of a new, empty file. Raises OSError, and never falls back on a disk."""
    flags = 0 if is_inherited else _MFD_CLOEXEC
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name, flags)
    return _create_by_libc(name, flags)


def _create_by_libc(name: str, flags: int) -> int:
    """Call the C library itself. A Python that was built for old systems, such as conda's, lacks the function."""
    import ctypes  # noqa: PLC0415  other builds need not load it

    libc = ctypes.CDLL(None, use_errno=True)
    if not hasattr(libc, "memfd_create"):
        raise OSError(errno.ENOSYS, "the C library has no memfd_create: use a system with glibc 2.27 or later")
    descriptor: int = libc.memfd_create(os.fsencode(name), flags)
    if descriptor < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return descriptor
