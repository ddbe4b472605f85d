"""A machine's membership: its name, address and ports, and the steps of the command `rosterd-node`."""
