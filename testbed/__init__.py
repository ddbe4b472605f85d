"""Real parts to try rosterd with. The tests, the benchmark and the soak test share them.

- `balancer`    an agent, the daemon and HAProxy, with web nodes
- `load`        requests beside a test
- `polling`     waiting for a condition
- `island`      network namespaces and their cables
- `containers`  Docker hosts in such namespaces, and applications for them
- `programs`    other versions of HAProxy and Serf
"""
