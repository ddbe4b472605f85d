"""The Serf queries and events that balancers exchange with each other and with commands: a module for each."""
