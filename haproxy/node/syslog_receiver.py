"""The released name of `rosterd_node.syslog_receiver`."""

import runpy

if __name__ == "__main__":
    runpy.run_module("rosterd_node.syslog_receiver", run_name="__main__")
