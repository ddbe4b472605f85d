"""A cluster of local processes: each node is a supervisord on an address of its own, without containers.

- `cluster`        starts, stops and kills nodes; `node` is one of them
- `environment`    the variables that a node's programs get
- `run_directory`  the files of a cluster, by which another process can control it
- `network`        addresses and ports on loopback
- `processes`      the processes of a node; `programs` are those that it needs, `plain_path` what they take for a path
- `commands`       runs commands for a running node
- `settled`        waits until a cluster no longer changes
"""
