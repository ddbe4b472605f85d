"""The registrar: makes labelled containers members of the cluster, in one of two ways.

- `host` reports those of all networks to the host's agent, with the interfaces that `bridges` finds.
- `loop` starts a sidecar for each one on its own network (`agents`): a Serf agent that shares the application's network
  namespace. That network disappears with its container, so a sidecar cannot announce the end. The registrar does that
  through a sidecar of its own (`members`).

Both follow Docker with `engine`, and decide with `containers`, `labels` and `findings`. docs/reference/labels.md has the labels
and variables, and docs/project/design.md the reasons.
"""
