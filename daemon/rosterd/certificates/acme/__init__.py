"""Automatic certificates by ACME (RFC 8555). Start with `manager`.

`schedule` and `ledger` decide what to order and when, and are pure. `client` talks to the CA, `store` and `account`
keep files; these three are imported only once ACME is enabled.
"""
