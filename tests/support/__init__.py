"""What the suites share beyond the package `testbed`. Most tests need only these modules.

- `supervised_cluster`  whole nodes under supervisord, as the demo starts them
- `waiting`             waiting for a condition in an event loop
"""
