"""Holds whole histories of three machines to the six laws of docs/project/design.md, on a real daemon and HAProxy.

| module | subject |
|---|---|
| `steps` | what can happen, and the histories made of that |
| `sections` | the two files of an operator against which a history runs |
| `laws` | whom clients must, may and must never reach, with each exception. No history has expectations of its own |
| `machines`, `clients` | the applications and their traffic |
| `run` | makes the steps, and judges what the clients get |

A reload cures faults, and the guard is global, so each history has a daemon and a HAProxy of its own. Serf is the
fake agent, since a real one takes many seconds to find a failure.
"""
