"""The services that members declare. Pure.

`declarers` reads what members declare, `permits` what the `blocks` of `[[declared]]` allow, and `claims` settles who
gets it. `parts` divides a role that has several sites, and `handovers` passes routes on. `protections` adds the rules
that members ask for.
"""
