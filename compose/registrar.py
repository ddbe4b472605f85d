"""The released name of `rosterd_node.registrar`."""

import runpy

if __name__ == "__main__":
    runpy.run_module("rosterd_node.registrar", run_name="__main__")
