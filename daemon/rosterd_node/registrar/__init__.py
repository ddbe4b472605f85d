"""The registrar: makes each labelled container on its own Docker network a member of the Serf cluster.

It starts an agent for each, as a container that shares the application's network namespace. An application's network
disappears with its container, so its agent cannot announce the end. The registrar does that through an agent of its
own, which runs like the others, without the Docker socket.

`containers`, `labels`, `members` and `findings` decide, `agents` acts on Docker, and `loop` joins them. docs/labels.md
has the labels and variables, and docs/design.md the reasons.
"""
