"""The released name of `rosterd_node.fatal`."""

import runpy

if __name__ == "__main__":
    runpy.run_module("rosterd_node.fatal", run_name="__main__")
