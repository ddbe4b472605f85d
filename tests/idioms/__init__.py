"""Holds this tree to the last release: with each of HAProxy's idioms, the same events must give clients the same.

| module | subject |
|---|---|
| `files/`, `idioms` | the idioms. None has an expectation of its own, so none can change with the code |
| `script` | the events, which are the same for all idioms |
| `machines`, `clients` | those of `tests/histories`, with what the idioms need besides |
| `run` | takes one daemon through the script, and records what clients get after each step |
| `differences` | compares two records |
| `intended.toml` | the differences that this release makes on purpose |

A plain HAProxy would be no oracle, since it has some of the faults that rosterd must not have.
"""
