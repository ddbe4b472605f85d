"""Effective weights: zones, ejection, panic mode and slow start."""
