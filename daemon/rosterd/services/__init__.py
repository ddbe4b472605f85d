"""What a service is, and which services there are. Pure.

`spec` declares each key once, with the marks of `keys`; `servers` has some of their types. `table` joins the sources of
services: the settings, and the members within the `blocks` of `[[declared]]`. `routes` says which service a request
reaches.
"""
