"""The configuration of balancers and nodes, and the released names of the programs in `rosterd_node`."""
