"""The harness of all suites. Most tests need only these modules.

- `balancer`            an agent, the daemon and HAProxy, with web nodes
- `supervised_cluster`  whole nodes under supervisord, as the demo starts them
- `load`                requests beside a test
- `polling`, `waiting`  waiting for a condition, in a test that blocks and in an event loop
- `island`              network namespaces and their cables
"""
