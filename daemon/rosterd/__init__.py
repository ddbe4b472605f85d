"""rosterd keeps HAProxy in step with a Serf cluster."""

__version__ = "0.12.0"
