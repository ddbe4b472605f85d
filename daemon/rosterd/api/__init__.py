"""The responses of the admin API as values, and their text for people. Pure.

`schema` defines the JSON; `status`, `members`, `explain` and `balancers` build it from a report. `wording`, `problems`
and `changes` turn that JSON into plain text, so the page and the commands say the same. They import little, because
`rosterd status` loads them.
"""
