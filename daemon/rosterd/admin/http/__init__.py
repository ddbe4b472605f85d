"""The HTTP layer of the admin interface: listeners, TLS, connection limits, large and conditional responses."""
