"""The rules and formats that nodes, the daemon and rosterctl share. It imports nothing else of `rosterd_node`."""
