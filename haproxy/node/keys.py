"""The released name of `rosterd_node.keys`."""

import runpy

if __name__ == "__main__":
    runpy.run_module("rosterd_node.keys", run_name="__main__")
