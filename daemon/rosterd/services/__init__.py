"""What a service is, and which services there are. Pure.

`spec` declares each key once, with the marks of `keys`; `servers` has some of their types. `routes` says which service
a request reaches. `table` joins the sources of services: the settings, and the members. Of these, `declarers` reads
what they declare, `permits` what the `blocks` of `[[declared]]` allow, and `claims` settles who gets it.
`parts` divides a role that has several sites, and `handovers` passes routes on.
`protections` adds the rules that members ask for, and `unused_tags` finds the tags that only look like a setting.
"""
