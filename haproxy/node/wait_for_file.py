"""The released name of `rosterd_node.wait_for_file`."""

import runpy

if __name__ == "__main__":
    runpy.run_module("rosterd_node.wait_for_file", run_name="__main__")
