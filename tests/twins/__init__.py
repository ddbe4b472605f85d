"""The twin test: a member that rosterd adds must behave as a line of the file with the same options.

- `table`      the cases: each server keyword of HAProxy, the kinds of check, and the options of a backend
- `recorder`   the servers behind both twins, which note what they receive
- `twins`      one HAProxy with all cases, and the comparison

The test of edits: after a reload or a replacement, HAProxy must be as a fresh one.

- `edits`      the table of edits
- `edited`     one configuration with each edit in each state, and the comparison
"""
