"""The operating system: event loop, files, addresses, resource limits, timing, the service manager."""
