"""The commands that rosterctl passes to a balancer, and what it adds to them."""
