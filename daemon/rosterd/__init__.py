"""rosterd keeps HAProxy in step with a Serf cluster."""

__version__ = "0.13.0"
