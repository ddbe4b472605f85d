"""The way to a host: ssh, its engine, its lock and its balancer."""
