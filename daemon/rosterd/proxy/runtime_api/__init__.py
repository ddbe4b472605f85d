"""HAProxy's runtime API and master CLI: commands, and parsers of the responses. No I/O.

Responses have no status code, so each parser raises `ProxyGarbled` for anything that it does not expect.
"""
