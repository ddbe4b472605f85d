"""Acts for deploys, canaries and watches on a balancer, by the rules of `releases`. Start with `controller`."""
