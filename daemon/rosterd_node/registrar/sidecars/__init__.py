"""The set-up with sidecars, which gets fixes and no features.

`loop` starts a sidecar for each labelled container on its own network (`agents`): a Serf agent that shares the
application's network namespace. That network disappears with its container, so a sidecar cannot announce the end. The
registrar does that through a sidecar of its own (`members`).
"""
