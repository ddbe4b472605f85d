"""A program that writes the configuration file in the given directory again and again."""

import os
import sys
from pathlib import Path

from rosterd.proxy.config_file import ConfigFile

TEXTS = tuple(f"# {letter}\n" * 20_000 for letter in "ab")

if __name__ == "__main__":
    directory = Path(sys.argv[1])
    file = ConfigFile(directory / "haproxy.cfg", directory)
    os.write(1, b"ready\n")
    for text in TEXTS * 50_000:
        file.write(text)
        file.mark_good(text)
