"""Sends requests to a cluster, and reads HAProxy's own view of them.

- `load`          a steady load that counts every request
- `http`          one GET, one whole answer
- `haproxy_view`  the servers and reloads that HAProxy itself reports
"""
