"""`rosterctl down`: takes a project off its hosts and the balancers."""
