"""Whether a configuration's `hard-stop-after` is the one that the settings ask for. Pure."""

from math import isclose

from rosterd.proxy.config_text.durations import seconds_of
from rosterd.proxy.config_text.lines import lines_with


def follows_hard_stop(text: str, asked_s: float) -> bool:
    """Return whether old workers live for `asked_s`, or may: only HAProxy knows a variable, and what `.if` does."""
    lines = [line for line in lines_with(text, "hard-stop-after") if line.words[0] == "hard-stop-after"]
    if not lines:
        return False
    written_s = seconds_of("".join(lines[-1].words[1:]))
    return written_s is None or lines[-1].is_conditional or isclose(written_s, asked_s, abs_tol=0.001)
