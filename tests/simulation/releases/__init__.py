"""Runs rosterctl's releases in virtual time, on hosts that exist only in memory.

The releaser, the lock's warden and the state machine of a site's deploy are the real ones.

    scheduler   threads, clocks and signals
    docker      one host's Docker; tests/support/engine_contract.py compares it with a real one
    balancer    who gets the requests, and the balancer's side of a deploy
    connection  the `Engine` through which a command reaches a host
    world       a project on two hosts; tests/unit/ctl/test_releases.py shows how a test uses it
    sequences   seeded commands and accidents, and the laws
"""
