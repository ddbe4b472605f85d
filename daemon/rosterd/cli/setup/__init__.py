"""The commands that set a machine up as a balancer."""
