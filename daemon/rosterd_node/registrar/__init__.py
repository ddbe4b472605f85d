"""The registrar: makes labelled containers members of the cluster, in one of two ways.

- `host` reports those of all networks to the host's agent, with the interfaces that `bridges` finds. It also
  reports the containers that keep crashing (`crash_watch`).
- `sidecars` gives each container on its own network a Serf agent.

Both follow Docker with `engine`, and decide with `containers`, `labels` and `findings`. docs/reference/labels.md has
the labels and variables, and docs/project/design.md the reasons.
"""
