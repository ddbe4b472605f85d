"""Smoke runs of the benchmark. Each fills the machine, so they run one at a time and beside no other test."""
