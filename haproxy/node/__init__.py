"""The programs of `rosterd_node` under their released names; those that are also run as files are links."""

import sys
from importlib.util import find_spec
from pathlib import Path

if not find_spec("rosterd_node"):  # a checkout that is not installed
    sys.path.append(str(Path(__file__).parents[2] / "daemon"))
