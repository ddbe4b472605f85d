"""What a service is, and which services there are. Pure.

`spec` declares each key once, with the marks of `keys`; `servers` has some of their types. `routes` says which service
a request reaches. `table` joins the sources of services: the settings, and what members have `declared`.
`unused_tags` finds the tags that only look like a setting.
"""
