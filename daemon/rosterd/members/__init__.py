"""Which members exist: validation of gossip data, the member table, and flap damping. Pure."""
