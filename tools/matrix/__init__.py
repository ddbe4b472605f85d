"""The matrix of test suites for the versions of HAProxy and Serf in `testbed.programs`.

- `suites`    the test suites for each version
- `options`   the options of a run
- `run`       runs one suite with one version, and counts the tests
- `table`     the results as a table of versions and suites
- `__main__`  `make matrix`
"""
