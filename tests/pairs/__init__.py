"""Features, balance algorithms and events in pairs, on real HAProxy and Serf. `make pairs` runs them."""
