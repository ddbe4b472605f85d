"""`python -m tests.fuzz TARGET CORPUS [libFuzzer's options]` fuzzes one target with atheris, guided by coverage.

An input that fails is written to the working directory; run it again with `python -m tests.fuzz TARGET FILE`.
"""

import sys

import atheris

with atheris.instrument_imports(include=["rosterd"]):
    from tests.fuzz.targets import TARGETS


def main() -> None:
    """Fuzz until a limit in libFuzzer's options is reached."""
    name, *options = sys.argv[1:]
    atheris.Setup([sys.argv[0], *options], TARGETS[name])
    atheris.Fuzz()


main()
