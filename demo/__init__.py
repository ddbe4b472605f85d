"""A whole cluster on one machine, and the demo that shows it. README.md has the parts."""
