"""Unmodified applications behind the shipped settings, beside a minimal hand-written HAProxy: `make apps`."""
