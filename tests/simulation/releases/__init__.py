"""Runs rosterctl's releases in virtual time, on hosts that exist only in memory.

The commands, the lock's warden, the snapshots and the state machine of a site's deploy are the real ones.

    scheduler       threads, clocks and signals
    docker          one host's Docker; tests/support/engine_contract.py compares it with a real one
    helpers         the snapshots' copier, and the programs with which `down` lists and deletes files
    balancer        who gets the requests, and the balancer's side of a deploy
    connection      the `Engine` through which a command reaches a host
    laptop          the command `docker`, as far as `run`, `down` and `--copy-data` need it
    world           a project on two hosts; tests/unit/ctl/test_releases.py shows how a test uses it
    sequences       seeded releases and accidents, and the laws about what runs

The data sequences add a preview on the same hosts, and `down`, `run` and `restore-snapshot`. At each step of a command,
visitors write rows into real files, and the command may be killed or cancelled, or lose the host of the data.

    apps            how sites, jobs and migrations write and destroy rows
    writes          each acknowledged write, what a person has agreed to lose, and the laws about both
    data_sequences  seeded commands and accidents for two projects
    move_sequences  seeded moves to the other host, which fail or meet an accident, and are finished or given up
"""
