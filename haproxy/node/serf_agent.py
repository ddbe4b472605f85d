"""The released name of `rosterd_node.serf_agent`."""

import runpy

if __name__ == "__main__":
    runpy.run_module("rosterd_node.serf_agent", run_name="__main__")
