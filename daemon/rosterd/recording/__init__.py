"""The flight recorder: keeps recent decisions with their inputs on disk, so that they can be replayed.

The policy is pure, so a recording is a bug report that anybody can run: `rosterd record` saves the last minutes, and
`rosterd replay` shows where the present code, or another setting, decides differently.
"""
