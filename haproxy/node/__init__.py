"""Code that runs inside a node. It needs only the standard library, because a web node's image has no other packages.

`serf_agent`, `syslog_receiver` and `wait_for_file` are programs that supervisord starts with `python -m`. Environment
variables and arguments configure them, the same in a container and as a local process. `agent_settings` and `endpoints`
are parts of the first; the Serf agent runs `state_handler`, which stands alone so that other nodes can install it.
`node_command` is the command `rosterd-node` of the Debian package, by which a machine joins a cluster; `local_agent` is
its access to the agent, and `membership`, `verdicts`, `tags` and `join_token` are its pure parts.
"""
