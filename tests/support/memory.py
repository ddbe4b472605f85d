"""The peak memory of a test, as the kernel counts it."""

from pathlib import Path

_SELF = Path("/proc/self")
_FORGET_PEAK = "5"


class PeakMemory:
    """Measures from its creation on. `tracemalloc` would make a test that fills much memory five times as long."""

    def __init__(self) -> None:
        """Start with the memory that the process has now."""
        (_SELF / "clear_refs").write_text(_FORGET_PEAK, encoding="ascii")
        self._before = _kilobytes("VmRSS")

    @property
    def grown_bytes(self) -> int:
        """The growth of the process at its peak."""
        return (_kilobytes("VmHWM") - self._before) * 1024


def _kilobytes(name: str) -> int:
    lines = (_SELF / "status").read_text(encoding="ascii", errors="replace").splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(f"{name}:"))
